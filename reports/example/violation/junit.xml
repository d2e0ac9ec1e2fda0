<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="34" failures="0" errors="0">
    <testsuite name="command" tests="1" skipped="0" errors="0" failures="0">
        <testcase name="exit" classname="command" time="0.000"/>
    </testsuite>
    <testsuite name="example-violation" tests="33" skipped="20" errors="0" failures="0">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="naive"/>
            <property name="etcd" value="3.7.5"/>
            <property name="members" value="1"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="461bb606015535de800f63e764de0e9660928a53adf15c00e39258dad37d7195"/>
        </properties>
        <testcase name="example-violation" classname="example-violation.run" time="0.000">
            <skipped message="expected: 195 tickets were sold, but only 88 exist. Revenue is off by 5,895.90.">  VIOLATION    195 tickets were sold, but only 88 exist. Revenue is off by 5,895.90.
               The purchase strategy `naive` lost updates. etcd kept its guarantees.

  Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

       time  buyer  action             stock in etcd
    0.841 s  2      reads 48           48
    0.852 s  5      reads 48           48
    0.866 s  2      buys 1, writes 47  47
    0.876 s  5      buys 2, writes 46  46             should be 45

  This happened 80 times. The `conservation` check reports it as `lost_update`.
  Failed checks: oversell, conservation, revenue, answers.

  Tickets      195 sold = 88 real + 107 oversold, from a stock of 88
  Revenue      5,176.80 by stock counters · 11,072.70 by purchase records · 11,072.70 by receipts
  Throughput   70/s (136 orders sold in 1.9 s)
  Concurrency  20 buyers, with up to 6 orders and 3 purchase transactions in flight

  182 orders   count     p50     p99  waited over 1 s
  got tickets    136   24 ms   28 ms                0
  sold out        46  1.6 ms  3.2 ms                0
</skipped>
        </testcase>
        <testcase name="collectors" classname="example-violation.check" time="0.000"/>
        <testcase name="oversell" classname="example-violation.check" time="0.000">
            <skipped message="expected: 195 tickets were sold, but only 88 exist. More tickets were sold than exist (oversold, found 75 times).">
  oversell · oversold, 75 times, first at 1.443 s
    At revision 64 (1.443 s), order rmyo2ebez-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyo2ebez-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 20 left, computed from the 21 that were left before order rmyo2ebez-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 19 were left, so it should have written 18: the later write erased the earlier one.
    Including this one, 21 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 140 (2.755 s), order rmyo2ebez-14-11 of user carla.colombo15 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 114 of 48.
    Order rmyo2ebez-15-9 of user paolo.marino16 (buyer 15, revision 136) and order rmyo2ebez-17-6 of user bruno.gallo38 (buyer 17, revision 138) both saw 3 left: the first bought 2, the second bought 1 and wrote 2 left. By then 1 was left, so it should have written 0: the later write erased the earlier one.
    Including this one, 45 sales of this ticket type had written a wrong stock by then.
</skipped>
        </testcase>
        <testcase name="conservation" classname="example-violation.check" time="0.000">
            <skipped message="expected: The stock is wrong: one sale overwrote another 80 times. An event&apos;s counter differs from the sum of its tickets (event_counter, found 53 times). A write based on an outdated stock count overwrote another write (lost_update, found 80 times).">
  conservation · event counter, 53 times, first at 0.867 s
    At revision 6 (0.867 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyo2ebez-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.867 s  1      buys 1  87             should be 86
    Worst case:
    At revision 116 (2.050 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 38, but its tickets have 14 left.
    Order rmyo2ebez-4-10 of user grace.silva5 wrote that revision: it bought 2 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      2.050 s  4      buys 2  38             should be 14

  conservation · lost update, 80 times, first at 0.876 s
    At revision 7 (0.876 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmyo2ebez-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyo2ebez-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

         time  buyer  action             stock in etcd
      0.841 s  2      reads 48           48
      0.852 s  5      reads 48           48
      0.866 s  2      buys 1, writes 47  47
      0.876 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 27 (1.017 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 34 left and 14 sold: 48 instead of 40; before it, the sum was 45.
    Order rmyo2ebez-9-2 of user grace.silva10 (buyer 9, revision 27) bought 2 and wrote 34 left, computed from the 36 that were left before order rmyo2ebez-18-1 of user katherine.hansen19 (buyer 18, revision 24), which bought 1. By then 33 were left, so it should have written 31: the later write erased the earlier one.
    Including this one, 9 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer&apos;s write overwrote that change. The table shows the ticket type ‘yellow’ of ‘The wandering station’.

         time  buyer   action             stock in etcd
      0.994 s  9       reads 36           36
      1.005 s  18      buys 1, writes 34  34
               others  make 1 more sale   33
      1.017 s  9       buys 2, writes 34  34             should be 31
</skipped>
        </testcase>
        <testcase name="revenue" classname="example-violation.check" time="0.000">
            <skipped message="expected: Revenue is off by 5,895.90. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 2.824 s
    At revision 141 (2.824 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 11072.70 by the purchase records.
    By the purchase records, it is 5895.90 higher than by the ticket counters.
</skipped>
        </testcase>
        <testcase name="ledger" classname="example-violation.check" time="0.000"/>
        <testcase name="refusal" classname="example-violation.check" time="0.000"/>
        <testcase name="answers" classname="example-violation.check" time="0.000">
            <skipped message="expected: 75 orders were confirmed beyond the stock. The buyers were promised more tickets than exist (confirmed_beyond_stock, found 75 times).">
  answers · confirmed beyond stock, 75 times, first at 1.443 s
    At 1.443 s, order rmyo2ebez-11-3 for 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
</skipped>
        </testcase>
        <testcase name="indexes" classname="example-violation.check" time="0.000"/>
        <testcase name="real_time" classname="example-violation.check" time="0.000"/>
        <testcase name="authorship" classname="example-violation.check" time="0.000"/>
        <testcase name="branch" classname="example-violation.check" time="0.000"/>
        <testcase name="reads" classname="example-violation.check" time="0.000"/>
        <testcase name="sessions" classname="example-violation.check" time="0.000"/>
        <testcase name="responses" classname="example-violation.check" time="0.000"/>
        <testcase name="replicas" classname="example-violation.check" time="0.000"/>
        <testcase name="recovery" classname="example-violation.check" time="0.000"/>
        <testcase name="logs" classname="example-violation.check" time="0.000"/>
        <testcase name="divergence" classname="example-violation.check" time="0.000">
            <skipped message="not checked: the run had only one member">not checked: the run had only one member</skipped>
        </testcase>
        <testcase name="holds" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no ticket was reserved">not checked: no ticket was reserved</skipped>
        </testcase>
        <testcase name="locks" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no buyer acquired a lock">not checked: no buyer acquired a lock</skipped>
        </testcase>
        <testcase name="raft" classname="example-violation.check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="durability" classname="example-violation.check" time="0.000">
            <skipped message="not checked: the protocol was not recorded (cluster.record_protocol)">not checked: the protocol was not recorded (cluster.record_protocol)</skipped>
        </testcase>
        <testcase name="serializable" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no serializable read was made">not checked: no serializable read was made</skipped>
        </testcase>
        <testcase name="watch" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no client received anything on a watch">not checked: no client received anything on a watch</skipped>
        </testcase>
        <testcase name="leases" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no lease had a key, or was renewed or revoked">not checked: no lease had a key, or was renewed or revoked</skipped>
        </testcase>
        <testcase name="exclusion" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no call of the lock or election API succeeded">not checked: no call of the lock or election API succeeded</skipped>
        </testcase>
        <testcase name="authorization" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no client acted as a user with limited permissions">not checked: no client acted as a user with limited permissions</skipped>
        </testcase>
        <testcase name="alarms" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no client raised an alarm">not checked: no client raised an alarm</skipped>
        </testcase>
        <testcase name="compaction" classname="example-violation.check" time="0.000">
            <skipped message="not checked: nothing was compacted">not checked: nothing was compacted</skipped>
        </testcase>
        <testcase name="errors" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no request was rejected with an error of the API">not checked: no request was rejected with an error of the API</skipped>
        </testcase>
        <testcase name="snapshot" classname="example-violation.check" time="0.000">
            <skipped message="not checked: the cluster did not start from a snapshot">not checked: the cluster did not start from a snapshot</skipped>
        </testcase>
        <testcase name="availability" classname="example-violation.check" time="0.000">
            <skipped message="not checked: no probes were sent (cluster.check_availability)">not checked: no probes were sent (cluster.check_availability)</skipped>
        </testcase>
    </testsuite>
</testsuites>
