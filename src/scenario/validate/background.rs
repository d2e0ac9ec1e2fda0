//! The background clients.

use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::span_or_none;
use ticketcd_history::store::Feature;
use ticketcd_load::table::Workload;

use super::super::Scenario;
use super::load::workload_settings;
use super::{Checked, Problem, between};

const WORKLOAD: &str = "load.background.workload";

pub(super) fn background(Scenario { load, cluster, .. }: &Scenario) -> Checked {
    between("load.background.clients", load.background.clients, 0, limits::BUYERS_MAX)?;
    span_or_none("load.background.think", load.background.think, limits::SPAN_MAX)?;
    let Some(background) = load.background_load() else { return Ok(()) };
    let unwanted = |message: &str| Err(Problem::new("load.background", message).help("set load.background.clients = 0"));
    // Two other workloads could write the same keys and values, and the checks could then not tell whose write they see.
    if load.workload != Workload::Shop {
        return unwanted("background clients can run only beside the ticket shop");
    }
    if cluster.exists() {
        return unwanted("background clients need a cluster that ticketcd starts, because nothing would limit what they write");
    }
    if background.workload == Workload::Shop {
        return Err(Problem::new(WORKLOAD, "the background clients cannot run a second shop").help("use `api`, `kv` or `kubernetes`"));
    }
    workload_settings(WORKLOAD, &background, cluster)?;
    let settings = background.workload_settings();
    if settings.manages_users() || settings.needs().contains(&Feature::Locks) {
        let problem =
            Problem::new(WORKLOAD, "background clients cannot take locks or change users, which would get mixed up with the shop's");
        return Err(problem.help("use `api`, `kv` or `kubernetes`"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use crate::scenario::{load, parse};

    #[test]
    fn background_clients_are_refused_where_they_cannot_be_kept_apart() {
        let with = |setting: &str| parse("mine", &format!("name = 'mine'\nload.background.clients = 2\n{setting}"));
        with("").unwrap();
        with("load.background.workload.kv = {}").unwrap();
        with("load.background.workload.api = {}").unwrap();
        for (setting, complaint) in [
            ("load.workload.kv = {}", "only beside the ticket shop"),
            ("load.background.workload = 'shop'", "a second shop"),
            ("load.background.workload.api = { watch = 0, keys = 1 }", "load.background.workload.api.keys"),
            ("load.background.workload.coordination = {}", "cannot take locks"),
            ("load.background.workload.auth = {}", "or change users"),
            ("cluster = { backend = 'external', members = 1, external.endpoints = ['127.0.0.1:1'] }", "a cluster that ticketcd starts"),
        ] {
            let error = with(setting).unwrap_err().to_string();
            assert!(error.contains(complaint), "{setting}: {error}");
        }
    }

    #[test]
    fn a_built_in_scenario_leaves_its_background_clients_out_on_an_existing_cluster_and_says_so() {
        assert!(load("hard-concert", &[]).unwrap().load.background_load().is_some());
        let existing =
            ["cluster.backend=external", "cluster.members=1", "cluster.external.endpoints=['127.0.0.1:1']", "fault=[]"].map(str::to_owned);
        let scenario = load("hard-concert", &existing).unwrap();
        assert!(scenario.load.background_load().is_none());
        assert!(scenario.skipped.0.iter().any(|skipped| skipped.name == "the background clients"));
    }
}
