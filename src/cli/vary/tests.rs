use clap::Parser;

use crate::cli::matrix::{Variant, variants};
use crate::cli::run_flags::RunFlags;
use crate::scenario::Scenario;

#[derive(Parser)]
struct Line {
    #[command(flatten)]
    flags: RunFlags,
}

/// The variants of a scenario and its flags, which are separated by spaces.
fn planned(line: &str) -> Result<Vec<Variant>, String> {
    let words: Vec<&str> = line.split(' ').collect();
    variants(words[0], &Line::try_parse_from(&words).unwrap().flags).map_err(|failure| failure.to_string())
}

fn each<T>(line: &str, of: impl Fn(&Scenario) -> T) -> Vec<T> {
    planned(line).unwrap().iter().map(|variant| of(&variant.scenario)).collect()
}

fn names(line: &str) -> Vec<String> {
    planned(line).unwrap().into_iter().map(|variant| variant.name).collect()
}

#[test]
fn flags_multiply_and_with_follows_the_vary_before_it() {
    let line = "kv --vary cluster.election_timeout=1s,5s --with cluster.heartbeat_interval=100ms,500ms --vary clients=1,2";
    let values = each(line, |kv| format!("{} {} {}", kv.cluster.election_timeout, kv.cluster.heartbeat_interval, kv.load.buyers));
    assert_eq!(values, ["1s 100ms 1", "1s 100ms 2", "5s 500ms 1", "5s 500ms 2"]);
    assert_eq!(names(line)[2], "election_timeout-5s-buyers-1");
    let with_lists = planned("quickstart --vary clients=1,2 --strategy lock,hold --etcd 3.5,3.6").unwrap();
    let last: Vec<String> = with_lists[7].settings.iter().map(ToString::to_string).collect();
    assert_eq!(last, ["load.buyers=2", "load.strategy=hold", "cluster.etcd=3.6"]);
}

#[test]
fn an_etcd_flag_replaces_the_scenarios_own_however_it_is_written() {
    for vary in ["--vary=--snapshot-count", "--vary --snapshot-count", "--vary snapshot-count", "--vary --etcd-flag=--snapshot-count"] {
        let line = format!("kv --etcd-flag=--snapshot-count=7 --etcd-flag=--pre-vote {vary}=100,default");
        assert_eq!(each(&line, |kv| kv.cluster.flags.join(" ")), ["--pre-vote --snapshot-count=100", "--pre-vote"]);
        assert_eq!(names(&line), ["snapshot-count-100", "snapshot-count-default"]);
    }
    let renamed = "kv --etcd-flag=--experimental-compaction-batch-limit=1 --vary --compaction-batch-limit=2,3";
    assert_eq!(each(renamed, |kv| kv.cluster.flags.len()), [1, 1]);
    let gates = each("kv --vary --feature-gates='A=true,B=true',A=false", |kv| kv.cluster.flags.join(" "));
    assert_eq!(gates, ["--feature-gates=A=true,B=true", "--feature-gates=A=false"]);
    assert_eq!(each("kv --vary --election-timeout=1000,5s", |kv| kv.cluster.election_timeout.to_string()), ["1s", "5s"]);
}

#[test]
fn none_of_our_own_flags_is_taken_for_a_flag_of_etcd() {
    use clap::CommandFactory as _;
    for name in Line::command().get_arguments().filter_map(|own| own.get_long()).filter(|name| *name != "etcd-flag") {
        let variants = planned(&format!("kv --vary --{name}=1,2")).unwrap_or_default();
        assert!(variants.iter().all(|variant| variant.scenario.cluster.flags.is_empty()), "--{name}");
    }
    let distances = each("kv --vary peer-round-trip=10ms,30ms", |kv| kv.cluster.peer_round_trip.unwrap().to_string());
    assert_eq!(distances, ["10ms", "30ms"]);
    assert_eq!(each("kv --vary --max-txn-ops=128,256", |kv| kv.cluster.flags.len()), [1, 1]);
}

#[test]
fn all_variants_begin_with_the_same_leader_unless_the_user_chooses() {
    let leaders = |line: &str| each(line, |kv| kv.cluster.leader.map(|leader| leader.to_string()).unwrap_or_default());
    assert_eq!(leaders("contention --strategy seats,batched"), ["m1", "m1"]);
    assert_eq!(leaders("kv --vary clients=1,2 --set cluster.leader=m3"), ["m3", "m3"]);
    assert_eq!(leaders("kv --vary cluster.leader=m2,default"), ["m2", ""]);
    assert_eq!(leaders("kv --runs 3"), ["m1"]);
    assert_eq!(leaders("kv --vary clients=1,2 --endpoints 127.0.0.1:1"), ["", ""]);
}

#[test]
fn a_varied_feature_gate_leaves_the_other_gates_as_they_are() {
    let gates = |flags: &str, values: &str| each(&format!("kv {flags} --vary --feature-gates={values}"), |kv| kv.cluster.flags.join(" "));
    let other = "--etcd-flag=--feature-gates=B=true";
    assert_eq!(gates(other, "A=true,A=false"), ["--feature-gates=B=true,A=true", "--feature-gates=B=true,A=false"]);
    let both = "--etcd-flag=--feature-gates=A=false,B=true --etcd-flag=--feature-gates=C=true";
    assert_eq!(gates(both, "A=true,default"), ["--feature-gates=B=true,C=true,A=true", "--feature-gates=B=true,C=true"]);
    assert_eq!(gates("--etcd-flag=--feature-gates=A=false", "A=true,default"), ["--feature-gates=A=true", ""]);
}

#[test]
fn off_and_on_work_for_optional_keys_switches_and_faults() {
    let line = "kv --set load.housekeeping.compact_every=9s --vary load.housekeeping.compact_every=off,1s,on";
    assert_eq!(each(line, |kv| kv.load.housekeeping.compact_every.to_string()), ["0s", "1s", "9s"]);
    assert_eq!(each("kv --vary cluster.tls=off,on", |kv| kv.cluster.tls), [false, true]);
    assert_eq!(each("kv --vary --pre-vote=off,on", |kv| kv.cluster.flags.join(" ")), ["--pre-vote=false", "--pre-vote=true"]);
    let faults = |scenario: &Scenario| scenario.faults.iter().map(|fault| fault.inject.name()).collect::<Vec<_>>().join(" ");
    assert_eq!(each("quickstart --vary fault=off,on", faults), ["", "kill partition lose_responses"]);
    assert_eq!(
        each("quickstart --vary fault.0=off,on --vary fault.1=off,on", faults),
        ["", "partition ", "kill ", "kill partition "].map(|varied| format!("{varied}lose_responses"))
    );
}

#[test]
fn values_may_contain_commas_and_reach_into_faults() {
    let line = "quickstart --vary dataset.stock={min=1,max=2},{min=3,max=4} --with fault.0.inject.kill.target=leader,follower";
    assert_eq!(each(line, |shop| shop.dataset.stock.max), [2, 4]);
    assert_eq!(each(line, |shop| shop.to_toml().contains("target = \"follower\"")), [false, true]);
    assert_eq!(names(line), ["stock-min-1-max-2", "stock-min-3-max-4"]);
}

#[test]
fn a_mistake_is_reported_with_what_to_do() {
    let many = (1..=11).map(|number| number.to_string()).collect::<Vec<_>>().join(",");
    for (flags, words) in [
        ("--vary load.buyers", "the `=` is missing"),
        ("--vary =1,2", "is not a key"),
        ("--vary etcd-config=a.yml,b.yml", "Pass one file with --etcd-config"),
        ("--vary --total=100,200", "not a flag of etcd; write --vary load.total=A,B"),
        ("--vary compact-every=1s,5s", "write --vary load.housekeeping.compact_every=A,B"),
        ("--vary target-leader=true,false", "write --vary load.members=pinned,leader"),
        ("--vary fail-fast=true,false", "not a flag of etcd"),
        ("--vary load.buyers=8", "use --set"),
        ("--vary load.buyers=8,,9", "value 2 is empty"),
        ("--vary load.buyers=[8,9", "`[` at character 1 of the values is never closed"),
        ("--vary --snapshot-count=100,10,000", "cannot contain commas"),
        ("--vary load.buyers=8,many", "--vary load.buyers=many: "),
        ("--vary cluster.election_timout=1s,5s", "did you mean `election_timeout`?"),
        ("--vary cluster.election_timeout=1s,200ms", "--vary cluster.election_timeout=200ms: "),
        ("--vary cluster.election_timeout=off,5s", "its default is \"1s\""),
        ("--vary load.housekeeping.compact_every=off,on", "instead of `on`"),
        ("--vary cluster.election_timeout=1s,1000ms", "the same scenario"),
        ("--vary clients=1,2 --vary load.buyers=3,4", "varied twice"),
        ("--with clients=1,2", "must follow the --vary"),
        ("--vary clients=1,2 --with rate=1,2,3", "it has 3 values, but the --vary before it has 2"),
        (&format!("--vary clients={many} --vary rate={many}"), "11 × 11 variants"),
        ("--vary clients=1,2 --runs 501", "1,002 runs"),
        ("--set cluster.election_timeout=1s,5s", "--vary cluster.election_timeout=1s,5s"),
        ("--clients 8,64", "--vary load.buyers=8,64"),
        ("--etcd-flag=--snapshot-count=100,10000", "--vary --snapshot-count=100,10000"),
        ("--set load.buyrs=8,64", "did you mean `buyers`?"),
    ] {
        let error = planned(&format!("kv {flags}")).err().unwrap_or_default();
        assert!(error.contains(words), "{flags}: {error}");
    }
}
