//! What the faults of each kind cost together, for a run that has too many to read one by one.

use itertools::Itertools as _;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::names::FaultKind;

use crate::measuring::availability::Outage;
use crate::measuring::recovery::Recovery;
use crate::measuring::windows::FaultResult;

const REMARKS_MAX: usize = 2;

/// All faults of one kind.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct FaultKindResult {
    /// `kill`, `partition`, …
    pub kind: FaultKind,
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
    /// The remarks about at most two of them. Faults without a recovery come first, then those with other trouble.
    pub remarks: Vec<FaultRemark>,
}

/// What a step achieved, or what went wrong with a fault.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct FaultRemark {
    /// The number of the fault, from 1.
    pub fault: usize,
    /// The remark.
    pub text: String,
}

/// In alphabetical order.
pub(crate) fn summarize(faults: &[FaultResult]) -> Vec<FaultKindResult> {
    let of_kind = |kind: &FaultKind| {
        let numbered = (1..).zip(faults).filter(|(_, fault)| fault.kind == *kind).collect_vec();
        let all = || numbered.iter().map(|(_, fault)| *fault);
        let injected = || all().filter(|fault| fault.start_seconds.is_some());
        let (worst_fault, write_outage) = longest(&numbered, |fault| fault.availability.as_ref()?.write_outage).unzip();
        FaultKindResult {
            kind: kind.clone(),
            injected: injected().count() as u64,
            not_recovered: all().filter(|fault| is_unrecovered(fault)).count() as u64,
            not_injected: (numbered.len() - injected().count()) as u64,
            failed_operations: all().filter_map(|fault| fault.failed_operations).sum(),
            write_outage,
            worst_fault,
            leader_outage: longest(&numbered, FaultResult::without_leader).map(|(_, outage)| outage),
            recovery: Recovery::longest(all().filter_map(|fault| fault.recovery)),
            remarks: remarks(&numbered),
        }
    };
    faults.iter().map(|fault| &fault.kind).unique().sorted().map(of_kind).collect()
}

fn is_unrecovered(fault: &FaultResult) -> bool {
    fault.start_seconds.is_some() && fault.end_seconds.is_none()
}

fn remarks(faults: &[(usize, &FaultResult)]) -> Vec<FaultRemark> {
    let by_urgency = faults.iter().sorted_by_key(|(_, fault)| (!is_unrecovered(fault), fault.trouble.is_none()));
    let remarks = by_urgency.map(|(number, fault)| {
        let unfinished = (is_unrecovered(fault) && fault.trouble.is_none()).then_some("the history ends before its recovery");
        FaultRemark { fault: *number, text: fault.remarks().chain(unfinished).join("; ") }
    });
    remarks.filter(|remark| !remark.text.is_empty()).unique_by(|remark| remark.text.clone()).take(REMARKS_MAX).collect()
}

/// The longest outage with the number of its fault. It is a lower bound if any of the outages is.
fn longest(faults: &[(usize, &FaultResult)], outage: fn(&FaultResult) -> Option<Outage>) -> Option<(usize, Outage)> {
    let outages = || faults.iter().filter_map(|(number, fault)| Some((*number, outage(fault)?)));
    let (number, longest) = outages().rev().max_by(|(_, one), (_, other)| one.seconds.total_cmp(&other.seconds))?;
    Some((number, Outage { is_lower_bound: outages().any(|(_, outage)| outage.is_lower_bound), ..longest }))
}
