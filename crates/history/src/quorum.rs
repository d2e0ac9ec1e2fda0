//! Why a fault was kept from blocking members of an existing cluster.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::coding::recorded;

/// Why blocking some members could cost the quorum. It displays as a clause that can follow "because".
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum QuorumRisk {
    /// Only `left` of the voters would go on working. Those in `down` did not serve a read, and the run itself was blocking those in
    /// `blocked`. The names are safe to print.
    TooFewLeft { voters: u32, left: u32, down: Vec<String>, blocked: Vec<String> },
    /// No member showed who the voters are.
    VotersUnknown,
}

recorded!(enum QuorumRisk { 0 => TooFewLeft { voters, left, down, blocked }, 1 => VotersUnknown });

impl fmt::Display for QuorumRisk {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self::TooFewLeft { voters, left, down, blocked } = self else {
            return out.write_str("it might cost the quorum, as the cluster's member list cannot be read");
        };
        match voters {
            1 => out.write_str("it would cost the quorum by blocking the only voting member")?,
            _ => write!(out, "it would cost the quorum by leaving {left} of {voters} voting members, where {} are needed", voters / 2 + 1)?,
        }
        let states = [(down, "down or unreachable"), (blocked, "already blocked by this run")];
        let clauses: Vec<String> = states
            .into_iter()
            .filter(|(names, _)| !names.is_empty())
            .map(|(names, state)| format!("{} {} {state}", names.join(" and "), if names.len() == 1 { "is" } else { "are" }))
            .collect();
        if clauses.is_empty() { Ok(()) } else { write!(out, " ({})", clauses.join("; ")) }
    }
}

impl std::error::Error for QuorumRisk {}
