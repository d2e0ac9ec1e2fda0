//! The reason of a finding, in a form that can be compared with the reasons of other findings.

use std::fmt;

/// The number of reasons that a check gives in full.
const REASONS_MAX: usize = 3;

/// Why a check is inconclusive. One cause, such as a truncated history, often affects many checks, and a report gives it only once.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grounds {
    /// The main reason, in a sentence. Other checks may have the same.
    cause: String,
    /// The sentences that this check adds, such as further reasons or its scope.
    additions: Vec<String>,
}

impl Grounds {
    /// The first of the `reasons` is the cause. Only the first few are kept, followed by the number of the others.
    pub(crate) fn new(reasons: impl IntoIterator<Item = String>) -> Option<Self> {
        let mut reasons = reasons.into_iter();
        let cause = reasons.next()?;
        let mut additions: Vec<String> = reasons.by_ref().take(REASONS_MAX - 1).collect();
        match reasons.count() {
            0 => {}
            1 => additions.push("There is one more reason.".to_owned()),
            more => additions.push(format!("There are {more} more reasons.")),
        }
        Some(Self { cause, additions })
    }

    pub(crate) fn with(mut self, addition: String) -> Self {
        self.additions.push(addition);
        self
    }

    /// Whether both have the same cause, and the more detailed of the two says everything that the other says.
    pub fn agrees_with(&self, other: &Self) -> bool {
        self.cause == other.cause && self.additions.iter().zip(&other.additions).all(|(ours, theirs)| ours == theirs)
    }

    /// How many sentences the check adds to the cause.
    pub fn addition_count(&self) -> usize {
        self.additions.len()
    }
}

impl fmt::Display for Grounds {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(&self.cause)?;
        self.additions.iter().try_for_each(|addition| write!(out, " {addition}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn grounds(numbers: &[u32]) -> Option<Grounds> {
        Grounds::new(numbers.iter().map(|number| format!("Reason {number}.")))
    }

    #[test]
    fn many_reasons_become_one() {
        assert_eq!(grounds(&[]), None);
        assert_eq!(grounds(&[1, 2]).unwrap().to_string(), "Reason 1. Reason 2.");
        assert_eq!(grounds(&[1, 2, 3, 4]).unwrap().to_string(), "Reason 1. Reason 2. Reason 3. There is one more reason.");
        assert_eq!(grounds(&[1, 2, 3, 4, 5]).unwrap().to_string(), "Reason 1. Reason 2. Reason 3. There are 2 more reasons.");
    }

    #[test]
    fn grounds_agree_if_one_only_adds_to_the_other() {
        let agree = |one: &[u32], other: &[u32]| grounds(one).unwrap().agrees_with(&grounds(other).unwrap());
        assert!(agree(&[1], &[1]));
        assert!(agree(&[1], &[1, 2]));
        assert!(agree(&[1, 2, 3], &[1, 2]));
        assert!(!agree(&[1], &[2, 1]));
        assert!(!agree(&[1, 2], &[1, 3]));
    }
}
