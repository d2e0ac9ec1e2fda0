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
            <failure type="violation" message="59 × oversold">
  oversell · oversold, 59 times, first at 1.392 s
    At revision 64 (1.392 s), order rmy8xtxsp-6-4 of user edsger.larsen7 bought 2 yellow tickets of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmy8xtxsp-6-4 of user edsger.larsen7 (buyer 6, revision 64) bought 2 and wrote 18 left, computed from the 20 that were left before order rmy8xtxsp-11-3 of user nadia.young12 (buyer 11, revision 63), which bought 1. Other writes had raised the stock in the meantime. By then 21 were left, so it should have written 19: the later write erased the earlier one.
    Including this one, 21 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 124 (2.251 s), order rmy8xtxsp-6-6 of user sofia.ulrich27 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 95 of 48.
    Order rmy8xtxsp-2-6 of user marco.esposito23 (buyer 2, revision 118) and order rmy8xtxsp-10-8 of user paolo.allen31 (buyer 10, revision 120) both saw 7 left: the first bought 1, the second bought 1 and wrote 6 left. By then 6 were left, so it should have written 5: the later write erased the earlier one.
    Including this one, 37 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="51 × event_counter, 72 × lost_update">
  conservation · event counter, 51 times, first at 0.792 s
    At revision 6 (0.792 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmy8xtxsp-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      0.792 s  1      buys 1  87             should be 86
    Worst case:
    At revision 112 (1.887 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 41, but its tickets have 10 left.
    Order rmy8xtxsp-3-7 of user elena.silva24 wrote that revision: it bought 2 yellow.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      1.887 s  3      buys 2  41             should be 10

  conservation · lost update, 72 times, first at 0.799 s
    At revision 7 (0.799 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmy8xtxsp-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmy8xtxsp-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one.

         time  buyer  action             stock in etcd
               2      reads 48           48
               5      reads 48           48
      0.788 s  2      buys 1, writes 47  47
      0.799 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 92 (1.696 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 7 left and 63 sold: 70 instead of 40; before it, the sum was 67.
    Order rmy8xtxsp-4-8 of user ivan.ricci25 (buyer 4, revision 92) bought 1 and wrote 7 left, computed from the 8 that were left before order rmy8xtxsp-8-8 of user grace.young29 (buyer 8, revision 87), which bought 2. By then 5 were left, so it should have written 4: the later write erased the earlier one.
    Including this one, 28 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer's write overwrote that change.

         time  buyer  action            stock in etcd
               4      reads 8           8
      1.674 s  8      buys 2, writes 5  5
      1.696 s  4      buys 1, writes 7  7              should be 4
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="1 × counters_differ_from_records">
  revenue · counters differ from records, once at 4.747 s
    At revision 127 (4.747 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10056.60 by the purchase records.
    By the purchase records, it is 4879.80 higher than by the ticket counters.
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