//! A kind of anomaly, declared beside the check that reports it.

use crate::core::check::Basis;
use crate::core::shared_cluster::SharedMeaning;

#[derive(Debug, PartialEq, Eq, Hash)]
pub struct AnomalyKind {
    /// Its name, as in results: `lost_order`.
    pub name: &'static str,
    /// What is wrong, in a sentence.
    pub meaning: &'static str,
    /// Later findings with this basis are consequences of an anomaly of this kind.
    pub explains: Option<Basis>,
    /// What it means on a cluster that others use too.
    pub if_shared: SharedMeaning,
    /// Whether a request that is missing in the record can look like it.
    pub needs_every_request: bool,
}

impl AnomalyKind {
    /// A kind that has no consequences.
    pub const fn new(name: &'static str, meaning: &'static str) -> Self {
        Self { name, meaning, explains: None, if_shared: SharedMeaning::Violation, needs_every_request: false }
    }

    /// Later findings with this basis are its consequences; of an ambiguous kind, only on a cluster that others use too.
    pub const fn explaining(self, basis: Basis) -> Self {
        Self { explains: Some(basis), ..self }
    }

    /// On a cluster that others use too, it may be the consequence of this, which is not recorded there.
    pub const fn ambiguous_if_shared(self, cause: &'static str) -> Self {
        Self { if_shared: SharedMeaning::Ambiguous { cause }, ..self }
    }

    /// A request that is missing in the record can look like it: under a user's program it is no violation.
    pub const fn needing_every_request(self) -> Self {
        Self { needs_every_request: true, ..self }
    }

    /// On a cluster that others use too it cannot be detected, for this reason.
    pub const fn undetectable_if_shared(self, because: &'static str) -> Self {
        Self { if_shared: SharedMeaning::Undetectable { because }, ..self }
    }
}
