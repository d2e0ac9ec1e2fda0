//! Which fault has which member down or paused.
//!
//! Faults may overlap on one member. A member goes down for one fault at a time, which starts it again if nothing else did;
//! it stays paused until the last pause on it ends, or its process does: a new process is not paused.

use std::collections::BTreeSet;

use ticketcd_history::MemberIndex;
use ticketcd_history::fault::ActionOutcome;

use super::target::{Claim, MemberHealth};

#[derive(Debug, Default)]
pub(super) struct FaultOwnership(BTreeSet<(MemberIndex, Claim, u32)>);

impl FaultOwnership {
    /// The state of a member, as far as it matters for choosing targets.
    pub(super) fn health(&self, member: MemberIndex, is_running: bool, is_responding: bool) -> MemberHealth {
        if !is_running || self.has(member, Claim::Down) {
            MemberHealth::Down
        } else if !is_responding || self.has(member, Claim::Unwell) || self.has(member, Claim::Paused) {
            MemberHealth::Unwell
        } else {
            MemberHealth::Up
        }
    }

    pub(super) fn claim(&mut self, fault: u32, member: MemberIndex, claim: Claim) {
        self.0.insert((member, claim, fault));
    }

    /// The fault has no claim on the member any more. A pause ends with [`Self::resume`].
    pub(super) fn release(&mut self, fault: u32, member: MemberIndex) {
        self.0.remove(&(member, Claim::Down, fault));
        self.0.remove(&(member, Claim::Unwell, fault));
    }

    /// The fault no longer pauses the member. Returns why the member does not continue now; `None` when it does.
    pub(super) fn resume(&mut self, fault: u32, member: MemberIndex) -> Option<ActionOutcome> {
        if !self.0.remove(&(member, Claim::Paused, fault)) {
            return Some(ActionOutcome::ProcessEnded);
        }
        self.has(member, Claim::Paused).then_some(ActionOutcome::StillPaused)
    }

    /// The member's process ended, and every pause with it.
    pub(super) fn process_ended(&mut self, member: MemberIndex) {
        self.0.retain(|(claimed, claim, _)| *claimed != member || *claim == Claim::Down);
    }

    pub(super) fn has(&self, member: MemberIndex, claim: Claim) -> bool {
        self.0.iter().any(|(claimed, as_what, _)| *claimed == member && *as_what == claim)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const M1: MemberIndex = MemberIndex(0);

    #[test]
    fn a_member_stays_paused_until_the_last_pause_ends() {
        let mut ownership = FaultOwnership::default();
        ownership.claim(0, M1, Claim::Paused);
        ownership.claim(1, M1, Claim::Paused);
        assert_eq!(ownership.health(M1, true, true), MemberHealth::Unwell);
        assert_eq!(ownership.resume(0, M1), Some(ActionOutcome::StillPaused));
        assert_eq!(ownership.resume(0, M1), Some(ActionOutcome::ProcessEnded), "a pause ends once");
        assert_eq!(ownership.resume(1, M1), None);
        assert_eq!(ownership.health(M1, true, true), MemberHealth::Up);
    }

    #[test]
    fn a_kill_ends_the_pauses_of_the_process() {
        let mut ownership = FaultOwnership::default();
        ownership.claim(0, M1, Claim::Unwell);
        ownership.claim(0, M1, Claim::Paused);
        ownership.claim(1, M1, Claim::Down);
        ownership.process_ended(M1);
        assert_eq!(ownership.health(M1, false, false), MemberHealth::Down);
        ownership.release(1, M1);
        assert_eq!(ownership.health(M1, true, true), MemberHealth::Up, "the new process is not paused");
        assert_eq!(ownership.resume(0, M1), Some(ActionOutcome::ProcessEnded));
    }

    #[test]
    fn a_member_is_down_for_the_fault_that_took_it_down() {
        let mut ownership = FaultOwnership::default();
        ownership.claim(1, M1, Claim::Down);
        assert_eq!(ownership.health(M1, true, true), MemberHealth::Down, "from the claim on, before the process is gone");
        ownership.release(2, M1);
        assert_eq!(ownership.health(M1, true, true), MemberHealth::Down, "another fault cannot release it");
        ownership.release(1, M1);
        assert_eq!(ownership.health(M1, false, true), MemberHealth::Down, "a member that exited by itself is down too");
    }

    #[test]
    fn an_unwell_member_is_not_preferred_until_it_is_released() {
        let mut ownership = FaultOwnership::default();
        ownership.claim(3, M1, Claim::Unwell);
        assert_eq!(ownership.health(M1, true, true), MemberHealth::Unwell);
        ownership.release(3, M1);
        assert_eq!(ownership.health(M1, true, true), MemberHealth::Up);
    }
}
