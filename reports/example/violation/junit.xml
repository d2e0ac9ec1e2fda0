<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="30" failures="3" errors="0">
    <testsuite name="example-violation" tests="30" skipped="13" errors="0" failures="3">
        <properties>
            <property name="seed" value="1"/>
            <property name="strategy" value="naive"/>
            <property name="etcd" value="3.7.5"/>
            <property name="members" value="3"/>
            <property name="ticketcd" value="0.1.0"/>
            <property name="scenario_sha256" value="c90b4391b932c0c09e3c7ad0b1a5d8f2af041f228ac74f5bc2264ab2e3e1750d"/>
        </properties>
        <testcase name="divergence" classname="check" time="0.000">
        </testcase>
        <testcase name="collectors" classname="check" time="0.000">
        </testcase>
        <testcase name="oversell" classname="check" time="0.000">
            <failure type="violation" message="80 × oversold">
  oversell · oversold, 80 times, first at 1.387 s
    At revision 64 (1.387 s), order rmy9flqky-6-4 of user edsger.larsen7 bought 2 yellow tickets of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmy9flqky-6-4 of user edsger.larsen7 (buyer 6, revision 64) bought 2 and wrote 18 left, computed from the 20 that were left before order rmy9flqky-11-3 of user nadia.young12 (buyer 11, revision 63), which bought 1. Other writes had raised the stock in the meantime. By then 21 were left, so it should have written 19: the later write erased the earlier one.
    Including this one, 18 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 145 (2.537 s), order rmy9flqky-17-6 of user bruno.gallo38 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 112 of 48.
    Order rmy9flqky-13-7 of user marco.colombo34 (buyer 13, revision 143) and order rmy9flqky-15-9 of user paolo.marino16 (buyer 15, revision 144) both saw 3 left: the first bought 2, the second bought 2 and wrote 1 left. By then 1 was left, so it should have written -1: the later write erased the earlier one.
    Including this one, 44 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="60 × event_counter, 84 × lost_update">
  conservation · event counter, 60 times, first at 0.788 s
    At revision 6 (0.788 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmy9flqky-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      0.788 s  1      buys 1  87             should be 86
    Worst case:
    At revision 130 (2.162 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 37, but its tickets have 10 left.
    Order rmy9flqky-5-11 of user sofia.jensen6 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      2.162 s  5      buys 1  37             should be 10

  conservation · lost update, 84 times, first at 0.801 s
    At revision 7 (0.801 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmy9flqky-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmy9flqky-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one.

         time  buyer  action             stock in etcd
               2      reads 48           48
               5      reads 48           48
      0.788 s  2      buys 1, writes 47  47
      0.801 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 92 (1.696 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 9 left and 63 sold: 72 instead of 40; before it, the sum was 69.
    Order rmy9flqky-4-8 of user ivan.ricci25 (buyer 4, revision 92) bought 1 and wrote 9 left, computed from the 10 that were left before order rmy9flqky-8-8 of user grace.young29 (buyer 8, revision 86), which bought 2. By then 7 were left, so it should have written 6: the later write erased the earlier one.
    Including this one, 26 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer's write overwrote that change.

         time  buyer  action            stock in etcd
               4      reads 10          10
      1.669 s  8      buys 2, writes 7  7
      1.696 s  4      buys 1, writes 9  9              should be 6
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="1 × counters_differ_from_records">
  revenue · counters differ from records, once at 4.746 s
    At revision 148 (4.746 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 11962.80 by the purchase records.
    By the purchase records, it is 6786.00 higher than by the ticket counters.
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
            <skipped message="not checked: no alarm was raised">not checked: no alarm was raised</skipped>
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
    </testsuite>
</testsuites>