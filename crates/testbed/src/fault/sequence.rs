//! What a timetable says about the order of its faults, before any of them has been injected.

use std::time::Duration;

use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::{Span, Target};

use super::settings::ScheduledFault;
use super::{Aim, Inject, PlannedFault};

/// Whether one fault is due before another on any machine, however fast the sale goes and however long a recovery takes. Both are
/// positions in `faults`.
pub(super) fn is_due_before(faults: &[PlannedFault], earlier: usize, later: usize) -> bool {
    let first = &faults[earlier];
    let share = |fault: &PlannedFault| fault.when.as_ref()?.sold();
    let is_after_first = |position: usize| {
        let second = &faults[position];
        if position == earlier {
            position != later
        } else if first.when.is_some() {
            // The sale waits at a share, even for a fault that follows another.
            share(first).zip(share(second)).is_some_and(|(first, second)| first < second)
        } else {
            first.follows.is_none() && (first.due < second.due || (first.due.is_zero() && second.when.is_some()))
        }
    };
    std::iter::successors(Some(later), |position| Some(faults[*position].follows?.fault)).any(is_after_first)
}

/// A fault with the earliest moment at which it can begin.
struct Timed<'timetable> {
    fault: &'timetable ScheduledFault,
    begins: Duration,
}

impl Timed<'_> {
    fn ends(&self) -> Duration {
        self.begins.saturating_add(self.fault.inject.lasts())
    }

    /// Whether a fault that is due before this one's end is certain to wait for that end.
    fn holds_up(&self, later: &ScheduledFault) -> bool {
        let inject = &self.fault.inject;
        let has_begun = self.begins < later.at.0;
        let is_ahead = has_begun || (self.fault.at < later.at && inject.interference().keeps_its_place());
        (is_ahead && later.inject.interference().waits_for(inject.interference())) || (has_begun && takes_target(inject, &later.inject))
    }
}

impl PlannedFault {
    /// Whether it cannot begin while `earlier` is active.
    pub fn cannot_overlap(&self, earlier: &Self) -> bool {
        self.inject.interference().waits_for(earlier.inject.interference()) || takes_target(&earlier.inject, &self.inject)
    }
}

/// Whether `earlier` keeps a member down that `later` needs.
fn takes_target(earlier: &Inject, later: &Inject) -> bool {
    let Aim::Down(down) = earlier.aim() else { return false };
    let (Aim::Down(needed) | Aim::Unwell(needed) | Aim::Serving(needed) | Aim::Survivor(needed)) = later.aim() else { return false };
    down == Target::All || needed.named().iter().any(|member| down.named().contains(member))
}

/// Checks that no fault has to wait for other faults until the load is over. Only the faults with a fixed time are known well enough.
pub(super) fn check_waits(timetable: &[ScheduledFault], load: Span) -> Checked {
    let has_fixed_time = |fault: &ScheduledFault| !fault.after_previous && fault.when.is_none() && fault.inject.trigger().is_none();
    let mut fixed: Vec<_> = timetable.iter().enumerate().filter(|(_, fault)| has_fixed_time(fault) && !fault.optional).collect();
    fixed.sort_by_key(|(_, fault)| fault.at);
    let mut unfinished: Vec<Timed<'_>> = Vec::new();
    for (index, fault) in fixed {
        unfinished.retain(|earlier| earlier.ends() > fault.at.0);
        let awaited = unfinished.iter().filter(|earlier| earlier.holds_up(fault)).max_by_key(|earlier| earlier.ends());
        let begins = awaited.map_or(fault.at.0, Timed::ends);
        if let Some(awaited) = awaited
            && begins >= load.0
            && !fault.may_miss
        {
            let message = format!(
                "`{}` has to wait for the `{}` at {}, which lasts until {}, and the load ends after {load}",
                fault.inject.name(),
                awaited.fault.inject.name(),
                awaited.fault.at,
                Span(begins)
            );
            let problem = Problem::new(format!("fault.{index}.inject"), message);
            return Err(problem.help("these faults cannot overlap; shorten the earlier one, or use a longer load"));
        }
        unfinished.push(Timed { fault, begins });
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::fault::settings::check_timetable;

    use super::*;

    /// Why a load of 10 s cannot have these faults.
    fn refusal(faults: &[&str]) -> Option<String> {
        let timetable: Vec<ScheduledFault> = faults.iter().map(|fault| toml::from_str(&fault.replace("; ", "\n")).unwrap()).collect();
        check_timetable(&timetable, Span::seconds(10), 3).err().map(|problem| problem.message)
    }

    #[test]
    fn a_fault_that_would_wait_until_the_load_is_over_is_refused() {
        let new_disk = "at = '1s'; inject.new_disk = { target = 'm3', rejoin_after = '20s' }";
        let force = "at = '3s'; inject.force_new_cluster = {}";
        let message = "`force_new_cluster` has to wait for the `new_disk` at 1s, which lasts until 21s, and the load ends after 10s";
        assert_eq!(refusal(&[force, new_disk]).as_deref(), Some(message));
        assert_eq!(refusal(&[&new_disk.replace("20s", "3s"), force]), None);
        assert_eq!(refusal(&[new_disk, &format!("may_miss = true; {force}")]), None);
    }

    #[test]
    fn waits_add_up() {
        let new_disk = |at| format!("at = '{at}s'; inject.new_disk = {{ target = 'any', rejoin_after = '5s' }}");
        assert_eq!(refusal(&[&new_disk(1), &new_disk(2)]), None);
        assert!(refusal(&[&new_disk(1), &new_disk(2), &new_disk(3)]).unwrap().contains("until 11s"));
    }

    #[test]
    fn a_fault_waits_for_a_member_that_another_keeps_down() {
        let kill = "at = '1s'; inject.kill = { target = ['m1', 'm2'], restart_after = '1h' }";
        let force = |survivor| format!("at = '2s'; inject.force_new_cluster.survivor = '{survivor}'");
        assert!(refusal(&[kill, &force("m2")]).is_some());
        assert_eq!(refusal(&[kill, &force("m3")]), None);
    }

    #[test]
    fn a_restore_needs_a_snapshot_that_is_certain_to_come_first() {
        let is_accepted = |snapshot: &str, restore: &str| {
            let faults = [format!("{snapshot}; inject.save_snapshot = {{}}"), format!("{restore}; inject.restore = {{}}")];
            refusal(&[&faults[0], &faults[1]]).is_none()
        };
        let early = "when.event.sold = '20%'";
        let late = "when.event.sold = '80%'";
        assert!(is_accepted("at = '1s'", "at = '2s'") && !is_accepted("at = '2s'", "at = '2s'"));
        assert!(is_accepted(early, late) && !is_accepted(late, early));
        assert!(is_accepted("at = '0s'", early) && !is_accepted("at = '1s'", late));
        assert!(is_accepted(late, "after_previous = true") && !is_accepted(late, "at = '2s'"));
        let after_kill = ["at = '1s'; inject.kill.target = 'm1'", "after_previous = true; inject.restore = {}"];
        assert!(refusal(&["at = '9s'; inject.save_snapshot = {}", after_kill[0], after_kill[1]]).is_some());
    }
}
