<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="31" failures="3" errors="0">
    <testsuite name="example-violation" tests="31" skipped="14" errors="0" failures="3">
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
            <failure type="violation" message="75 × oversold">
  oversell · oversold, 75 times, first at 1.071 s
    At revision 64 (1.071 s), order rmy9kfk5y-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmy9kfk5y-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 20 left, computed from the 21 that were left before order rmy9kfk5y-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 18 were left, so it should have written 17: the later write erased the earlier one.
    Including this one, 19 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 140 (2.171 s), order rmy9kfk5y-13-6 of user marco.colombo34 bought 2 pink tickets of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 107 of 48.
    Order rmy9kfk5y-2-7 of user marco.esposito23 (buyer 2, revision 136) and order rmy9kfk5y-9-7 of user hedy.esposito30 (buyer 9, revision 139) both saw 3 left: the first bought 1, the second bought 1 and wrote 2 left. By then 1 was left, so it should have written 0: the later write erased the earlier one.
    Including this one, 43 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="53 × event_counter, 81 × lost_update">
  conservation · event counter, 53 times, first at 0.488 s
    At revision 6 (0.488 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmy9kfk5y-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      0.488 s  1      buys 1  87             should be 86
    Worst case:
    At revision 118 (1.710 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 40, but its tickets have 11 left.
    Order rmy9kfk5y-17-4 of user giulia.ulrich18 wrote that revision: it bought 1 pink.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      1.710 s  17     buys 1  40             should be 11

  conservation · lost update, 81 times, first at 0.496 s
    At revision 7 (0.496 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmy9kfk5y-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmy9kfk5y-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one.

         time  buyer  action             stock in etcd
               2      reads 48           48
               5      reads 48           48
      0.486 s  2      buys 1, writes 47  47
      0.496 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 64 (1.071 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 20 left and 41 sold: 61 instead of 40; before it, the sum was 58.
    Order rmy9kfk5y-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 20 left, computed from the 21 that were left before order rmy9kfk5y-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 18 were left, so it should have written 17: the later write erased the earlier one.
    Including this one, 19 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer's write overwrote that change.

         time  buyer   action             stock in etcd
               11      reads 21           21
      1.058 s  8       buys 1, writes 19  19
               others  make 1 more sale   18
      1.071 s  11      buys 1, writes 20  20             should be 17
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="1 × counters_differ_from_records">
  revenue · counters differ from records, once at 4.449 s
    At revision 143 (4.449 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 11525.40 by the purchase records.
    By the purchase records, it is 6348.60 higher than by the ticket counters.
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
        <testcase name="availability" classname="check" time="0.000">
            <skipped message="not checked: no probes were sent (cluster.check_availability)">not checked: no probes were sent (cluster.check_availability)</skipped>
        </testcase>
    </testsuite>
</testsuites>