//! Runs on a cluster that others use too: valid ones are never accused, and the checks detect there what the documentation says.

use ticketcd_history::run_info::RunInfo;
use ticketcd_judge::checks::{check_infos, check_run};
use ticketcd_judge::core::engine::Judgement;
use ticketcd_judge::core::shared_cluster::SharedScope;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_synth::{Mutation, Size, Strategy, run_info, run_info_of, shared, write_run};

/// Valid runs, of every strategy in turn: 200 of each.
const VALID_RUNS: u64 = 1_000;

/// Runs of all sizes.
fn size(seed: u64) -> Size {
    let within = |least: u64, most: u64, step: u64| least + seed.wrapping_mul(step) % (most - least + 1);
    let small = |number: u64| u32::try_from(number).unwrap();
    Size { operations: within(200, 2_000, 131), tickets: small(within(1, 9, 5)), buyers: small(within(3, 30, 7)), seed }
}

fn judged(info: &RunInfo, size: &Size, mutation: Option<Mutation>) -> Judgement {
    let directory = tempfile::tempdir().unwrap();
    write_run(directory.path(), info, size, mutation).unwrap();
    check_run(directory.path()).unwrap()
}

#[test]
#[ignore = "slow"]
fn valid_runs_pass_whoever_else_writes() {
    for (seed, strategy) in (1..=VALID_RUNS).zip(Strategy::ALL.into_iter().cycle()) {
        let size = size(seed);
        let judgement = judged(&shared(run_info_of(&size, strategy)), &size, None);
        for finding in &judgement.findings {
            assert_eq!((finding.verdict, finding.anomalies.len()), (Verdict::Pass, 0), "{strategy} with seed {seed}: {finding:#?}");
        }
        let left_out: Vec<&str> = judgement.left_out.iter().map(|check| check.name).collect();
        assert!(left_out.contains(&"logs"), "{left_out:?}");
        assert_eq!((judgement.verdict, judgement.missing_revisions), (Verdict::Pass, 0));
    }
}

#[test]
fn the_checks_see_as_much_as_on_a_cluster_of_their_own() {
    let size = Size { operations: 6_000, tickets: 4, buyers: 20, seed: 7 };
    for strategy in Strategy::ALL {
        let own = judged(&run_info_of(&size, strategy), &size, None);
        let shared = judged(&shared(run_info_of(&size, strategy)), &size, None);
        for (check, name) in [
            ("collectors", "revisions"),
            ("divergence", "deliveries_compared"),
            ("ledger", "acknowledged"),
            ("authorship", "acknowledged"),
            ("branch", "compares"),
            ("reads", "ranges"),
            ("watch", "events"),
            ("real_time", "operations_compared"),
            ("sessions", "operations_compared"),
            ("replicas", "key_values"),
        ] {
            let count = |judgement: &Judgement| {
                let finding = judgement.findings.iter().find(|finding| finding.name == check);
                finding.map_or(0, |finding| finding.evidence[name])
            };
            let (own, shared) = (count(&own), count(&shared));
            // A sale under locks without fences has no compares.
            let is_possible = own > 0 || (strategy, check) == (Strategy::Lock, "branch");
            assert!(is_possible && shared * 10 >= own * 9, "{strategy}: {check} had {own} {name}, and {shared} where others write, too");
        }
    }
}

#[test]
fn a_violation_is_detected_or_the_documentation_says_why_not() {
    let mut missed = Vec::new();
    for mutation in Mutation::all() {
        for size in [Size { operations: 3_000, tickets: 12, buyers: 20, seed: 7 }, Size { operations: 200, tickets: 1, buyers: 3, seed: 3 }]
        {
            if mutation.excused_if_shared().is_some() {
                continue;
            }
            let judgement = judged(&shared(run_info(&size, Some(mutation))), &size, Some(mutation));
            let finding = judgement.findings.iter().find(|finding| finding.name == mutation.check());
            let is_found = finding.is_some_and(|finding| {
                finding.verdict == Verdict::Violation && finding.anomalies.iter().any(|group| group.kind == mutation.anomaly())
            });
            if !is_found {
                missed.push(format!("{mutation} of {size:?}: {finding:#?}"));
            }
        }
    }
    assert!(missed.is_empty(), "{} missed:\n{}", missed.len(), missed.join("\n"));
}

#[test]
fn what_others_may_have_caused_is_unknown() {
    let size = Size { operations: 3_000, tickets: 12, buyers: 20, seed: 7 };
    for mutation in
        [Mutation::UnauthoredWrite, Mutation::EarlyExpiry, Mutation::LostLease, Mutation::MemberWentBack, Mutation::StalledWatch]
    {
        let judgement = judged(&shared(run_info(&size, Some(mutation))), &size, Some(mutation));
        let finding = judgement.findings.iter().find(|finding| finding.name == mutation.check()).unwrap();
        assert_eq!((finding.verdict, judgement.verdict), (Verdict::Unknown, Verdict::Unknown), "{mutation}: {finding:#?}");
        let group = finding.anomalies.iter().find(|group| group.kind == mutation.anomaly()).unwrap();
        assert!(group.consequence_of.as_ref().unwrap().contains("not recorded"), "{group:#?}");
    }
}

#[test]
fn every_finding_names_its_scope() {
    let size = size(1);
    let info = shared(run_info_of(&size, Strategy::Optimistic));
    let judgement = judged(&info, &size, None);
    let checks = check_infos();
    for finding in &judgement.findings {
        let check = checks.iter().find(|check| check.name == finding.name).unwrap();
        let is_named = finding.reason.as_ref().is_some_and(|reason| reason.contains(&format!("within the prefix {}", info.prefix)));
        assert_eq!(is_named, matches!(check.if_shared, SharedScope::WithinPrefix(_)), "{finding:#?}");
    }
}
