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
            <failure type="violation" message="73 × oversold">
  oversell · oversold, 73 times, first at 0.986 s
    At revision 64 (0.986 s), order rmy9e1nou-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmy9e1nou-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 19 left, computed from the 20 that were left before order rmy9e1nou-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 17 were left, so it should have written 16: the later write erased the earlier one.
    Including this one, 21 sales of this ticket type had written a wrong stock by then.
    Worst case:
    At revision 138 (2.144 s), order rmy9e1nou-17-6 of user bruno.gallo38 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 108 of 48.
    Order rmy9e1nou-13-6 of user marco.colombo34 (buyer 13, revision 137) bought 2 and wrote 1 left, computed from the 3 that were left before order rmy9e1nou-9-7 of user hedy.esposito30 (buyer 9, revision 136), which bought 1. Other writes had raised the stock in the meantime. By then 4 were left, so it should have written 2: the later write erased the earlier one.
    Including this one, 44 sales of this ticket type had written a wrong stock by then.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="52 × event_counter, 80 × lost_update">
  conservation · event counter, 52 times, first at 0.404 s
    At revision 6 (0.404 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmy9e1nou-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      0.404 s  1      buys 1  87             should be 86
    Worst case:
    At revision 126 (1.745 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 35, but its tickets have 7 left.
    Order rmy9e1nou-17-5 of user bruno.gallo38 wrote that revision: it bought 1 yellow.
    After this write, the event's counter no longer matched the sum of its tickets.

         time  buyer  action  event counter
      1.745 s  17     buys 1  35             should be 7

  conservation · lost update, 80 times, first at 0.415 s
    At revision 7 (0.415 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmy9e1nou-2-1 of user frances.ulrich3 (buyer 2, revision 5) and order rmy9e1nou-5-1 of user sofia.jensen6 (buyer 5, revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Two buyers read the same stock, and the later write overwrote the earlier one.

         time  buyer  action             stock in etcd
               2      reads 48           48
               5      reads 48           48
      0.403 s  2      buys 1, writes 47  47
      0.415 s  5      buys 2, writes 46  46             should be 45
    Worst case:
    At revision 64 (0.986 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 19 left and 41 sold: 60 instead of 40; before it, the sum was 57.
    Order rmy9e1nou-11-3 of user nadia.young12 (buyer 11, revision 64) bought 1 and wrote 19 left, computed from the 20 that were left before order rmy9e1nou-8-4 of user paolo.ulrich9 (buyer 8, revision 62), which bought 1. By then 17 were left, so it should have written 16: the later write erased the earlier one.
    Including this one, 21 sales of this ticket type had written a wrong stock by then.
    The stock changed after a buyer had read it, and the buyer's write overwrote that change.

         time  buyer   action             stock in etcd
               11      reads 20           20
      0.975 s  8       buys 1, writes 18  18
               others  make 1 more sale   17
      0.986 s  11      buys 1, writes 19  19             should be 16
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="1 × counters_differ_from_records">
  revenue · counters differ from records, once at 4.361 s
    At revision 141 (4.361 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 11036.70 by the purchase records.
    By the purchase records, it is 5859.90 higher than by the ticket counters.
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