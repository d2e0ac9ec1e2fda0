//! Describes a run for `run.json`.

use std::fs;
use std::path::Path;

use ticketcd_client::record::clock::wall_time;
use ticketcd_history::driver::DriverInfo;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::run_info::{Detours, FORMAT_VERSION, Profile, RunInfo, TestbedInfo, WorkloadKind};
use ticketcd_model::Keyspace;
use ticketcd_testbed::testbed::Prepared;

use super::Draft;
use crate::run::directory::DirectoryError;
use crate::run::site::Site;
use crate::run::{RunError, host, outage_probe};
use crate::scenario::Scenario;
use crate::scenario::types::Strategy;

/// Describes a run that starts now, without its members. `scenario` is the draft's scenario with the times that the run really uses.
pub(super) fn describe(
    draft: &Draft,
    scenario: &Scenario,
    prepared: &Prepared,
    site: &Site,
    keys: &Keyspace,
    run_tag: String,
    scenario_sha256: String,
) -> RunInfo {
    let plan = draft.faults();
    let capabilities = prepared.capabilities();
    let in_pod = site.pod();
    let script = if let Strategy::Command(script) = &scenario.load.strategy { Some(script) } else { None };
    // After a downgrade, members may stop keeping lease checkpoints on disk.
    let keeps_release = !plan.faults.iter().any(|fault| fault.inject.kind().changes_release());
    let lease_checkpoints = if keeps_release { scenario.cluster.lease_checkpoints(&prepared.etcd().version) } else { None };
    let script_copies = match script {
        Some(script) if scenario.load.drivers.is_none() => Some(script.copies_for(scenario.load.clients())),
        // If there are drivers, each of them starts its own copies of the script.
        _ => None,
    };
    RunInfo {
        format_version: FORMAT_VERSION,
        scenario: scenario.name.clone(),
        scenario_sha256,
        seed: draft.options().seed,
        run_tag,
        prefix: keys.prefix().to_owned(),
        strategy: scenario.load.subject().into(),
        workload: WorkloadKind::named(scenario.load.workload.name()),
        has_outage_probe: outage_probe::is_needed(draft),
        layout: scenario.load.strategy.layout(),
        reservation_nanos: script.and_then(|script| script.reserves_for).map(|span| ticketcd_history::nanos(span.0)),
        script_copies,
        started: wall_time().to_rfc3339_opts(chrono::SecondsFormat::AutoSi, true),
        tool_version: env!("CARGO_PKG_VERSION").to_owned(),
        tool_profile: Some(Profile::CURRENT),
        etcd: prepared.etcd(),
        members: Vec::new(),
        left_out_members: prepared.left_out().to_vec(),
        testbed: TestbedInfo {
            owns_key_space: capabilities.owns_key_space,
            collects_from_first_revision: capabilities.collects_from_first_revision,
            restarts_for_audit: capabilities.restarts_for_audit,
            members_on_this_host: capabilities.members_on_this_host,
            records_every_compaction: capabilities.owns_key_space && !scenario.cluster.compacts_by_itself(),
            auto_compaction: scenario.cluster.retention(),
            lease_checkpoints,
            records_protocol: scenario.cluster.record_protocol,
            grew: scenario.cluster.grows,
            gateway: capabilities.gateway,
            restored: prepared.snapshot().map(|snapshot| snapshot.restored),
            peer_round_trip: scenario.cluster.round_trip_range(),
            detours: Detours {
                peers: in_pod.is_some() && (plan.shapes_peers() || scenario.cluster.has_peer_latency()),
                clients: in_pod.is_some() && plan.shapes_clients() && scenario.load.drivers.is_some(),
            },
        },
        host: host::describe(),
        crowd: scenario.load.fans.as_ref().map(|fans| fans.info(scenario.load.timeout.0)),
        expect: scenario.expect.clone(),
        drivers: DriverInfo::sharing(scenario.load.clients(), scenario.load.drivers.unwrap_or(0)),
        pods: in_pod.map(|in_pod| in_pod.pods.clone()).unwrap_or_default(),
        program: None,
        is_staged: scenario.is_staged(),
        skipped: draft.scenario().skipped.0.clone(),
    }
}

pub(in crate::run) fn write_info(directory: &Path, info: &RunInfo) -> Result<(), RunError> {
    let path = RunDir::new(directory).run_info();
    let text = serde_json::to_vec_pretty(info).map_err(|error| RunError::Internal(error.to_string()))?;
    fs::write(&path, text).map_err(|error| DirectoryError::Unwritable { path, error }.into())
}
