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
            <property name="scenario_sha256" value="f71fbaaba1ac126ecc659ca4603bc34bcd2765ceb923cc2b81a03a5b693e0f25"/>
        </properties>
        <testcase name="example-violation" classname="run" time="0.000">
            <skipped message="expected: 187 tickets were sold, but only 88 exist. Revenue is off by 5,249.70.">  VIOLATION    187 tickets were sold, but only 88 exist. Revenue is off by 5,249.70.
               The purchase strategy `naive` lost updates. etcd kept its guarantees.

  Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

       time  buyer  action             stock in etcd
    0.457 s  2      reads 48           48
    0.469 s  5      reads 48           48
    0.484 s  2      buys 1, writes 47  47
    0.497 s  5      buys 2, writes 46  46             should be 45

  This happened 78 times. The `conservation` check reports it as `lost_update`.
  Failed checks: oversell, conservation, revenue, answers.

  Tickets      187 sold = 88 real + 99 oversold, from a stock of 88
  Revenue      5,176.80 by stock counters · 10,426.50 by purchase records · 10,426.50 by receipts
  Throughput   68/s (130 orders sold in 1.9 s)
  Concurrency  20 buyers, with up to 9 orders and 4 purchase transactions in flight

  181 orders   count     p50     p99  waited over 1 s
  got tickets    130   27 ms   36 ms                0
  sold out        51  2.3 ms  5.8 ms                0
</skipped>
        </testcase>
        <testcase name="divergence" classname="check" time="0.000"/>
        <testcase name="collectors" classname="check" time="0.000"/>
        <testcase name="oversell" classname="check" time="0.000">
            <skipped message="expected: 187 tickets were sold, but only 88 exist. More tickets were sold than exist (oversold, found 69 times).">
  oversell · oversold, 69 times, first at 1.071 s
    At revision 64 (1.071 s), order rmyja5mep-6-4 of user edsger.larsen7 bought 2 yellow tickets of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmyja5mep-6-4 of user edsger.larsen7 (buyer 6, revision 64) bought 2 and wrote 19 left, computed from the 21 that were left before order rmyja5mep-4-5 of user ivan.ricci25 (buyer 4, revision 61), which bought 1. By then 20 were left, so it should have written 18: the later write erased the earlier one.
    Including this one, 20 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 134 (2.338 s), order rmyja5mep-17-7 of user bruno.gallo38 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 113 of 48.
    Order rmyja5mep-15-9 of user paolo.marino16 (buyer 15, revision 131) and order rmyja5mep-17-6 of user bruno.gallo38 (buyer 17, revision 133) both saw 2 left: the first bought 2, the second bought 1 and wrote 1 left. By then 0 were left, so it should have been refused: the later write erased the earlier one.
    Including this one, 45 sales of this ticket type had written a wrong stock by then.
</skipped>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <skipped message="expected: The stock is wrong: one sale overwrote another 78 times. An event&apos;s counter differs from the sum of its tickets (event_counter, found 51 times). A write based on an outdated stock count overwrote another write (lost_update, found 78 times).">
  conservation · event counter, 51 times, first at 0.489 s
    At revision 6 (0.489 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmyja5mep-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      0.489 s  1      buys 1  87             should be 86
    Worst case:
    At revision 111 (1.582 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 45, but its tickets have 14 left.
    Order rmyja5mep-2-5 of user marco.esposito23 wrote that revision: it bought 1 pink.
    After this write, the event&apos;s counter no longer matched the sum of its tickets. The table shows the counter of ‘The wandering station’.

         time  buyer  action  event counter
      1.582 s  2      buys 1  45             should be 14

  conservation · lost update, 78 times, first at 0.497 s
    At revision 7 (0.497 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmyja5mep-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmyja5mep-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one. The table shows the ticket type ‘pink’ of ‘The wandering station’.

         time  buyer  action             stock in etcd
      0.457 s  2      reads 48           48
      0.469 s  5      reads 48           48
      0.484 s  2      buys 1, writes 47  47
      0.497 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 93 (1.395 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 7 left and 63 sold: 70 instead of 40; before it, the sum was 67.
    Order rmyja5mep-4-8 of user ivan.ricci25 (buyer 4, revision 93) bought 1 and wrote 7 left, computed from the 8 that were left before order rmyja5mep-8-8 of user grace.young29 (buyer 8, revision 88), which bought 2. By then 5 were left, so it should have written 4: the later write erased the earlier one.
    Including this one, 27 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer&apos;s write overwrote that change. The table shows the ticket type ‘yellow’ of ‘The wandering station’.

         time  buyer  action            stock in etcd
      1.366 s  4      reads 8           8
      1.373 s  8      buys 2, writes 5  5
      1.395 s  4      buys 1, writes 7  7              should be 4
</skipped>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <skipped message="expected: Revenue is off by 5,249.70. The stock counters and the purchase records show different revenue (counters_differ_from_records, found once).">
  revenue · counters differ from records, once at 2.467 s
    At revision 137 (2.467 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10426.50 by the purchase records.
    By the purchase records, it is 5249.70 higher than by the ticket counters.
</skipped>
        </testcase>
        <testcase name="ledger" classname="check" time="0.000"/>
        <testcase name="refusal" classname="check" time="0.000"/>
        <testcase name="answers" classname="check" time="0.000">
            <skipped message="expected: 69 orders were confirmed beyond the stock. The buyers were promised more tickets than exist (confirmed_beyond_stock, found 69 times).">
  answers · confirmed beyond stock, 69 times, first at 1.071 s
    At 1.071 s, order rmyja5mep-6-4 for 2 yellow tickets of event 6553d0f4-fcc5-4643-b92d-98960898de40 was confirmed, which brought the confirmed yellow tickets to 41 of 40.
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
