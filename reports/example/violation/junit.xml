<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="33" failures="5" errors="0">
    <testsuite name="example-violation" tests="33" skipped="14" errors="0" failures="5">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="naive"/>
            <property name="etcd" value="3.7.5"/>
            <property name="members" value="3"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="6e07efdcfc6153268f13f0c81745539765acb3f934170bb0ee2ccf31d337aebc"/>
        </properties>
        <testcase name="example-violation" classname="run" time="0.000">
            <failure message="184 tickets were sold, but only 88 exist. Revenue is off by 5,353.20." type="violation">  VIOLATION    184 tickets were sold, but only 88 exist. Revenue is off by 5,353.20.
               The purchase strategy `naive` lost updates. etcd kept its guarantees.

  Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

       time  buyer  action             stock in etcd
    0.421 s  2      reads 48           48
    0.433 s  5      reads 48           48
    0.448 s  2      buys 1, writes 47  47
    0.458 s  5      buys 2, writes 46  46             should be 45

  This happened 76 times. The `conservation` check reports it as `lost_update`.
  Failed checks: oversell, conservation, revenue, answers.

  Tickets      184 sold = 88 real + 96 oversold, from a stock of 88
  Revenue      5,176.80 by stock counters · 10,530.00 by purchase records · 10,530.00 by receipts
  Orders       161 = 129 sold + 32 sold out
  Throughput   73/s (129 orders sold in 1.8 s)
  Latency      purchase: p50 27 ms · p95 38 ms · p99 ~51 ms · max 54 ms · sold-out responses are left out
  Afterwards   2.2 s with nothing to sell: 217 more sold-out responses
  Concurrency  20 buyers, with up to 8 orders and 4 purchase transactions in flight
</failure>
        </testcase>
        <testcase name="divergence" classname="check" time="0.000"/>
        <testcase name="collectors" classname="check" time="0.000"/>
        <testcase name="oversell" classname="check" time="0.000">
            <failure message="184 tickets were sold, but only 88 exist. More tickets were sold than exist (oversold, found 68 times)." type="violation">
  oversell · oversold, 68 times, first at 1.035 s
    At revision 64 (1.035 s), order rmyg5ehf9-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyg5ehf9-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 19 left, computed from the 20 that were left before order rmyg5ehf9-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 17 were left, so it should have written 16: the later write erased the earlier one.
    Including this one, 21 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 133 (2.157 s), order rmyg5ehf9-17-6 of user bruno.gallo38 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 106 of 48.
    Order rmyg5ehf9-2-7 of user marco.esposito23 (buyer 2, revision 129) and order rmyg5ehf9-9-7 of user hedy.esposito30 (buyer 9, revision 132) both saw 2 left: the first bought 1, the second bought 1 and wrote 1 left. By then 1 was left, so it should have written 0: the later write erased the earlier one.
    Including this one, 39 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure message="The stock is wrong: one sale overwrote another 76 times. An event&apos;s counter differs from the sum of its tickets (event_counter, found 48 times). A write based on an outdated stock count overwrote another write (lost_update, found 76 times)." type="violation">
  conservation · event counter, 48 times, first at 0.453 s
    At revision 6 (0.453 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyg5ehf9-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.453 s  1      buys 1  87             should be 86
    Worst case:
    At revision 118 (1.661 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 38, but its tickets have 12 left.
    Order rmyg5ehf9-10-7 of user paolo.allen31 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.661 s  10     buys 1  38             should be 12

  conservation · lost update, 76 times, first at 0.458 s
    At revision 7 (0.458 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmyg5ehf9-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyg5ehf9-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the pink tickets of ‘The wandering station’.

         time  buyer  action             stock in etcd
      0.421 s  2      reads 48           48
      0.433 s  5      reads 48           48
      0.448 s  2      buys 1, writes 47  47
      0.458 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 99 (1.402 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 6 left and 66 sold: 72 instead of 40; before it, the sum was 68.
    Order rmyg5ehf9-10-5 of user paolo.allen31 (buyer 10, revision 99) bought 1 and wrote 6 left, computed from the 7 that were left before order rmyg5ehf9-11-4 of user nadia.young12 (buyer 11, revision 98), which bought 2. By then 3 were left, so it should have written 2: the later write erased the earlier one.
    Including this one, 31 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer&apos;s write overwrote that change. The table shows the yellow tickets of ‘The wandering station’.

         time  buyer  action            stock in etcd
      1.371 s  10     reads 7           7
      1.395 s  11     buys 2, writes 3  3
      1.402 s  10     buys 1, writes 6  6              should be 2
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure message="Revenue is off by 5,353.20. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once)." type="violation">
  revenue · counters differ from records, once at 4.407 s
    At revision 136 (4.407 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10530.00 by the purchase records.
    By the purchase records, it is 5353.20 higher than by the ticket counters.
</failure>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000"/>
        <testcase name="refusal" classname="check" time="0.000"/>
        <testcase name="answers" classname="check" time="0.000">
            <failure message="68 orders were confirmed beyond the stock. The buyers were promised more tickets than exist (confirmed_beyond_stock, found 68 times)." type="violation">
  answers · confirmed beyond stock, 68 times, first at 1.035 s
    At 1.035 s, order rmyg5ehf9-11-3 for 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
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
