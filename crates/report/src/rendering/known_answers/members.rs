//! The figures of each member, and the remarks about them.

use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{OrderClosed, OrderOutcome, Purpose, QueryClosed};
use ticketcd_history::call::{CallId, CallOutcome, Invoke, Return};
use ticketcd_history::event::{Event, FaultEvent, FaultStage, MemberSample, MemberStatus, ShedOperation};
use ticketcd_history::fault::{FaultAction, NotRecovered, ProcessOperation};
use ticketcd_history::maintenance::{Alarm, AlarmAction, AlarmKind, AlarmRequest, MaintenanceRequest};
use ticketcd_history::member::{MemberChange, MemberEvent, ProcessExit};
use ticketcd_history::metrics::{Bucket, MemberMetrics, MetricsSample, Timer};
use ticketcd_history::request::{Put, Request};
use ticketcd_history::run_info::{MemberInfo, RoundTrips};
use ticketcd_history::{MemberIndex, Nanos, OrderKey};

use super::history::{History, MS, OPEN_LOOP, Run, failure, refusal, timeout};
use crate::deciding::build::diagnosis::evidence;
use crate::deciding::objectives::ObjectiveOutcome::{Met, Missed, Unknown};
use crate::measuring::bottleneck::LimitKind;
use crate::measuring::disk_latency::BucketBounds;
use crate::measuring::failure_causes::FailureCause;
use crate::measuring::latency::{Clock, Timed};
use crate::measuring::member_remarks::{Evidence, RemarkKind};
use crate::rendering::summary;
use crate::writing::export;

const SECOND: Nanos = 1_000 * MS;

impl History {
    /// The requests of a new worker, one after the other: each with its member and its milliseconds. Returns when the last one ends.
    fn send(&mut self, purpose: Purpose, orders: &[OrderKey], from: Nanos, requests: &[(u8, u64)], outcome: &CallOutcome) -> Nanos {
        self.workers += 1;
        requests.iter().zip(1..).fold(from, |sent, ((member, ms), sequence)| {
            let (id, request, done) = (CallId { worker: self.workers, sequence }, Request::Put(Put::default()), sent + ms * MS);
            self.events.push(Event::Invoke(Invoke { id, member: MemberIndex(*member), sent, purpose, orders: orders.to_vec(), request }));
            self.events.push(Event::Return(Return { id, done, outcome: outcome.clone(), retried: !outcome.is_timeout() }));
            done
        })
    }

    fn put(&mut self, due: Nanos, requests: &[(u8, u64)], responded: bool) {
        let done = self.send(Purpose::Put, &[], due, requests, &if responded { refusal() } else { timeout() });
        self.events.push(Event::QueryClosed(QueryClosed { worker: self.workers, purpose: Purpose::Put, due, sent: due, done, responded }));
    }

    fn metrics(&mut self, member: u8, incarnation: u32, second: u64, metrics: MemberMetrics) {
        let metrics = Some(Box::new(metrics));
        self.events.push(Event::Metrics(MetricsSample { member: MemberIndex(member), incarnation, at: second * SECOND, metrics }));
    }

    fn status(&mut self, member: u8, at: Nanos, leader_and_term: Option<(u64, u64)>) {
        let member_id = u64::from(member) + 1;
        let status =
            leader_and_term.map(|(leader_id, raft_term)| MemberStatus { member_id, leader_id, raft_term, ..MemberStatus::default() });
        self.events.push(Event::Sample(MemberSample { member: MemberIndex(member), at, status, took: 0 }));
    }
}

/// Fsyncs by the upper bound of their bucket, in milliseconds.
fn fsyncs(buckets: &[(u64, u64)]) -> MemberMetrics {
    let bucket = |&(ms, count): &(u64, u64)| Bucket { above_us: ms / 2 * 1_000, at_most_us: Some(ms * 1_000), count };
    MemberMetrics { fsync_buckets: buckets.iter().map(bucket).collect(), ..MemberMetrics::default() }
}

/// Ten seconds in which each of three members makes these fsyncs, and serves this many puts in these milliseconds.
fn cluster(disks: [&[(u64, u64)]; 3], puts: u64, latencies: [u64; 3]) -> History {
    let mut history = History::lasting(10 * SECOND);
    for ((member, disk), ms) in (0..).zip(disks).zip(latencies) {
        history.members.push(MemberInfo { name: MemberIndex(member).name(), member_id: 0, endpoint: String::new(), log: None });
        history.metrics(member, 1, 0, fsyncs(&[]));
        history.metrics(member, 1, 9, fsyncs(disk));
        (0..puts).for_each(|number| history.put(number * 9 * SECOND / puts, &[(member, ms)], true));
    }
    history
}

const FAST: &[(u64, u64)] = &[(2, 1_000)];

fn remarks(run: &Run) -> Vec<(RemarkKind, String)> {
    run.report.result.member_remarks.iter().map(|remark| (remark.kind, remark.members.join(" "))).collect()
}

#[test]
fn disk_percentiles_count_the_writes_of_the_window_across_a_restart() {
    let mut history = History::lasting(10 * SECOND);
    // 5,000 slow fsyncs precede the window. Within it there are 600 + 390 fast ones, and 10 slow ones right after the restart.
    history.metrics(0, 1, 1, fsyncs(&[(2, 100), (512, 5_000)]));
    history.metrics(0, 1, 3, fsyncs(&[(2, 700), (512, 5_000)]));
    history.metrics(0, 2, 5, fsyncs(&[(2, 90), (128, 10)]));
    history.metrics(0, 2, 7, fsyncs(&[(2, 390), (128, 10)]));
    // Counts that go back without a known restart give no difference.
    history.metrics(0, 2, 8, fsyncs(&[(2, 5), (1_024, 900)]));
    // The sample at the end of the load adds one more.
    history.metrics(0, 2, 10, fsyncs(&[(2, 6), (1_024, 900)]));
    // The first sample after the window shows no stall, so any later stall began after the window had ended.
    history.metrics(0, 2, 11, fsyncs(&[(2, 7), (1_024, 900)]));
    history.metrics(0, 2, 12, fsyncs(&[(2, 7), (1_024, 9_000)]));
    let run = history.into_run();
    let fsync = run.report.result.resources.members[0].fsync.clone().unwrap();
    let bucket = |above_ms, at_most_ms| BucketBounds { above_ms, at_most_ms: Some(at_most_ms) };
    assert_eq!((fsync.count, fsync.p99, fsync.p999), (1_001, bucket(1.0, 2.0), bucket(64.0, 128.0)));
    assert_eq!(run.report.result.member_figures[0].series[4].fsync_p99, Some(bucket(64.0, 128.0)));
    assert_eq!(run.decide("members.commit.p99 below 1s").outcome, Unknown, "the samples have no commits");
}

#[test]
fn a_peak_includes_the_end_of_the_load_and_every_size_that_was_recorded() {
    let mut history = History::lasting(10 * SECOND);
    history.fault(SECOND, 5 * SECOND);
    for (second, mib) in [(1, 10), (4, 20), (6, 30), (9, 40), (10, 50), (12, 90)] {
        history.metrics(0, 1, second, MemberMetrics { resident_bytes: mib << 20, database_bytes: mib << 20, ..MemberMetrics::default() });
    }
    let status = Some(MemberStatus { database_bytes: 60 << 20, ..MemberStatus::default() });
    history.events.push(Event::Sample(MemberSample { member: MemberIndex(0), at: 9_500 * MS, status, took: 0 }));
    let run = history.into_run();
    let member = &run.report.result.resources.members[0];
    assert_eq!((member.resident_mib, member.database_mib), (50.0, 60.0));
    for (objective, outcome) in [
        ("members.memory_max below 45MiB", Missed),
        ("members.memory_max below 55MiB", Met),
        ("members.database_max below 55MiB", Missed),
        ("members.memory_max below 25MiB during fault 1", Unknown),
        ("members.memory_max below 35MiB during fault 1", Met),
    ] {
        assert_eq!(run.decide(objective).outcome, outcome, "{}", run.decide(objective).sentence);
    }
}

#[test]
fn a_bound_inside_the_measured_bucket_decides_nothing() {
    let run = cluster([FAST, &[(2, 989), (16, 11)], FAST], 0, [0; 3]).into_run();
    let outcomes =
        ["below 16ms", "below 10ms", "below 8ms", "above 8ms", "above 16ms"].map(|bound| run.decide(&format!("members.fsync.p99 {bound}")));
    assert_eq!(outcomes.each_ref().map(|objective| objective.outcome), [Met, Unknown, Missed, Met, Missed]);
    let sentence = &outcomes[1].sentence;
    assert!(sentence.contains("was between 8 ms and 16 ms on m2") && sentence.contains("use 8ms or 16ms"), "{sentence}");
    assert_eq!(remarks(&run), [], "the p99 may be below the recommendation");
}

#[test]
fn a_stall_is_pointed_out_although_the_p99_hides_it() {
    let run = cluster([FAST, &[(2, 900), (8_192, 1)], FAST], 0, [0; 3]).into_run();
    assert_eq!(remarks(&run), [(RemarkKind::DiskStall, "m2".to_owned())]);
}

#[test]
fn an_fsync_that_a_pause_interrupted_is_no_disk_stall() {
    let mut history = cluster([FAST, &[(2, 900), (8_192, 1)], FAST], 0, [0; 3]);
    let (member, pause) = (MemberIndex(1), crate::testing::done_to(1, ProcessOperation::Pause));
    let stage = FaultStage::Injected { members: vec![member], actions: vec![pause], leader: None };
    history.events.push(Event::Fault(FaultEvent { fault: 0, at: SECOND, stage }));
    let run = history.into_run();
    assert_eq!((remarks(&run), run.decide("members.fsync.max below 1024ms").outcome), (Vec::new(), Missed));
}

#[test]
fn a_slow_members_figure_says_what_it_leaves_out() {
    let mut history = cluster([FAST; 3], 90, [4, 200, 5]);
    history.status(1, 8 * SECOND, None);
    let sentence = &history.into_run().report.result.member_remarks[0].sentence;
    assert!(sentence.starts_with("m2 responded slowly: apart from outages and elections, its median"), "{sentence}");
}

#[test]
fn a_stall_that_ends_after_its_fault_belongs_to_that_fault() {
    let mut history = History::lasting(10 * SECOND);
    // m2's 31st fsync begins at 3.1 s and returns at 6.9 s.
    for second in 0..10 {
        history.metrics(0, 1, second, fsyncs(&[(2, 10 * second)]));
        history.metrics(
            1,
            1,
            second,
            if second < 7 { fsyncs(&[(2, 10 * second.min(3))]) } else { fsyncs(&[(2, 10 * second), (4_096, 1)]) },
        );
    }
    history.fault(3_100 * MS, 5_500 * MS);
    let run = history.into_run();
    let during = run.decide("members.fsync.max below 1024ms during fault 1");
    assert!(during.outcome == Missed && during.sentence.contains("between 2.0 s and 4.1 s on m2"), "{during:?}");
    assert_eq!(run.decide("members.fsync.mean below 1s during fault 1").outcome, Missed);
    assert_eq!(run.decide("members.fsync.max below 1024ms before fault 1").outcome, Met);
}

#[test]
fn a_running_member_that_was_not_measured_leaves_an_objective_open() {
    let run = |trouble: &dyn Fn(&mut History)| {
        let mut history = cluster([FAST; 3], 0, [0; 3]);
        history.events.retain(|event| !matches!(event, Event::Metrics(sample) if sample.member.0 == 1 && sample.at > 0));
        trouble(&mut history);
        history.into_run()
    };
    let silent = run(&|_| {});
    let objective = silent.decide("members.fsync.max below 8ms");
    assert!(objective.outcome == Unknown && objective.sentence.contains("m2 could not be measured"), "{objective:?}");
    assert_eq!(silent.decide("members.fsync.max below 1ms").outcome, Missed, "the other members decide that");
    let stuck = |history: &mut History| {
        [9, 10].into_iter().for_each(|second| history.metrics(1, 1, second, MemberMetrics { proposals_pending: 5, ..fsyncs(FAST) }))
    };
    assert_eq!(run(&stuck).decide("members.fsync.max below 8ms").outcome, Unknown, "its last fsync never returned");
    let change = MemberChange::Exited { exit: ProcessExit::Code(0), expected: true };
    let killed =
        |history: &mut History| history.events.push(Event::Member(MemberEvent { member: MemberIndex(1), at: MS, change: change.clone() }));
    assert_eq!(run(&killed).decide("members.fsync.max below 8ms").outcome, Met, "a member that is down makes no fsync");
}

#[test]
fn a_slow_disk_is_pointed_out_in_every_output() {
    let run = cluster([FAST, &[(128, 90)], FAST], 30, [4, 200, 5]).into_run();
    assert_eq!(remarks(&run), [RemarkKind::SlowDisk, RemarkKind::DiskAboveAdvice].map(|kind| (kind, "m2".to_owned())));
    let text = summary::render(&run.report.result, Screen::plain(200)).split_whitespace().collect::<Vec<_>>().join(" ");
    assert!(text.contains("m2 200 ms ~200 ms ≤ 128 ms 0 slow disk m3 5.0 ms ~5.0 ms ≤ 2 ms"), "{text}");
    let remark = "m2 had a slow disk: its median WAL fsync took between 64 ms and 128 ms, but at most 2 ms on m1 and m3.";
    assert!(text.contains(remark), "{text}");
    let file = |name| std::fs::read_to_string(run.directory.path().join(name)).unwrap();
    for name in ["summary.md", "report.html"] {
        assert!(file(name).contains(remark) && file(name).contains("≤ 128 ms"), "{name}");
    }
    assert!(file("report.html").contains("8 s: m1 2.0 ms, m2 128 ms, m3 2.0 ms") && !file("report.html").contains("member-memory"));
    let mut csv = Vec::new();
    export::write_members(&run.report, &mut csv).unwrap();
    let csv = String::from_utf8(csv).unwrap();
    assert!(csv.lines().any(|line| line == "8,m2,3,0,200.063,200.063,false,64.000,128.000,,,0,0.000,,,,"), "{csv}");
    assert!(csv.lines().count() == 31 && csv.lines().all(|line| line.split(',').count() == 17), "{csv}");
}

#[test]
fn a_member_is_slow_only_on_enough_evidence_and_its_disk_only_if_the_fsyncs_show_it() {
    let found = |disks, puts, latencies| remarks(&cluster(disks, puts, latencies).into_run());
    assert_eq!(found([FAST; 3], 30, [4, 200, 5]), [(RemarkKind::SlowResponses, "m2".to_owned())]);
    assert_eq!(found([FAST; 3], 19, [4, 200, 5]), [], "too few operations");
    assert_eq!(found([FAST; 3], 30, [1, 9, 1]), [], "a small difference");
    assert_eq!(found([FAST; 3], 30, [40, 80, 80]), [], "followers forward to the leader");
    assert_eq!(found([FAST, &[(2, 40), (512, 2)], FAST], 0, [0; 3]), [], "two slow fsyncs");
    let slow: &[(u64, u64)] = &[(128, 90)];
    assert_eq!(found([slow; 3], 0, [0; 3]), [(RemarkKind::DiskAboveAdvice, "m1 m2 m3".to_owned())]);
    assert_eq!(found([slow, FAST, slow], 0, [0; 3])[..2], ["m1", "m3"].map(|name| (RemarkKind::SlowDisk, name.to_owned())));
}

#[test]
fn a_member_that_was_down_is_not_slow_and_its_timeouts_are_lower_bounds() {
    let mut history = cluster([FAST; 3], 90, [4; 3]);
    history.status(1, 2 * SECOND, None);
    (0..200).for_each(|number| history.put(2 * SECOND + number * MS, &[(1, 500)], false));
    history.status(1, 3 * SECOND, Some((1, 2)));
    let run = history.into_run();
    assert_eq!(remarks(&run), []);
    assert_eq!(run.report.result.member_figures[1].outcomes.timed_out, 200);
    let outcomes = ["400ms", "600ms"].map(|bound| run.decide(&format!("members.put.response.p50 below {bound}")));
    assert_eq!(outcomes.each_ref().map(|objective| objective.outcome), [Missed, Unknown]);
    assert!(outcomes[0].sentence.contains("was at least 500 ms on m2"), "{}", outcomes[0].sentence);
    assert_eq!(run.decide("put.response.p50 below 400ms").outcome, Met, "the whole cluster's median hides it");
}

#[test]
fn a_short_fault_is_not_lost_among_the_fast_fsyncs_around_it() {
    let mut history = History::lasting(10 * SECOND);
    for (second, fast, slow) in [(0, 0, 0), (4, 4_000, 0), (6, 4_000, 20), (9, 7_000, 20)] {
        history.metrics(0, 1, second, fsyncs(&[(2, second * 1_000)]));
        history.metrics(1, 1, second, fsyncs(&[(2, fast), (128, slow)]));
    }
    history.fault(4 * SECOND, 7 * SECOND);
    let run = history.into_run();
    assert!(run.report.result.member_remarks[0].sentence.starts_with("m2 had a slow disk during fault 1"));
    assert_eq!(["", " during fault 1"].map(|phase| run.decide(&format!("members.fsync.p99 below 8ms{phase}")).outcome), [Met, Missed]);
}

#[test]
fn an_operation_belongs_to_the_member_that_it_waited_for_longest() {
    let mut history = History::lasting(10 * SECOND);
    history.put(0, &[(0, 1), (1, 30)], true);
    history.put(1, &[(2, 300), (1, 30)], true);
    history.put(2, &[(0, 600), (1, 500)], false);
    let order = history.place_order(3);
    let done = history.send(Purpose::Purchase, &[order], 3, &[(2, 9), (0, 2)], &refusal());
    history.events.push(Event::OrderClosed(OrderClosed {
        order,
        done,
        outcome: OrderOutcome::Conflict,
        paid_cents: 0,
        attempts: 2,
        seats: Vec::new(),
    }));
    history.shed(SECOND, 1, vec![ShedOperation { due: 4, waited: MS }]);
    history.unfinished_put(5);
    let run = history.into_run();
    let members: Vec<_> = run.report.statistics.samples.iter().map(|sample| (sample.due, sample.member.map(|member| member.0))).collect();
    assert_eq!(members, [(0, Some(1)), (1, Some(2)), (2, Some(1)), (3, Some(2)), (4, None), (5, Some(0))]);
}

#[test]
fn shed_operations_keep_the_slowest_member_from_meeting_an_objective() {
    let mut history = cluster([FAST; 3], 30, [4; 3]);
    history.shed(SECOND, 5, vec![ShedOperation { due: 0, waited: MS }; 5]);
    let run = history.into_run();
    assert_eq!(["p50", "p99"].map(|of| run.decide(&format!("members.put.response.{of} below 1s")).outcome), [Met, Unknown]);
}

#[test]
fn the_standard_deviation_is_the_least_that_the_lower_bounds_allow() {
    let deviation = |timeout_ms: Option<u64>| {
        let mut history = History::lasting(SECOND);
        [10, 30].into_iter().for_each(|ms| history.put(0, &[(0, ms)], true));
        timeout_ms.into_iter().for_each(|ms| history.put(0, &[(0, ms)], false));
        let run = history.into_run();
        (run.line(Purpose::Put, Clock::Response).stddev_ms.round(), run.decide("put.response.stddev below 20ms").outcome)
    };
    // The square roots of 200 / 2; of 200 / 3, if the third took the mean of 20 ms; and of (900 + 100 + 1,600) / 3.
    assert_eq!([None, Some(1), Some(80)].map(deviation), [(10.0, Met), (8.0, Unknown), (29.0, Missed)]);
}

#[test]
fn a_growing_database_has_the_time_until_its_quota() {
    let run = |restart: u64| {
        let mut history = History::lasting(5 * SECOND);
        for second in 0..5 {
            let metrics = MemberMetrics { database_bytes: (7 + 3 * second) << 20, quota_bytes: 31 << 20, ..MemberMetrics::default() };
            history.metrics(0, u32::from(second >= restart), second, metrics);
        }
        history.into_run()
    };
    let growing = run(0);
    assert_eq!(growing.report.result.resources.members[0].seconds_until_quota, Some(4.0));
    let sentence = &growing.report.result.member_remarks[0].sentence;
    assert!(sentence.contains("by 3.0 MiB/s") && sentence.contains("from 19 MiB to its quota of 31 MiB in about 4 s"), "{sentence}");
    assert_eq!(remarks(&run(3)), [], "it may be catching up");
}

#[test]
fn the_quota_of_a_member_that_was_down_counts_too() {
    let mut history = History::lasting(5 * SECOND);
    for second in 0..5 {
        let metrics = |quota_bytes| MemberMetrics { database_bytes: (7 + 3 * second) << 20, quota_bytes, ..MemberMetrics::default() };
        history.metrics(0, 0, second, metrics(8 << 30));
        history.metrics(1, u32::from(second >= 3), second, metrics(31 << 20));
    }
    let run = history.into_run();
    let sentence = &run.report.result.member_remarks[0].sentence;
    assert!(sentence.contains("m2 has to store the same data within a quota of 31 MiB, which it reaches in about 4 s"), "{sentence}");
}

#[test]
fn leader_changes_are_elections_and_a_restart_is_none() {
    let mut history = History::lasting(10 * SECOND);
    assert_eq!(History::lasting(SECOND).into_run().decide("leader_changes below 1").outcome, Unknown);
    for (second, leader) in [(0, (1, 2)), (4, (2, 3)), (11, (3, 4))] {
        (0..3).for_each(|member| history.status(member, second * SECOND, Some(leader)));
    }
    for (second, incarnation, leader_changes) in [(1, 1, 1), (5, 1, 2), (6, 2, 0), (7, 2, 1)] {
        history.metrics(0, incarnation, second, MemberMetrics { leader_changes, ..MemberMetrics::default() });
    }
    let run = history.into_run();
    assert_eq!((run.report.result.leader_changes, run.report.result.resources.members[0].leader_changes), (Some(1), 1));
    assert_eq!(["1", "2"].map(|bound| run.decide(&format!("leader_changes below {bound}")).outcome), [Missed, Met]);
}

#[test]
fn an_alarm_that_a_client_raised_is_not_a_full_database() {
    // A client raises the alarm for an id that no member has. Then m2, whose id is 12, may reach its quota too.
    let run = |alarms: &[u64]| {
        let mut history = cluster([FAST; 3], 30, [4; 3]);
        let alarm = AlarmRequest { action: AlarmAction::Raise, alarm: Alarm { member_id: 1, kind: AlarmKind::NoSpace } };
        let (id, request) = (CallId { worker: 1_000, sequence: 1 }, Request::Maintenance(MaintenanceRequest::Alarm(alarm)));
        let raise = Invoke { id, member: MemberIndex(0), sent: SECOND, purpose: Purpose::Settle, orders: Vec::new(), request };
        history.events.push(Event::Invoke(raise));
        for member in 0..3 {
            let errors = alarms.iter().map(|id| format!("memberID:{id} alarm:NOSPACE ")).collect();
            let status = Some(MemberStatus { member_id: u64::from(member) + 11, errors, ..MemberStatus::default() });
            history.events.push(Event::Sample(MemberSample { member: MemberIndex(member), at: 2 * SECOND, status, took: 0 }));
        }
        history.query(Purpose::Put, 3 * SECOND, 4 * SECOND, &[failure("ResourceExhausted", "etcdserver: mvcc: database space exceeded")]);
        let result = history.into_run().report.result;
        let quota = (result.limited_by.by == LimitKind::Quota).then(|| result.limited_by.sentence[..20].to_owned());
        (quota, result.load.failures[0].cause, summary::render(&result, Screen::plain(400)).contains("alarm on purpose"))
    };
    assert_eq!(run(&[1]), (None, FailureCause::RequestedAlarm, true));
    assert_eq!(run(&[1, 12]), (Some("the quota: m2 raised".to_owned()), FailureCause::NoSpace, false));
}

#[test]
fn the_first_member_that_returns_is_not_shown_as_slow_for_the_outage_of_all() {
    let text = |killed: &[u8]| {
        let mut history = cluster([FAST; 3], 30, [4; 3]);
        let change = MemberChange::Exited { exit: ProcessExit::Code(0), expected: true };
        let exit = |member: &u8| Event::Member(MemberEvent { member: MemberIndex(*member), at: 7 * SECOND, change: change.clone() });
        history.events.extend(killed.iter().map(exit));
        (0..64).for_each(|number| history.put(7 * SECOND + number * MS, &[(1, 2_000)], true));
        let run = history.into_run();
        assert_eq!(run.decide("members.put.response.p50 below 1s").outcome, Missed, "an objective leaves out nothing");
        let page = std::fs::read_to_string(run.directory.path().join("report.html")).unwrap();
        let unfolded = page.split_once("id=\"members\"").unwrap().1.split("<details").next().unwrap();
        assert_eq!(unfolded.contains("without a quorum"), killed.len() > 1, "{unfolded}");
        summary::render(&run.report.result, Screen::plain(200)).split_whitespace().collect::<Vec<_>>().join(" ")
    };
    let (all, one) = (text(&[0, 1, 2]), text(&[1]));
    assert!(all.contains("m2 4.0 ms") && all.contains("leave out 82 of 154 timed operations, which ran without a quorum"), "{all}");
    assert!(one.contains("m2 2.0 s") && !one.contains("without a quorum"), "{one}");
}

#[test]
fn a_leader_change_that_no_member_counted_is_explained() {
    let mut history = cluster([FAST; 3], 30, [4; 3]);
    for (second, leader) in [(0, Some((1, 2))), (2, None), (4, Some((1, 3)))] {
        (0..3).for_each(|member| history.status(member, second * SECOND, leader));
    }
    let text = summary::render(&history.into_run().report.result, Screen::plain(200));
    assert!(text.contains("The cluster had 1 leader change."), "{text}");
}

#[test]
fn only_a_recent_restart_excuses_a_member_that_was_not_measured() {
    for (second, outcome) in [(2, Unknown), (9, Met)] {
        let mut history = cluster([FAST; 3], 0, [0; 3]);
        history.events.retain(|event| !matches!(event, Event::Metrics(sample) if sample.member.0 == 1 && sample.at > 0));
        let change = MemberChange::Started { incarnation: 2, pid: 7 };
        history.events.push(Event::Member(MemberEvent { member: MemberIndex(1), at: second * SECOND, change }));
        assert_eq!(history.into_run().decide("members.fsync.max below 8ms").outcome, outcome);
    }
}

#[test]
fn a_short_stall_long_after_a_fault_does_not_belong_to_it() {
    let mut history = History::lasting(10 * SECOND);
    (0..9).for_each(|second| history.metrics(0, 1, second, fsyncs(&[(2, 10 * second.min(3))])));
    history.metrics(0, 1, 9, fsyncs(&[(2, 30), (256, 1)]));
    history.fault(500 * MS, 3_500 * MS);
    assert_eq!(history.into_run().decide("members.fsync.max below 8ms during fault 1").outcome, Met);
}

#[test]
fn a_recovery_that_never_ends_is_a_lower_bound_and_one_within_the_healing_is_not_measured() {
    let outcomes = |end: FaultStage| {
        let mut history = History::lasting(10 * SECOND);
        let injected = FaultStage::Injected { members: Vec::new(), actions: Vec::new(), leader: None };
        history.events.extend([(SECOND, injected), (9 * SECOND, end)].map(|(at, stage)| Event::Fault(FaultEvent { fault: 0, at, stage })));
        let run = history.into_run();
        ["5s", "7s"].map(|bound| run.decide(&format!("recovery.max below {bound}")).outcome)
    };
    let healed = |actions| FaultStage::Healed { actions, recovered_after: 6 * SECOND };
    assert_eq!(outcomes(healed(Vec::new())), [Missed, Met]);
    let reason = NotRecovered::Unhealthy { missing: Vec::new(), waited: 6 * SECOND };
    assert_eq!(outcomes(FaultStage::NotRecovered { actions: Vec::new(), reason }), [Missed, Unknown]);
    let reason = NotRecovered::ClusterVersion { missing: String::new(), waited: 6 * SECOND };
    assert_eq!(outcomes(FaultStage::NotRecovered { actions: Vec::new(), reason }), [Missed, Unknown]);
    let crash = FaultAction::CrashPoint { member: MemberIndex(0), operation: String::new(), step: String::new(), steps: Vec::new() };
    assert_eq!(outcomes(healed(vec![crash])), [Unknown; 2]);
}

#[test]
fn purchases_that_mostly_conflict_make_no_member_slow() {
    let mut history = cluster([FAST; 3], 30, [4, 200, 5]);
    for event in &mut history.events {
        if let Event::QueryClosed(query) = event {
            query.purpose = Purpose::Purchase;
        }
    }
    let report = history.into_run().report;
    let (statistics, resources, operation) = (&report.statistics, &report.result.resources, Some(Timed::All(Purpose::Purchase)));
    let found = |attempts_lost_share| Evidence { statistics, resources, outages: &[], operation, attempts_lost_share }.remarks().len();
    assert_eq!([0.1, 0.8].map(found), [1, 0]);
}

#[test]
fn a_load_that_was_mostly_without_a_leader_shows_no_bottleneck() {
    let limit = |elected_at| {
        let mut history = cluster([FAST; 3], 30, [4; 3]);
        history.arrivals = Some(OPEN_LOOP);
        for (second, member) in itertools::iproduct!(0..=10, 0..3) {
            let leader_and_term = match second {
                0 => (1, 2),
                _ if second < elected_at => (0, 2),
                _ => (1, 3),
            };
            history.status(member, second * SECOND, Some(leader_and_term));
        }
        history.into_run().report.result.limited_by.by
    };
    assert_eq!([3, 9].map(limit), [LimitKind::Nothing, LimitKind::NotKnown]);
}

#[test]
fn a_script_that_was_slow_to_start_shows_no_bottleneck() {
    let limit = |first_ms: u64| {
        let mut history = cluster([FAST; 3], 0, [0; 3]);
        (history.arrivals, history.script_copies) = (Some(OPEN_LOOP), Some(1));
        (first_ms..9_000).step_by(100).for_each(|ms| history.put(ms * MS, &[(0, 4)], true));
        history.into_run().report.result.limited_by.by
    };
    assert_eq!([900, 1_100].map(limit), [LimitKind::Nothing, LimitKind::NotKnown]);
}

#[test]
fn a_diagnosis_assumes_at_least_the_round_trip_that_the_scenario_added() {
    let mut history = History::lasting(10 * SECOND);
    for (member, sum_us) in [(0, 5_000), (1, 60_000)] {
        history.metrics(member, 1, 0, MemberMetrics::default());
        history.metrics(member, 1, 9, MemberMetrics { peer_round_trip: Timer { count: 1, sum_us }, ..MemberMetrics::default() });
    }
    let mut report = history.into_run().report;
    report.result.peer_round_trip = Some(RoundTrips { shortest_ns: 40 * MS, longest_ns: 80 * MS });
    let members =
        evidence(&report.statistics, report.statistics.timeline.load(), &report.result.member_outages, report.result.peer_round_trip)
            .members;
    assert_eq!(Vec::from_iter(members.iter().map(|member| member.peer_round_trip_ms)), [Some(40.0), Some(60.0)]);
}
