//! What checks and anomalies mean on a *shared cluster*, which other clients use too. Each check and each kind of anomaly declares this,
//! and the table in `docs/reference/shared-clusters.md` is generated from the declarations.
//!
//! Other clients write between the revisions of a run, and nothing that they do is recorded. An anomaly that they may have caused is
//! reported and makes the verdict unknown, but it is never a violation.

/// How much a check can verify on a shared cluster. Each variant holds the reason.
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
    /// The name of this scope in the documentation.
    pub fn name(self) -> &'static str {
        match self {
            Self::Full(_) => "full",
            Self::WithinPrefix(_) => "within the prefix",
            Self::NotPossible(_) => "not possible",
        }
    }

    /// The reason for this scope, as a clause.
    pub fn why(self) -> &'static str {
        match self {
            Self::Full(why) | Self::WithinPrefix(why) | Self::NotPossible(why) => why,
        }
    }
}

/// What a kind of anomaly means on a shared cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum SharedMeaning {
    /// The same as on a cluster that the run started: a violation.
    Violation,
    /// Another client may have caused it, so the verdict is unknown. `cause` is a noun phrase for what that client may have done.
    Ambiguous { cause: &'static str },
    /// It cannot be detected. `because` is a clause that gives the reason.
    Undetectable { because: &'static str },
}
