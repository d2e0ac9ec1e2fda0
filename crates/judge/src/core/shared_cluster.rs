//! What a check verifies on a cluster that others use too, and which anomalies are evidence there: declared once, beside the check
//! and beside the kind of anomaly. `docs/reference/shared-clusters.md` has both in a table.
//!
//! Other clients write between the revisions of a run, and nothing that they do is recorded. A finding that they may have caused
//! is reported and makes the verdict unknown; it is never a violation.

/// What a check verifies on a cluster that others use too.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum SharedScope {
    /// As much as on a cluster that the run started.
    Full(&'static str),
    /// What concerns the keys under the run's prefix.
    WithinPrefix(&'static str),
    /// Nothing: the check is left out of the verdict.
    NotPossible(&'static str),
}

impl SharedScope {
    /// Its name, as in the documentation.
    pub fn name(self) -> &'static str {
        match self {
            Self::Full(_) => "full",
            Self::WithinPrefix(_) => "within the prefix",
            Self::NotPossible(_) => "not possible",
        }
    }

    /// Why, as a clause.
    pub fn why(self) -> &'static str {
        match self {
            Self::Full(why) | Self::WithinPrefix(why) | Self::NotPossible(why) => why,
        }
    }
}

/// What an anomaly of a kind means on a cluster that others use too.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SharedMeaning {
    /// The same as on a cluster that the run started: a violation.
    Violation,
    /// It may be the consequence of something that is not recorded there, named by a noun: the verdict is unknown.
    Ambiguous { cause: &'static str },
    /// It cannot be detected there, for the reason in a clause.
    Undetectable { because: &'static str },
}
