//! What a run tries hardest.
//!
//! Many bugs need several rare things at once: a member that receives a snapshot while it is defragmented, and is killed soon after. Such things
//! belong to one part of etcd. A scenario that samples all settings independently hardly ever has them together, so most runs concentrate
//! on one part.

use std::ops::RangeInclusive;
use std::time::Duration;

use rand::seq::SliceRandom as _;
use ticketcd_base::settings::generator::Generator;
use ticketcd_history::names::FaultKind;
use ticketcd_load::table::{ApiSettings, AuthSettings, CoordinationSettings};
use ticketcd_testbed::fault::{Disk, DiskTrouble, FaultGenerator, Inject, Kill, NewDisk, Partition, Pause, SlowCpu};

use crate::scenario::types::{
    Arrivals, Closed, Cluster, Dataset, Housekeeping, Load, Mix, Popularity, RandomFaults, Scenario, ScheduledFault, Stock, Watchers,
    Workload,
};
use crate::scenario::units::{Span, Target};

/// Members of a cluster of which one falls behind.
const MEMBERS: u8 = 3;

/// What a cluster gets to itself after a member came back.
const FOLLOW_ON_TIME: Duration = Duration::from_secs(1);

/// About how many syncs a member needs to receive and apply a snapshot. It is killed around the end of that.
const SNAPSHOT_SYNCS: RangeInclusive<u32> = 10..=13;

/// Changes most generated scenarios so that they concentrate on one part.
pub fn concentrate(scenario: &mut Scenario, generator: &mut Generator<'_>) {
    match generator.number(0..100_u32) {
        0..25 => {}
        25..40 => thresholds(scenario, generator),
        40..60 => crashes(scenario, generator),
        60..80 => snapshots(scenario, generator),
        _ => watches(scenario, generator),
    }
}

/// Members that end at any moment, and start again.
fn crashes(scenario: &mut Scenario, generator: &mut Generator<'_>) {
    let members = generator.pick(&[1, 3]);
    scenario.cluster.members = members;
    write_much(scenario, generator);
    let every_min = generator.milliseconds(&[300, 600, 1_200]);
    let kinds = [FaultKind::Kill.as_str(), FaultKind::CrashLoop.as_str(), FaultKind::PowerLoss.as_str()];
    let pool = (0..4).map(|_| Inject::generate_among(&mut FaultGenerator::new(generator.random(), members), &kinds)).collect();
    break_often(scenario, pool, every_min, members > 1 && generator.percent(40));
}

/// A member that misses more than the log of the others has, comes back and ends.
fn snapshots(scenario: &mut Scenario, generator: &mut Generator<'_>) {
    scenario.cluster.members = MEMBERS;
    scenario.cluster.flags.retain(|flag| !flag.starts_with("--snapshot"));
    scenario.cluster.flags.extend(["--snapshot-count=10", "--snapshot-catchup-entries=1"].map(str::to_owned));
    // Buyers only write, so that a member is soon too far behind for the log.
    let Load { timeout, members, .. } = scenario.load;
    scenario.load = Load { timeout, members, warm_up: Span::default(), ..Load::default() };
    write_much(scenario, generator);
    scenario.load.housekeeping.defragment_every = generator.milliseconds(&[1, 10]);
    scenario.dataset.stock = Stock { min: 1_000, max: 4_000 };
    scenario.random_faults = None;
    fall_behind(scenario, generator);
}

/// Several rare states in one run: etcd's thresholds for snapshots and compactions are low, and faults of different kinds follow each other.
fn thresholds(scenario: &mut Scenario, generator: &mut Generator<'_>) {
    let flags = ["--snapshot-count=10", "--snapshot-catchup-entries=20", "--compaction-batch-limit=2"];
    scenario.cluster = Cluster {
        members: generator.pick(&[3, 3, 5]),
        election_timeout: Span::milliseconds(500),
        heartbeat_interval: Span::milliseconds(50),
        flags: flags.into_iter().chain(generator.percent(40).then_some("--pre-vote=false")).map(str::to_owned).collect(),
        // They would end most of these runs: etcd#20426.
        assertions: false,
        ..scenario.cluster.clone()
    };
    let workload = match generator.number(0..4_u8) {
        0 => Workload::Auth(AuthSettings::default()),
        1 => Workload::Coordination(CoordinationSettings::default()),
        _ => Workload::Api(ApiSettings { put: 60, watch: 5, slow_watch_percent: 10, watch_back_max: 4_000, ..ApiSettings::default() }),
    };
    scenario.dataset = Dataset::default();
    scenario.load = Load {
        buyers: generator.number(12..=20),
        workload,
        warm_up: Span::default(),
        timeout: Span::milliseconds(500),
        arrivals: Arrivals::Closed(Closed { think: Span::milliseconds(10) }),
        housekeeping: Housekeeping {
            compact_every: generator.milliseconds(&[0, 700, 700]),
            keep_revisions: 20,
            defragment_every: generator.milliseconds(&[0, 50]),
            optional: false,
        },
        ..Load::default()
    };
    let mut faults = vec![
        Inject::Partition(Partition {
            isolate: Some(Target::Leader),
            split: None,
            between: None,
            one_way: None,
            lasts: Span::milliseconds(2_500),
        }),
        Inject::Pause(Pause { target: Target::Leader, lasts: Span::milliseconds(1_500) }),
        Inject::Kill(Kill { target: generator.pick(&[Target::Leader, Target::All]), restart_after: Span::milliseconds(100) }),
    ];
    if generator.percent(40) {
        let remove_running = generator.percent(70);
        faults.push(Inject::NewDisk(NewDisk {
            target: Target::Follower,
            rejoin_after: Span::seconds(1),
            readdress: false,
            remove_running,
            as_voter: false,
        }));
    }
    faults.shuffle(generator.random());
    break_in_turn(scenario, faults);
}

/// Many watches that begin in the past.
fn watches(scenario: &mut Scenario, generator: &mut Generator<'_>) {
    let open_max = generator.magnitude(100, 2_000);
    scenario.load.buyers = generator.magnitude(50, 500);
    match &mut scenario.load.workload {
        Workload::Kubernetes(settings) => (settings.watch, settings.watches_max) = (100, open_max),
        Workload::Api(settings) => settings.watch = 20,
        _ => {
            scenario.load.workload = Workload::Shop;
            (scenario.dataset.events, scenario.dataset.popularity) = (open_max / 10, Popularity::Uniform);
            scenario.load.mix = Mix { watcher: 100, purchase: 50, ..scenario.load.mix.clone() };
            scenario.load.watchers =
                Watchers { open_max, streams: generator.pick(&[1, 4]), progress_every: generator.milliseconds(&[0, 10, 1_000]) };
        }
    }
    scenario.load.arrivals = Arrivals::Closed(Closed { think: generator.milliseconds(&[0, 5]) });
    scenario.load.housekeeping.compact_every = generator.milliseconds(&[10, 100, 300]);
    scenario.load.housekeeping.keep_revisions = generator.pick(&[0, 1, 50, 1_000]);
}

/// As fast as the cluster allows, while it is maintained.
fn write_much(scenario: &mut Scenario, generator: &mut Generator<'_>) {
    let load = &mut scenario.load;
    load.buyers = generator.magnitude(20, 200);
    load.arrivals = Arrivals::Closed(Closed { think: generator.milliseconds(&[0, 5, 20]) });
    load.duration = Span::seconds(10);
    if generator.percent(70) {
        load.housekeeping.defragment_every = generator.milliseconds(&[1, 10, 100]);
    }
}

/// A member is away, is sent a snapshot while its disk or its processor is slow, and is killed.
fn fall_behind(scenario: &mut Scenario, generator: &mut Generator<'_>) {
    let victim = generator.number(0..MEMBERS);
    let target = Target::Member(victim);
    let lasts = Span::seconds(2);
    // A leader that is away must be replaced meanwhile, or it misses nothing.
    (scenario.cluster.election_timeout, scenario.cluster.heartbeat_interval) = (Span::milliseconds(500), Span::milliseconds(50));
    let away = match generator.percent(70) {
        true => Inject::Partition(Partition { isolate: Some(target), split: None, between: None, one_way: None, lasts }),
        false => Inject::Pause(Pause { target, lasts }),
    };
    let kill = |member| Inject::Kill(Kill { target: Target::Member(member), restart_after: Span::milliseconds(100) });
    let mut round = vec![(Span::default(), away)];
    let (slow, rounds) = if generator.percent(50) {
        // The disk sets the pace then, and not the machine, so that what happens once happens in most runs.
        let sync = generator.milliseconds(&[300, 400, 500]);
        (Inject::Disk(Disk { target, trouble: DiskTrouble::SlowSync(sync), lasts: Span(sync.0 * generator.number(SNAPSHOT_SYNCS)) }), 1)
    } else {
        // A large database takes a member longer to receive.
        scenario.dataset.users = 20_000;
        // The others forget the log in their memory when they are restarted. Otherwise they keep 5,000 entries before etcd 3.6, and all
        // for half a minute after each snapshot that they send.
        round.extend((0..MEMBERS).filter(|member| *member != victim).map(|member| (Span(lasts.0 / 2), kill(member))));
        let share_percent = generator.pick(&[10, 15, 30]);
        (Inject::SlowCpu(SlowCpu { target, share_percent, lasts: generator.milliseconds(&[2_500, 3_500]) }), 2)
    };
    let killed = lasts.0 + slow.lasts();
    round.extend([(lasts, slow), (Span(killed), kill(victim))]);
    let begin = |number: u32| (killed + FOLLOW_ON_TIME) * number;
    let faults = |number| round.iter().map(move |(at, inject)| ScheduledFault::at(Span(begin(number) + at.0), inject.clone()));
    scenario.faults = (0..rounds).flat_map(faults).collect();
    scenario.load.duration = Span(begin(rounds));
}

/// A timetable in which each fault waits for the recovery from the one before. The load ends with it.
pub fn break_in_turn(scenario: &mut Scenario, faults: Vec<Inject>) {
    let in_turn = |(position, inject)| ScheduledFault { after_previous: position > 0, ..ScheduledFault::at(Span(FOLLOW_ON_TIME), inject) };
    scenario.faults = faults.into_iter().enumerate().map(in_turn).collect();
    scenario.random_faults = None;
    scenario.load.duration = Span::seconds(60);
    scenario.load.ends_with_faults = true;
}

/// One random fault of the pool after the other, in place of a timetable.
pub fn break_often(scenario: &mut Scenario, pool: Vec<Inject>, every_min: Span, overlap: bool) {
    let (from, calm_before_end) = (Span::milliseconds(200), Span::seconds(1));
    scenario.faults.clear();
    scenario.random_faults =
        Some(RandomFaults { every_min, every_max: Span(every_min.0 * 2), pool, from, calm_before_end, overlap, may_miss: true });
}
