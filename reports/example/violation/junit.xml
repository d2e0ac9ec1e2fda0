<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="32" failures="4" errors="0">
    <testsuite name="example-violation" tests="32" skipped="14" errors="0" failures="4">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="naive"/>
            <property name="etcd" value="3.5.30"/>
            <property name="members" value="3"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="578426bfdd82e644cac5ecd7e222031ae225d081596cb66971ebb859b1131cf0"/>
        </properties>
        <testcase name="divergence" classname="check" time="0.000">
        </testcase>
        <testcase name="collectors" classname="check" time="0.000">
        </testcase>
        <testcase name="oversell" classname="check" time="0.000">
            <failure type="violation" message="185 tickets were sold, but only 88 exist. The purchase records show that more tickets were sold than exist (oversold, found 68 times).">
  oversell · oversold, 68 times, first at 1.766 s
    At revision 64 (1.766 s), order rmyc7pvup-6-4 of user edsger.larsen7 bought 2 yellow tickets of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyc7pvup-8-4 of user paolo.ulrich9 (buyer 8, revision 62) and order rmyc7pvup-6-4 of user edsger.larsen7 (buyer 6, revision 64) both saw 23 left: the first bought 1, the second bought 2 and wrote 21 left. By then 22 were left, so it should have written 20: the later write erased the earlier one.
    Including this one, 18 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 133 (2.895 s), order rmyc7pvup-17-6 of user bruno.gallo38 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 108 of 48.
    Order rmyc7pvup-13-6 of user marco.colombo34 (buyer 13, revision 132) bought 2 and wrote 1 left, computed from the 3 that were left before order rmyc7pvup-9-7 of user hedy.esposito30 (buyer 9, revision 131), which bought 1. Other writes had raised the stock in the meantime. By then 4 were left, so it should have written 2: the later write erased the earlier one.
    Including this one, 43 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="An event's counter differs from the sum of its tickets (event_counter, found 44 times). A write based on an outdated stock count overwrote another write (lost_update, found 73 times).">
  conservation · event counter, 44 times, first at 1.186 s
    At revision 6 (1.186 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyc7pvup-2-1 of user frances.ulrich3 wrote that revision: it bought 1 pink.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.186 s  2      buys 1  87             should be 86
    Worst case:
    At revision 113 (2.276 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 42, but its tickets have 18 left.
    Order rmyc7pvup-2-5 of user marco.esposito23 wrote that revision: it bought 1 pink.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      2.276 s  2      buys 1  42             should be 18

  conservation · lost update, 73 times, first at 1.193 s
    At revision 7 (1.193 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmyc7pvup-2-1 of user frances.ulrich3 (buyer 2, revision 6) and order rmyc7pvup-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

         time  buyer  action             stock in etcd
      1.155 s  2      reads 48           48
      1.166 s  5      reads 48           48
      1.186 s  2      buys 1, writes 47  47
      1.193 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 92 (2.073 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 9 left and 63 sold: 72 instead of 40; before it, the sum was 69.
    Order rmyc7pvup-4-8 of user ivan.ricci25 (buyer 4, revision 92) bought 1 and wrote 9 left, computed from the 10 that were left before order rmyc7pvup-8-8 of user grace.young29 (buyer 8, revision 88), which bought 2. By then 7 were left, so it should have written 6: the later write erased the earlier one.
    Including this one, 25 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer's write overwrote that change. The table shows the yellow tickets of ‘The wandering station’.

         time  buyer  action            stock in etcd
      2.048 s  4      reads 10          10
      2.064 s  8      buys 2, writes 7  7
      2.073 s  4      buys 1, writes 9  9              should be 6
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="Revenue is off by 5,336.10. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 5.144 s
    At revision 136 (5.144 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10512.90 by the purchase records.
    By the purchase records, it is 5336.10 higher than by the ticket counters.
</failure>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000">
        </testcase>
        <testcase name="refusal" classname="check" time="0.000">
        </testcase>
        <testcase name="answers" classname="check" time="0.000">
            <failure type="violation" message="The buyers were promised more tickets than exist (confirmed_beyond_stock, found 68 times).">
  answers · confirmed beyond stock, 68 times, first at 1.768 s
    At 1.768 s, order rmyc7pvup-11-3 for 1 yellow of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
</failure>
        </testcase>
        <testcase name="indexes" classname="check" time="0.000">
        </testcase>
        <testcase name="real_time" classname="check" time="0.000">
        </testcase>
        <testcase name="authorship" classname="check" time="0.000">
        </testcase>
        <testcase name="branch" classname="check" time="0.000">
        </testcase>
        <testcase name="reads" classname="check" time="0.000">
        </testcase>
        <testcase name="sessions" classname="check" time="0.000">
        </testcase>
        <testcase name="responses" classname="check" time="0.000">
        </testcase>
        <testcase name="replicas" classname="check" time="0.000">
        </testcase>
        <testcase name="recovery" classname="check" time="0.000">
        </testcase>
        <testcase name="logs" classname="check" time="0.000">
        </testcase>
        <testcase name="holds" classname="check" time="0.000">
            <skipped message="not checked: no ticket was reserved">not checked: no ticket was reserved</skipped>
        </testcase>
        <testcase name="locks" classname="check" time="0.000">
            <skipped message="not checked: no buyer acquired a lock">not checked: no buyer acquired a lock</skipped>
        </testcase>
        <testcase name="raft" classname="check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="durability" classname="check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="serializable" classname="check" time="0.000">
            <skipped message="not checked: no serializable read was made">not checked: no serializable read was made</skipped>
        </testcase>
        <testcase name="watch" classname="check" time="0.000">
            <skipped message="not checked: no client received anything on a watch">not checked: no client received anything on a watch</skipped>
        </testcase>
        <testcase name="leases" classname="check" time="0.000">
            <skipped message="not checked: no lease had a key, or was renewed or revoked">not checked: no lease had a key, or was renewed or revoked</skipped>
        </testcase>
        <testcase name="exclusion" classname="check" time="0.000">
            <skipped message="not checked: no call of the lock or election API succeeded">not checked: no call of the lock or election API succeeded</skipped>
        </testcase>
        <testcase name="authorization" classname="check" time="0.000">
            <skipped message="not checked: no client acted as a user with limited permissions">not checked: no client acted as a user with limited permissions</skipped>
        </testcase>
        <testcase name="alarms" classname="check" time="0.000">
            <skipped message="not checked: no client raised an alarm">not checked: no client raised an alarm</skipped>
        </testcase>
        <testcase name="compaction" classname="check" time="0.000">
            <skipped message="not checked: nothing was compacted">not checked: nothing was compacted</skipped>
        </testcase>
        <testcase name="errors" classname="check" time="0.000">
            <skipped message="not checked: no request was rejected with an error of the API">not checked: no request was rejected with an error of the API</skipped>
        </testcase>
        <testcase name="snapshot" classname="check" time="0.000">
            <skipped message="not checked: the cluster did not start from a snapshot">not checked: the cluster did not start from a snapshot</skipped>
        </testcase>
        <testcase name="availability" classname="check" time="0.000">
            <skipped message="not checked: no probes were sent (cluster.check_availability)">not checked: no probes were sent (cluster.check_availability)</skipped>
        </testcase>
    </testsuite>
</testsuites>