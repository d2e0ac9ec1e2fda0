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
            <failure type="violation" message="246 tickets were sold, but only 88 exist. The purchase records show that more tickets were sold than exist (oversold, found 109 times).">
  oversell · oversold, 109 times, first at 2.026 s
    At revision 64 (2.026 s), order rmyc8t98r-8-4 of user paolo.ulrich9 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyc8t98r-0-3 of user elena.olsen1 (buyer 0, revision 62) and order rmyc8t98r-8-4 of user paolo.ulrich9 (buyer 8, revision 64) both saw 26 left: the first bought 1, the second bought 1 and wrote 25 left. By then 25 were left, so it should have written 24: the later write erased the earlier one.
    Including this one, 20 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 174 (4.155 s), order rmyc8t98r-12-11 of user paolo.ivanov13 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 137 of 48.
    Order rmyc8t98r-12-11 of user paolo.ivanov13 (buyer 12, revision 174) bought 1 and wrote 0 left, computed from the 1 that were left before order rmyc8t98r-7-10 of user margaret.ulrich8 (buyer 7, revision 173), which bought 1. By then 0 were left, so it should have been refused: the later write erased the earlier one.
    Including this one, 58 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="An event's counter differs from the sum of its tickets (event_counter, found 66 times). A write based on an outdated stock count overwrote another write (lost_update, found 113 times).">
  conservation · event counter, 66 times, first at 1.264 s
    At revision 6 (1.264 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyc8t98r-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.264 s  1      buys 1  87             should be 86
    Worst case:
    At revision 149 (3.481 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 43, but its tickets have 11 left.
    Order rmyc8t98r-11-6 of user alan.jensen32 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      3.481 s  11     buys 1  43             should be 11

  conservation · lost update, 113 times, first at 1.285 s
    At revision 7 (1.285 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 47 left and 2 sold: 49 instead of 48.
    Order rmyc8t98r-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyc8t98r-10-1 of user nadia.larsen11 (buyer 10, revision 7) both saw 48 left: the first bought 1, the second bought 1 and wrote 47 left. By then 47 were left, so it should have written 46: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

         time  buyer  action             stock in etcd
      1.115 s  2      reads 48           48
      1.134 s  10     reads 48           48
      1.264 s  2      buys 1, writes 47  47
      1.285 s  10     buys 1, writes 47  47             should be 46
    Worst case:
    At revision 93 (2.776 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 25 left and 67 sold: 92 instead of 48; before it, the sum was 89.
    Order rmyc8t98r-19-7 of user frances.marino40 (buyer 19, revision 93) bought 1 and wrote 25 left, computed from the 26 that were left before order rmyc8t98r-7-5 of user anna.allen28 (buyer 7, revision 91), which bought 1. By then 23 were left, so it should have written 22: the later write erased the earlier one.
    Including this one, 29 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer's write overwrote that change. The table shows the pink tickets of ‘The wandering station’.

         time  buyer   action             stock in etcd
      2.478 s  19      reads 26           26
      2.546 s  7       buys 1, writes 25  25
               others  make 1 more sale   23
      2.776 s  19      buys 1, writes 25  25             should be 22
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="Revenue is off by 9,147.60. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 5.122 s
    At revision 177 (5.122 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 14324.40 by the purchase records.
    By the purchase records, it is 9147.60 higher than by the ticket counters.
</failure>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000">
        </testcase>
        <testcase name="refusal" classname="check" time="0.000">
        </testcase>
        <testcase name="answers" classname="check" time="0.000">
            <failure type="violation" message="The buyers were promised more tickets than exist (confirmed_beyond_stock, found 109 times).">
  answers · confirmed beyond stock, 109 times, first at 2.028 s
    At 2.028 s, order rmyc8t98r-0-3 for 1 yellow of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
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