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
        <testcase name="example-violation" classname="run" time="0.000">
            <skipped message="expected: 174 tickets were sold, but only 88 exist. Revenue is off by 5,002.20.">  VIOLATION    174 tickets were sold, but only 88 exist. Revenue is off by 5,002.20.
               The purchase strategy `naive` lost updates. etcd kept its guarantees.

  Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

       time  buyer  action             stock in etcd
    0.299 s  2      reads 48           48
    0.309 s  5      reads 48           48
    0.360 s  2      buys 1, writes 47  47
    0.360 s  5      buys 2, writes 46  46             should be 45

  This happened 67 times. The `conservation` check reports it as `lost_update`.
  Failed checks: oversell, conservation, revenue, answers.

  Tickets      174 sold = 88 real + 86 oversold, from a stock of 88
  Revenue      5,176.80 by stock counters · 10,179.00 by purchase records · 10,179.00 by receipts
  Throughput   79/s (122 orders sold in 1.5 s)
  Concurrency  20 buyers, with up to 7 orders and 3 purchase transactions in flight

  184 orders   count     p50     p99  waited over 1 s
  got tickets    122   23 ms   27 ms                0
  sold out        62  1.1 ms  1.7 ms                0
</skipped>
        </testcase>
        <testcase name="collectors" classname="check" time="0.000"/>
        <testcase name="oversell" classname="check" time="0.000">
            <skipped message="expected: 174 tickets were sold, but only 88 exist. More tickets were sold than exist (oversold, found 61 times).">
  oversell · oversold, 61 times, first at 0.895 s
    At revision 64 (0.895 s), order rmyjr5mw6-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyjr5mw6-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 18 left, computed from the 19 that were left before order rmyjr5mw6-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 17 were left, so it should have written 16: the later write erased the earlier one.
    Including this one, 19 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 126 (1.815 s), order rmyjr5mw6-1-4 of user alan.weber2 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 96 of 48.
    Order rmyjr5mw6-13-5 of user marco.colombo34 (buyer 13, revision 122) and order rmyjr5mw6-9-5 of user hedy.esposito30 (buyer 9, revision 123) both saw 5 left: the first bought 2, the second bought 1 and wrote 4 left. By then 3 were left, so it should have written 2: the later write erased the earlier one.
    Including this one, 35 sales of this ticket type had written a wrong stock by then.
</skipped>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <skipped message="expected: The stock is wrong: one sale overwrote another 67 times. An event&apos;s counter differs from the sum of its tickets (event_counter, found 53 times). A write based on an outdated stock count overwrote another write (lost_update, found 67 times).">
  conservation · event counter, 53 times, first at 0.360 s
    At revision 6 (0.360 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyjr5mw6-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.360 s  1      buys 1  87             should be 86
    Worst case:
    At revision 117 (1.508 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 38, but its tickets have 6 left.
    Order rmyjr5mw6-3-8 of user elena.silva24 wrote that revision: it bought 1 pink.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.508 s  3      buys 1  38             should be 6

  conservation · lost update, 67 times, first at 0.360 s
    At revision 7 (0.360 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmyjr5mw6-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyjr5mw6-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

         time  buyer  action             stock in etcd
      0.299 s  2      reads 48           48
      0.309 s  5      reads 48           48
      0.360 s  2      buys 1, writes 47  47
      0.360 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 8 (0.360 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 47 left and 4 sold: 51 instead of 48; before it, the sum was 49.
    Order rmyjr5mw6-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyjr5mw6-10-1 of user nadia.larsen11 (buyer 10, revision 8) both saw 48 left: the first bought 1, the second bought 1 and wrote 47 left. By then 46 were left, so it should have written 45: the later write erased the earlier one.
    Including this one, 2 sales of this ticket type had written a wrong stock by then.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

         time  buyer   action             stock in etcd
      0.299 s  2       reads 48           48
      0.315 s  10      reads 48           48
      0.360 s  2       buys 1, writes 47  47
               others  make 1 more sale   46
      0.360 s  10      buys 1, writes 47  47             should be 45
</skipped>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <skipped message="expected: Revenue is off by 5,002.20. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 2.285 s
    At revision 127 (2.285 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10179.00 by the purchase records.
    By the purchase records, it is 5002.20 higher than by the ticket counters.
</skipped>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000"/>
        <testcase name="refusal" classname="check" time="0.000"/>
        <testcase name="answers" classname="check" time="0.000">
            <skipped message="expected: 61 orders were confirmed beyond the stock. The buyers were promised more tickets than exist (confirmed_beyond_stock, found 61 times).">
  answers · confirmed beyond stock, 61 times, first at 0.895 s
    At 0.895 s, order rmyjr5mw6-11-3 for 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
</skipped>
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
        <testcase name="divergence" classname="check" time="0.000">
            <skipped message="not checked: the run had only one member">not checked: the run had only one member</skipped>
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
