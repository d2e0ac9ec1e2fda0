//! What a run that passed may claim, and the limits of those claims. Each claim needs a check that passed and had something to look at.

use ticketcd_judge::core::verdict::Verdict;

use crate::deciding::result::{RunKind, RunResult};
use crate::measuring::coverage::Guarantee;
use crate::table::capitalized;

/// A clause of the verdict, and the evidence for it: pairs of a check that must have passed and a count of it that must not be 0.
type Claim = (&'static str, &'static [(&'static str, &'static str)]);

const NO_OVERSELL: Claim = ("no ticket was oversold", &[("oversell", "sales")]);
const NO_LOST_ORDER: Claim = ("no order was lost or duplicated", &[("ledger", "acknowledged")]);
const REVENUE: Claim = ("revenue adds up", &[("revenue", "receipts")]);
const NO_LOST_WRITE: Claim = ("no acknowledged write was lost", &[("authorship", "acknowledged")]);
const READS: Claim = ("reads were linearizable", &[("real_time", "operations_compared"), ("reads", "ranges")]);
const SAME_DATA: Claim = ("all members hold the same data", &[("divergence", "deliveries_compared"), ("replicas", "comparisons")]);
const RESTARTED: Claim = ("the only member kept its data across a restart", &[("replicas", "members_restarted")]);

/// The sentences of a passing verdict: one about the sale if there was one, one about etcd, and one for each limit of their scope.
pub(crate) fn sentences(result: &RunResult) -> Vec<String> {
    let sale = [NO_OVERSELL, NO_LOST_ORDER, REVENUE].map(|claim| shown(claim, result));
    // The claim about orders says this already.
    let writes = shown(NO_LOST_WRITE, result).filter(|_| result.coverage.has(Guarantee::Writes) && shown(NO_LOST_ORDER, result).is_none());
    let mut sentences: Vec<String> = [sale, [writes, reads(result), members(result)]].into_iter().filter_map(sentence).collect();
    if sentences.is_empty() {
        sentences.push("No violation was found, but the run made no write or read that could be checked.".to_owned());
    }
    sentences.extend(limits(result));
    sentences
}

/// The clause of a claim, if the run has the evidence for it.
fn shown((clause, needs): Claim, result: &RunResult) -> Option<String> {
    let has_evidence = |(check, evidence): &(&str, &str)| {
        let mut passed = result.checks.iter().filter(|finding| finding.name == *check && finding.verdict == Verdict::Pass);
        passed.any(|finding| finding.evidence.get(*evidence).is_some_and(|count| *count > 0))
    };
    let is_about_loss = [NO_LOST_ORDER.0, NO_LOST_WRITE.0].contains(&clause);
    let has_planned_loss = result.restores.iter().any(|restore| restore.lost_writes + restore.lost_orders > 0);
    let exception = if is_about_loss && has_planned_loss { " except in the planned recovery" } else { "" };
    needs.iter().all(has_evidence).then(|| format!("{clause}{exception}"))
}

fn reads(result: &RunResult) -> Option<String> {
    // `real_time` also compares writes, and `reads` also checks serializable reads.
    let clause = shown(READS, result).filter(|_| result.coverage.has(Guarantee::LinearizableReads))?;
    Some(if result.coverage.has(Guarantee::SerializableReads) { "no linearizable read was stale".to_owned() } else { clause })
}

fn members(result: &RunResult) -> Option<String> {
    if result.members.len() == 1 {
        return shown(RESTARTED, result);
    }
    let clause = shown(SAME_DATA, result)?;
    Some(match result.coverage.key_prefix {
        Some(_) => format!("the {} members hold the same values for this run's keys", result.members.len()),
        None => clause,
    })
}

/// What a reader could take the claims to include, although it was not checked.
fn limits(result: &RunResult) -> impl Iterator<Item = String> {
    let coverage = &result.coverage;
    let prefix = coverage.key_prefix.as_ref().map(|prefix| format!("Only the keys under {prefix} were checked."));
    let replicas = coverage.not_checked.iter().find(|check| check.name == "replicas");
    let replicas = replicas.map(|check| format!("Members were not compared, because {}.", check.reason));
    let store =
        result.etcd.compatible.as_ref().map(|_| "This store is not etcd, and only the features that it supports were checked.".to_owned());
    let program = (result.kind() == RunKind::Program).then(|| "This covers the requests that the proxy recorded.".to_owned());
    [prefix, replicas, store, program].into_iter().flatten()
}

fn sentence(clauses: [Option<String>; 3]) -> Option<String> {
    let clauses: Vec<String> = clauses.into_iter().flatten().collect();
    let text = match clauses.split_last()? {
        (only, []) => only.clone(),
        (last, others) => format!("{}, and {last}", others.join(", ")),
    };
    Some(format!("{}.", capitalized(&text)))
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
        assert_eq!(sentences(&result)[1], "Reads were linearizable, and the only member kept its data across a restart.");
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
}
