//! What became of a waiver.

use itertools::Itertools as _;
use ticketcd_base::settings::types::Known;
use ticketcd_history::names::CheckName;
use ticketcd_judge::known_bugs::KnownBug;

use crate::deciding::result::About;
use crate::deciding::waivers::{BY_DESIGN, WaiverResult, WaiverState, cut_short_by};
use crate::numbers::list;

impl WaiverResult {
    /// The notes on waivers that matched nothing. `verify`, `hunt` and `--waive` generate many, so those share one sentence.
    pub(crate) fn notes_on_unused(waivers: &[Self]) -> Vec<(About, String)> {
        let (unused, used): (Vec<_>, Vec<_>) = waivers.iter().partition(|waiver| waiver.state == WaiverState::Unused);
        let (generated, written): (Vec<_>, Vec<_>) = unused.into_iter().partition(|waiver| waiver.looks_generated());
        let bugs = generated.iter().map(|waiver| &waiver.issue).unique().filter(|bug| used.iter().all(|waiver| waiver.issue != **bug));
        let bugs = list(bugs, "and");
        let shared = (!bugs.is_empty()).then(|| format!("Known etcd bugs that were waived but matched no finding: {bugs}."));
        let own = written.into_iter().map(|waiver| (About::Other, waiver.sentence()));
        own.chain(shared.map(|sentence| (About::StockBehaviour, sentence))).collect()
    }

    fn looks_generated(&self) -> bool {
        let is_for = |bug: &KnownBug| self.check == Known::ANY_CHECK || bug.lists(&self.check);
        self.until == Known::forever(&self.issue, &self.check).until && KnownBug::named(&self.issue).is_some_and(is_for)
    }

    pub fn sentence(&self) -> String {
        let Self { issue, check, until, state } = self;
        if check == Known::ANY_CHECK {
            return match state {
                WaiverState::Waived if cut_short_by(std::slice::from_ref(self)).is_some() => format!(
                    "The known bug {issue} occurred and is waived until {until}. Checks that it left without evidence do not count."
                ),
                WaiverState::Waived => format!("The known bug {issue} occurred and is waived until {until}."),
                WaiverState::Expired => format!("The known bug {issue} occurred, and its waiver expired after {until}."),
                WaiverState::Unused => format!("This run showed no sign of {issue}, which is waived until {until}."),
            };
        }
        match state {
            WaiverState::Waived if self.looks_generated() => format!("The known bug {issue} occurred and is waived."),
            WaiverState::Waived => format!("The violation that {check} reports is known as {issue} and waived until {until}."),
            WaiverState::Expired => {
                format!("The violation that {check} reports is known as {issue}, but its waiver expired after {until}.")
            }
            WaiverState::Unused if self.is_for_designed_oversell() => format!(
                "The waiver \"{issue}\" had no effect. It covers an oversell only in a scenario that `hunt` generated for an \
                 unsafe strategy."
            ),
            WaiverState::Unused if issue == BY_DESIGN => format!("The waiver \"{issue}\" matched no finding of {check}."),
            WaiverState::Unused if self.is_for(&CheckName::Oversell) => {
                format!(
                    "The waiver of {issue} has no effect, because an oversell cannot be waived. To expect one, use \
                     --expect violation:oversell."
                )
            }
            WaiverState::Unused => format!(
                "The waiver of {issue} (until {until}) matched no finding of {check}. If the bug is fixed, remove it from [[known]]."
            ),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn unused_generated_waivers_share_a_note_that_leaves_out_bugs_that_occurred() {
        let mut known = [
            ("etcd#22376", "logs"),
            ("etcd#22376", "any"),
            ("etcd#20426", "logs"),
            ("etcd#20426", "any"),
            ("etcd#22294", "watch"),
            ("etcd#22028", "logs"),
            ("etcd#22294", "oversell"),
            (BY_DESIGN, "ledger"),
        ]
        .map(|(issue, check)| Known::forever(issue, check));
        known[5].until = "2030-01-01".to_owned();
        let mut waivers = WaiverResult::all(&known, &[], None, "2027-01-01T00:00:00Z");
        waivers[0].state = WaiverState::Waived;
        let expected = [
            "The waiver of etcd#22028 (until 2030-01-01) matched no finding of logs. If the bug is fixed, remove it from [[known]].",
            "The waiver of etcd#22294 has no effect, because an oversell cannot be waived. To expect one, use --expect violation:oversell.",
            "The waiver \"unsafe by design\" matched no finding of ledger.",
            "Known etcd bugs that were waived but matched no finding: etcd#20426 and etcd#22294.",
        ];
        assert_eq!(WaiverResult::notes_on_unused(&waivers).iter().map(|(_, note)| note).collect_vec(), expected);
        assert!(WaiverResult::notes_on_unused(&waivers[..2]).is_empty());
    }
}
