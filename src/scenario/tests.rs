use std::fmt::Write;

use proptest::prelude::*;
use ticketcd_base::settings::types::{Arrivals, Closed, Popularity, Ramp};
use ticketcd_base::settings::units::{Rate, Span};
use ticketcd_judge::known_bugs::KNOWN_BUGS;
use ticketcd_testbed::testbed::PerMember;

use super::{CANARIES, LESSONS, Scenario, library, load, parse, suite_files};

/// The error of a scenario that cannot be used.
fn mistake(text: &str) -> String {
    parse("mine.toml", text).unwrap_err().to_string()
}

/// The error of an override of the quickstart that cannot be used.
fn wrong_override(text: &str) -> String {
    load("quickstart", &[text.to_owned()]).unwrap_err().to_string()
}

fn with(text: &str) -> Result<Scenario, super::ScenarioError> {
    parse("mine.toml", &format!("name = \"mine\"\n{text}"))
}

#[test]
fn every_scenario_of_the_library_is_right_and_has_its_files_name() {
    for embedded in library() {
        let scenario = parse(embedded.name, embedded.text).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(scenario.name, embedded.name);
        assert!(!scenario.description.is_empty());
        assert!(embedded.text.starts_with("# "), "{} does not say what it shows", embedded.name);
    }
}

#[test]
fn every_lesson_has_a_question_and_ends_as_it_says() {
    for embedded in LESSONS {
        let scenario = parse(embedded.name, embedded.text).unwrap_or_else(|error| panic!("{error}"));
        assert_eq!(scenario.name, embedded.name);
        assert!(scenario.lesson.is_some() && scenario.expect.is_some() && !scenario.description.is_empty(), "{}", embedded.name);
    }
}

/// Each known bug has a canary, or a reason why it has none.
#[test]
fn every_known_bug_has_one_canary_or_a_reason() {
    let shown: Vec<String> = CANARIES
        .iter()
        .map(|embedded| {
            let scenario = parse(embedded.name, embedded.text).unwrap_or_else(|error| panic!("{error}"));
            assert!(scenario.name == embedded.name && !scenario.description.is_empty(), "{}", embedded.name);
            scenario.canary.unwrap().bug
        })
        .collect();
    for bug in &KNOWN_BUGS {
        let canaries = shown.iter().filter(|name| *name == bug.name).count();
        assert_eq!(canaries, usize::from(bug.no_canary.is_none()), "{}", bug.name);
    }
}

#[test]
fn what_is_written_out_is_read_back_the_same_and_fits_the_schema() {
    let validator = jsonschema::validator_for(&super::schema()).unwrap();
    for embedded in library().iter().chain(LESSONS).chain(suite_files()) {
        let scenario = parse(embedded.name, embedded.text).unwrap();
        let text = scenario.to_toml();
        assert_eq!(parse("resolved", &text).unwrap(), scenario);
        for text in [text.as_str(), embedded.text] {
            let json: serde_json::Value = toml::from_str(text).unwrap();
            let errors: Vec<_> = validator.iter_errors(&json).map(|error| format!("{}: {error}", error.instance_path())).collect();
            assert!(errors.is_empty(), "{}: {errors:?}", embedded.name);
        }
    }
}

#[test]
fn the_published_schema_is_the_one_of_the_types() {
    let published: serde_json::Value = serde_json::from_str(include_str!("../../docs/scenario.schema.json")).unwrap();
    assert_eq!(published, super::schema(), "ticketcd schema scenario > docs/scenario.schema.json");
}

#[test]
fn what_makes_no_sense_is_refused_at_its_key() {
    for (text, key) in [
        ("lesson = { question = \"?\", guesses = [\"a\"], answer = 2, explanation = \"\" }", "lesson.answer"),
        ("canary = { defect = \"etcd#1\", anomalies = [] }", "canary.defect"),
        ("canary = { defect = \"etcd#18089\", anomalies = [\"stale_read\"] }", "canary.anomalies.0"),
        ("load.arrivals.search = {}\nobjective = [{ metric = \"conflict_share\", below = \"1%\" }]", "objective.0.metric"),
        ("cluster.members = 8", "cluster.members"),
        ("cluster.generated_requests = 0", "cluster.generated_requests"),
        ("cluster = { generated_requests = 1, backend = \"docker\" }", "cluster.generated_requests"),
        ("cluster = { generated_requests = 1, snapshot = \"backup.db\" }", "cluster.generated_requests"),
        (
            "cluster = { generated_requests = 1, members = 1, backend = \"external\", external.endpoints = [\"127.0.0.1:1\"] }",
            "cluster.generated_requests",
        ),
        ("cluster.election_timeout = \"200ms\"", "cluster.election_timeout"),
        ("cluster.flags = [\"--data-dir=/\"]", "cluster.flags.0"),
        ("cluster.etcd = \" \"", "cluster.etcd"),
        ("cluster.etcd = [\"3.6.17\", \"3.7.4\"]", "cluster.etcd"),
        ("cluster.etcd = [\"3.6.17\", \"\", \"3.7.4\"]", "cluster.etcd.1"),
        ("cluster.etcd = 3.6", "cluster.etcd"),
        ("dataset.users = 0", "dataset.users"),
        ("load.strategy.lock.ttl = \"1500ms\"", "load.strategy.lock.ttl"),
        ("load.strategy.lock.ttl = \"0s\"", "load.strategy.lock.ttl"),
        ("load.strategy.fenced-lock.wait = \"0s\"", "load.strategy.fenced-lock.wait"),
        ("load.alternatives.lock.waiters = 0", "load.alternatives.lock.waiters"),
        ("load.alternatives.optimistic.attempts = 3", "load.alternatives.optimistic"),
        ("load.strategy.lock.stall = { every = 0, for = \"1s\" }", "load.strategy.lock.stall.every"),
        ("load.strategy.fenced-lock.stall = { every = 1, for = \"0s\" }", "load.strategy.fenced-lock.stall.for"),
        ("load.strategy.naive.pause = \"2h\"", "load.strategy.naive.pause"),
        ("load.strategy.quoted.back_off = \"2h\"", "load.strategy.quoted.back_off"),
        ("load.strategy.batched.max_txn_ops = 7", "load.strategy.batched.max_txn_ops"),
        ("load.strategy.batched.max_txn_ops = 129", "load.strategy.batched.max_txn_ops"),
        ("load.alternatives.batched.max_txn_ops = 129", "load.alternatives.batched.max_txn_ops"),
        ("cluster.flags = [\"--max-txn-ops=64\"]\nload.strategy = \"batched\"", "load.strategy.batched.max_txn_ops"),
        ("cluster.flags = [\"--max-learners=0\"]\ncluster.grows = true", "cluster.grows"),
        ("load.strategy.sharded.shards = 65", "load.strategy.sharded.shards"),
        ("load.types_max = 3\nload.strategy.sharded.shards = 64", "load.strategy.sharded.shards"),
        ("load.strategy.command.run = []", "load.strategy.command.run"),
        ("load.strategy.command = { run = [\"sh\"], timeout = \"0s\" }", "load.strategy.command.timeout"),
        ("load.queries.read = \"serializable\"", "load.queries"),
        ("load.cancellations.attempts = 3", "load.cancellations"),
        ("load.boards.streams = 9", "load.boards"),
        ("load.strategy = \"fenced-lock\"\nload.mix.cancel = 1", "load.mix.cancel"),
        ("load.strategy.hold.ttl = \"61s\"", "load.strategy.hold.ttl"),
        ("load.strategy.hold.abandon_percent = 101", "load.strategy.hold.abandon_percent"),
        ("load.strategy.hold = { abandon_percent = 60, cancel_percent = 41 }", "load.strategy.hold.cancel_percent"),
        ("dataset.events = 0", "dataset.events"),
        ("dataset.ticket_types = 13", "dataset.ticket_types"),
        ("dataset.stock = { min = 9, max = 5 }", "dataset.stock.min"),
        ("dataset.price = 9.999", "dataset.price.min"),
        ("dataset.price = { min = 9, max = 5 }", "dataset.price.min"),
        ("dataset.popularity = { zipf = -1.0 }", "dataset.popularity.zipf"),
        ("dataset.popularity = { zipf = nan }", "dataset.popularity.zipf"),
        ("load.buyers = 0", "load.buyers"),
        ("load.buyers = 100_001", "load.buyers"),
        ("load.strategy.optimistic.attempts = 0", "load.strategy.optimistic.attempts"),
        ("load.quantity_max = 0", "load.quantity_max"),
        ("load.quantity_max = 101", "load.quantity_max"),
        ("load.types_max = 4", "load.types_max"),
        ("load.duration = \"0s\"", "load.duration"),
        ("load.duration = \"8d\"", "load.duration"),
        ("load.mix = { purchase = 0 }", "load.mix"),
        ("load.mix = { board = 1_000_001 }", "load.mix.board"),
        ("load.strategy = \"lock\"\nload.mix.cancel = 1", "load.mix.cancel"),
        ("load.mix.board = 1\nload.boards.open_max = 0", "load.boards.open_max"),
        ("load.mix.board = 1\nload.boards.streams = 65", "load.boards.streams"),
        ("load.mix.board = 1\nload.boards.progress_every = \"8d\"", "load.boards.progress_every"),
        ("load.housekeeping.compact_every = \"8d\"", "load.housekeeping.compact_every"),
        ("load.housekeeping.keep_revisions = 100_000_001", "load.housekeeping.keep_revisions"),
        ("load.housekeeping.defragment_every = \"8d\"", "load.housekeeping.defragment_every"),
        ("load.arrivals.constant = { rate = \"1001%\" }", "load.arrivals.constant.rate"),
        ("load.arrivals.constant = { rate = 0 }", "load.arrivals.constant.rate"),
        ("load.arrivals.spike = { base = 1, peak = 2, at = \"10s\", for = \"1s\" }", "load.arrivals.spike.at"),
        ("fault = [{ at = \"10s\", inject.restart = { target = \"any\" } }]", "fault.0.at"),
        ("fault = [{ at = \"1s\", inject.pause = { target = \"any\", for = \"0s\" } }]", "fault.0.inject.pause.for"),
        ("fault = [{ at = \"1s\", inject.partition = { for = \"1s\" } }]", "fault.0.inject.partition"),
        (
            "fault = [{ at = \"1s\", inject.partition = { isolate = \"any\", split = [[\"m1\"]], for = \"1s\" } }]",
            "fault.0.inject.partition",
        ),
        (
            "fault = [{ at = \"1s\", inject.partition = { split = [[\"m1\", \"m5\"]], for = \"1s\" } }]",
            "fault.0.inject.partition.split.0.1",
        ),
        ("fault = [{ at = \"1s\", inject.black_hole = { on = { peers = \"m9\" }, for = \"1s\" } }]", "fault.0.inject.black_hole.on.peers"),
        ("cluster.members = 1\nfault = [{ at = \"1s\", inject.kill = { target = \"minority\" } }]", "fault.0.inject.kill.target"),
        ("cluster.members = 2\nfault = [{ at = \"1s\", inject.kill = { target = \"minority\" } }]", "fault.0.inject.kill.target"),
        ("random_faults = { every_min = \"2s\", every_max = \"1s\", pool = [] }", "random_faults.every_min"),
        ("random_faults = { every_min = \"1s\", every_max = \"1s\", pool = [] }", "random_faults.pool"),
        ("expect = \"green\"", "expect"),
        ("objective = [{ metric = \"purchase.response.p98\", below = \"1s\" }]", "objective.0.metric"),
        ("objective = [{ metric = \"shed_share\", below = \"5%\", operations_min = 0 }]", "objective.0.operations_min"),
        ("load.workload.kv.put = 0", "load.workload.kv"),
        ("load.workload.kv.val_size = 7", "load.workload.kv.val_size"),
        ("load.workload.kubernetes.page_size = 0", "load.workload.kubernetes.page_size"),
        ("load.workload.kv.put = 1\nload.strategy = \"lock\"", "load.strategy"),
        ("load.workload.kv.put = 1\nload.mix.search = 1", "load.mix"),
        ("load.workload.kv.put = 1\ndataset.users = 5", "dataset"),
        ("objective = [{ metric = \"shed_share\" }]", "objective.0"),
        ("objective = [{ metric = \"shed_share\", below = \"5%\", above = \"1%\" }]", "objective.0"),
        ("objective = [{ metric = \"shed_share\", below = \"5s\" }]", "objective.0.below"),
        ("objective = [{ metric = \"shed_share\", below = \"101%\" }]", "objective.0.below"),
        ("objective = [{ metric = \"shed_share\", phase = \"before fault 1\", below = \"5%\" }]", "objective.0.phase"),
        ("objective = [{ metric = \"purchases_per_second\", above = \"5%\" }]", "objective.0.above"),
        ("objective = [{ metric = \"purchase.response.p99\", below = 250 }]", "objective.0.below"),
        ("objective = [{ metric = \"purchase.response.p99\", phase = \"stedy\", below = \"1s\" }]", "objective.0.phase"),
        ("objective = [{ metric = \"purchase.response.p99\", phase = \"after fault 1\", below = \"1s\" }]", "objective.0.phase"),
        ("known = [{ issue = \"\", check = \"ledger\", until = \"2026-12-31\" }]", "known.0.issue"),
        ("known = [{ issue = \"etcd#1\", check = \"legder\", until = \"2026-12-31\" }]", "known.0.check"),
        ("known = [{ issue = \"etcd#1\", check = \"ledger\", until = \"2026-13-31\" }]", "known.0.until"),
        ("known = [{ issue = \"etcd#1\", check = \"ledger\", until = \"31.12.2026\" }]", "known.0.until"),
    ] {
        let error = with(text).unwrap_err().to_string();
        assert!(error.starts_with(&format!("{}: ", super::error::describe_key(key))), "{text}\n{error}");
        assert!(error.contains("--> mine.toml:2:") || error.contains("--> mine.toml:3:"), "{text}\n{error}");
    }
    assert!(mistake("name = \"../x\"").starts_with("`name`: "));
}

#[test]
fn errors_count_faults_from_one_and_overrides_from_zero() {
    let error = wrong_override("fault.1.at=30s");
    assert!(error.starts_with("--set fault.1.at=30s: `at` of fault 2: "), "{error}");
    assert!(wrong_override("fault.0.inject.kill.victim=1").contains("in `inject.kill` of fault 1"));
    assert!(wrong_override("fault.3.at=1s").contains("its entries are `fault.0` to `fault.2`"));
}

#[test]
fn a_value_outside_the_choices_lists_them() {
    for text in ["load.members=5", "load.members=failovr", "load.members=zebra"] {
        assert!(wrong_override(text).contains("pinned, balanced, failover"), "{}", wrong_override(text));
    }
    assert!(wrong_override("load.members=5").contains("`cluster.members`"));
}

#[test]
fn a_fault_takes_a_list_of_members() {
    let fault = |inject: &str| with(&format!("cluster.members = 5\nfault = [{{ at = '1s', inject.{inject} }}]"));
    let site = fault("kill.target = ['m2', 'm1']").unwrap();
    assert_eq!(site, fault("kill.target = ['m1', 'm2']").unwrap());
    assert_eq!(parse("mine.toml", &site.to_toml()).unwrap(), site);
    assert_eq!(fault("kill.target = ['m2']").unwrap(), fault("kill.target = 'm2'").unwrap());
    fault("partition = { between = [['m1', 'm2'], ['m3', 'm4']], for = '1s' }").unwrap();
    for (inject, words) in [
        ("kill.target = ['m1', 'm6']", "there is no member m6 in a cluster of 5"),
        ("kill.target = ['m1', 'm99']", "no cluster has a member m99"),
        ("kill.target = ['m1', 'leader']", "\"leader\" is not a member's name"),
        ("kill.target = ['m1', 'm1']", "m1 is listed twice"),
        ("kill.target = []", "the list is empty"),
        ("kill.target = 'm1,m2'", "as in [\"m1\", \"m2\"]"),
        ("new_disk.target = ['m1', 'm2']", "they are replaced singly"),
        ("partition = { isolate = ['m1', 'm2', 'm3', 'm4', 'm5'], for = '1s' }", "cuts nothing"),
        ("partition = { between = [['m1', 'm2'], 'm2'], for = '1s' }", "both ends of the link are m2"),
        ("partition = { one_way = { from = 'm2', to = ['m1', 'm2'] }, for = '1s' }", "no link from m2 to itself"),
    ] {
        let error = fault(inject).unwrap_err().to_string();
        assert!(error.contains(words), "{inject}: {error}");
    }
    assert!(wrong_override("cluster.leader=['m1', 'm2']").contains("needs one member"));
}

#[test]
fn clients_is_an_alias_of_buyers() {
    assert_eq!(with("load.clients = 7").unwrap().load.buyers, 7);
    assert_eq!(load("kv", &["load.clients=7".to_owned()]).unwrap().load.buyers, 7);
    assert!(with("load.clients = 7\nload.buyers = 8").unwrap_err().to_string().contains("is set twice"));
    let source = super::Source::new("mine.toml", "name = 'mine'\nload.clients = 7");
    assert_eq!(super::overrides::load(&source, &[super::Override::new("load.buyers", 9)], |_| {}).unwrap().load.buyers, 9);
}

#[test]
fn a_heal_may_come_after_the_load() {
    with("fault = [{ at = \"9s\", inject.pause = { target = \"m3\", for = \"5s\" } }]").unwrap();
}

#[test]
fn objectives_and_known_bugs_are_read() {
    let text = "objective = [{ metric = \"purchase.response.p99\", phase = \"after fault 1\", below = \"250ms\" }]\n\
                known = [{ issue = \"etcd#18667\", check = \"ledger\", until = \"2026-12-31\" }]\n\
                fault = [{ at = \"1s\", inject.restart = { target = \"any\" } }]";
    let scenario = with(text).unwrap();
    assert_eq!(parse("resolved", &scenario.to_toml()).unwrap(), scenario);
    // The number of random faults is not known beforehand.
    let random = "random_faults = { every_min = \"1s\", every_max = \"1s\", pool = [{ restart = { target = \"any\" } }] }";
    with(&format!("objective = [{{ metric = \"purchase.service.max\", phase = \"during fault 7\", below = \"1s\" }}]\n{random}")).unwrap();
    let error = with("known = [{ issue = \"etcd#1\", check = \"legder\", until = \"2026-12-31\" }]").unwrap_err().to_string();
    assert!(error.contains("did you mean `ledger`?"), "{error}");
}

#[test]
fn overrides_change_what_they_name() {
    let set = |overrides: &[&str]| load("flash-sale", &overrides.iter().map(|text| (*text).to_owned()).collect::<Vec<_>>()).unwrap();
    assert_eq!(set(&["load.buyers=500", "cluster.members=5"]).load.buyers, 500);
    assert_eq!(set(&["load.duration=1m"]).load.duration, Span::seconds(60));
    assert_eq!(set(&["cluster.etcd=3.5.1"]).cluster.etcd, Some("3.5.1".to_owned().into()));
    let each = PerMember::Each(["3.6.17", "3.7.4", "3.6.17"].map(str::to_owned).to_vec());
    assert_eq!(set(&["cluster.etcd=[\"3.6.17\", \"3.7.4\", \"3.6.17\"]"]).cluster.etcd, Some(each));
    assert_eq!(set(&["fault.0.at=3s"]).faults[0].at, Span::seconds(3));
    assert_eq!(
        set(&["dataset.stock=100", "dataset.price=10"]),
        set(&["dataset.stock={min=100,max=100}", "dataset.price={min=10,max=10.0}"])
    );
    assert_eq!(set(&["dataset.stock=100", "dataset.stock.max=200"]), set(&["dataset.stock={min=100,max=200}"]));
    assert_eq!(set(&["dataset.popularity=uniform"]).dataset.popularity, Popularity::Uniform);
    let closed = set(&["load.arrivals.closed.think=5ms"]).load.arrivals;
    assert_eq!(closed, Arrivals::Closed(Closed { think: Span::milliseconds(5) }));
    let ramp = set(&["load.arrivals.ramp.from=1", "load.arrivals.ramp.to=50%"]).load.arrivals;
    assert_eq!(ramp, Arrivals::Ramp(Ramp { from: Rate::PerSecond(1.0), to: Rate::Share(0.5) }));
}

/// The strategy of a scenario with these overrides.
fn strategy(text: &str, overrides: &[&str]) -> ticketcd_shop::shop::purchase::Strategy {
    let mut file = tempfile::NamedTempFile::with_suffix(".toml").unwrap();
    std::io::Write::write_all(&mut file, format!("name = \"mine\"\n[load]\n{text}").as_bytes()).unwrap();
    let overrides: Vec<String> = overrides.iter().map(|text| (*text).to_owned()).collect();
    load(file.path().to_str().unwrap(), &overrides).unwrap_or_else(|error| panic!("{error}")).load.strategy
}

#[test]
fn a_strategy_is_a_name_or_a_table_with_its_settings() {
    use ticketcd_shop::shop::purchase::{HoldSettings, Strategy};
    assert_eq!(strategy("strategy = \"hold\"", &[]), Strategy::Hold(HoldSettings::default()));
    let settings = HoldSettings { ttl: Span::seconds(4), ..HoldSettings::default() };
    assert_eq!(strategy("strategy.hold = { ttl = \"4s\" }", &[]), Strategy::Hold(settings));
    for name in Strategy::names_with_defaults() {
        assert_eq!(strategy(&format!("strategy = \"{name}\""), &[]).name(), name);
    }
    for text in ["load.strategy = {}", "load.strategy = { hold = {}, naive = {} }"] {
        let error = with(text).unwrap_err().to_string();
        assert!(error.contains("set exactly one of ") && error.contains("--> mine.toml:2:"), "{error}");
    }
    let error = with("load.strategy = \"hodl\"").unwrap_err().to_string();
    assert!(error.contains("unknown choice `hodl` in `load.strategy`") && error.contains("did you mean `hold`?"), "{error}");
    let error = with("load.strategy.command = [\"sh\"]").unwrap_err().to_string();
    assert!(error.contains("strategy.command = { run = ["), "{error}");
}

#[test]
fn another_strategy_takes_its_settings_from_the_alternatives() {
    use ticketcd_shop::shop::purchase::{HoldSettings, NaiveSettings, Strategy};
    let text = "strategy.naive = { pause = \"5ms\" }\nalternatives.hold = { ttl = \"4s\" }";
    let hold = |ttl| Strategy::Hold(HoldSettings { ttl: Span::seconds(ttl), ..HoldSettings::default() });
    let naive = Strategy::Naive(NaiveSettings { pause: Span::milliseconds(5), ..NaiveSettings::default() });
    assert_eq!(strategy(text, &["load.strategy=\"hold\""]), hold(4));
    assert_eq!(strategy(text, &["load.strategy=hold"]), hold(4));
    assert_eq!(strategy(text, &["load.strategy.hold.ttl=7s"]), hold(7));
    assert_eq!(strategy(text, &["load.strategy.hold.attempts=12"]), hold(4));
    assert_eq!(strategy(text, &["load.alternatives.hold.ttl=6s", "load.strategy=\"hold\""]), hold(6));
    assert_eq!(strategy(text, &["load.strategy=naive"]), naive, "the scenario's own strategy keeps its settings");
    assert_eq!(strategy(text, &["load.strategy=hold", "load.strategy=naive"]), naive);
    assert_eq!(strategy(text, &["load.strategy=quoted"]).name(), "quoted");
    let command = strategy(text, &["load.strategy.command.run=[\"sh\"]"]);
    assert_eq!(command.name(), "command");
}

#[test]
fn the_fixed_lessons_differ_from_the_broken_ones_only_in_the_strategy() {
    for (broken, fixed) in [("lesson-oversell", "lesson-guard"), ("lesson-lock", "lesson-fence")] {
        let fixed = super::load(fixed, &[]).unwrap();
        let resolved = parse("resolved", &super::load(broken, &[]).unwrap().to_resolved_toml()).unwrap();
        assert!(resolved.load.alternatives.strategies().contains(&fixed.load.strategy));
        let mut switched = super::load(broken, &[format!("load.strategy={}", fixed.load.strategy.name())]).unwrap();
        switched.load.alternatives = fixed.load.alternatives.clone();
        assert_eq!((switched.cluster, switched.dataset, switched.load), (fixed.cluster, fixed.dataset, fixed.load));
    }
}

#[test]
fn a_transaction_may_have_as_many_operations_as_the_members_accept() {
    let error = with("load.strategy.batched.max_txn_ops = 500").unwrap_err().to_string();
    for part in ["--> mine.toml:2:", "500 is more than the 128 operations", "\"--max-txn-ops=500\" to cluster.flags"] {
        assert!(error.contains(part), "{error}");
    }
    let flags = |flags: &str| format!("cluster.flags = [{flags}]\nload.strategy.batched.max_txn_ops = 500");
    assert!(with(&flags("\"--max-txn-ops=500\"")).is_ok());
    assert!(with(&flags("\"--max-txn-ops=500\", \"--max-txn-ops=499\"")).is_err(), "etcd lets the last one win");
    let many_shards = "load.types_max = 3\nload.strategy.sharded.shards = 64";
    assert!(with(&format!("cluster.flags = [\"--max-txn-ops=200\"]\n{many_shards}")).is_ok());
    // The other strategies' defaults are in every resolved scenario.
    let lower = with("cluster.flags = [\"--max-txn-ops=64\"]").unwrap();
    parse("resolved", &lower.to_resolved_toml()).unwrap();
}

#[test]
fn a_key_in_the_wrong_place_is_named_with_the_right_one() {
    for (text, place, belongs) in [
        ("load.max_txn_ops = 64", "--> mine.toml:2:6", "`load.strategy.batched.max_txn_ops`"),
        ("load.shards = 4", "--> mine.toml:2:6", "`load.strategy.sharded.shards`"),
        ("load.hold = { ttl = \"4s\" }", "--> mine.toml:2:6", "`load.strategy.hold`"),
        ("load.lock = { ttl = \"4s\" }", "--> mine.toml:2:6", "`load.strategy.lock`"),
        ("load.retry = \"blind\"", "--> mine.toml:2:6", "`load.strategy.optimistic.retry`"),
        ("load.read = \"serializable\"", "--> mine.toml:2:6", "`load.queries.read`"),
        ("load.attempts = 4", "--> mine.toml:2:6", "`load.cancellations.attempts`"),
        ("load.back_off = \"4ms\"", "--> mine.toml:2:6", "`load.strategy.optimistic.back_off`"),
        ("load.strategy.naive = { ttl = \"4s\" }", "--> mine.toml:2:25", "`load.strategy.hold.ttl`"),
        ("load.alternatives.naive.ttl = \"4s\"", "--> mine.toml:2:25", "`load.strategy.hold.ttl`"),
        ("load.strategy.fenced-lock.read = \"serializable\"", "--> mine.toml:2:27", "`load.strategy.lock.read`"),
    ] {
        let error = with(text).unwrap_err().to_string();
        assert!(error.contains("unknown key `") && error.contains(place) && error.contains(belongs), "{text}\n{error}");
    }
    let error = wrong_override("load.shards=4");
    assert!(error.contains("--set load.shards=4") && error.contains("`load.strategy.sharded.shards`"), "{error}");
}

#[test]
fn the_resolved_form_names_every_key_and_is_the_same_scenario() {
    use super::keys::{Kind, sections};
    let sections = sections();
    for embedded in library() {
        let scenario = parse(embedded.name, embedded.text).unwrap();
        let text = scenario.to_resolved_toml();
        let mut read = parse("resolved", &text).unwrap_or_else(|error| panic!("{error}\n{text}"));
        read.load.alternatives = scenario.load.alternatives.clone();
        assert_eq!(read, scenario);
        let unset = |key: &str| text.lines().any(|line| line.starts_with(&format!("# {key} is not set: ")));
        let set = |key: &str| text.lines().any(|line| line.starts_with(&format!("{key} = ")) || line.ends_with(&format!(".{key}]]")));
        // Of a choice only the chosen one is there.
        let is_chosen = |path: &str| sections.iter().all(|section| !section.is_choice || !path.starts_with(&section.path));
        // A table that is not set has no keys.
        let is_there = |path: &str| is_chosen(path) && !path.contains('[') && !path.split('.').any(unset);
        for section in sections.iter().filter(|section| !section.is_choice && is_there(&section.path)) {
            for key in section.keys.iter().filter(|key| matches!(key.kind, Kind::Plain(_))) {
                assert!(set(&key.name) || unset(&key.name), "{}: `{}` is missing in\n{text}", embedded.name, key.path);
            }
        }
        for (strategy, key) in [("hold", "abandon_percent"), ("naive", "pause"), ("batched", "max_txn_ops"), ("sharded", "shards")] {
            assert!(set(key), "{}: the setting {key} of {strategy} is missing in\n{text}", embedded.name);
        }
    }
}

#[test]
fn a_wrong_override_is_named() {
    for text in ["load.buyers=many", "nonsense", "=5", "load..buyers=5", "load.buyers.more=5", "fault.7.at=1s", "load.mix.purchase=-1"] {
        assert!(wrong_override(text).contains(&format!("--set {text}")), "{text}: {}", wrong_override(text));
    }
    // The target stands in the file; that there is no such member is the override's doing.
    let error = load("soak", &["cluster.members=1".to_owned()]).unwrap_err().to_string();
    assert!(error.contains("soak.toml:") && error.contains("--set cluster.members=1"), "{error}");
}

#[test]
fn what_cannot_be_read_is_reported_once() {
    let directory = tempfile::tempdir().unwrap();
    let file = |name: &str, bytes: &[u8]| {
        let path = directory.path().join(name);
        std::fs::write(&path, bytes).unwrap();
        path.to_str().unwrap().to_owned()
    };
    let failure = |path: &str| load(path, &[]).unwrap_err().to_string();
    let latin_1 = failure(&file("bytes.toml", b"name = \"x\"\n# Gr\xf6\xdfe"));
    assert!(latin_1.contains("is not UTF-8 text") && latin_1.contains("bytes.toml:2:5") && latin_1.contains("save the file"), "{latin_1}");
    assert!(failure(&file("empty.toml", b" \n")).contains("is empty"));
    assert!(failure(&file("huge.toml", &vec![b'#'; 1024 * 1024 + 1])).contains("larger than 1 MiB"));
    assert!(failure(directory.path().to_str().unwrap()).contains("it is a directory"));
    assert!(failure("/no/such/file.toml").ends_with("No such file or directory"));
    let unknown = failure("quickstat");
    assert!(unknown.contains("did you mean `quickstart`?") && unknown.contains("scenario list"), "{unknown}");
    assert!(failure("zzzzzz").contains("quickstart, concert, hard-concert, rush"));
    assert!(failure("quorum").contains("ticketcd lesson quorum"));
    assert!(failure("quickstart.toml").contains("did you mean `quickstart`?"));
    assert!(failure(directory.path().join("emty.toml").to_str().unwrap()).contains("empty.toml`?"));
}

#[test]
fn a_scenario_is_the_same_however_an_editor_saves_it() {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("mine.toml");
    let text = library().iter().find(|embedded| embedded.name == "quickstart").unwrap().text;
    let utf16 = |bytes: fn(u16) -> [u8; 2]| std::iter::once(0xFEFF).chain(text.encode_utf16()).flat_map(bytes).collect::<Vec<u8>>();
    let forms = [
        text.as_bytes().to_vec(),
        format!("\u{feff}{text}").into_bytes(),
        utf16(u16::to_le_bytes),
        utf16(u16::to_be_bytes),
        text.replace('\n', "\r\n").into_bytes(),
        text.replace('\n', "  \t\n").into_bytes(),
    ];
    let read = |bytes: &Vec<u8>| {
        std::fs::write(&path, bytes).unwrap();
        load(path.to_str().unwrap(), &[]).unwrap_or_else(|error| panic!("{error}"))
    };
    let expected = load("quickstart", &[]).unwrap();
    assert!(forms.iter().all(|bytes| read(bytes) == expected));
}

#[test]
fn what_a_keyboard_or_an_editor_replaced_is_named() {
    for (text, place, help) in [
        ("name = “mine”", "test:1:8", "write plain quotation marks"),
        ("name = \"mine\"\n[load]\u{a0}", "test:2:7", "not a plain space"),
        ("[load]\n\u{a0}buyers = 5", "test:2:1", "not a plain space"),
        ("[cluster]\n[load]\nbuyers = 1,000", "test:3:11", "write 1.5 for one and a half"),
    ] {
        let error = parse("test", text).unwrap_err().to_string();
        assert!(error.contains(place) && error.contains(help), "{text}: {error}");
    }
    let comma = parse("test", "name = \"mine\"\n[load]\nduration = \"1,5s\"").unwrap_err().to_string();
    assert!(comma.contains("test:3:12") && comma.contains("has a comma"), "{comma}");
}

/// A scenario of the library with a few bytes of it replaced.
fn mutated() -> impl Strategy<Value = String> {
    let edit = (any::<prop::sample::Index>(), 0..12_usize, "[ -~\n]{0,6}|[0-9-]{1,3}|\"|\\[|=");
    (0..library().len(), prop::collection::vec(edit, 1..4)).prop_map(|(which, edits)| {
        let mut bytes = library()[which].text.as_bytes().to_vec();
        for (at, length, text) in edits {
            let from = at.index(bytes.len());
            let to = (from + length).min(bytes.len());
            bytes.splice(from..to, text.bytes());
        }
        String::from_utf8_lossy(&bytes).into_owned()
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(400))]

    #[test]
    fn no_text_is_too_much(text in any::<String>()) {
        if let Err(error) = parse("any", &text) {
            prop_assert!(!error.to_string().is_empty());
        }
    }

    #[test]
    fn a_mutated_scenario_is_read_or_refused_with_a_place(text in mutated()) {
        match parse("any", &text) {
            Ok(scenario) => prop_assert_eq!(parse("again", &scenario.to_toml()).unwrap(), scenario),
            Err(error) => prop_assert!(error.to_string().contains("--> any"), "{}", error),
        }
    }

    #[test]
    fn no_override_is_too_much(text in "(load|fault|dataset)\\.[a-z0-9.]{0,12}=\\PC{0,12}|\\PC*") {
        if let Err(error) = load("quickstart", &[text]) {
            let mut rendered = String::new();
            write!(rendered, "{error}").unwrap();
            prop_assert!(!rendered.is_empty());
        }
    }

    #[test]
    fn spans_and_rates_are_read_back_as_written(nanoseconds in 0..3_600_000_000_000_u64, share in 0..1_000_u32) {
        let span = Span(std::time::Duration::from_nanos(nanoseconds));
        prop_assert_eq!(span.to_string().parse::<Span>().unwrap(), span);
        let rate = format!("{share}%").parse::<Rate>().unwrap();
        prop_assert_eq!(rate.to_string(), format!("{share}%"));
        prop_assert_eq!(rate.to_string().parse::<Rate>().unwrap(), rate);
    }
}
