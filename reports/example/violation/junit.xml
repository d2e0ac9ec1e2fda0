<?xml version="1.0" encoding="UTF-8"?>
<testsuites name="ticketcd" tests="17" failures="3" errors="0">
    <testsuite name="example-violation" tests="17" skipped="0" errors="0" failures="3">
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
            <failure type="violation" message="67 × oversold">
  oversell · oversold, 67 times, first at 1.241 s
    At revision 64 (1.241 s), order rmy4b2f2k-11-3 of user nadia.young12 bought 1 yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 41 of 40.
    Order rmy4b2f2k-8-4 of user paolo.ulrich9 (revision 62) and order rmy4b2f2k-11-3 of user nadia.young12 (revision 64) both saw 20 left: the first bought 1, the second bought 1 and wrote 19 left. By then 18 were left, so it should have written 17: the later write erased the earlier one.
    So far, 20 sales of this ticket wrote a wrong stock; this is the last of them.
    Worst case:
    At revision 132 (2.324 s), order rmy4b2f2k-9-7 of user hedy.esposito30 bought 1 pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’, bringing sales to 105 of 48.
    Order rmy4b2f2k-16-7 of user oscar.olsen37 (revision 129) and order rmy4b2f2k-2-7 of user marco.esposito23 (revision 131) both saw 2 left: the first bought 2, the second bought 1 and wrote 1 left. By then 1 was left, so it should have written 0: the later write erased the earlier one.
    So far, 39 sales of this ticket wrote a wrong stock; this is the last of them.
</failure>
        </testcase>
        <testcase name="conservation" classname="check" time="0.000">
            <failure type="violation" message="49 × event_counter, 66 × lost_update, 6 × vanished_tickets">
  conservation · event counter, 49 times, first at 0.667 s
    At revision 6 (0.667 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 87, but its tickets have 86 left.
    Order rmy4b2f2k-1-1 of user alan.weber2 wrote that revision: it bought 1 yellow.
    Worst case:
    At revision 112 (1.741 s), the counter of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ is 39, but its tickets have 14 left.
    Order rmy4b2f2k-7-6 of user anna.allen28 wrote that revision: it bought 1 pink.

  conservation · lost update, 66 times, first at 0.673 s
    At revision 7 (0.673 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 46 left and 3 sold: 49 instead of 48.
    Order rmy4b2f2k-2-1 of user frances.ulrich3 (revision 5) and order rmy4b2f2k-5-1 of user sofia.jensen6 (revision 7) both saw 48 left: the first bought 1, the second bought 2 and wrote 46 left. By then 47 were left, so it should have written 45: the later write erased the earlier one.
    Worst case:
    At revision 95 (1.569 s), the pink ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 16 left and 70 sold: 86 instead of 48; before it, the sum was 83.
    Order rmy4b2f2k-16-4 of user katherine.young17 (revision 95) bought 2 and wrote 16 left, computed from the 18 that were left before order rmy4b2f2k-0-4 of user elena.olsen1 (revision 93), which bought 1. By then 15 were left, so it should have written 13: the later write erased the earlier one.
    So far, 27 sales of this ticket wrote a wrong stock; this is the last of them.

  conservation · vanished tickets, 6 times, first at 0.737 s
    At revision 15 (0.737 s), the yellow ticket of event 6553d0f4-fcc5-4643-b92d-98960898de40 ‘The wandering station’ has 36 left and 5 sold: 41 instead of 40; before it, the sum was 42.
    Order rmy4b2f2k-4-1 of user grace.silva5 (revision 15) bought 1 and wrote 36 left, computed from the 37 that were left before order rmy4b2f2k-19-1 of user ada.silva20 (revision 14), which bought 1. By then 38 were left, so it should have written 37: the later write erased the earlier one.
    So far, 2 sales of this ticket wrote a wrong stock; this is the last of them.
    1 ticket is neither left, held nor sold any more.
</failure>
        </testcase>
        <testcase name="revenue" classname="check" time="0.000">
            <failure type="violation" message="1 × counters_differ_from_records">
  revenue · counters differ from records, once at 4.624 s
    At revision 135 (4.624 s), the revenue of event:6553d0f4-fcc5-4643-b92d-98960898de40 is 5176.80 by the ticket counters and 10494.90 by the purchase records.
    By the purchase records, it is 5318.10 higher than by the ticket counters.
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
    </testsuite>
</testsuites>