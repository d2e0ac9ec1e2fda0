//! Recognises etcd's known bugs in the findings of a run. The table of the bugs is in [`ticketcd_history::known_bugs`].

pub use ticketcd_history::known_bugs::*;
use ticketcd_history::names::CheckName;

use crate::core::verdict::{Anomaly, Finding};

impl QuotesLogs for Finding {
    fn quotes(&self, text: &str) -> bool {
        self.check() == CheckName::Logs && self.anomalies.iter().any(|group| group.first.quotes(text) || group.last.quotes(text))
    }
}

impl QuotesLogs for Anomaly {
    fn quotes(&self, text: &str) -> bool {
        self.explanation.iter().any(|line| line.contains(text))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::check_infos;

    #[test]
    fn every_bug_names_checks_and_kinds_that_exist() {
        for bug in &KNOWN_BUGS {
            assert!(!bug.checks.is_empty(), "{}", bug.name);
            for name in bug.checks {
                let info =
                    check_infos().into_iter().find(|info| info.name == name.as_str()).unwrap_or_else(|| panic!("{}: {name}", bug.name));
                assert!(bug.kind.is_none_or(|wanted| info.kinds.iter().any(|kind| kind.name == wanted)), "{}", bug.name);
            }
            assert_eq!(KNOWN_BUGS.iter().filter(|other| other.name == bug.name).count(), 1, "{}", bug.name);
        }
    }
}
