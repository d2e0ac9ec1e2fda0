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
        <testcase name="divergence" classname="check" time="0.000"/>
        <testcase name="collectors" classname="check" time="0.000"/>
        <testcase name="oversell" classname="check" time="0.000">
            <failure message="193 tickets were sold, but only 88 exist. More tickets were sold than exist (oversold, found 73 times)." type="violation">
  oversell · oversold, 73 times, first at 1.277 s
    At revision 64 (1.277 s), order rmycrcbw7-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmycrcbw7-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 19 left, computed from the 20 that were left before order rmycrcbw7-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 18 were left, so it should have written 17: the later write erased the earlier one.
    Including this one, 21 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 138 (2.680 s), order rmycrcbw7-12-4 of user paolo.ivanov13 bought 2 pink tickets of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 118 of 48.
    Order rmycrcbw7-17-7 of user bruno.gallo38 (buyer 17, revision 135) and order rmycrcbw7-9-10 of user grace.silva10 (buyer 9, revision 136) both saw 5 left: the first bought 1, the second bought 2 and wrote 3 left. By then 4 were left, so it should have written 2: the later write erased the earlier one.
    Including this one, 52 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure message="An event&apos;s counter differs from the sum of its tickets (event_counter, found 46 times). A write based on an outdated stock count overwrote another write (lost_update, found 86 times)." type="violation">
  conservation · event counter, 46 times, first at 0.700 s
    At revision 6 (0.700 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmycrcbw7-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.700 s  1      buys 1  87             should be 86
    Worst case:
    At revision 105 (1.734 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 48, but its tickets have 22 left.
    Order rmycrcbw7-13-4 of user anna.bianchi14 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.734 s  13     buys 1  48             should be 22

  conservation · lost update, 86 times, first at 0.707 s
    At revision 7 (0.707 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmycrcbw7-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmycrcbw7-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

         time  buyer  action             stock in etcd
      0.670 s  2      reads 48           48
      0.682 s  5      reads 48           48
      0.698 s  2      buys 1, writes 47  47
      0.707 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 91 (1.604 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 7 left and 63 sold: 70 instead of 40; before it, the sum was 67.
    Order rmycrcbw7-4-8 of user ivan.ricci25 (buyer 4, revision 91) bought 1 and wrote 7 left, computed from the 8 that were left before order rmycrcbw7-8-8 of user grace.young29 (buyer 8, revision 88), which bought 2. By then 5 were left, so it should have written 4: the later write erased the earlier one.
    Including this one, 28 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer&apos;s write overwrote that change. The table shows the yellow tickets of ‘The wandering station’.

         time  buyer  action            stock in etcd
      1.570 s  4      reads 8           8
      1.579 s  8      buys 2, writes 5  5
      1.604 s  4      buys 1, writes 7  7              should be 4
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure message="Revenue is off by 5,512.50. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once)." type="violation">
  revenue · counters differ from records, once at 4.661 s
    At revision 141 (4.661 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10689.30 by the purchase records.
    By the purchase records, it is 5512.50 higher than by the ticket counters.
</failure>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000"/>
        <testcase name="refusal" classname="check" time="0.000"/>
        <testcase name="answers" classname="check" time="0.000">
            <failure message="The buyers were promised more tickets than exist (confirmed_beyond_stock, found 73 times)." type="violation">
  answers · confirmed beyond stock, 73 times, first at 1.279 s
    At 1.279 s, order rmycrcbw7-11-3 for tickets (1 yellow) to event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
</failure>
        </testcase>
        <testcase name="indexes" classname="check" time="0.000"/>
        <testcase name="real_time" classname="check" time="0.000"/>
        <testcase name="authorship" classname="check" time="0.000"/>
        <testcase name="branch" classname="check" time="0.000"/>
        <testcase name="reads" classname="check" time="0.000"/>
        <testcase name="sessions" classname="check" time="0.000"/>
        <testcase name="responses" classname="check" time="0.000"/>
        <testcase name="replicas" classname="check" time="0.000"/>
        <testcase name="recovery" classname="check" time="0.000"/>
        <testcase name="logs" classname="check" time="0.000"/>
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
