//! The table of all checks, and the judgement of a run directory.

use std::path::Path;

use crate::core::check::{Basis, Check, CheckInfo};
use crate::core::engine::Judgement;
use crate::core::restores::RunJudge;
use crate::{etcd, shop};
use ticketcd_history::read_ahead::ReadAhead;
use ticketcd_history::reader::{HistoryError, HistoryReader};
use ticketcd_history::run_dir::{RunDir, RunDirError};
use ticketcd_history::run_info::{RunInfo, WorkloadKind};

type MakeCheck = fn(&RunInfo) -> Box<dyn Check>;

/// The checks that find root causes: a new check is one line in one of these tables.
const DELIVERY_CHECKS: [MakeCheck; 2] =
    [|_| Box::new(etcd::divergence::Divergence::default()), |_| Box::new(etcd::collectors::Collectors::default())];

/// A source of evidence that a check of the shop can need.
#[derive(Clone, Copy)]
enum Source {
    /// The buyers' orders and the shop's answers.
    Buyers,
    /// The shop's records in etcd, whoever wrote them.
    Store,
    /// The keys with which ticketcd's own shop reserves, locks and searches. A user's program may use those names in its own way.
    Conventions,
}

impl Source {
    fn is_available(self, info: &RunInfo) -> bool {
        let sources = info.sources();
        info.workload == WorkloadKind::Shop
            && match self {
                Self::Buyers => sources.has_orders,
                Self::Store => sources.has_shop_keys,
                Self::Conventions => sources.has_planned_requests,
            }
    }
}

/// A check of the shop. It is used for every run that has all the sources in `needs`.
struct ShopCheck {
    needs: &'static [Source],
    make: MakeCheck,
}

/// `revenue` and `ledger` also compare the store with the buyers' side, if there is one.
const SHOP_CHECKS: [ShopCheck; 9] = [
    ShopCheck { needs: &[Source::Store], make: |info| Box::new(shop::oversell::Oversell::new(info)) },
    ShopCheck { needs: &[Source::Store], make: |info| Box::new(shop::conservation::Conservation::new(info)) },
    ShopCheck { needs: &[Source::Store], make: |info| Box::new(shop::revenue::Revenue::new(info)) },
    ShopCheck { needs: &[Source::Store], make: |info| Box::new(shop::ledger::Ledger::new(info)) },
    ShopCheck { needs: &[Source::Store, Source::Conventions], make: |info| Box::new(shop::holds::Holds::new(info)) },
    ShopCheck { needs: &[Source::Store, Source::Conventions], make: |info| Box::new(shop::locks::Locks::new(info)) },
    ShopCheck { needs: &[Source::Store, Source::Buyers, Source::Conventions], make: |info| Box::new(shop::refusal::Refusal::new(info)) },
    ShopCheck { needs: &[Source::Buyers], make: |info| Box::new(shop::answers::Answers::new(info)) },
    ShopCheck { needs: &[Source::Store, Source::Conventions], make: |info| Box::new(shop::indexes::Indexes::new(info)) },
];

/// The checks of what etcd promises to any client.
const ETCD_CHECKS: [MakeCheck; 21] = [
    |info| Box::new(etcd::protocol::raft::Raft::new(info)),
    |info| Box::new(etcd::protocol::durability::Durability::new(info)),
    |info| Box::new(etcd::real_time::RealTime::new(info)),
    |info| Box::new(etcd::authorship::Authorship::new(info)),
    |info| Box::new(etcd::branch::Branch::new(info)),
    |info| Box::new(etcd::reads::Reads::new(info)),
    |info| Box::new(etcd::serializable::Serializable::new(info)),
    |info| Box::new(etcd::sessions::Sessions::new(info)),
    |info| Box::new(etcd::watch::Watch::new(info)),
    |info| Box::new(etcd::leases::Leases::new(info)),
    |info| Box::new(etcd::exclusion::Exclusion::new(info)),
    |info| Box::new(etcd::authorization::Authorization::new(info)),
    |info| Box::new(etcd::alarms::Alarms::new(info)),
    |info| Box::new(etcd::compaction::Compaction::new(info)),
    |info| Box::new(etcd::errors::Errors::new(info)),
    |info| Box::new(etcd::responses::Responses::new(info)),
    |info| Box::new(etcd::replicas::Replicas::new(info)),
    |_| Box::new(etcd::snapshot::Snapshot::default()),
    |_| Box::new(etcd::availability::Availability::default()),
    |_| Box::new(etcd::recovery::Recovery::default()),
    |_| Box::new(etcd::logs::Logs::default()),
];

/// All checks for a recorded run, root causes first.
pub fn standard_checks(info: &RunInfo) -> Vec<Box<dyn Check>> {
    let available = SHOP_CHECKS.iter().filter(|check| check.needs.iter().all(|source| source.is_available(info)));
    let mut shop_checks = available.map(|check| (check.make)(info)).collect();
    if let Some(api) = info.sources().api {
        shop_checks = shop::web::with_buyers(info, api, shop_checks);
    }
    let delivery_checks = DELIVERY_CHECKS.iter().map(|make| make(info));
    let etcd_checks = ETCD_CHECKS.iter().map(|make| make(info));
    delivery_checks.chain(shop_checks).chain(etcd_checks).collect()
}

/// The checks that are cheap enough to run during the load.
pub fn online_checks(info: &RunInfo) -> Vec<Box<dyn Check>> {
    standard_checks(info).into_iter().filter(|check| check.info().online).collect()
}

/// The checks that can raise an alarm during the load, whatever they cost. Unless every request is recorded, most anomalies could be the
/// work of an unseen client, which only the final verdict takes into account.
pub fn alarming_checks(info: &RunInfo) -> Vec<Box<dyn Check>> {
    let sees_everything = info.sources().has_every_request && !info.is_shared();
    let needs_no_requests = |check: &CheckInfo| check.basis == Basis::Protocol || check.name == etcd::recovery::CHECK.name;
    standard_checks(info).into_iter().filter(|check| sees_everything || check.info().online || needs_no_requests(check.info())).collect()
}

/// What every check is called, what it verifies, and what it can report.
pub fn check_infos() -> Vec<&'static CheckInfo> {
    standard_checks(&RunInfo::default()).iter().map(|check| check.info()).collect()
}

/// Whether the check with this name verifies a rule of the shop, and not a guarantee of etcd.
pub fn is_of_shop(name: &str) -> bool {
    SHOP_CHECKS.iter().any(|check| (check.make)(&RunInfo::default()).info().name == name)
}

pub fn check_names() -> Vec<&'static str> {
    check_infos().iter().map(|info| info.name).collect()
}

/// A run directory cannot be judged.
#[derive(Debug, thiserror::Error)]
pub enum CheckError {
    /// It is not a run directory, or has another format.
    #[error(transparent)]
    RunDir(#[from] RunDirError),
    /// Its history cannot be read.
    #[error(transparent)]
    History(#[from] HistoryError),
}

/// Judges a run directory.
///
/// # Errors
/// When it is not a run directory, or its history cannot be read at all. A truncated history is judged as far as it goes.
pub fn check_run(directory: &Path) -> Result<Judgement, CheckError> {
    let run = RunDir::new(directory);
    let info = run.read_info()?;
    let mut history = ReadAhead::new(HistoryReader::open(&run.history())?);
    let mut judge = RunJudge::new(&info, standard_checks);
    for events in &mut history {
        judge.observe_batch(&events?);
    }
    Ok(judge.finish(directory, history.tail().flaws(directory))?)
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;
    use std::process::Command;

    use ticketcd_synth::Mutation;

    use super::*;
    use crate::core::engine::Judge;
    use crate::core::reported;
    use crate::program::WARNINGS;

    #[test]
    fn a_load_without_a_shop_is_judged_by_what_etcd_promises() {
        let names = |workload| {
            let info = RunInfo { workload, ..RunInfo::default() };
            standard_checks(&info).iter().map(|check| check.info().name).collect::<Vec<_>>()
        };
        let (shop, kv) = (names(WorkloadKind::Shop), names(WorkloadKind::Kv));
        let left_out: Vec<&str> = shop.iter().copied().filter(|name| !kv.contains(name)).collect();
        assert_eq!(left_out, ["oversell", "conservation", "revenue", "ledger", "holds", "locks", "refusal", "answers", "indexes"]);
        assert_eq!(shop.len(), kv.len() + left_out.len());
    }

    /// `ticketcd-synth` tests that each mutation is reported as the anomaly that it declares, and `seeded_bugs` does so for each bug of etcd.
    #[test]
    #[ignore = "it runs the other tests of this package again"]
    fn every_kind_of_anomaly_is_reported_in_some_test() {
        let log = tempfile::NamedTempFile::new().unwrap();
        let tests = Command::new(std::env::current_exe().unwrap()).env(reported::VARIABLE, log.path()).output().unwrap();
        assert!(tests.status.success(), "{}", String::from_utf8_lossy(&tests.stdout));
        let mut seen: BTreeSet<String> = std::fs::read_to_string(log.path()).unwrap().lines().map(str::to_owned).collect();
        seen.extend(Mutation::all().map(|mutation| format!("{}/{}", mutation.check(), mutation.anomaly())));
        let tables = check_infos().into_iter().map(|check| (check.name, check.kinds)).chain([(reported::WARNING, &WARNINGS[..])]);
        let all = tables.flat_map(|(check, kinds)| kinds.iter().map(move |kind| (check, kind.name)));
        let seeded = std::fs::read_to_string(concat!(env!("CARGO_MANIFEST_DIR"), "/../../tests/cluster/seeded_bugs.rs")).unwrap();
        let is_seen =
            |(check, kind): &(&str, &str)| seen.contains(&format!("{check}/{kind}")) || seeded.contains(&format!("{check:?}, {kind:?})"));
        assert_eq!(all.filter(|kind| !is_seen(kind)).collect::<Vec<_>>(), [], "no test makes a check report these");
    }

    #[test]
    fn every_finding_is_of_a_check_that_is_named() {
        let info = RunInfo::default();
        let judgement = Judge::new(&info, standard_checks(&info)).finish(None);
        let names = check_names();
        for name in judgement.findings.iter().map(|finding| finding.name.as_str()).chain(["authorship", "watch", "holds", "locks"]) {
            assert!(names.contains(&name), "{name} is not among {names:?}");
        }
    }

    #[test]
    fn the_known_names_are_those_of_the_checks() {
        let mut names = check_names();
        names.sort_unstable();
        assert_eq!(names, ticketcd_history::names::CheckName::NAMES);
    }
}
