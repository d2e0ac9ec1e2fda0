//! The plan: which fault is due when. It follows from the scenario and the seed alone.

use std::time::Duration;

use rand::RngExt;
use rand::seq::IndexedRandom;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::{Share, Span};
use ticketcd_history::fault::{InstanceRole, Miss};

use super::settings::{GAP_MIN, RandomFaults, ScheduledFault};
use super::{Aim, Inject};
use crate::protocol::trigger::{Trigger, TriggerEvent};
use crate::testbed::{Capabilities, Capability, MissingCapability};

/// How long members usually need to be back after a fault was healed: an election and a start. Without overlap the next
/// random fault leaves the one before it this long.
const RECOVERY_MARGIN: Duration = Duration::from_secs(1);

/// A run has to inject the random faults that are due within this time. Later ones only count if the load lasts until they are due.
const REQUIRED_TIME: Duration = Duration::from_secs(60);

/// What breaks in a run, in the order in which it is due.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Plan {
    /// The faults. A fault's position is its number in the record.
    pub faults: Vec<PlannedFault>,
    /// How many of them, the last ones, come only while the timetable before them lasts: none of them is due once it is over.
    pub accompanying: usize,
    /// How many of them, the last ones, are random faults late in a long load. Like the accompanying ones, they enter the record only
    /// when they are due, so a run that is stopped early does not lack thousands of faults.
    pub late: usize,
}

#[derive(Clone, Debug, PartialEq)]
pub struct PlannedFault {
    /// When it is due, from the start of the steady phase; the earliest moment possible for one that follows another.
    pub due: Duration,
    /// The fault whose recovery it waits for, if any.
    pub follows: Option<Follows>,
    /// The event that it waits for once it is due, if any.
    pub when: Option<Trigger>,
    /// Whether it waits until the other exclusive faults that were due before it are healed.
    pub is_exclusive: bool,
    pub miss: Miss,
    pub inject: Inject,
}

/// What a fault waits for, in place of a moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Follows {
    /// The position of the fault before it.
    pub fault: usize,
    /// How long after the recovery from that one.
    pub after: Duration,
}

impl PlannedFault {
    /// When it is to be healed, from the start of the steady phase.
    pub fn heal_due(&self) -> Duration {
        self.due.saturating_add(self.inject.lasts())
    }
}

impl Plan {
    /// The plan of a timetable, and of what the seed generates from a pool for a load that lasts this long. Of faults that are due
    /// at the same moment, those of the timetable come first.
    pub fn generate(timetable: &[ScheduledFault], random: Option<&RandomFaults>, load: Span, seed: u64) -> Self {
        let mut faults = in_sequence(timetable);
        faults.extend(random.iter().flat_map(|random| generate_random(random, load, seed)));
        // The first random fault is always required, so that a run cannot pass without any.
        let required_until = faults.iter().take(timetable.len() + 1).map(|fault| fault.due).fold(REQUIRED_TIME, Duration::max);
        Self { faults: sorted(&faults), accompanying: 0, late: faults.iter().filter(|fault| fault.due > required_until).count() }
    }

    /// The same for a load that ends with its timetable: random faults stand behind all others, for the number of those that are
    /// injected is known only at the end.
    pub fn generate_for_timetable(timetable: &[ScheduledFault], random: Option<&RandomFaults>, load: Span, seed: u64) -> Self {
        let mut faults = sorted(&in_sequence(timetable));
        faults.extend(random.iter().flat_map(|random| generate_random(random, load, seed)));
        Self { accompanying: faults.len() - timetable.len(), late: 0, faults }
    }

    /// When each fault of a timetable is due, in the order of the timetable.
    pub fn due_times(timetable: &[ScheduledFault]) -> Vec<Duration> {
        in_sequence(timetable).iter().map(|fault| fault.due).collect()
    }

    /// The times by which the faults of a timetable are numbered.
    pub fn expected_times(timetable: &[ScheduledFault]) -> Vec<Duration> {
        expected_times(&in_sequence(timetable))
    }

    /// Whether every fault can be injected on a testbed.
    ///
    /// # Errors
    /// The first that cannot, and why.
    pub fn check(&self, testbed: &Capabilities) -> Result<(), UnavailableFault> {
        for (fault, planned) in (1..).zip(&self.faults) {
            let inject = &planned.inject;
            inject.available(testbed).and(trigger_available(planned.when.as_ref(), testbed)).map_err(|missing| UnavailableFault {
                fault,
                name: inject.name(),
                missing,
            })?;
        }
        Ok(())
    }

    /// The names of its faults, in order.
    pub fn names(&self) -> Vec<&'static str> {
        self.faults.iter().map(|fault| fault.inject.name()).collect()
    }

    /// The texts that faults wait for in the members' logs.
    pub fn awaited_log_texts(&self) -> Vec<String> {
        let triggers = self.faults.iter().filter_map(|fault| fault.when.as_ref());
        triggers.filter_map(|trigger| if let TriggerEvent::Log(text) = &trigger.event { Some(text.clone()) } else { None }).collect()
    }

    /// The number of each fault that waits for the sale, with its share of the tickets.
    pub fn sale_points(&self) -> impl Iterator<Item = (u32, Share)> {
        (0..).zip(&self.faults).filter_map(|(number, fault)| Some((number, fault.when.as_ref()?.sold()?)))
    }

    /// The name and the target of each fault of a program's instances.
    pub fn of_instances(&self) -> impl Iterator<Item = (&'static str, InstanceRole)> {
        self.faults
            .iter()
            .filter_map(|fault| if let Aim::Instances(role) = fault.inject.aim() { Some((fault.inject.name(), role)) } else { None })
    }

    /// Whether any fault shapes the links between members, so that their traffic must go through link proxies.
    pub fn shapes_peers(&self) -> bool {
        self.needs(Capability::ShapePeerLinks)
    }

    /// Whether any fault shapes the links between the load and a member, so that clients must go through a link proxy.
    pub fn shapes_clients(&self) -> bool {
        self.needs(Capability::ShapeClientLinks)
    }

    /// Whether any fault is one of a member's disk, so that members must have disks that faults can reach.
    pub fn shapes_disks(&self) -> bool {
        self.needs(Capability::StorageFaults)
    }

    /// Whether a step recovers from the NOSPACE alarm, so that the alarm does not end the run.
    pub fn recovers_nospace(&self) -> bool {
        self.faults.iter().any(|fault| matches!(fault.inject, Inject::RecoverNospace(_)))
    }

    fn needs(&self, capability: Capability) -> bool {
        self.faults.iter().any(|fault| fault.inject.facts().needs.contains(&capability))
    }
}

/// Whether a testbed can observe the event of a trigger, if there is one.
pub fn trigger_available(trigger: Option<&Trigger>, testbed: &Capabilities) -> Result<(), MissingCapability> {
    testbed.require(if trigger.is_some_and(Trigger::needs_disk) { &[Capability::StorageFaults] } else { &[] })
}

/// The faults of a timetable, in its order.
pub(super) fn in_sequence(timetable: &[ScheduledFault]) -> Vec<PlannedFault> {
    let mut faults: Vec<PlannedFault> = Vec::with_capacity(timetable.len());
    for fault in timetable {
        let previous = faults.last().filter(|_| fault.after_previous);
        let due = previous.map(PlannedFault::heal_due).unwrap_or_default().saturating_add(fault.at.0);
        let follows = previous.map(|_| Follows { fault: faults.len() - 1, after: fault.at.0 });
        let miss = if fault.may_miss { Miss::Allowed } else { Miss::Forbidden };
        faults.push(PlannedFault { due, follows, when: fault.when.clone(), is_exclusive: false, miss, inject: fault.inject.clone() });
    }
    faults
}

/// When each fault is due, or later if it has to wait for the sale behind others.
fn expected_times(faults: &[PlannedFault]) -> Vec<Duration> {
    let share = |fault: &PlannedFault| fault.when.as_ref()?.sold();
    let mut expected: Vec<Duration> = Vec::with_capacity(faults.len());
    for fault in faults {
        let not_before = match (fault.follows, share(fault)) {
            (Some(follows), _) => expected.get(follows.fault).copied(),
            // It waits for the sale, which first passes the faults at lower shares.
            (None, Some(own)) => faults.iter().filter(|other| share(other).is_some_and(|other| other <= own)).map(|other| other.due).max(),
            (None, None) => None,
        };
        expected.push(fault.due.max(not_before.unwrap_or_default()));
    }
    expected
}

/// The same faults in the order in which they are expected. What a fault follows is expected no later, and stays before it.
fn sorted(faults: &[PlannedFault]) -> Vec<PlannedFault> {
    let expected = expected_times(faults);
    let mut order: Vec<usize> = (0..faults.len()).collect();
    order.sort_by_key(|position| expected[*position]);
    let moved_to = |listed: usize| order.iter().position(|position| *position == listed).unwrap_or(listed);
    let moved = |fault: &PlannedFault| {
        let follows = fault.follows.map(|follows| Follows { fault: moved_to(follows.fault), ..follows });
        PlannedFault { follows, ..fault.clone() }
    };
    order.iter().map(|position| moved(&faults[*position])).collect()
}

/// A fault of a plan that the testbed does not support.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("fault {fault}, `{name}`, cannot be injected: {missing}")]
pub struct UnavailableFault {
    /// Its position in the plan, from 1.
    pub fault: usize,
    /// Its name, as scenarios write it.
    pub name: &'static str,
    /// What the testbed lacks.
    pub missing: MissingCapability,
}

/// The first comes within `every_min` of `from`, each further one `every_min..=every_max` after the one before. One
/// that could not be healed in time is left out; a shorter one may still follow. If that leaves none, one fault that fits
/// is placed anywhere in the load.
fn generate_random(random: &RandomFaults, load: Span, seed: u64) -> Vec<PlannedFault> {
    let mut generator = stream(seed, "fault plan", 0);
    let last_heal = load.0.saturating_sub(random.calm_before_end.0);
    let mut faults = Vec::new();
    let miss = if random.may_miss { Miss::Allowed } else { Miss::AmongRandom };
    let planned =
        |due, inject: &Inject| PlannedFault { due, follows: None, when: None, is_exclusive: !random.overlap, miss, inject: inject.clone() };
    let mut free_from = Duration::ZERO;
    let mut previous = None;
    while let Some(inject) = random.pool.choose(&mut generator) {
        let mut gap = |min: Span, max: Span| generator.random_range(min.whole_milliseconds()..=max.max(min).whole_milliseconds());
        let due = match previous {
            None => random.from.0 + Duration::from_millis(gap(Span::default(), random.every_min)),
            Some(previous) => previous + Duration::from_millis(gap(random.every_min, random.every_max)).max(GAP_MIN),
        };
        let due = due.max(free_from);
        if due > last_heal {
            break;
        }
        let fault = planned(due, inject);
        previous = Some(due);
        if fault.heal_due() > last_heal {
            continue;
        }
        if !random.overlap {
            free_from = fault.heal_due() + RECOVERY_MARGIN;
        }
        faults.push(fault);
    }
    if faults.is_empty()
        && let Some((inject, latest)) = random.fitting(load).choose(&mut generator)
    {
        let room = Span(*latest - random.from.0).whole_milliseconds();
        faults.push(planned(random.from.0 + Duration::from_millis(generator.random_range(0..=room)), inject));
    }
    faults
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;
    use ticketcd_base::settings::units::Target;

    use super::*;
    use crate::fault::{BlackHole, Kill, LinkSet, Pause};
    use crate::testbed::local;

    fn kill(restart_after: Span) -> Inject {
        Inject::Kill(Kill { target: Target::Any, restart_after })
    }

    fn pause(lasts: Span) -> Inject {
        Inject::Pause(Pause { target: Target::Leader, lasts })
    }

    fn generate(timetable: &[ScheduledFault], random: Option<&RandomFaults>, seed: u64) -> Plan {
        Plan::generate(timetable, random, Span::seconds(60), seed)
    }

    fn random(every_min: u64, every_max: u64, overlap: bool) -> RandomFaults {
        RandomFaults {
            every_min: Span::milliseconds(every_min),
            every_max: Span::milliseconds(every_max),
            pool: vec![kill(Span::seconds(1)), pause(Span::milliseconds(700)), kill(Span::seconds(30))],
            from: Span::seconds(3),
            calm_before_end: Span::seconds(5),
            overlap,
            may_miss: false,
        }
    }

    #[test]
    fn a_timetable_is_kept_and_sorted() {
        let at = |seconds| ScheduledFault::at(Span::seconds(seconds), kill(Span::seconds(seconds)));
        let plan = generate(&[at(9), at(2), at(5)], None, 1);
        let due: Vec<_> = plan.faults.iter().map(|fault| fault.due.as_secs()).collect();
        assert_eq!(due, [2, 5, 9]);
        assert_eq!(plan.faults[0].inject, kill(Span::seconds(2)));
        assert_eq!(plan.faults[0].heal_due(), Duration::from_secs(4));
    }

    #[test]
    fn a_fault_follows_the_one_before_it_wherever_both_are_sorted_to() {
        let second = Span::seconds(1);
        let timetable = [
            ScheduledFault::at(Span::seconds(9), kill(second)),
            ScheduledFault::after_previous(second, pause(second)),
            ScheduledFault::at(Span::seconds(2), kill(second)),
            ScheduledFault::after_previous(Span::default(), pause(second)),
        ];
        let planned = generate(&timetable, None, 1).faults;
        let follows: Vec<_> = planned.iter().map(|fault| (fault.due.as_secs(), fault.follows.map(|follows| follows.fault))).collect();
        assert_eq!(follows, [(2, None), (3, Some(0)), (9, None), (11, Some(2))]);
    }

    #[test]
    fn random_faults_stand_behind_a_timetable_that_ends_the_load() {
        let late = [ScheduledFault::at(Span::seconds(50), kill(Span::seconds(1)))];
        let plan = Plan::generate_for_timetable(&late, Some(&random(1000, 2000, true)), Span::seconds(60), 7);
        assert_eq!(plan.faults[0].due, Duration::from_secs(50));
        assert_eq!(plan.accompanying, plan.faults.len() - 1);
        assert!(plan.accompanying > 5 && plan.faults[1..].is_sorted_by_key(|fault| fault.due));
    }

    #[test]
    fn the_timetable_does_not_move_what_is_generated() {
        let generated = generate(&[], Some(&random(1000, 2000, true)), 7);
        let fault = ScheduledFault::at(Span::seconds(20), pause(Span::seconds(1)));
        let mut both = generate(&[fault], Some(&random(1000, 2000, true)), 7);
        both.faults.retain(|fault| fault.inject != pause(Span::seconds(1)));
        assert!(generated.faults.len() > 5, "{}", generated.faults.len());
        assert_eq!(generated, both);
    }

    #[test]
    fn an_empty_pool_and_a_zero_gap_end() {
        let empty = RandomFaults { pool: Vec::new(), ..random(1000, 2000, true) };
        assert_eq!(generate(&[], Some(&empty), 1).faults, []);
        let dense = generate(&[], Some(&random(0, 0, true)), 1);
        assert!(dense.faults.len() <= 600);
    }

    #[test]
    fn a_fault_that_the_testbed_does_not_support_is_refused_by_name() {
        let all = local::CAPABILITIES;
        let black_hole = Inject::BlackHole(BlackHole { on: LinkSet::Clients(Target::All), lasts: Span::seconds(1) });
        let at = |inject| ScheduledFault::at(Span::seconds(1), inject);
        let plan = generate(&[at(kill(Span::seconds(1))), at(black_hole)], None, 1);
        assert!(plan.shapes_clients() && !plan.shapes_peers());
        assert_eq!(plan.check(&all), Ok(()));
        let refused = plan.check(&all.with(Capability::Kill, false)).unwrap_err();
        assert_eq!((refused.fault, refused.name, refused.missing), (1, "kill", MissingCapability(Capability::Kill)));
        let refused = plan.check(&all.with(Capability::ShapeClientLinks, false)).unwrap_err();
        assert_eq!(
            refused.to_string(),
            "fault 2, `black_hole`, cannot be injected: this testbed cannot shape the links between clients and members"
        );
    }

    proptest! {
        #![proptest_config(ProptestConfig { cases: 64, failure_persistence: None, ..ProptestConfig::default() })]
        #[test]
        fn random_plans_are_deterministic_ordered_and_bounded(seed: u64, min in 0u64..4000, more in 0u64..4000, overlap: bool) {
            let random = random(min, min + more, overlap);
            let plan = generate(&[], Some(&random), seed);
            prop_assert_eq!(&plan, &generate(&[], Some(&random), seed));
            prop_assert!(!plan.faults.is_empty() || !overlap);
            for fault in &plan.faults {
                prop_assert!(fault.due >= Duration::from_secs(3));
                prop_assert!(fault.heal_due() <= Duration::from_secs(55));
            }
            for pair in plan.faults.windows(2) {
                let gap_min = Duration::from_millis(min).max(GAP_MIN);
                prop_assert!(pair[1].due >= pair[0].due + gap_min);
                if !overlap {
                    prop_assert!(pair[1].due >= pair[0].heal_due() + RECOVERY_MARGIN);
                }
            }
        }
    }

    #[test]
    fn only_random_faults_after_the_first_minute_and_after_the_timetable_are_late() {
        let kill = kill(Span::seconds(1));
        let (every, none) = (Span::seconds(10), Span::default());
        let random = RandomFaults {
            every_min: every,
            every_max: every,
            pool: vec![kill.clone()],
            from: none,
            calm_before_end: none,
            overlap: false,
            may_miss: false,
        };
        let required = |timetable: &[ScheduledFault]| {
            let plan = Plan::generate(timetable, Some(&random), Span::seconds(86_400), 1);
            plan.faults.len() - plan.late
        };
        assert_eq!((required(&[]), required(&[ScheduledFault::at(Span::seconds(200), kill)])), (6, 21));
        let plan = Plan::generate(&[], Some(&RandomFaults { from: Span::seconds(3_600), ..random }), Span::seconds(86_400), 1);
        assert_eq!(plan.faults.len() - plan.late, 1);
    }

    #[test]
    fn a_load_that_is_shorter_than_the_gaps_still_gets_a_fault_that_is_healed_in_time() {
        for seed in 0..100 {
            let plan = Plan::generate(&[], Some(&random(60_000, 90_000, false)), Span::seconds(10), seed);
            let [fault] = &plan.faults[..] else { panic!("{plan:?}") };
            assert!(fault.due >= Duration::from_secs(3) && fault.heal_due() <= Duration::from_secs(5), "{fault:?}");
        }
    }
}
