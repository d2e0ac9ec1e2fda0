//! When faults come: the timetable, and what is generated from the seed; and whether their settings make sense.

use std::time::Duration;

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, span, span_or_none, within_load};
use ticketcd_base::settings::units::{Share, Span, Target};
use ticketcd_history::quantity::count;
use ticketcd_history::restore::RESTORES_MAX;

use super::plan::in_sequence;
use super::sequence::{check_waits, is_due_before};
use super::{Inject, PlannedFault};
use crate::protocol::trigger::{Trigger, TriggerEvent};

/// Random faults are at least this far apart, even if the scenario asks for less. This limits how many a run can have.
pub(super) const GAP_MIN: Duration = Duration::from_millis(100);

/// A scheduled fault.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ScheduledFault {
    /// When to inject the fault, relative to the start of the measurement window. With `after_previous`, the time is relative to the
    /// recovery from the previous fault. It is required unless the fault has `when`.
    #[serde(default)]
    pub at: Span,
    /// Wait until the cluster has recovered from the previous scheduled fault and every member is healthy. If that does not happen before
    /// the load ends, this fault is not injected. With `when.event.sold`, the fault waits for both.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub after_previous: bool,
    /// Skip the fault if it is unavailable, as a power loss is without FUSE. By default, an unavailable fault makes ticketcd reject the
    /// run. If the fault also has `may_miss`, it is skipped when the load is too short for it.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub optional: bool,
    /// Let the run pass even if the fault finds nothing to act on, as `break_watches` does in a program without watches, or if it comes
    /// after the load. The fault is then left out of the coverage. By default, a fault without an effect makes the run invalid.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_miss: bool,
    /// An event to wait for, starting at `at`; the run is invalid if it never occurs. Messages and file operations require
    /// `cluster.record_protocol`. A target such as `"any"` prefers the member that caused the event.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub when: Option<Trigger>,
    /// The fault to inject.
    pub inject: Inject,
}

impl ScheduledFault {
    pub fn waits_for_sale(&self) -> bool {
        self.share().is_some()
    }

    fn share(&self) -> Option<Share> {
        self.when.as_ref()?.sold()
    }

    /// A fault at a moment of the steady phase.
    pub fn at(at: Span, inject: Inject) -> Self {
        Self { at, after_previous: false, optional: false, may_miss: false, when: None, inject }
    }

    /// A fault that comes so long after the recovery from the one before it.
    pub fn after_previous(at: Span, inject: Inject) -> Self {
        Self { after_previous: true, ..Self::at(at, inject) }
    }
}

/// Random faults, generated from the seed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RandomFaults {
    /// Shortest time from one fault to the next.
    pub every_min: Span,
    /// Longest time from one fault to the next. Together with `every_min`, it must not lead to more than 250,000 faults.
    pub every_max: Span,
    /// The faults to sample from, each with equal probability. A fault is injected exactly as you write it here.
    pub pool: Vec<Inject>,
    /// Earliest time for the first fault, relative to the start of the measurement window.
    #[serde(default)]
    pub from: Span,
    /// The last fault is healed at least this long before the load ends.
    #[serde(default = "two_seconds")]
    pub calm_before_end: Span,
    /// Allow a fault to begin before the previous one has healed.
    #[serde(default)]
    pub overlap: bool,
    /// Let the run pass even if none of these faults has an effect. By default, at least one must have.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub may_miss: bool,
}

impl RandomFaults {
    /// The faults of the pool that can be healed in time in a load of this length, each with the latest moment for it.
    pub fn fitting(&self, load: Span) -> Vec<(&Inject, Duration)> {
        let latest = |inject: &Inject| load.0.checked_sub(self.calm_before_end.0 + inject.lasts()).filter(|latest| *latest >= self.from.0);
        self.pool.iter().filter_map(|inject| Some((inject, latest(inject)?))).collect()
    }
}

pub(super) fn one_second() -> Span {
    Span::seconds(1)
}

fn two_seconds() -> Span {
    Span::seconds(2)
}

/// Whether a timetable makes sense for a load that lasts this long, on a cluster of this many members.
pub fn check_timetable(timetable: &[ScheduledFault], load: Span, members: u8) -> Checked {
    let planned = in_sequence(timetable);
    for (index, fault) in timetable.iter().enumerate() {
        if fault.after_previous && index == 0 {
            let problem = Problem::new("fault.0.after_previous", "is set for the first fault, which has none before it");
            return Err(problem.help("omit it: `at` counts from the start of the measurement window then"));
        }
        // Its heal may come later: healing is part of the recovery phase. Its beginning must meet load.
        within_load(format!("fault.{index}.at"), fault.at, load)?;
        check_fault(&format!("fault.{index}.inject"), &fault.inject, members)?;
        let name = fault.inject.name();
        if fault.inject.trigger().is_some() && timetable[..index].iter().any(|earlier| earlier.inject.name() == name) {
            let problem = Problem::new(format!("fault.{index}.inject"), format!("is a second `{name}`"));
            return Err(problem.help("remove it: the first one is repeated whenever the alarm returns"));
        }
        check_restore(index, &planned)?;
        check_share(index, timetable)?;
        if let Some(trigger) = &fault.when {
            check_trigger(trigger, &Scope { path: &format!("fault.{index}.when"), members })?;
        }
    }
    check_waits(timetable, load)
}

/// Checks that the sale cannot pass a fault's share before the fault is due.
fn check_share(index: usize, timetable: &[ScheduledFault]) -> Checked {
    let fault = &timetable[index];
    let Some(share) = fault.share() else { return Ok(()) };
    if !fault.after_previous && !fault.at.0.is_zero() {
        let problem = Problem::new(format!("fault.{index}.at"), "is set, but a fast sale would pass the fault's share before then");
        return Err(problem.help("omit it, and move the fault with `when.event.sold`"));
    }
    let followed = (1..=index).rev().take_while(|later| timetable[*later].after_previous).map(|later| &timetable[later - 1]);
    match followed.filter_map(ScheduledFault::share).find(|earlier| *earlier > share) {
        Some(earlier) => {
            let problem =
                Problem::new(format!("fault.{index}.when"), format!("waits for {share} of the sale, but follows a fault at {earlier}"));
            Err(problem.help("list the faults in the order of their shares, or omit `after_previous`"))
        }
        None => Ok(()),
    }
}

/// Checks that a restore has a snapshot to restore from, and that there are not too many restores.
fn check_restore(index: usize, timetable: &[PlannedFault]) -> Checked {
    let fault = &timetable[index];
    let path = format!("fault.{index}.inject.{}", fault.inject.name());
    if matches!(fault.inject, Inject::Restore(_)) {
        let snapshots: Vec<usize> = timetable.iter().positions(|other| matches!(other.inject, Inject::SaveSnapshot(_))).collect();
        if snapshots.is_empty() {
            let problem = Problem::new(path, "has no snapshot to restore the cluster from");
            return Err(problem.help("add an earlier fault with `inject.save_snapshot = {}`"));
        }
        if !snapshots.iter().any(|snapshot| is_due_before(timetable, *snapshot, index)) {
            let problem = Problem::new(path, "may be due before any snapshot has been saved");
            return Err(problem.help("list it right after `save_snapshot`, and give it `after_previous = true`"));
        }
    }
    if fault.inject.restores() && timetable[..index].iter().filter(|earlier| earlier.inject.restores()).count() >= RESTORES_MAX {
        let problem = Problem::new(path, format!("is one too many: a run can restore the cluster {RESTORES_MAX} times"));
        return Err(problem.help("split the scenario, or use --repeat"));
    }
    Ok(())
}

impl Inject {
    /// Whether it takes the cluster back to an earlier state.
    pub fn restores(&self) -> bool {
        matches!(self, Self::Restore(_) | Self::ForceNewCluster(_))
    }
}

fn check_trigger(trigger: &Trigger, scope: &Scope<'_>) -> Checked {
    if trigger.sold().is_some() && !trigger.is_plain() {
        return Err(Problem::new(scope.path, "has settings that do not apply to a share of the sale").help("keep only `event.sold`"));
    }
    for (key, member) in [("member", trigger.member), ("to", trigger.to.unwrap_or(Target::Any))] {
        if !matches!(member, Target::Any | Target::Member(_)) {
            let problem = Problem::new(scope.at(key), format!("is the role {member}, which can change while the fault waits"));
            return Err(problem.help("name a member such as \"m2\", or omit it"));
        }
        scope.target(key, member)?;
    }
    if trigger.nth == 0 {
        return Err(Problem::new(scope.at("nth"), "is 0, and events are counted from 1").range("at least 1"));
    }
    if let Some(nth_max) = trigger.nth_max.filter(|nth_max| *nth_max < trigger.nth) {
        return Err(
            Problem::new(scope.at("nth_max"), format!("{nth_max} is less than `nth`, which is {}", trigger.nth)).range("at least `nth`")
        );
    }
    match (&trigger.event, trigger.to) {
        (TriggerEvent::Send(_), Some(to @ Target::Member(_))) if to == trigger.member => {
            Err(Problem::new(scope.at("to"), format!("is {to}, which sends no message to itself")).help("name another member"))
        }
        (TriggerEvent::Send(_), _) => scope.has_peers(&scope.at("event")),
        (_, Some(_)) => Err(Problem::new(scope.at("to"), "is set, and only a message has a receiver").help("omit it")),
        (TriggerEvent::Log(text), _) if text.is_empty() => Err(Problem::new(scope.at("event.log"), "is empty, and every line would match")),
        _ => Ok(()),
    }
}

/// Whether random faults make sense for a load that lasts this long, on a cluster of this many members.
pub fn check_random(random: &RandomFaults, load: Span, members: u8) -> Checked {
    span("random_faults.every_min", random.every_min, limits::SPAN_MAX)?;
    span("random_faults.every_max", random.every_max, limits::SPAN_MAX)?;
    if random.every_min > random.every_max {
        let message = format!("{} is more than `every_max`, which is {}", random.every_min, random.every_max);
        return Err(Problem::new("random_faults.every_min", message));
    }
    if ((random.every_min.0 + random.every_max.0) / 2).max(GAP_MIN) * limits::RANDOM_FAULTS_MAX < load.0 {
        let message = format!("a load of {load} would have more than {} faults", count(limits::RANDOM_FAULTS_MAX.into()));
        return Err(Problem::new("random_faults.every_max", message).help("leave more time between faults, or shorten the load"));
    }
    within_load("random_faults.from", random.from, load)?;
    if random.from.0 + random.calm_before_end.0 >= load.0 {
        let message = format!("{} leaves no time for a fault in a load that lasts {load}", random.calm_before_end);
        return Err(Problem::new("random_faults.calm_before_end", message).range("below `load.duration` minus `from`"));
    }
    if random.pool.is_empty() {
        return Err(Problem::new("random_faults.pool", "is empty, so there is nothing to choose from"));
    }
    for (index, entry) in random.pool.iter().enumerate() {
        if entry.restores() || matches!(entry, Inject::CrashPoints(_)) {
            let problem = Problem::new(format!("random_faults.pool.{index}"), format!("is {}, which cannot be random", entry.name()));
            return Err(problem.help("schedule it in a [[fault]] table"));
        }
        check_fault(&format!("random_faults.pool.{index}"), entry, members)?;
        if entry.trigger().is_some() {
            let problem = Problem::new(format!("random_faults.pool.{index}"), "waits for an alarm, so it cannot come at a random time");
            return Err(problem.help("schedule it as a `[[fault]]`"));
        }
    }
    Ok(())
}

/// Whether the settings of a fault make sense on a cluster of this many members.
pub fn check_fault(path: &str, inject: &Inject, members: u8) -> Checked {
    inject.check(&Scope { path: &format!("{path}.{}", inject.name()), members })
}

/// The settings of one fault within a scenario.
pub struct Scope<'a> {
    /// The dotted path of the settings: `fault.0.inject.kill`.
    pub path: &'a str,
    /// How many members the cluster has.
    pub members: u8,
}

impl Scope<'_> {
    /// The path of one of the settings.
    pub fn at(&self, key: &str) -> String {
        format!("{}.{key}", self.path)
    }

    /// How long a fault lasts.
    ///
    /// # Errors
    /// When that is no time, or too long.
    pub fn lasts(&self, lasts: Span) -> Checked {
        span(&self.at("for"), lasts, limits::SPAN_MAX)
    }

    /// A span that may be nothing.
    pub fn pause(&self, key: &str, pause: Span) -> Checked {
        span_or_none(&self.at(key), pause, limits::SPAN_MAX)
    }

    /// The members that a fault hits.
    ///
    /// # Errors
    /// When the cluster has no such members.
    pub fn target(&self, key: &str, target: Target) -> Checked {
        let (path, members) = (self.at(key), self.members);
        match target {
            Target::Member(index) if index >= members => {
                let names = (0..members).map(|index| Target::Member(index).to_string()).collect::<Vec<_>>().join(", ");
                Err(Problem::new(path, format!("there is no member {target} in a cluster of {members}"))
                    .help(format!("there {} {names}", if members == 1 { "is only" } else { "are" })))
            }
            Target::Listed(set) => set.members().try_for_each(|member| self.target(key, Target::Member(member.0))),
            Target::Follower if members == 1 => Err(Problem::new(path, "a cluster of 1 has no follower")),
            Target::FormerLeader if members == 1 => Err(Problem::new(path, "a cluster of 1 has no former leader")),
            Target::Minority if members <= 2 => {
                Err(Problem::new(path, format!("a cluster of {members} has no minority: it can lose no member")))
            }
            _ => Ok(()),
        }
    }

    /// That the cluster has links between members.
    ///
    /// # Errors
    /// When it has one member.
    pub fn has_peers(&self, path: &str) -> Checked {
        if self.members > 1 { Ok(()) } else { Err(Problem::new(path, "a cluster of 1 has no links between members")) }
    }
}
