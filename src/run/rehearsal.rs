//! The rehearsal of an upgrade: a scenario whose timetable replaces one member after the other, under load.

use ticketcd_base::settings::limits::SPAN_MAX;
use ticketcd_base::settings::units::{ReleaseLine, Span, Target};
use ticketcd_testbed::fault::settings::{RandomFaults, ScheduledFault};
use ticketcd_testbed::fault::{ClusterVersion, Inject, Kill, Partition, Replace};
use ticketcd_testbed::release::UpgradePath;

use crate::scenario::Scenario;

/// Load before the first step: what the others are compared with.
const BEFORE: Span = Span::seconds(4);

/// The same where members are killed meanwhile: the first release may be the one that does not survive it.
const BEFORE_WITH_FAULTS: Span = Span::seconds(10);

/// Load between the recovery from one step and the next.
const BETWEEN: Span = Span::seconds(1);

/// The same where members are killed meanwhile: each release gets its share of that.
const BETWEEN_WITH_FAULTS: Span = Span::seconds(6);

/// The longest that a step may take on a busy machine, for the upper bound of the load.
const STEP_SECONDS_MAX: u64 = 40;

/// The same where a member has a snapshot of several GiB to load.
const STEP_SECONDS_MAX_ON_SNAPSHOT: u64 = 240;

/// Turns a scenario into the rehearsal of this way. Its own timetable is replaced; random faults are kept if there are to be any.
pub fn rehearse(scenario: &mut Scenario, path: &UpgradePath, with_faults: bool) {
    let members = scenario.cluster.members;
    scenario.cluster.etcd = path.releases.first().map(|etcd| etcd.path.display().to_string().into());
    let mut steps: Vec<Inject> = Vec::new();
    for pair in path.releases.windows(2) {
        let (from, to) = (&pair[0], &pair[1]);
        let line = ReleaseLine { major: to.version.major, minor: to.version.minor };
        let version = || Inject::ClusterVersion(ClusterVersion { to: line });
        let is_other_line = to.version.minor != from.version.minor;
        // An older etcd does not start before the cluster is ready for it.
        if is_other_line && to.version < from.version {
            steps.push(version());
        }
        let etcd = to.path.display().to_string();
        steps.extend((0..members).map(|member| Inject::Replace(Replace { target: Target::Member(member), etcd: etcd.clone() })));
        if is_other_line && to.version > from.version {
            steps.push(version());
        }
    }
    let step_seconds = if scenario.cluster.snapshot.is_some() { STEP_SECONDS_MAX_ON_SNAPSHOT } else { STEP_SECONDS_MAX };
    scenario.load.duration = Span(Span::seconds(step_seconds * (steps.len() as u64 + 1)).0.min(SPAN_MAX));
    scenario.load.ends_with_faults = true;
    scenario.load.ends_sold_out = false;
    scenario.load.fans = None;
    scenario.random_faults = with_faults.then(|| scenario.random_faults.take().unwrap_or_else(|| faults_meanwhile(members)));
    let (before, between) = if with_faults { (BEFORE_WITH_FAULTS, BETWEEN_WITH_FAULTS) } else { (BEFORE, BETWEEN) };
    let mut steps = steps.into_iter();
    scenario.faults = steps.next().map(|step| ScheduledFault::at(before, step)).into_iter().collect();
    scenario.faults.extend(steps.map(|step| ScheduledFault::after_previous(between, step)));
}

/// Faults that come meanwhile. Each is healed within seconds, so that no step waits for a majority for good.
fn faults_meanwhile(members: u8) -> RandomFaults {
    let kill = |target| Inject::Kill(Kill { target, restart_after: Span::seconds(1) });
    let isolated = Partition { isolate: Some(Target::Any), split: None, between: None, one_way: None, lasts: Span::seconds(2) };
    let mut pool = vec![kill(Target::Any), kill(Target::Leader)];
    pool.extend((members > 1).then_some(Inject::Partition(isolated)));
    RandomFaults {
        every_min: Span::milliseconds(1500),
        every_max: Span::seconds(4),
        pool,
        from: Span::seconds(1),
        calm_before_end: Span::default(),
        overlap: false,
        may_miss: false,
    }
}
