//! What a run that passed may claim, and the limits of those claims. Each claim needs a check that passed and had something to look at.

use ticketcd_history::annotation::RejectionCause;
use ticketcd_judge::core::evidence::Evidence;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::etcd::{authorship, divergence, reads, real_time, replicas};
use ticketcd_judge::shop::{conservation, ledger, oversell, refusal, revenue, web};

use crate::deciding::result::RunResult;
use crate::measuring::coverage::Guarantee;
use crate::numbers::counted_were;
use crate::table::capitalized;

const ONLY_ONE_BUYER: &str = ", but there was only one buyer, so races were not tested";

#[derive(Clone, Copy)]
enum Claim {
    NoOversell,
    NoLostOrder,
    /// What the ledger can tell without the buyers' side.
    NoLostRecord,
    /// A shop may turn an order down after accepting it, so such an order cannot be lost.
    NoDuplicate,
    Revenue,
    NoLostWrite,
    Reads,
    SameData,
    KeptData,
}

const OF_SALE: [Claim; 5] = [Claim::NoOversell, Claim::NoLostOrder, Claim::NoLostRecord, Claim::NoDuplicate, Claim::Revenue];
const OF_ETCD: [Claim; 4] = [Claim::NoLostWrite, Claim::Reads, Claim::SameData, Claim::KeptData];

impl Claim {
    /// Whether the run has the evidence: each check passed and counted something, and the load itself relied on the guarantee.
    fn holds(self, result: &RunResult) -> bool {
        let counted = |evidence: &Evidence| {
            let passed = result.finding(evidence.check).filter(|finding| finding.verdict == Verdict::Pass);
            passed.and_then(|finding| finding.count(evidence)) > Some(0)
        };
        let (coverage, is_alone) = (&result.coverage, result.members.len() == 1);
        match self {
            Self::NoOversell => counted(&oversell::SALES),
            Self::NoLostOrder => counted(&ledger::ACKNOWLEDGED) && result.load.accepted() == 0,
            Self::NoDuplicate => counted(&ledger::ACKNOWLEDGED) && result.load.accepted() > 0 || counted(&web::ACCEPTED_LISTED),
            Self::NoLostRecord => counted(&ledger::STORED_ORDERS),
            Self::Revenue => counted(&revenue::RECEIPTS),
            // The claim about orders includes this one.
            Self::NoLostWrite => counted(&authorship::ACKNOWLEDGED) && coverage.has(Guarantee::Writes) && !Self::NoLostOrder.holds(result),
            // `real_time` also compares writes, and `reads` also checks serializable reads.
            Self::Reads => {
                counted(&real_time::OPERATIONS_COMPARED) && counted(&reads::RANGES) && coverage.has(Guarantee::LinearizableReads)
            }
            Self::SameData => !is_alone && counted(&divergence::DELIVERIES_COMPARED) && counted(&replicas::COMPARISONS),
            Self::KeptData => is_alone && counted(&replicas::MEMBERS_RESTARTED),
        }
    }

    /// Its clause, if it holds.
    fn clause(self, result: &RunResult) -> Option<String> {
        let has_planned_loss = result.restores.iter().any(|restore| restore.lost_writes + restore.lost_orders > 0);
        let exception = if has_planned_loss { " except in the planned recovery" } else { "" };
        self.holds(result).then(|| match self {
            Self::NoOversell => "no ticket was oversold".to_owned(),
            Self::NoLostOrder => format!("no order was lost or duplicated{exception}"),
            Self::NoLostRecord => format!("no stored order was lost or duplicated{exception}"),
            Self::NoDuplicate => "no order was duplicated".to_owned(),
            Self::Revenue => "revenue adds up".to_owned(),
            Self::NoLostWrite => format!("no acknowledged write was lost{exception}"),
            Self::Reads if result.coverage.has(Guarantee::SerializableReads) => "no linearizable read was stale".to_owned(),
            Self::Reads => "reads were linearizable".to_owned(),
            Self::SameData if !result.left_out_members.is_empty() => {
                let what = if result.coverage.key_prefix.is_some() { "values for this run's keys" } else { "data" };
                format!("the {} members that were compared hold the same {what}", result.members.len())
            }
            Self::SameData if result.coverage.key_prefix.is_some() => {
                format!("the {} members hold the same values for this run's keys", result.members.len())
            }
            Self::SameData => "all members hold the same data".to_owned(),
            Self::KeptData => "the only member kept its data across the final restart".to_owned(),
        })
    }
}

/// The sentences of a passing verdict: one about the sale if there was one, one about etcd, and one for each limit of their scope.
pub(crate) fn sentences(result: &RunResult) -> Vec<String> {
    let mut sentences: Vec<String> = [&OF_SALE[..], &OF_ETCD].into_iter().filter_map(|claims| sentence(claims, result)).collect();
    if sentences.is_empty() {
        sentences.push("No violation was found, but the run made no write or read that could be checked.".to_owned());
    }
    sentences.extend(limits(result));
    sentences
}

/// Whether those sentences say that there was only one buyer.
pub(crate) fn mention_only_buyer(result: &RunResult) -> bool {
    result.load.has_one_buyer() && !is_last_ticket_untested(result) && OF_SALE.iter().any(|claim| claim.holds(result))
}

/// Reservations can take the last ticket too, and then only the refusals show it. A seat that two buyers want is a last ticket.
fn is_last_ticket_untested(result: &RunResult) -> bool {
    result.tickets.as_ref().is_some_and(|tickets| tickets.types_sold_out == 0)
        && refusal::NONE_LEFT.count_in(&result.checks).is_none()
        && result.load.rejected_because(RejectionCause::SeatTaken) == 0
}

/// What a reader could take the claims to include, although it was not checked.
fn limits(result: &RunResult) -> impl Iterator<Item = String> {
    let coverage = &result.coverage;
    let prefix = coverage.key_prefix.as_ref().map(|prefix| format!("Only the keys under {prefix} were checked."));
    let replicas = coverage.not_checked.iter().find(|check| check.name == replicas::CHECK.name);
    let replicas = replicas.map(|check| format!("Members were not compared, because {}.", check.reason));
    let store =
        result.etcd.compatible.as_ref().map(|_| "This store is not etcd, and only the features that it supports were checked.".to_owned());
    let program = (!result.sources().has_orders).then(|| "This covers the requests that the proxy recorded.".to_owned());
    let reserved = conservation::TICKETS_STILL_RESERVED.count_in(&result.checks).filter(|tickets| *tickets > 0);
    let reserved = reserved.map(|tickets| format!("{} still reserved at the end.", counted_were(tickets, "ticket")));
    [super::web_shop::limit_of_pass(result), reserved, prefix, replicas, store, program].into_iter().flatten()
}

fn sentence(claims: &[Claim], result: &RunResult) -> Option<String> {
    let clauses: Vec<String> = claims.iter().filter_map(|claim| claim.clause(result)).collect();
    let text = match clauses.split_last()? {
        (only, []) => only.clone(),
        (last, others) => format!("{}, and {last}", others.join(", ")),
    };
    let limit = match claims {
        [Claim::NoOversell, ..] if is_last_ticket_untested(result) => ", but tickets were left, so the last one was never at stake",
        [Claim::NoOversell, ..] if result.load.has_one_buyer() => ONLY_ONE_BUYER,
        _ => "",
    };
    Some(format!("{}{limit}.", capitalized(&text)))
}

#[cfg(test)]
mod tests {
    use ticketcd_history::run_info::{Gateway, RunInfo};
    use ticketcd_judge::checks::standard_checks;
    use ticketcd_judge::core::engine::Judge;
    use ticketcd_synth::{self as synth, Size, Strategy};

    use super::*;
    use crate::deciding::build::describe;
    use crate::measuring::coverage::Exercised;
    use crate::measuring::in_flight::InFlight;
    use crate::measuring::statistics::Statistics;

    const SIZE: Size = Size { operations: 900, tickets: 3, buyers: 12, seed: 5 };
    const SALE: &str = "No ticket was oversold, no order was lost or duplicated, and revenue adds up.";

    /// A synthetic sale, judged as a run with this description.
    fn judged(info: RunInfo) -> RunResult {
        let (mut judge, mut statistics) = (Judge::new(&info, standard_checks(&info)), Statistics::default());
        let generated = synth::generate_run(&info, &SIZE, None, &mut |event| {
            judge.observe(event);
            statistics.observe(event);
            Ok(())
        });
        generated.unwrap();
        let mut checks = judge.finish(None).findings;
        let mut coverage = statistics.reliance.conclude(&info, &mut checks, &[]);
        coverage.exercised.retain(|exercised| exercised.guarantee != Guarantee::SerializableReads);
        RunResult { checks, coverage, ..describe(info) }
    }

    fn own() -> RunInfo {
        synth::run_info_of(&SIZE, Strategy::Optimistic)
    }

    #[test]
    fn a_pass_claims_what_was_checked_and_nothing_else() {
        let mut result = judged(own());
        assert_eq!(sentences(&result), [SALE, "Reads were linearizable, and all members hold the same data."]);
        result.checks.retain(|finding| !ticketcd_judge::checks::is_of_shop(&finding.name));
        assert_eq!(sentences(&result), ["No acknowledged write was lost, reads were linearizable, and all members hold the same data."]);
        result.checks.iter_mut().filter(|finding| finding.name == "replicas").for_each(|finding| finding.verdict = Verdict::Unknown);
        result.coverage.exercised.push(Exercised { guarantee: Guarantee::SerializableReads, faults: [].into() });
        assert_eq!(sentences(&result), ["No acknowledged write was lost, and no linearizable read was stale."]);
        result.coverage.exercised.retain(|exercised| exercised.guarantee != Guarantee::LinearizableReads);
        assert_eq!(sentences(&result), ["No acknowledged write was lost."]);
        result.coverage.exercised.clear();
        assert_eq!(sentences(&result), ["No violation was found, but the run made no write or read that could be checked."]);
    }

    #[test]
    fn a_single_member_agrees_with_nobody() {
        let mut result = judged(own());
        result.members.truncate(1);
        assert_eq!(sentences(&result)[1], "Reads were linearizable, and the only member kept its data across the final restart.");
    }

    #[test]
    fn on_a_shared_cluster_the_claims_end_at_the_prefix() {
        let mut info = synth::shared(own());
        let scope = format!("Only the keys under {} were checked.", info.prefix);
        let etcd = "Reads were linearizable, and the 3 members hold the same values for this run's keys.";
        assert_eq!(sentences(&judged(info.clone())), [SALE, etcd, &scope]);
        info.testbed.gateway = Some(Gateway::Balancer);
        let not_compared = "Members were not compared, because all members were reached through one address.";
        assert_eq!(sentences(&judged(info)), [SALE, "Reads were linearizable.", &scope, not_compared]);
    }

    #[test]
    fn a_single_buyer_races_with_nobody() {
        let mut result = judged(own());
        result.load.fairness.buyers_tried = 1;
        result.load.in_flight_peak = Some(InFlight { orders: 1, transactions: 1, requests: 1 });
        assert!(sentences(&result)[0].ends_with("adds up, but there was only one buyer, so races were not tested."));
    }
}
