//! The suite of `ticketcd verify`: ordinary scenarios, adapted to the etcd and the testbed that they run on.

use itertools::Itertools as _;
use ticketcd_client::etcd::generated::has_rules_for;
use ticketcd_history::driver::DRIVERS_MAX;
use ticketcd_history::run_info::EtcdInfo;
use ticketcd_judge::known_bugs::{DIVERGES_ON_OLD_READS, KnownBug, serious_bugs};
use ticketcd_load::table::Workload;
use ticketcd_report::numbers::list;
use ticketcd_testbed::release::Version;
use ticketcd_testbed::testbed::{Backend, Capabilities, Capability, Cluster};

use super::library::SUITE_PREFIX;
use super::types::{Needed, RunsOn};
use super::{Scenario, ScenarioError, parse, suite_files, waivers};

/// etcd's flag for how far behind a follower may be before it is sent a snapshot. Until 3.5 `--snapshot-count` had that effect too.
pub const CATCH_UP: &str = "--snapshot-catchup-entries";

/// The flags of built-in scenarios that older releases lack, each with the first release that has it.
const NEWER_FLAGS: [(&str, Version); 6] = [
    (CATCH_UP, Version::new(3, 5, 14)),
    ("--compaction-sleep-interval", Version::new(3, 5, 16)),
    ("--bootstrap-defrag-threshold-megabytes", Version::new(3, 5, 0)),
    ("--backend-bbolt-freelist-type", Version::new(3, 5, 0)),
    ("--feature-gates=CompactHashCheck", Version::new(3, 5, 5)),
    (PERSIST_CHECKPOINTS, Version::new(3, 5, 2)),
];

/// Only 3.5 needs this, and etcd plans to remove it.
const PERSIST_CHECKPOINTS: &str = "--feature-gates=LeaseCheckpointPersist";

/// Every run adds users, and at etcd's default cost each password would take the members 100 ms of CPU time.
const CHEAP_PASSWORDS: &str = "--bcrypt-cost=4";

/// The minimum for a run that is not written for the suite, and so has none of its own.
const OPERATIONS_MIN: u32 = 500;

const NO_RULES: &str = "No requests were generated from etcd's schema, because that needs a good release of etcd 3.5 or later.";

/// What a suite runs on.
pub struct Target<'verify> {
    pub capabilities: Capabilities,
    pub etcd: &'verify EtcdInfo,
    pub open_bugs: &'verify [&'static KnownBug],
    /// The user's flags, which [`adapt_cluster`] has put after those of each scenario.
    pub flags: &'verify [String],
}

/// `sale` for `verify-sale`.
pub fn short_name(scenario: &Scenario) -> &str {
    scenario.name.strip_prefix(SUITE_PREFIX).unwrap_or(&scenario.name)
}

/// Whether a run gets a seeded configuration and the availability probes. A canary needs the exact conditions of its bug, and
/// generated requests set up their own users.
pub fn is_varied(scenario: &Scenario) -> bool {
    scenario.canary.is_none() && scenario.cluster.generated_requests.is_none() && !scenario.verify.alone && !scenario.verify.in_background
}

/// The names of the scenarios that are written for these kinds of cluster, in the order of the suite.
///
/// # Errors
/// When a built-in scenario is not valid.
pub fn names(kinds: &[RunsOn]) -> Result<Vec<&'static str>, ScenarioError> {
    let kind = |scenario: Scenario| if scenario.canary.is_some() { RunsOn::Local } else { scenario.verify.runs_on };
    let files = suite_files().map(|file| parse(file.name, file.text).map(|scenario| (file.name, kind(scenario))));
    files.filter_map_ok(|(name, kind)| kinds.contains(&kind).then_some(name)).collect()
}

/// Gives the members etcd's assertions and the user's flags. Where that is possible, it also records the protocol and checks availability.
/// An existing cluster has its own flags, and gets no faults. A run gets only as many drivers as it can use.
pub fn adapt_cluster(scenario: &mut Scenario, flags: &[String]) {
    if scenario.cluster.exists() {
        scenario.cluster.flags.clear();
        scenario.faults.clear();
        scenario.random_faults = None;
    } else {
        scenario.cluster.assertions = true;
    }
    let is_local = scenario.cluster.backend == Backend::Local;
    // The checks of Raft follow one log, which a restore replaces. A run in the background must not depend on this busy process for its
    // heartbeats. Generated requests add voters, which those checks would not know of. TLS between members hides their messages.
    let restores = scenario.faults.iter().any(|fault| fault.inject.restores());
    let Cluster { generated_requests, peer_tls, .. } = scenario.cluster;
    scenario.cluster.record_protocol = is_local && !restores && !scenario.verify.in_background && generated_requests.is_none() && !peer_tls;
    // A number beyond the limit stays, so that it is refused.
    if let Some(drivers @ ..=DRIVERS_MAX) = scenario.load.drivers {
        // Drivers cannot follow a restore, and the wait for their clocks would change the timing that a canary's bug needs.
        let can_use_drivers = !restores && scenario.canary.is_none();
        scenario.load.drivers = can_use_drivers.then(|| drivers.min(scenario.load.clients().try_into().unwrap_or(u8::MAX)));
    }
    if is_local && is_varied(scenario) {
        scenario.cluster.check_availability = true;
        scenario.cluster.flags.insert(0, CHEAP_PASSWORDS.to_owned());
    }
    // These runs are about their triggers, which need that record.
    if !scenario.cluster.record_protocol && scenario.faults.iter().any(|fault| fault.when.is_some()) {
        scenario.faults.clear();
    }
    scenario.load.ends_with_faults &= !scenario.faults.is_empty();
    if is_varied(scenario) {
        scenario.load.operations_min.get_or_insert(OPERATIONS_MIN);
    }
    scenario.cluster.flags.extend_from_slice(flags);
}

/// Leaves out what the testbed does not allow or the store does not support, waives the open bugs, and puts first what a known-bad
/// release will fail. Returns what was left out, a sentence each.
pub fn adapt(scenarios: &mut Vec<Scenario>, target: &Target<'_>) -> Vec<String> {
    let mut notes = Vec::new();
    // Only a scenario's own flags can be overridden or left out, so the user's are set aside until that is done.
    for Scenario { cluster, .. } in scenarios.iter_mut() {
        cluster.flags.truncate(cluster.flags.len().saturating_sub(target.flags.len()));
    }
    scenarios.retain(|scenario| is_expected_to_pass(scenario, target) && !is_redundant(scenario, target));
    scenarios.retain(|scenario| {
        let Some(flag) = overridden_flag(scenario, target.flags).filter(|_| scenario.canary.is_some()) else { return true };
        notes.push(format!("The canaries that need their own {flag} were skipped."));
        false
    });
    if target.etcd.release().is_some_and(|release| !has_rules_for(release)) {
        let count = scenarios.len();
        scenarios.retain(|scenario| scenario.cluster.generated_requests.is_none());
        notes.extend((scenarios.len() < count).then(|| NO_RULES.to_owned()));
    }
    let mut unavailable = Vec::new();
    for scenario in scenarios.iter_mut() {
        // Whether a cluster can be restored depends on the settings of each run.
        let can_restore = scenario.cluster.backend == Backend::Local && !scenario.cluster.record_protocol;
        let as_started = Cluster { flags: [&scenario.cluster.flags, target.flags].concat(), ..scenario.cluster.clone() };
        let can_corrupt = as_started.backend == Backend::Local && as_started.corruption_check_period().is_some();
        // etcd would refuse to start.
        scenario.cluster.flags.retain(|flag| !flag.starts_with(PERSIST_CHECKPOINTS) || as_started.gate("LeaseCheckpoint") == Some(true));
        let capabilities = target.capabilities.with(Capability::Restore, can_restore).with(Capability::Corrupt, can_corrupt);
        unavailable.extend(scenario.leave_out_unavailable(&capabilities));
        scenario.leave_out_housekeeping(&target.capabilities);
        if let Some(release) = target.etcd.release() {
            scenario.fit_release(release);
        }
        scenario.cluster.flags.extend_from_slice(target.flags);
        notes.extend(scenario.leave_out_impossible_crash_points(target.etcd.release()));
        scenario.known.extend(target.open_bugs.iter().flat_map(|bug| waivers::of_signature(bug)));
    }
    notes.extend(skipped_faults(&unavailable));
    if !scenarios.iter().any(|scenario| scenario.cluster.record_protocol) {
        notes.push("Raft and the WAL were not checked, because only the backend local records them.".to_owned());
    } else if !target.capabilities.has(Capability::StorageFaults) {
        notes.push("The WAL was not checked, because that needs FUSE.".to_owned());
    }
    // Without their faults these repeat what the others do.
    let has_faults = |scenario: &Scenario| !scenario.faults.is_empty() || scenario.random_faults.is_some();
    scenarios.retain(|scenario| has_faults(scenario) || scenario.verify.needed == Needed::Always || scenario.canary.is_some());
    scenarios.retain(|scenario| {
        let Some(lacking) = scenario.unsupported_by(target.etcd) else { return true };
        notes.push(format!("The scenario {} was skipped, because the store lacks: {lacking}.", short_name(scenario)));
        false
    });
    scenarios.sort_by_key(|scenario| !reproduces_serious_bug(scenario, target.etcd));
    notes.into_iter().unique().collect()
}

/// One sentence for each reason, with the faults that were skipped for that reason.
fn skipped_faults(unavailable: &[(&str, String)]) -> Vec<String> {
    let sentence = |reason: &String| {
        let names = unavailable.iter().filter(|(_, why)| why == reason).map(|(name, _)| format!("`{name}`")).unique().collect_vec();
        let (faults, were) = if names.len() == 1 { ("fault", "was") } else { ("faults", "were") };
        format!("The {faults} {} {were} skipped, because {reason}.", list(names.iter(), "and"))
    };
    unavailable.iter().map(|(_, reason)| reason).unique().map(sentence).collect()
}

/// The name of a flag of the scenario to which the user has given another value.
fn overridden_flag(scenario: &Scenario, of_user: &[String]) -> Option<String> {
    let user = Cluster { flags: of_user.to_vec(), ..Cluster::default() };
    scenario.cluster.flags_by_new_names().iter().find_map(|flag| {
        let (name, own) = flag.split_once('=')?;
        (user.flag::<String>(name)? != own).then(|| name.to_owned())
    })
}

/// The runs that replace these canaries need FUSE.
fn is_redundant(scenario: &Scenario, Target { etcd, capabilities, .. }: &Target<'_>) -> bool {
    let bug = scenario.canary.as_ref().and_then(|canary| KnownBug::named(&canary.bug));
    bug.filter(|_| capabilities.has(Capability::StorageFaults)).is_some_and(|bug| {
        scenario.verify.needed == Needed::IfAffected
            && etcd.release().is_some_and(|release| !bug.is_in(release) || bug.is_open_in_line(release))
    })
}

fn reproduces_serious_bug(scenario: &Scenario, etcd: &EtcdInfo) -> bool {
    let bugs = etcd.release().map(serious_bugs).unwrap_or_default();
    scenario.canary.as_ref().is_some_and(|canary| bugs.iter().any(|bug| bug.name == canary.bug))
}

/// Whether a scenario is no canary, or one whose faults the testbed has and whose bug is fixed in the release's line or can be waived.
fn is_expected_to_pass(scenario: &Scenario, target: &Target<'_>) -> bool {
    let Some(canary) = &scenario.canary else { return true };
    let would_fail = target.open_bugs.iter().any(|bug| bug.name == canary.bug && !bug.has_signature());
    !would_fail && scenario.faults.iter().all(|fault| fault.inject.available(&target.capabilities).is_ok())
}

impl Scenario {
    /// Leaves out what a release cannot take: a flag that it lacks, and reads of old revisions within writes where they make members diverge
    /// at once. The canary of that bug sends them.
    pub fn fit_release(&mut self, version: &str) {
        let is_before = |since: &Version| version.parse().is_ok_and(|release: Version| release < *since);
        self.cluster.flags.retain(|flag| !NEWER_FLAGS.iter().any(|(name, since)| flag.starts_with(name) && is_before(since)));
        self.cluster.flags.retain(|flag| !flag.starts_with(PERSIST_CHECKPOINTS) || is_before(&Version::new(3, 6, 0)));
        if let Workload::Api(settings) = &mut self.load.workload
            && KnownBug::named(DIVERGES_ON_OLD_READS).is_some_and(|bug| bug.is_in(version))
        {
            settings.old_reads_in_writes = false;
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_base::settings::types::Known;
    use ticketcd_testbed::fault::Inject;
    use ticketcd_testbed::testbed::{Capability, local};

    use super::*;
    use crate::scenario::validate::validate;
    use crate::scenario::{Override, load, load_adjusted};

    fn loaded(kinds: &[RunsOn]) -> Vec<Scenario> {
        names(kinds).unwrap().into_iter().map(|name| load(name, &[]).unwrap()).collect()
    }

    /// The whole local suite with flags of the user's, on a machine with or without FUSE.
    fn whole_suite(version: &str, flags: &[&str], has_fuse: bool) -> (Vec<Scenario>, Vec<String>) {
        let mut scenarios = loaded(&[RunsOn::Any, RunsOn::Local]);
        let flags = flags.iter().map(ToString::to_string).collect_vec();
        scenarios.iter_mut().for_each(|scenario| adapt_cluster(scenario, &flags));
        let etcd = &EtcdInfo { version: version.to_owned(), ..EtcdInfo::default() };
        let capabilities = local::CAPABILITIES.with(Capability::StorageFaults, has_fuse);
        let notes = adapt(&mut scenarios, &Target { capabilities, etcd, open_bugs: &[], flags: &flags });
        scenarios.iter().for_each(|scenario| assert_eq!(validate(scenario), Ok(()), "{}", scenario.name));
        (scenarios, notes)
    }

    fn adapted(version: &str, capabilities: Capabilities) -> (Vec<Scenario>, Vec<String>) {
        let mut scenarios = loaded(&[RunsOn::Any]);
        let open_bugs = ["etcd#22294", DIVERGES_ON_OLD_READS].map(|name| KnownBug::named(name).unwrap());
        let etcd = &EtcdInfo { version: version.to_owned(), ..EtcdInfo::default() };
        let notes = adapt(&mut scenarios, &Target { capabilities, etcd, open_bugs: &open_bugs, flags: &[] });
        (scenarios, notes)
    }

    #[test]
    fn the_files_say_where_and_how_their_scenarios_run() {
        let whole = loaded(&[RunsOn::Any, RunsOn::Local, RunsOn::CompatibleStore]);
        let with = |has: fn(&Scenario) -> bool| whole.iter().filter(|scenario| has(scenario)).map(short_name).join(" ");
        assert_eq!(with(|scenario| scenario.verify.alone), "rush backlog quota");
        assert_eq!(with(|scenario| scenario.verify.in_background), "timers");
        assert_eq!(with(|scenario| scenario.verify.any_size), "sale api coordination power-loss locks restart");
        assert_eq!(with(|scenario| scenario.verify.needed == Needed::Always), "kubernetes sale api locks requests");
        assert_eq!(whole.iter().filter(|scenario| scenario.verify.needed == Needed::IfAffected).count(), 18);
        let anywhere = loaded(&[RunsOn::Any]);
        assert_eq!(anywhere.iter().map(short_name).join(" "), "sale api api-faults power-loss locks restart votes crashes wal-cut");
        assert_eq!(names(&[RunsOn::CompatibleStore]).unwrap(), ["verify-kubernetes"]);
    }

    #[test]
    fn each_run_gets_as_many_drivers_as_it_can_use() {
        let with = |name, count: u8| load_adjusted(name, &[Override::new("load.drivers", count)], |scenario| adapt_cluster(scenario, &[]));
        let drivers = |name| with(name, 4).unwrap().load.drivers;
        assert_eq!(["verify-sale", "verify-wal-cut", "verify-recovery", "canary-17780"].map(drivers), [Some(4), Some(2), None, None]);
        names(&[RunsOn::Any, RunsOn::Local]).unwrap().into_iter().for_each(|name| _ = drivers(name));
        assert!(with("verify-wal-cut", DRIVERS_MAX + 1).is_err());
    }

    #[test]
    fn open_bugs_are_waived_by_their_signature() {
        let (scenarios, _) = adapted("3.6.18", local::CAPABILITIES);
        assert_eq!(scenarios[0].known, [Known::forever("etcd#22294", "watch"), Known::forever(DIVERGES_ON_OLD_READS, "any")]);
    }

    #[test]
    fn the_canary_of_an_open_bug_runs_if_the_bug_has_a_signature() {
        let mut scenarios = ["canary-22376", "canary-20271"].map(|name| load(name, &[]).unwrap()).to_vec();
        let open_bugs = ["etcd#22376", "etcd#20271"].map(|name| KnownBug::named(name).unwrap());
        adapt(&mut scenarios, &Target { capabilities: local::CAPABILITIES, etcd: &EtcdInfo::default(), open_bugs: &open_bugs, flags: &[] });
        assert_eq!(scenarios.iter().map(short_name).collect_vec(), ["canary-22376"]);
    }

    #[test]
    fn a_known_bad_release_begins_with_the_canary_of_its_bug() {
        let first = |version: &str| {
            let mut scenarios = ["verify-sale", "canary-13766", "canary-20418"].map(|name| load(name, &[]).unwrap()).to_vec();
            let etcd = &EtcdInfo { version: version.to_owned(), ..EtcdInfo::default() };
            adapt(&mut scenarios, &Target { capabilities: local::CAPABILITIES, etcd, open_bugs: &[], flags: &[] });
            scenarios.remove(0).name
        };
        assert_eq!(["3.6.8", "3.6.9"].map(first), ["canary-20418", "verify-sale"]);
    }

    #[test]
    fn a_redundant_canary_runs_only_on_a_release_that_has_its_bug() {
        let runs = |version: &str| {
            let mut scenarios = ["canary-14685", "canary-20271"].map(|name| load(name, &[]).unwrap()).to_vec();
            let etcd = &EtcdInfo { version: version.to_owned(), ..EtcdInfo::default() };
            adapt(
                &mut scenarios,
                &Target { capabilities: local::CAPABILITIES.with(Capability::StorageFaults, true), etcd, open_bugs: &[], flags: &[] },
            );
            scenarios.iter().map(short_name).sorted().join(" ")
        };
        assert_eq!(["3.5.5", "3.5.6"].map(runs), ["canary-14685 canary-20271", "canary-20271"]);
    }

    #[test]
    fn old_revisions_are_read_within_writes_only_where_that_is_fixed() {
        let reads_old = |version| {
            let is_set = |scenario: &Scenario| matches!(&scenario.load.workload, Workload::Api(api) if api.old_reads_in_writes);
            adapted(version, local::CAPABILITIES).0.iter().any(is_set)
        };
        assert_eq!(["3.5.37", "3.6.18", "3.7.5"].map(reads_old), [false, false, true]);
    }

    #[test]
    fn requests_are_generated_only_for_local_members_of_a_good_release() {
        assert!(loaded(&[RunsOn::Any, RunsOn::CompatibleStore]).iter().all(|scenario| scenario.cluster.generated_requests.is_none()));
        for (version, generates) in [("3.5.1", false), ("3.5.37", true), ("3.7.5", true)] {
            let (scenarios, notes) = whole_suite(version, &[], true);
            assert_eq!(scenarios.iter().any(|scenario| short_name(scenario) == "requests"), generates, "{version}");
            assert_eq!(notes.contains(&NO_RULES.to_owned()), !generates, "{version}");
        }
    }

    #[test]
    fn a_release_gets_no_flag_that_it_lacks() {
        let has_flag = |version, name| {
            let (scenarios, _) = whole_suite(version, &[], true);
            scenarios.iter().flat_map(|scenario| &scenario.cluster.flags).any(|flag| flag.starts_with(name))
        };
        assert_eq!(["3.5.1", "3.5.13", "3.5.14", "3.7.5"].map(|version| has_flag(version, CATCH_UP)), [false, false, true, true]);
        assert_eq!(["3.5.15", "3.5.16"].map(|version| has_flag(version, "--compaction-sleep-interval")), [false, true]);
    }

    #[test]
    fn crash_points_that_the_release_or_a_flag_rules_out_are_left_out_and_named() {
        let left_out = |version, flags| {
            let (scenarios, notes) = whole_suite(version, flags, true);
            let faults = scenarios.iter().flat_map(|scenario| &scenario.faults);
            let kept = faults.filter(|fault| matches!(fault.inject, Inject::CrashPoints(_))).count();
            let operation = |note: &String| Some(note.strip_prefix("Crashes during ")?.split_once(" were not tested")?.0.to_owned());
            let named = notes.iter().filter_map(operation).sorted().collect_vec();
            assert_eq!(kept + named.len(), 7, "{notes:?}");
            named
        };
        assert_eq!(left_out("3.7.5", &[]), [""; 0]);
        assert_eq!(left_out("3.5.13", &[]), ["a snapshot installation"]);
        assert_eq!(left_out("3.8.0-alpha.0", &[]), ["a snapshot"]);
        assert_eq!(left_out("3.7.5", &["--snapshot-count=1000"]), ["a snapshot", "a snapshot installation"]);
        assert_eq!(left_out("3.5.37", &["--experimental-snapshot-catchup-entries=1000"]), ["a snapshot installation"]);
        assert_eq!(left_out("3.7.5", &["--max-request-bytes=500000"]), ["a WAL cut"]);
    }

    #[test]
    fn a_canary_is_skipped_if_the_user_overrides_one_of_its_flags() {
        let has_canary = |flag| whole_suite("3.7.5", &[flag], true).0.iter().any(|scenario| scenario.name == "canary-22340");
        assert_eq!(["--snapshot-count=1000", "--snapshot-count=10", "--max-wals=3"].map(has_canary), [false, true, true]);
        let (_, notes) = whole_suite("3.7.5", &["--snapshot-count=1000"], true);
        assert!(notes.contains(&"The canaries that need their own --snapshot-count were skipped.".to_owned()), "{notes:?}");
    }

    #[test]
    fn a_flag_that_the_user_repeats_skips_no_canary() {
        let count = |flags| whole_suite("3.7.5", flags, true).0.len();
        assert_eq!(count(&["--log-level=info", "--log-level=debug"]), count(&[]));
        assert_eq!(count(&["--snapshot-count=15", "--snapshot-count=10"]), count(&["--snapshot-count=10"]));
    }

    #[test]
    fn a_flag_of_the_user_is_kept_even_if_the_release_lacks_it() {
        let own = "--compaction-sleep-interval=5ms";
        for scenario in whole_suite("3.5.15", &[own], true).0 {
            let kept = scenario.cluster.flags.iter().filter(|flag| flag.starts_with("--compaction-sleep-interval")).collect_vec();
            assert_eq!(kept, [own], "{}", scenario.name);
        }
    }

    #[test]
    fn without_fuse_members_are_still_killed_after_a_snapshot_and_during_a_compaction() {
        let (scenarios, _) = whole_suite("3.7.5", &[], false);
        let names = scenarios.iter().map(short_name).collect_vec();
        assert!(names.contains(&"snapshots") && names.contains(&"canary-17780"), "{names:?}");
    }

    #[test]
    fn what_is_not_recorded_of_the_protocol_is_named() {
        let (_, notes) = adapted("3.7.5", local::CAPABILITIES);
        assert!(notes.iter().any(|note| note.starts_with("The WAL was not checked")), "{notes:?}");

        let mut in_containers = load("verify-votes", &[]).unwrap();
        in_containers.cluster.backend = Backend::Docker;
        adapt_cluster(&mut in_containers, &[]);
        let mut scenarios = vec![in_containers];
        let notes =
            adapt(&mut scenarios, &Target { capabilities: local::CAPABILITIES, etcd: &EtcdInfo::default(), open_bugs: &[], flags: &[] });
        assert_eq!(scenarios.len(), 0);
        assert!(notes.iter().any(|note| note.starts_with("Raft and the WAL were not checked")), "{notes:?}");
    }

    #[test]
    fn faults_that_are_skipped_for_one_reason_share_a_sentence() {
        let skipped = [("power_cut", "A"), ("pause", "B"), ("crash_points", "A"), ("power_cut", "A")];
        assert_eq!(
            skipped_faults(&skipped.map(|(name, why)| (name, why.to_owned()))),
            ["The faults `power_cut` and `crash_points` were skipped, because A.", "The fault `pause` was skipped, because B."]
        );
    }

    #[test]
    fn a_fault_that_the_testbed_lacks_is_named_once() {
        let (scenarios, notes) = adapted("3.7.5", local::CAPABILITIES.with(Capability::ShapePeerLinks, false));
        assert_eq!(notes.iter().filter(|note| note.contains("`partition`") && note.contains("skipped, because")).count(), 1, "{notes:?}");
        assert!(scenarios.iter().flat_map(|scenario| &scenario.faults).all(|fault| fault.inject.name() != "partition"));
    }
}
