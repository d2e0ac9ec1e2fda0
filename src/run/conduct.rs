//! The life of a run, from its first process to its last event.

use ticketcd_client::record::{DriverQueue, Recorder, Sink};
use ticketcd_history::event::{Ended, Event, Invalid};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::io_reason;
use ticketcd_history::run_info::WorkloadKind;
use tokio_util::sync::CancellationToken;

use super::capacity::{self, Outcomes};
use super::context::{start_drivers, start_testbed};
use super::control_plane::ControlPlane;
use super::disruptions::DisruptionWatch;
use super::phases::run_phases;
use super::setup::{LoadOrigin, RunError, Setup};
use super::visit::Visit;
use super::{generated, interrupt, readers};
use crate::live::{Progress, Sale};
use crate::scenario::Scenario;
use crate::tasks::{blocking, spawn};

/// Conducts a run, which `setup.interrupted` ends early. Whatever goes wrong on the way is recorded, and makes the run invalid.
pub(super) async fn conduct(setup: &Setup, is_alone: bool, watches_ctrl_c: bool) -> Result<(), RunError> {
    let (recorder, sink, links) = start_recording(setup, is_alone)?;
    let disruptions = DisruptionWatch::start(&sink, setup.interrupted.clone())?;
    let ctrl_c = if watches_ctrl_c { Some(watch_ctrl_c(setup)?) } else { None };
    let control = start_control_plane(setup).await?;
    let mut visit = Visit::begin(setup, is_alone);

    let record_ended = recorder.ended();
    let outcome = tokio::select! {
        outcome = run_on_testbed(setup, &control, &sink, links, &mut visit) => outcome,
        () = record_ended.cancelled() => Err(InvalidReason::NotRecorded),
    };

    visit.end(&sink).await;
    drop(disruptions);
    record_end(setup, sink, outcome).await;
    control.stop().await;
    let recorded = blocking(|| recorder.finish()).await;
    if let Some(ctrl_c) = ctrl_c {
        ctrl_c.abort();
    }
    recorded?.map_err(|error| RunError::NotCarriedOut(error.to_string()))
}

/// What connects the load to the recorder, apart from the sink.
struct RecorderLinks {
    /// One queue for the events of each driver.
    queues: Vec<DriverQueue>,
    /// How the steps of a capacity search went, as judged from the record.
    outcomes: Outcomes,
    /// Ends the load early: on Ctrl-C, or when a reader of the record asks for that.
    stop: CancellationToken,
}

fn start_recording(setup: &Setup, is_alone: bool) -> Result<(Recorder, Sink, RecorderLinks), RunError> {
    let unrecordable = |error| RunError::Unrecordable { directory: setup.directory.clone(), error };
    let stop = setup.interrupted.child_token();
    let (step_judge, outcomes) = capacity::step_judge(&setup.options.scenario);
    let mut readers = readers::readers(setup, progress(setup, is_alone), &stop).map_err(unrecordable)?;
    readers.extend(step_judge);
    let (sink, queues, recorder) = Recorder::with_drivers(readers, setup.info.drivers.len()).map_err(unrecordable)?;
    // An existing cluster does not slow down with this machine.
    if setup.guard.is_none() {
        sink.stretch_by(setup.time_factor);
    }
    Ok((recorder, sink, RecorderLinks { queues, outcomes, stop }))
}

fn progress(setup: &Setup, is_alone: bool) -> Progress {
    let progress = if is_alone { Progress::default() } else { Progress::of_one_of_many() };
    progress
        .verbose(setup.options.is_verbose)
        .selling(own_sale(setup))
        .restoring(setup.prepared.snapshot().is_some())
        .beside_output(matches!(setup.load, LoadOrigin::Program(_)))
        .with_totals(&setup.options.scenario, setup.audit_progress.clone())
}

/// The sale, if ticketcd's own buyers place the orders.
fn own_sale(setup: &Setup) -> Option<Sale> {
    let Scenario { load, dataset, .. } = &setup.options.scenario;
    let has_own_buyers = !matches!(setup.load, LoadOrigin::Program(_)) && setup.options.classroom.is_none();
    if setup.info.workload != WorkloadKind::Shop || !has_own_buyers {
        return None;
    }
    let gate = if load.ends_sold_out { setup.gate.clone() } else { None };
    Some(Sale { buyers: load.buyers.into(), tickets: dataset.tickets.map(u64::from), gate })
}

fn watch_ctrl_c(setup: &Setup) -> Result<tokio::task::AbortHandle, RunError> {
    let watching = interrupt::watch(setup.interrupted.clone(), "healing faults, stopping the load and checking what was recorded");
    watching.map_err(|error| RunError::Internal(format!("cannot watch for Ctrl-C: {}", io_reason(&error))))
}

async fn start_control_plane(setup: &Setup) -> Result<ControlPlane, RunError> {
    let control =
        ControlPlane::start().map_err(|error| RunError::NotCarriedOut(format!("cannot start a thread: {}", io_reason(&error))))?;
    control.host(async { drop(spawn(setup.threads.proxies.clone().follow())) }).await;
    Ok(control)
}

/// Starts the drivers and the testbed, runs the phases, and stops the testbed.
async fn run_on_testbed(
    setup: &Setup,
    control: &ControlPlane,
    sink: &Sink,
    links: RecorderLinks,
    visit: &mut Visit<'_>,
) -> Result<(), InvalidReason> {
    let drivers = start_drivers(setup, links.queues, sink).await?;
    let context = start_testbed(setup, control, sink.clone(), drivers, links.stop).await?;
    let mut guarding = visit.protect(&context).await?;
    let phases = async {
        if let Some(guard) = &setup.guard {
            guard.claim_prefix(&context).await?;
        }
        run_phases(&context, links.outcomes).await
    };
    let mut outcome = tokio::select! {
        outcome = phases => outcome,
        // Nothing brings that member back, so no drain or audit would succeed.
        (member, container) = context.testbed.await_removed_container() => Err(setup.site.explain_removal(member, container)),
    };
    guarding.shutdown().await;
    let generated = if outcome.is_ok() { generated::plan(&context) } else { None };
    let testbed = context.stop_observing().await;
    if let Some(plan) = generated {
        outcome = Box::pin(generated::send(&plan, &testbed, sink, &setup.interrupted)).await;
    }
    testbed.stop().await;
    outcome
}

/// Records why the run is invalid, if it is, and that it has ended. Dropping the last sink lets the recorder finish.
async fn record_end(setup: &Setup, sink: Sink, outcome: Result<(), InvalidReason>) {
    for reason in setup.site.invalid_reasons(outcome.err()).await {
        sink.record(Event::Invalid(Invalid { at: sink.now(), reason })).await;
    }
    let stopped = setup.guard.as_ref().and_then(|guard| guard.stopped()).or_else(|| setup.shortened.reason());
    sink.record(Event::Ended(Ended { at: sink.now(), interrupted: setup.interrupted.is_cancelled(), stopped })).await;
}
