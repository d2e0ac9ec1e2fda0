<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="31" failures="3" errors="0">
    <testsuite name="example-violation" tests="31" skipped="14" errors="0" failures="3">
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
            <failure type="violation" message="190 tickets were sold, but only 88 exist. The purchase records show that more tickets were sold than exist (oversold, found 71 times).">
  oversell · oversold, 71 times, first at 1.038 s
    At revision 64 (1.038 s), order rmybeuavc-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmybeuavc-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 20 left, computed from the 21 that were left before order rmybeuavc-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 19 were left, so it should have written 18: the later write erased the earlier one.
    Including this one, 20 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 136 (2.303 s), order rmybeuavc-17-7 of user bruno.gallo38 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 113 of 48.
    Order rmybeuavc-13-7 of user marco.colombo34 (buyer 13, revision 133) and order rmybeuavc-17-6 of user bruno.gallo38 (buyer 17, revision 135) both saw 2 left: the first bought 2, the second bought 1 and wrote 1 left. By then 0 were left, so it should have been refused: the later write erased the earlier one.
    Including this one, 45 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="An event's counter differs from the sum of its tickets (event_counter, found 49 times). A write based on an outdated stock count overwrote another write (lost_update, found 76 times).">
  conservation · event counter, 49 times, first at 0.461 s
    At revision 6 (0.461 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmybeuavc-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.461 s  1      buys 1  87             should be 86
    Worst case:
    At revision 111 (1.542 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 44, but its tickets have 15 left.
    Order rmybeuavc-7-6 of user anna.allen28 wrote that revision: it bought 1 pink.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.542 s  7      buys 1  44             should be 15

  conservation · lost update, 76 times, first at 0.470 s
    At revision 7 (0.470 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmybeuavc-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmybeuavc-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

         time  buyer  action             stock in etcd
               2      reads 48           48
               5      reads 48           48
      0.458 s  2      buys 1, writes 47  47
      0.470 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 8 (0.472 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 47 left and 4 sold: 51 instead of 48; before it, the sum was 49.
    Order rmybeuavc-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmybeuavc-10-1 of user nadia.larsen11 (buyer 10, revision 8) both saw 48 left: the first bought 1, the second bought 1 and wrote 47 left. By then 46 were left, so it should have written 45: the later write erased the earlier one.
    Including this one, 2 sales of this ticket type had written a wrong stock by then.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

         time  buyer   action             stock in etcd
               2       reads 48           48
               10      reads 48           48
      0.458 s  2       buys 1, writes 47  47
               others  make 1 more sale   46
      0.472 s  10      buys 1, writes 47  47             should be 45
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="Revenue is off by 5,511.60. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 4.418 s
    At revision 139 (4.418 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10688.40 by the purchase records.
    By the purchase records, it is 5511.60 higher than by the ticket counters.
</failure>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000">
        </testcase>
        <testcase name="refusal" classname="check" time="0.000">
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