<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="32" failures="4" errors="0">
    <testsuite name="example-violation" tests="32" skipped="14" errors="0" failures="4">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="naive"/>
            <property name="etcd" value="3.7.5"/>
            <property name="members" value="3"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="6e07efdcfc6153268f13f0c81745539765acb3f934170bb0ee2ccf31d337aebc"/>
        </properties>
        <testcase name="divergence" classname="check" time="0.000">
        </testcase>
        <testcase name="collectors" classname="check" time="0.000">
        </testcase>
        <testcase name="oversell" classname="check" time="0.000">
            <failure type="violation" message="177 tickets were sold, but only 88 exist. The purchase records show that more tickets were sold than exist (oversold, found 63 times).">
  oversell · oversold, 63 times, first at 1.286 s
    At revision 64 (1.286 s), order rmyccwbx7-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyccwbx7-4-5 of user ivan.ricci25 (buyer 4, revision 61) and order rmyccwbx7-11-3 of user nadia.young12 (buyer 11, revision 64) both saw 24 left: the first bought 1, the second bought 1 and wrote 23 left. By then 22 were left, so it should have written 21: the later write erased the earlier one.
    Including this one, 21 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 128 (2.222 s), order rmyccwbx7-1-4 of user alan.weber2 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 96 of 48.
    Order rmyccwbx7-6-6 of user sofia.ulrich27 (buyer 6, revision 126) and order rmyccwbx7-18-6 of user ivan.bianchi39 (buyer 18, revision 127) both saw 3 left: the first bought 1, the second bought 2 and wrote 1 left. By then 2 were left, so it should have written 0: the later write erased the earlier one.
    Including this one, 38 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="An event's counter differs from the sum of its tickets (event_counter, found 58 times). A write based on an outdated stock count overwrote another write (lost_update, found 73 times).">
  conservation · event counter, 58 times, first at 0.680 s
    At revision 6 (0.680 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyccwbx7-2-1 of user frances.ulrich3 wrote that revision: it bought 1 pink.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.680 s  2      buys 1  87             should be 86
    Worst case:
    At revision 124 (2.084 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 40, but its tickets have 4 left.
    Order rmyccwbx7-17-5 of user bruno.gallo38 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      2.084 s  17     buys 1  40             should be 4

  conservation · lost update, 73 times, first at 0.686 s
    At revision 7 (0.686 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmyccwbx7-2-1 of user frances.ulrich3 (buyer 2, revision 6) and order rmyccwbx7-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

         time  buyer  action             stock in etcd
      0.645 s  2      reads 48           48
      0.657 s  5      reads 48           48
      0.680 s  2      buys 1, writes 47  47
      0.686 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 91 (1.634 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 21 left and 67 sold: 88 instead of 48; before it, the sum was 85.
    Order rmyccwbx7-6-5 of user sofia.ulrich27 (buyer 6, revision 91) bought 2 and wrote 21 left, computed from the 23 that were left before order rmyccwbx7-3-6 of user elena.silva24 (buyer 3, revision 88), which bought 2. By then 20 were left, so it should have written 18: the later write erased the earlier one.
    Including this one, 29 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer's write overwrote that change. The table shows the pink tickets of ‘The wandering station’.

         time  buyer   action             stock in etcd
      1.603 s  6       reads 23           23
      1.612 s  3       buys 2, writes 20  20
               others  make 2 more sales  20
      1.634 s  6       buys 2, writes 21  21             should be 18
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="Revenue is off by 5,264.10. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 4.637 s
    At revision 131 (4.637 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10440.90 by the purchase records.
    By the purchase records, it is 5264.10 higher than by the ticket counters.
</failure>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000">
        </testcase>
        <testcase name="refusal" classname="check" time="0.000">
        </testcase>
        <testcase name="answers" classname="check" time="0.000">
            <failure type="violation" message="The buyers were promised more tickets than exist (confirmed_beyond_stock, found 63 times).">
  answers · confirmed beyond stock, 63 times, first at 1.289 s
    At 1.289 s, order rmyccwbx7-11-3 for 1 yellow of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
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