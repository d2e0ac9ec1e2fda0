//! What the faults of each kind cost together, for a run that has too many to read one by one.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::measuring::availability::Outage;
use crate::measuring::recovery::Recovery;
use crate::measuring::windows::FaultResult;

/// All faults of one kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FaultKindResult {
    /// `kill`, `partition`, …
    pub kind: String,
    /// How many were injected.
    pub injected: u64,
    /// How many of those the members were not seen to recover from.
    pub not_recovered: u64,
    /// How many were planned, but not injected.
    pub not_injected: u64,
    /// The failed operations for which one of them is the likeliest cause.
    pub failed_operations: u64,
    /// The longest write outage during any of them.
    pub write_outage: Option<Outage>,
    /// The number of the fault that had this outage, from 1.
    pub worst_fault: Option<usize>,
    /// The longest time without a leader; none if there always was one.
    pub leader_outage: Option<Outage>,
    /// The longest recovery.
    pub recovery: Option<Recovery>,
}

/// In alphabetical order.
pub(crate) fn summarize(faults: &[FaultResult]) -> Vec<FaultKindResult> {
    let of_kind = |kind: &String| {
        let numbered = (1..).zip(faults).filter(|(_, fault)| fault.kind == *kind).collect_vec();
        let all = || numbered.iter().map(|(_, fault)| *fault);
        let injected = || all().filter(|fault| fault.start_seconds.is_some());
        let (worst_fault, write_outage) = longest(&numbered, |fault| fault.availability.as_ref()?.write_outage).unzip();
        FaultKindResult {
            kind: kind.clone(),
            injected: injected().count() as u64,
            not_recovered: injected().filter(|fault| fault.end_seconds.is_none()).count() as u64,
            not_injected: (numbered.len() - injected().count()) as u64,
            failed_operations: all().filter_map(|fault| fault.failed_operations).sum(),
            write_outage,
            worst_fault,
            leader_outage: longest(&numbered, FaultResult::without_leader).map(|(_, outage)| outage),
            recovery: Recovery::longest(all().filter_map(|fault| fault.recovery)),
        }
    };
    faults.iter().map(|fault| &fault.kind).unique().sorted().map(of_kind).collect()
}

/// The longest outage with the number of its fault. It is a lower bound if any of the outages is.
fn longest(faults: &[(usize, &FaultResult)], outage: fn(&FaultResult) -> Option<Outage>) -> Option<(usize, Outage)> {
    let outages = || faults.iter().filter_map(|(number, fault)| Some((*number, outage(fault)?)));
    let (number, longest) = outages().rev().max_by(|(_, one), (_, other)| one.seconds.total_cmp(&other.seconds))?;
    Some((number, Outage { is_lower_bound: outages().any(|(_, outage)| outage.is_lower_bound), ..longest }))
}
