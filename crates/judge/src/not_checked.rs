//! The checks that could not have found anything in a run. They neither pass nor disappear: the result lists each with its reason.
//!
//! A check that lacks evidence which the run was meant to give is not among them. Its verdict is unknown.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_history::names::CheckName;
use ticketcd_history::run_info::{Gateway, RunInfo, WorkloadKind};
use ticketcd_history::store::Feature;

use crate::checks::{check_infos, is_of_shop};
use crate::core::check::CheckInfo;
use crate::core::evidence::Evidence;
use crate::core::shared_cluster::SharedScope;
use crate::core::verdict::{Finding, Verdict};
use crate::etcd::{alarms, divergence};
use crate::shop::{indexes, locks, refusal};

/// A check that could not have found anything.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "IdleCheck")]
pub struct NotChecked {
    /// Name of the check.
    pub name: String,
    /// Why, as a clause: `no watch was opened`.
    pub reason: String,
}

/// Checks that find no fault in a run without this evidence, although they had nothing to look at.
static NEEDED_EVIDENCE: [&Evidence; 5] =
    [&divergence::DELIVERIES_COMPARED, &refusal::REFUSED, &locks::LOCKS_GRANTED, &indexes::INDEX_KEYS, &alarms::ALARMS_ACKNOWLEDGED];

/// Removes the findings that passed without evidence, and lists their checks together with those that have no finding. A load without the
/// shop's data does not list the shop's checks.
pub fn set_aside(info: &RunInfo, findings: &mut Vec<Finding>) -> Vec<NotChecked> {
    findings.retain(|finding| {
        let lacks = |evidence: &&Evidence| finding.count(evidence) == Some(0);
        finding.verdict != Verdict::Pass || !NEEDED_EVIDENCE.iter().any(lacks)
    });
    let relevant = check_infos().into_iter().filter(|check| info.workload == WorkloadKind::Shop || !is_of_shop(check.name));
    let idle = relevant.filter(|check| findings.iter().all(|finding| finding.name != check.name));
    idle.map(|check| NotChecked { name: check.name.to_owned(), reason: reason(check, info).to_owned() }).collect()
}

fn reason(check: &CheckInfo, info: &RunInfo) -> &'static str {
    let (gateway, records_protocol, sources) = (info.testbed.gateway, info.testbed.records_protocol, info.sources());
    match (CheckName::from(check.name), check.if_shared) {
        (CheckName::Leases, _) if !info.etcd.supports(Feature::Leases) => "the store does not support leases",
        (_, SharedScope::NotPossible(why)) if info.is_shared() => why,
        (CheckName::Divergence | CheckName::Replicas, _) if gateway.is_some() => "all members were reached through one address",
        (CheckName::Divergence | CheckName::Replicas, _) => "the run had only one member",
        (CheckName::Raft | CheckName::Durability, _) if !records_protocol => "the protocol was not recorded (cluster.record_protocol)",
        (CheckName::Raft, _) => "a single member sends no Raft messages",
        (CheckName::Durability, _) => "the WAL was not recorded, because that needs FUSE",
        (CheckName::Serializable, _) if gateway == Some(Gateway::Proxy) => "a grpc-proxy may serve serializable reads from its cache",
        (CheckName::Conservation, _) if !sources.has_stock => "the stock was not read (shop.stock)",
        (CheckName::Ledger, _) if sources.api.is_some() => "the orders were not listed (shop.orders)",
        (CheckName::Revenue, _) if sources.api.is_some() => "it needs amounts, and a complete list of orders (shop.orders)",
        (CheckName::Ledger, _) if !sources.has_order_ids => "no purchase record has an id",
        (CheckName::Answers, _) if !sources.has_orders => "it needs ticketcd's own buyers",
        (CheckName::Holds | CheckName::Locks | CheckName::Refusal | CheckName::Indexes, _) if !sources.has_planned_requests => {
            "it needs ticketcd's own purchase code"
        }
        (name, _) => missing_activity(&name).unwrap_or("the run did nothing that it covers"),
    }
}

/// What a run lacks if it gave a check nothing to look at.
fn missing_activity(check: &CheckName) -> Option<&'static str> {
    Some(match check {
        CheckName::Oversell | CheckName::Conservation | CheckName::Revenue | CheckName::Ledger | CheckName::Answers => "nothing was bought",
        CheckName::Holds => "no ticket was reserved",
        CheckName::Locks => "no buyer acquired a lock",
        CheckName::Refusal => "no order was rejected as sold out",
        CheckName::Indexes => "the dataset has no index",
        CheckName::Authorship => "the record does not contain every write",
        CheckName::Branch => "no transaction with a compare could be checked",
        CheckName::Reads => "no read could be checked",
        CheckName::Serializable => "no serializable read was made",
        CheckName::Sessions => "no client completed two operations",
        CheckName::Watch => "no client received anything on a watch",
        CheckName::Leases => "no lease had a key, or was renewed or revoked",
        CheckName::Exclusion => "no call of the lock or election API succeeded",
        CheckName::Authorization => "no client acted as a user with limited permissions",
        CheckName::Alarms => "no client raised an alarm",
        CheckName::Availability => "no probes were sent (cluster.check_availability)",
        CheckName::Compaction => "nothing was compacted",
        CheckName::Errors => "no request was rejected with an error of the API",
        CheckName::Responses => "no response was received",
        CheckName::Snapshot => "the cluster did not start from a snapshot",
        _ => return None,
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::checks::{check_names, standard_checks};
    use crate::core::engine::Judge;
    use ticketcd_synth::{self as synth, Size, Strategy};

    #[test]
    fn every_check_has_either_evidence_or_a_reason() {
        let size = Size { operations: 900, tickets: 3, buyers: 12, seed: 5 };
        let info = synth::run_info_of(&size, Strategy::Optimistic);
        let mut judge = Judge::new(&info, standard_checks(&info));
        synth::generate_run(&info, &size, None, &mut |event| {
            judge.observe(event);
            Ok(())
        })
        .unwrap();
        let mut findings = judge.finish(None).findings;
        let refusal = findings.iter_mut().find(|finding| finding.name == "refusal").unwrap();
        refusal.evidence.insert("refused".to_owned(), 0);
        let idle = set_aside(&info, &mut findings);
        assert_eq!(idle.len() + findings.len(), check_names().len());
        let reason_of = |name: &str| idle.iter().find(|check| check.name == name).map(|check| check.reason.as_str());
        assert_eq!(reason_of("refusal"), Some("no order was rejected as sold out"));
        assert_eq!(reason_of("raft"), Some("the protocol was not recorded (cluster.record_protocol)"));
        assert_eq!(reason_of("oversell"), None);
        assert!(idle.iter().all(|check| !check.reason.contains("nothing that it covers")), "{idle:?}");
    }

    #[test]
    fn a_check_that_is_unknown_stays_in_the_verdict() {
        let info = RunInfo::default();
        let mut findings = Judge::new(&info, standard_checks(&info)).finish(None).findings;
        assert!(set_aside(&info, &mut findings).iter().all(|check| check.name != "divergence"));
    }
}
