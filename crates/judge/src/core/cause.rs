//! The causes of anomalies that are not violations in their own right, and whether an anomaly counts against its run.

use std::fmt;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::Revision;

/// What an anomaly follows from.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Cause {
    /// Members delivered different contents for a revision.
    Divergence {
        /// The first such revision.
        revision: Revision,
    },
    /// A collector received a revision in parts.
    SplitRevision {
        /// The first such revision.
        revision: Revision,
    },
    /// A collector skipped a revision.
    SkippedRevision {
        /// The first such revision.
        revision: Revision,
    },
    /// A response had a revision that never existed, which makes every later response look old.
    InventedRevision {
        /// The revision in that response.
        revision: Revision,
    },
    /// Permissions are not enforced even for plain requests.
    GeneralBypass,
    /// A fault that etcd does not promise to survive came first.
    UnsurvivableFault {
        /// The fault, in words.
        fault: String,
    },
    /// On a shared cluster, another client may have caused it.
    OtherClient {
        /// What that client may have done.
        action: String,
    },
    /// On a shared cluster, another client wrote under the run's prefix.
    ForeignWrite {
        /// The revision of the first such write.
        revision: Revision,
    },
    /// On a shared cluster, there were keys under the prefix before the run.
    EarlierKeys,
    /// No collector delivered a revision.
    MissingRevision,
    /// The user's program may have sent a request that the proxy did not record.
    UnrecordedRequest {
        /// The revision that such a request wrote, if one is known.
        revision: Option<Revision>,
    },
    /// A file of the run was changed afterwards.
    ChangedFile {
        /// Its name.
        file: String,
    },
    /// Calls are duplicated or missing in the history.
    FlawedHistory,
    /// A driver was lost, and its last requests with it.
    LostDriver {
        /// Its name: `d1`.
        driver: String,
    },
}

impl Cause {
    /// Whether the cause is a violation that another anomaly reports. Any other cause leaves open whether etcd did anything wrong.
    pub fn is_violation(&self) -> bool {
        matches!(
            self,
            Self::Divergence { .. }
                | Self::SplitRevision { .. }
                | Self::SkippedRevision { .. }
                | Self::InventedRevision { .. }
                | Self::GeneralBypass
        )
    }
}

/// Completes "a consequence of …".
impl fmt::Display for Cause {
    fn fmt(&self, text: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Divergence { revision } => write!(text, "divergence at revision {revision}"),
            Self::SplitRevision { revision } => write!(text, "a collector that received a revision in parts, at revision {revision}"),
            Self::SkippedRevision { revision } => write!(text, "a collector that skipped a revision, at revision {revision}"),
            Self::InventedRevision { revision } => write!(text, "a response that named revision {revision}, which never existed"),
            Self::GeneralBypass => write!(text, "permissions that are not enforced for plain requests either"),
            Self::UnsurvivableFault { fault } => write!(text, "{fault}, beyond what etcd promises to survive"),
            Self::OtherClient { action } => write!(text, "{action}, which is not recorded on a shared cluster"),
            Self::ForeignWrite { revision } => write!(text, "another client's write under the prefix, at revision {revision}"),
            Self::EarlierKeys => write!(text, "keys that were under the prefix before the run"),
            Self::MissingRevision => write!(text, "a revision that no collector delivered"),
            Self::UnrecordedRequest { revision: None } => write!(text, "a request that the proxy did not record"),
            Self::UnrecordedRequest { revision: Some(at) } => write!(text, "a request that the proxy did not record, at revision {at}"),
            Self::ChangedFile { file } => write!(text, "{file}, which was changed after the run"),
            Self::FlawedHistory => write!(text, "calls that are duplicated or missing in the history"),
            Self::LostDriver { driver } => write!(text, "the loss of driver {driver}"),
        }
    }
}

/// Whether an anomaly counts against its run, and why.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "type", rename_all = "snake_case")]
pub enum Standing {
    /// It is a violation in its own right.
    Violation,
    /// It follows from another violation (see `cause`), and fails the run together with that one.
    Consequence,
    /// A waiver covers it, so it does not fail the run.
    Waived {
        /// The `issue` of that entry of `[[known]]`.
        issue: String,
    },
    /// It does not prove a violation (see `cause`), so it makes the run unknown.
    Inconclusive,
}

impl Standing {
    pub fn fails_run(&self) -> bool {
        matches!(self, Self::Violation | Self::Consequence)
    }
}
