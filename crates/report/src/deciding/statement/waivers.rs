//! What became of a waiver.

use ticketcd_base::settings::types::Known;

use crate::deciding::waivers::{WaiverResult, WaiverState, cut_short_by};

impl WaiverResult {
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
            WaiverState::Waived => format!("The violation that {check} reports is known as {issue} and waived until {until}."),
            WaiverState::Expired => {
                format!("The violation that {check} reports is known as {issue}, but its waiver expired after {until}.")
            }
            WaiverState::Unused if self.is_for_designed_oversell() => format!(
                "The waiver \"{issue}\" had no effect. It covers an oversell only in a scenario that `hunt` generated for an \
                 unsafe strategy."
            ),
            WaiverState::Unused if check == "oversell" => {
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
