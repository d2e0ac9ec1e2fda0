//! The life of a run, from its first process to its last event.

use ticketcd_client::record::{DriverQueue, Recorder, Sink};
use ticketcd_history::event::{Ended, Event, Invalid};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_history::io_reason;
use ticketcd_history::run_info::WorkloadKind;
use tokio_util::sync::CancellationToken;

use super::capacity::{self, Outcomes};
use super::context::{start_drivers, start_testbed};
use super::disruptions::DisruptionWatch;
use super::phases::run_phases;
use super::plan::{RecordingPart, RunPlan};
use super::resources::Resources;
use super::visit::Visit;
use super::{RunError, generated, interrupt, readers};
use crate::live::{Progress, Sale};
use crate::scenario::Scenario;
use crate::tasks::{OwnThread, blocking, spawn};

/// Conducts a run, which `resources.interrupted` ends early. Whatever goes wrong on the way is recorded, and makes the run invalid.
pub(super) async fn conduct(plan: &RunPlan, resources: &Resources, watches_ctrl_c: bool) -> Result<(), RunError> {
    let (recorder, sink, links) = start_recording(plan.recording(), resources)?;
    let disruptions = DisruptionWatch::start(&sink, resources.interrupted.clone())?;
    let ctrl_c = if watches_ctrl_c { Some(watch_ctrl_c(resources)?) } else { None };
    let control = start_control_plane(resources).await?;
    let mut visit = Visit::begin(plan.visit(), resources);

    let record_ended = recorder.ended();
    let outcome = tokio::select! {
        outcome = run_on_testbed(plan, resources, &control, &sink, links, &mut visit) => outcome,
        () = record_ended.cancelled() => Err(InvalidReason::NotRecorded),
    };

    visit.end(&sink).await;
    drop(disruptions);
    record_end(resources, sink, outcome).await;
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

fn start_recording(plan: RecordingPart<'_>, resources: &Resources) -> Result<(Recorder, Sink, RecorderLinks), RunError> {
    let unrecordable = |error| RunError::Unrecordable { directory: plan.directory.to_owned(), error };
    let stop = resources.interrupted.child_token();
    let (step_judge, outcomes) = capacity::step_judge(plan.scenario);
    let mut readers = readers::readers(plan, resources, progress(plan, resources), &stop).map_err(unrecordable)?;
    readers.extend(step_judge);
    let (sink, queues, recorder) = Recorder::with_drivers(readers, plan.info.drivers.len()).map_err(unrecordable)?;
    // An existing cluster does not slow down with this machine.
    if resources.guard.is_none() {
        sink.stretch_by(plan.time_factor);
    }
    Ok((recorder, sink, RecorderLinks { queues, outcomes, stop }))
}

fn progress(plan: RecordingPart<'_>, resources: &Resources) -> Progress {
    let progress = if plan.is_alone { Progress::default() } else { Progress::of_one_of_many() };
    progress
        .verbose(plan.is_verbose)
        .selling(own_sale(plan, resources))
        .restoring(resources.prepared.snapshot().is_some())
        .beside_output(plan.has_program)
        .with_totals(plan.scenario, resources.audit_progress.clone())
}

/// The sale, if ticketcd's own buyers place the orders.
fn own_sale(plan: RecordingPart<'_>, resources: &Resources) -> Option<Sale> {
    let Scenario { load, dataset, .. } = plan.scenario;
    if plan.info.workload != WorkloadKind::Shop || !plan.has_own_buyers {
        return None;
    }
    let gate = if load.ends_sold_out || load.fans.is_some() { resources.gate.clone() } else { None };
    Some(Sale { buyers: load.buyers.into(), crowd: plan.info.crowd, tickets: dataset.tickets.map(u64::from), gate })
}

fn watch_ctrl_c(resources: &Resources) -> Result<tokio::task::AbortHandle, RunError> {
    let watching = interrupt::watch(resources.interrupted.clone(), "healing faults, stopping the load and checking what was recorded");
    watching.map_err(|error| RunError::Internal(format!("cannot watch for Ctrl-C: {}", io_reason(&error))))
}

/// Starts the thread of the members' supervisors, the link proxies, the status polls and the faults. Behind the load, Raft messages would be
/// delayed, a restarted member could not catch up, faults would outlast their schedule, and healthy members would seem not to respond.
async fn start_control_plane(resources: &Resources) -> Result<OwnThread, RunError> {
    let control = OwnThread::start("control-plane")
        .map_err(|error| RunError::NotCarriedOut(format!("cannot start a thread: {}", io_reason(&error))))?;
    control.host(async { drop(spawn(resources.threads.proxies.clone().follow())) }).await;
    Ok(control)
}

/// Starts the drivers and the testbed, runs the phases, and stops the testbed.
async fn run_on_testbed(
    plan: &RunPlan,
    resources: &Resources,
    control: &OwnThread,
    sink: &Sink,
    links: RecorderLinks,
    visit: &mut Visit<'_>,
) -> Result<(), InvalidReason> {
    let start = plan.start();
    let drivers = start_drivers(&start, resources, links.queues, sink).await?;
    let context = start_testbed(&start, resources, control, sink.clone(), drivers, links.stop).await?;
    let mut guarding = visit.protect(&context).await?;
    let phases = async {
        visit.claim_prefix(&context).await?;
        run_phases(plan, &context, links.outcomes).await
    };
    let mut outcome = tokio::select! {
        outcome = phases => outcome,
        // Nothing brings that member back, so no drain or audit would succeed.
        (member, container) = context.testbed.await_removed_container() => Err(resources.site.explain_removal(member, container)),
    };
    guarding.shutdown().await;
    let requests = if outcome.is_ok() { generated::plan(plan.generated(), &context) } else { None };
    let testbed = context.stop_observing().await;
    if let Some(requests) = requests {
        outcome = Box::pin(generated::send(&requests, &testbed, sink, &resources.interrupted)).await;
    }
    testbed.stop().await;
    outcome
}

/// Records why the run is invalid, if it is, and that it has ended. Dropping the last sink lets the recorder finish.
async fn record_end(resources: &Resources, sink: Sink, outcome: Result<(), InvalidReason>) {
    for reason in resources.site.invalid_reasons(outcome.err()).await {
        sink.record(Event::Invalid(Invalid { at: sink.now(), reason })).await;
    }
    let stopped = resources.guard.as_ref().and_then(|guard| guard.stopped()).or_else(|| resources.shortened.reason());
    sink.record(Event::Ended(Ended { at: sink.now(), interrupted: resources.interrupted.is_cancelled(), stopped })).await;
}
