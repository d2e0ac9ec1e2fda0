//! A kind of anomaly, declared beside the check that reports it.

use crate::core::shared_cluster::SharedMeaning;

/// The evidence that a check's findings rest on. It decides which other problems those findings can be a consequence of.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Basis {
    /// What the collectors delivered. Findings about that are root causes, and never the consequence of another finding.
    Deliveries,
    /// The revision log that was merged from the collectors.
    Log,
    /// The revision log, and the assumption that only the run writes its keys. A write by anyone else explains these findings.
    OwnKeys,
    /// The members' contents, compared with each other. A gap in the log cannot explain a difference between them.
    Audits,
    /// The revisions in earlier responses. A response with a revision that never existed makes every later response look stale.
    EarlierResponses,
    /// The members' log files.
    MemberLogs,
    /// The members' Raft messages and WALs.
    Protocol,
}

#[derive(Debug, PartialEq, Eq, Hash)]
pub struct AnomalyKind {
    /// Its name, as in results: `lost_order`.
    pub name: &'static str,
    /// What is wrong, in a sentence.
    pub meaning: &'static str,
    /// Further sentences, if any. For an anomaly of the shop or a warning about a user's program, they say how to fix it.
    pub details: &'static str,
    /// Whether the details say which known bug causes it.
    pub names_its_bug: bool,
    /// If set, later findings of checks with this basis are treated as consequences of an anomaly of this kind.
    pub explains: Option<Basis>,
    /// If set, an anomaly of this kind can be the consequence of a known bug that has this symptom.
    pub shows: Option<Symptom>,
    /// What an anomaly of this kind means on a shared cluster.
    pub if_shared: SharedMeaning,
    /// Whether a request that is missing from the history could make a correct etcd appear to have this anomaly.
    pub needs_every_request: bool,
    /// Whether the stored data or the recorded responses prove it, so that it stands even if any number of requests are missing.
    pub is_proved_by_data: bool,
}

/// What a known bug leaves behind, whichever check notices it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum Symptom {
    MembersDiffer,
    RejectedButApplied,
    CorruptionReported,
    MemberExited,
    NoRecovery,
}

impl AnomalyKind {
    /// A kind that is always a violation and explains no other findings.
    pub const fn new(name: &'static str, meaning: &'static str) -> Self {
        let if_shared = SharedMeaning::Violation;
        let (names_its_bug, needs_every_request, is_proved_by_data) = (false, false, false);
        Self { name, meaning, details: "", names_its_bug, explains: None, shows: None, if_shared, needs_every_request, is_proved_by_data }
    }

    /// Adds the sentences that follow the meaning wherever there is room for them.
    pub const fn with_details(self, details: &'static str) -> Self {
        Self { details, ..self }
    }

    /// Adds details that name the known bug behind this kind, so that a report need not name it again.
    pub const fn describing_its_bug(self, details: &'static str) -> Self {
        Self { details, names_its_bug: true, ..self }
    }

    /// The meaning, followed by the details.
    pub fn in_full(&self) -> String {
        if self.details.is_empty() { self.meaning.to_owned() } else { format!("{} {}", self.meaning, self.details) }
    }

    /// Declares that later findings of checks with this basis are consequences of this kind. If the kind is ambiguous, that applies only on
    /// a shared cluster.
    pub const fn explaining(self, basis: Basis) -> Self {
        Self { explains: Some(basis), ..self }
    }

    /// Declares that this kind is a sign of `symptom`. The waiver of a known bug may then cover more findings.
    pub const fn showing(self, symptom: Symptom) -> Self {
        Self { shows: Some(symptom), ..self }
    }

    /// Declares that on a shared cluster, another client could produce this anomaly by doing `cause`, which is not recorded.
    pub const fn ambiguous_if_shared(self, cause: &'static str) -> Self {
        Self { if_shared: SharedMeaning::Ambiguous { cause }, ..self }
    }

    /// Declares that an unrecorded request could produce this anomaly. It is then not a violation in a run of a user's program, which may
    /// bypass the recording proxy.
    pub const fn needing_every_request(self) -> Self {
        Self { needs_every_request: true, ..self }
    }

    /// Declares that no missing request could excuse this anomaly. It is then a violation even after a driver was lost.
    pub const fn proved_by_data(self) -> Self {
        Self { is_proved_by_data: true, ..self }
    }

    /// Declares that this anomaly cannot be detected on a shared cluster, and why.
    pub const fn undetectable_if_shared(self, because: &'static str) -> Self {
        Self { if_shared: SharedMeaning::Undetectable { because }, ..self }
    }
}
