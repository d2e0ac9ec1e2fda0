<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="34" failures="0" errors="0">
    <testsuite name="command" tests="1" skipped="0" errors="0" failures="0">
        <testcase name="exit" classname="command" time="0.000"/>
    </testsuite>
    <testsuite name="example-violation" tests="33" skipped="19" errors="0" failures="0">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="naive"/>
            <property name="etcd" value="3.7.5"/>
            <property name="members" value="3"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="5a76b53dd61587e128c037203ced0191363a24bcbec96a7199725ea795fa9086"/>
        </properties>
        <testcase name="example-violation" classname="run" time="0.000">
            <skipped message="expected: 173 tickets were sold, but only 88 exist. Revenue is off by 4,706.10.">  VIOLATION    173 tickets were sold, but only 88 exist. Revenue is off by 4,706.10.
               The purchase strategy `naive` lost updates. etcd kept its guarantees.

  Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

       time  buyer  action             stock in etcd
    0.901 s  2      reads 48           48
    0.913 s  5      reads 48           48
    0.927 s  2      buys 1, writes 47  47
    0.936 s  5      buys 2, writes 46  46             should be 45

  This happened 69 times. The `conservation` check reports it as `lost_update`.
  Failed checks: oversell, conservation, revenue, answers.

  Tickets      173 sold = 88 real + 85 oversold, from a stock of 88
  Revenue      5,176.80 by stock counters · 9,882.90 by purchase records · 9,882.90 by receipts
  Orders       155 = 121 sold + 34 sold out
  Throughput   71/s (121 orders sold in 1.7 s)
  Latency      purchase: p50 25 ms · p95 28 ms · p99 ~30 ms · max 35 ms · sold-out responses are left out
  Afterwards   2.3 s with nothing to sell: 225 more sold-out responses
  Concurrency  20 buyers, with up to 7 orders and 4 purchase transactions in flight
</skipped>
        </testcase>
        <testcase name="divergence" classname="check" time="0.000"/>
        <testcase name="collectors" classname="check" time="0.000"/>
        <testcase name="oversell" classname="check" time="0.000">
            <skipped message="expected: 173 tickets were sold, but only 88 exist. More tickets were sold than exist (oversold, found 60 times).">
  oversell · oversold, 60 times, first at 1.505 s
    At revision 64 (1.505 s), order rmyiiwq7l-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyiiwq7l-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 18 left, computed from the 19 that were left before order rmyiiwq7l-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 17 were left, so it should have written 16: the later write erased the earlier one.
    Including this one, 19 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 125 (2.572 s), order rmyiiwq7l-2-7 of user marco.esposito23 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 100 of 48.
    Order rmyiiwq7l-6-8 of user sofia.ulrich27 (buyer 6, revision 124) and order rmyiiwq7l-2-7 of user marco.esposito23 (buyer 2, revision 125) both saw 1 left: the first bought 1, the second bought 1 and wrote 0 left. By then 0 were left, so it should have been refused: the later write erased the earlier one.
    Including this one, 38 sales of this ticket type had written a wrong stock by then.
</skipped>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <skipped message="expected: The stock is wrong: one sale overwrote another 69 times. An event&apos;s counter differs from the sum of its tickets (event_counter, found 55 times). A write based on an outdated stock count overwrote another write (lost_update, found 69 times).">
  conservation · event counter, 55 times, first at 0.928 s
    At revision 6 (0.928 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyiiwq7l-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.928 s  1      buys 1  87             should be 86
    Worst case:
    At revision 109 (1.960 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 42, but its tickets have 10 left.
    Order rmyiiwq7l-14-8 of user leslie.allen35 wrote that revision: it bought 2 pink.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.960 s  14     buys 2  42             should be 10

  conservation · lost update, 69 times, first at 0.936 s
    At revision 7 (0.936 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmyiiwq7l-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyiiwq7l-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

         time  buyer  action             stock in etcd
      0.901 s  2      reads 48           48
      0.913 s  5      reads 48           48
      0.927 s  2      buys 1, writes 47  47
      0.936 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 8 (0.941 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 47 left and 4 sold: 51 instead of 48; before it, the sum was 49.
    Order rmyiiwq7l-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyiiwq7l-10-1 of user nadia.larsen11 (buyer 10, revision 8) both saw 48 left: the first bought 1, the second bought 1 and wrote 47 left. By then 46 were left, so it should have written 45: the later write erased the earlier one.
    Including this one, 2 sales of this ticket type had written a wrong stock by then.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

         time  buyer   action             stock in etcd
      0.901 s  2       reads 48           48
      0.917 s  10      reads 48           48
      0.927 s  2       buys 1, writes 47  47
               others  make 1 more sale   46
      0.941 s  10      buys 1, writes 47  47             should be 45
</skipped>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <skipped message="expected: Revenue is off by 4,706.10. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 4.897 s
    At revision 128 (4.897 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 9882.90 by the purchase records.
    By the purchase records, it is 4706.10 higher than by the ticket counters.
</skipped>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000"/>
        <testcase name="refusal" classname="check" time="0.000"/>
        <testcase name="answers" classname="check" time="0.000">
            <skipped message="expected: 60 orders were confirmed beyond the stock. The buyers were promised more tickets than exist (confirmed_beyond_stock, found 60 times).">
  answers · confirmed beyond stock, 60 times, first at 1.505 s
    At 1.505 s, order rmyiiwq7l-11-3 for 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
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
