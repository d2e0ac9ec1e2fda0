//! Findings, actions and randomness for the tests of reporters.

use proptest::test_runner::{Config, RngSeed};
use rand::RngExt as _;
use rand_chacha::ChaCha8Rng;
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{ActionOutcome, ActionResult, FaultAction, ProcessAction, ProcessOperation};
use ticketcd_judge::core::verdict::{Anomaly, AnomalyGroup, Finding, Verdict};

/// Properties try the same cases every time. To try more of them, set `PROPTEST_CASES`.
pub(super) fn seeded(cases: u32) -> Config {
    let cases = std::env::var("PROPTEST_CASES").ok().and_then(|cases| cases.parse().ok()).unwrap_or(cases);
    Config { cases, rng_seed: RngSeed::Fixed(1), failure_persistence: None, max_shrink_time: 60_000, ..Config::default() }
}

/// A log-normal factor around 1 with this standard deviation.
pub(super) fn noise(random: &mut ChaCha8Rng, size: f64) -> f64 {
    (size * ((0..12).map(|_| random.random::<f64>()).sum::<f64>() - 6.0)).exp()
}

/// What the ledger reports of one order: a single anomaly of this kind, explained in one sentence, and 4,718 orders as evidence.
pub(super) fn found_by_ledger(kind: &str, sentence: &str) -> Finding {
    let anomaly = Anomaly { explanation: vec![sentence.to_owned()], ..Anomaly::default() };
    let group = AnomalyGroup {
        kind: kind.to_owned(),
        count: 1,
        first: anomaly.clone(),
        worst: anomaly.clone(),
        last: anomaly,
        ..AnomalyGroup::default()
    };
    Finding { anomalies: vec![group], ..finding("ledger", Verdict::Violation, &[("acknowledged", 4_718)]) }
}

/// A finding without anomalies.
pub(super) fn finding(name: &str, verdict: Verdict, evidence: &[(&str, u64)]) -> Finding {
    let evidence = evidence.iter().map(|(name, count)| ((*name).to_owned(), *count)).collect();
    Finding {
        name: name.to_owned(),
        verdict,
        reason: None,
        evidence,
        anomalies: Vec::new(),
        revenue: Vec::new(),
        stock: Vec::new(),
        sales: None,
    }
}

/// A successful action on a member's process.
pub(super) fn done_to(member: u8, operation: ProcessOperation) -> FaultAction {
    let result = ActionResult::Succeeded(ActionOutcome::Done);
    FaultAction::Process(ProcessAction { member: MemberIndex(member), pid: None, operation, result, etcd: None })
}
