use std::fs;

use super::*;
use crate::scenario::{keys, library, load_for_exec, load_with, parse};

const SHOP: &str = "dataset = { events = 1, ticket_types = 2, stock = 5 }\n\
                    shop.buy = { request.route = 'POST /buy/{type}', sold = [{ status = 200 }], sold_out = [], refused = [] }";

#[derive(Clone, Copy, Debug, PartialEq)]
enum Command {
    Run,
    Exec,
}
use Command::{Exec, Run};

fn loaded(command: Command, name_or_path: &str, flags: &[&str]) -> Result<Scenario, String> {
    let flags = Override::parse_all(&flags.iter().map(ToString::to_string).collect::<Vec<_>>()).unwrap();
    let as_exec = |scenario: &mut Scenario| scenario.load.ends_with_faults &= !scenario.faults.is_empty();
    let result = if command == Exec { load_for_exec(name_or_path, &flags, as_exec) } else { load_with(name_or_path, &flags) };
    result.map_err(|error| error.to_string())
}

fn file(command: Command, text: &str, flags: &[&str]) -> Result<Scenario, String> {
    let directory = tempfile::tempdir().unwrap();
    let path = directory.path().join("mine.toml");
    fs::write(&path, if text.starts_with("name") { text.to_owned() } else { format!("name = 'mine'\n{text}") }).unwrap();
    loaded(command, path.to_str().unwrap(), flags)
}

#[test]
fn the_table_has_every_key_and_no_other() {
    let listed: Vec<&str> = ROWS.iter().flat_map(|row| row.keys).copied().collect();
    let paths = keys::paths();
    for path in &paths {
        let is_in = |table: &str| path.strip_prefix(table).is_some_and(|rest| rest.is_empty() || rest.starts_with(['.', '[']));
        let is_listed = listed.iter().any(|key| key.strip_suffix(".*").map_or(key == path, is_in));
        assert!(is_listed, "say in table.rs which senders of load read `{path}`");
    }
    for key in listed {
        assert!(paths.contains(key.trim_end_matches(".*")), "there is no key `{key}`");
    }
}

#[test]
fn an_ignored_setting_is_refused_in_the_file_and_as_a_flag() {
    let kv = "load.workload.kv.key_space_size = 9";
    let background = "load.background.clients = 1\nload.background.workload.kv.put = 2";
    for (command, rest, key, value) in [
        (Exec, "", "load.buyers", "5"),
        (Exec, "", "load.strategy", "'naive'"),
        (Exec, "", "load.operations_min", "5"),
        (Exec, "", "load.total", "5"),
        (Exec, "", "load.timeout", "'5s'"),
        (Exec, "", "load.background.clients", "5"),
        (Exec, "", "dataset.popularity", "'uniform'"),
        (Exec, "program.sells = false", "dataset.events", "5"),
        (Exec, "", "program.reserves_for", "'5s'"),
        (Exec, "", "program.recovery_time", "'9s'"),
        (Exec, SHOP, "load.buyers_per_user", "2"),
        (Exec, SHOP, "load.channels", "2"),
        (Exec, SHOP, "load.ends_with_faults", "true"),
        (Exec, SHOP, "load.quantity_max", "4"),
        (Exec, SHOP, "load.types_max", "2"),
        (Exec, SHOP, "shop.amounts_in_cents", "true"),
        (Run, "", "program.instances", "2"),
        (Run, "load.strategy.command.run = ['true']", "program.reserves_for", "'5s'"),
        (Run, "", "load.housekeeping.keep_revisions", "5"),
        (Run, "", "load.background.think", "'5s'"),
        (Run, "load.total = 5", "load.operations_min", "6"),
        (Run, kv, "load.workload.kv.txn_ops", "2"),
        (Run, kv, "load.workload.kv.read", "'serializable'"),
        (Run, background, "load.background.workload.kv.limit", "2"),
    ] {
        file(command, rest, &[]).unwrap();
        let in_file = file(command, &format!("{key} = {value}\n{rest}"), &[]).unwrap_err();
        assert!(in_file.contains("would have no effect") && in_file.contains("mine.toml:2:") && in_file.contains("help"), "{in_file}");
        let as_flag = file(command, rest, &[&format!("{key}={value}")]).unwrap_err();
        assert!(as_flag.contains("would have no effect") && as_flag.contains(&format!("--set {key}=")), "{as_flag}");
    }
}

#[test]
fn a_flag_with_the_default_is_refused_unless_it_undoes_a_setting() {
    assert!(loaded(Exec, "exec", &["load.timeout=2s"]).is_err());
    assert!(loaded(Run, "concert", &["load.drivers=2", "load.exact_shares=true"]).is_err());
    loaded(Exec, "exec", &["load.warm_up=0s"]).unwrap();
    file(Exec, "load.timeout = '9s'", &["load.timeout=2s"]).unwrap();
}

#[test]
fn a_flag_may_make_a_setting_of_the_file_idle() {
    let text = "load.workload.kv = { range = 1, limit = 5 }";
    file(Run, text, &["load.workload.kv.only=put"]).unwrap();
    assert!(file(Run, text, &["load.workload.kv.only=put", "load.workload.kv.limit=6"]).is_err());
    let varied = Override::new("load.workload.kv.only", "put").typed_as("--vary only=put".to_owned()).varied();
    load_with("kv", &[Override::from_flag("--set", "load.workload.kv.limit", "6"), varied]).unwrap();
}

#[test]
fn a_copy_of_a_built_in_scenario_and_its_resolved_form_are_accepted() {
    for built_in in library() {
        let command = if built_in.name.starts_with("exec") { Exec } else { Run };
        let scenario = parse(built_in.name, built_in.text).unwrap();
        let from_name = &built_in.text[built_in.text.find("name = ").unwrap()..];
        file(command, from_name, &[]).unwrap();
        let resolved = scenario.to_resolved_toml().replacen(&format!("name = \"{}\"", built_in.name), "", 1);
        file(command, &format!("name = '{}'\n{resolved}", built_in.name), &[]).unwrap();
    }
}

#[test]
fn the_scenario_that_a_run_has_saved_can_be_run_again() {
    let run = tempfile::tempdir().unwrap();
    let path = run.path().join("scenario.toml");
    fs::write(&path, loaded(Exec, "quickstart", &[]).unwrap().to_toml()).unwrap();
    assert!(loaded(Exec, path.to_str().unwrap(), &[]).is_err());
    fs::write(run.path().join("run.json"), "{}").unwrap();
    loaded(Exec, path.to_str().unwrap(), &[]).unwrap();
}

#[test]
fn an_objective_needs_a_load_that_yields_its_metric() {
    let with = |command, name, metric: &str| loaded(command, name, &[&format!("objective=[{{ metric = '{metric}', below = '1s' }}]")]);
    for (command, name, metric) in [
        (Run, "kv", "purchase.response.p99"),
        (Run, "kv", "list.response.p99"),
        (Run, "kv", "grant.response.p99"),
        (Run, "rush", "members.put.service.max"),
        (Exec, "exec-shop", "purchase.response.p99"),
        (Exec, "exec-web", "txn.response.p99"),
    ] {
        assert!(with(command, name, metric).unwrap_err().contains("cannot be measured"), "{name}: {metric}");
    }
    // The probe sends reads even if the load does not.
    loaded(Run, "kv", &["load.workload.kv.only=put"]).unwrap().abort_if("outage.read.max>1s").unwrap();
    with(Exec, "exec", "txn.response.p99").unwrap();
    with(Exec, "exec-web", "purchase.sold.response.p99").unwrap();
}

#[test]
fn a_staged_sale_refuses_an_objective_on_its_timings() {
    let with = |metric: &str, bound: &str| loaded(Run, "concert", &[&format!("objective=[{{ metric = '{metric}', below = '{bound}' }}]")]);
    for (metric, bound) in [("purchase.response.p99", "1s"), ("purchases_per_second", "10"), ("orders.waited_over_bound", "10")] {
        assert!(with(metric, bound).unwrap_err().contains("--fans"), "{metric}");
    }
    with("outage.write.max", "3s").unwrap();
    with("orders.gave_up.count", "10").unwrap();
    assert!(loaded(Run, "concert", &["load.wait_bound=2s"]).is_err() && loaded(Run, "kv", &["load.wait_bound=2s"]).is_err());
}

#[test]
fn the_metrics_of_outcomes_are_named_after_the_load() {
    let with = |name, metric: &str| loaded(Run, name, &[&format!("objective=[{{ metric = '{metric}', below = 10 }}]")]);
    with("sale", "fans.overtaken").unwrap();
    with("quickstart", "orders.waited_over_bound").unwrap();
    assert!(with("sale", "orders.waited_over_bound").unwrap_err().contains("begin with `fans`"));
    assert!(with("quickstart", "fans.overtaken").unwrap_err().contains("begin with `orders`"));
}

#[test]
fn every_operation_of_a_mix_can_be_measured() {
    for built_in in library().iter().filter(|built_in| !built_in.name.starts_with("exec")) {
        let mut scenario = parse(built_in.name, built_in.text).unwrap();
        // A staged sale measures no latency at all.
        if scenario.is_staged() {
            scenario.faults.clear();
        }
        for (operation, _) in scenario.load.workload_settings().weights().into_iter().filter(|(_, weight)| *weight > 0) {
            let operation = if operation == "watch" && scenario.load.workload == Workload::Shop { "board" } else { operation };
            scenario.clone().abort_if(&format!("{operation}.response.p99>1s")).unwrap();
        }
    }
}
