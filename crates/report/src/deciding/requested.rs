//! What became of everything that a run was asked to test, as `result.json` has it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::run_info::{RequestKind, Skipped};

/// A fault, an objective or an amount of load that was requested.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Requested {
    /// Which of these it is.
    pub kind: RequestKind,
    /// What was requested, in words.
    pub name: String,
    /// What became of it.
    pub status: RequestStatus,
    /// Why it was not tested, in words.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<String>,
}

/// What became of a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RequestStatus {
    /// The fault had an effect during the load, the objective was met or missed, or the load ran to its end.
    Tested,
    /// It was not tested, and a flag or the scenario allowed that.
    Skipped,
    /// It was not tested. The run then does not exit with 0.
    NotTested,
}

impl From<Skipped> for Requested {
    fn from(Skipped { kind, name, reason }: Skipped) -> Self {
        Self { kind, name, status: RequestStatus::Skipped, reason: Some(reason) }
    }
}
