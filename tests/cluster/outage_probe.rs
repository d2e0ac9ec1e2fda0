//! The probe measures etcd's outages on a real cluster, whatever the load's clients are waiting for.

use ticketcd_history::event::Event;
use ticketcd_history::outage_probe::OutageProbe;
use ticketcd_history::reader::HistoryReader;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::RunResult;

use crate::support::{Until, ticketcd};

/// Runs puts from one client that stays with m1 and waits long for a response.
fn run(settings: &[&str], until: Until) -> (RunResult, Vec<OutageProbe>) {
    let directory = tempfile::tempdir().unwrap();
    let out = directory.path().join("run");
    let common = ["load.buyers=1", "load.workload.kv.only=put", "load.timeout=20s", "load.warm_up=0s", "cluster.leader=m1"];
    ticketcd(&["run", "kv", "--seed", "1", "--out"]).arg(&out).until(until).set(&common).set(settings).run().expect_code(0);
    let run = RunDir::new(&out);
    let result = serde_json::from_slice(&std::fs::read(run.result()).unwrap()).unwrap();
    let probe = |event| if let Event::OutageProbe(probe) = event { Some(probe) } else { None };
    (result, HistoryReader::open(&run.history()).unwrap().map(Result::unwrap).filter_map(probe).collect())
}

#[test]
fn the_outage_ends_with_the_election_although_the_only_client_still_waits_for_the_old_leader() {
    let pause = r#"fault=[{at="500ms",inject.pause={target="leader",for="7s"}}]"#;
    let (result, probes) = run(&[pause], Until::FaultsAreOver { operations: 10 });
    let cost = result.faults[0].availability.as_ref().unwrap();
    let leaderless = cost.leader_outage.unwrap().seconds;
    for outage in [cost.write_outage.unwrap(), cost.read_outage.unwrap()] {
        // The margin allows for a busy machine. Without the probe, the outage would last as long as the pause.
        assert!(outage.seconds > 0.5 && (outage.seconds - leaderless).abs() < 1.0, "{cost:?}");
        assert!(!outage.is_lower_bound && !outage.is_upper_bound, "{cost:?}");
    }
    assert!(probes.iter().any(|probe| probe.is_write && probe.succeeded));
}

#[test]
fn a_run_without_faults_has_no_probe() {
    let (result, probes) = run(&[], Until::Operations(50));
    assert!(probes.is_empty() && result.availability.unwrap().whole.write_outage.unwrap().is_upper_bound);
}
