//! A run from the first process to the last event: the record and the testbed around its phases, and the cleanup after them.

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::etcd::Client;
use ticketcd_client::record::{Recorder, Sink};
use ticketcd_history::event::{Ended, Event, Invalid};
use ticketcd_history::impact::Obstacle;
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::io_reason;
use ticketcd_report::summary;
use ticketcd_testbed::testbed::external::heal;
use tokio::task::JoinSet;

use super::context::{failed, start_drivers, start_testbed};
use super::control_plane::ControlPlane;
use super::guard::Guard;
use super::phases::run_phases;
use super::setup::{LoadOrigin, RunError, Setup};
use super::{capacity, interrupt, readers};
use crate::live::Progress;
use crate::tasks::{blocking, spawn};

/// Conducts a run, which `setup.interrupted` ends. What goes wrong on the way is part of the record: it makes the run invalid.
pub(super) async fn conduct(setup: &Setup, is_alone: bool, watches_ctrl_c: bool) -> Result<(), RunError> {
    let unrecordable = |error| RunError::Unrecordable { directory: setup.directory.clone(), error };
    let progress = if is_alone { Progress::default() } else { Progress::of_one_of_many() };
    let progress = progress.restoring(setup.prepared.snapshot().is_some()).beside_output(matches!(setup.load, LoadOrigin::Program(_)));
    let progress = progress.with_totals(&setup.options.scenario, setup.audit_progress.clone());
    let interrupted = &setup.interrupted;
    let stop = interrupted.child_token();
    let (steps, outcomes) = capacity::step_judge(&setup.options.scenario);
    let mut readers = readers::readers(setup, progress, &stop).map_err(unrecordable)?;
    readers.extend(steps);
    let (sink, queues, recorder) = Recorder::with_drivers(readers, setup.info.drivers.len()).map_err(unrecordable)?;
    sink.follow_interrupt(interrupted.clone());
    // The guard of an existing cluster needs frequent samples to brake in time.
    if setup.guard.is_none() {
        sink.stretch_by(setup.time_factor);
    }
    let watch = || interrupt::watch(interrupted.clone(), "healing faults, stopping the load and checking what was recorded");
    let watching = watches_ctrl_c.then(watch).transpose();
    let watching = watching.map_err(|error| RunError::Internal(format!("cannot watch for Ctrl-C: {}", io_reason(&error))))?;

    let control =
        ControlPlane::start().map_err(|error| RunError::NotCarriedOut(format!("cannot start a thread: {}", io_reason(&error))))?;
    control.host(async { drop(spawn(setup.threads.proxies.clone().follow())) }).await;
    let registration = setup.prepared.register(&setup.info.run_tag, &setup.keys, &setup.directory);
    // A pod's addresses and files are of no use to the user, whose own command prints what to do.
    let clean_command =
        setup.prepared.external().filter(|_| setup.in_pod.is_none()).and_then(|cluster| cluster.clean_command(setup.keys.prefix()));
    let farewell = clean_command.map(|command| {
        if is_alone {
            note(format_args!("If this run is killed, remove its keys and leases with:\n  {command}"));
        }
        interrupt::Farewell::new(format!("The run's keys and leases may still be in the cluster. Remove them with:\n  {command}"))
    });
    // Set before the first write to a cluster that outlives the run, so that the keys are removed however the run ends.
    let mut cleaners = None;
    // Everything between an empty directory and a stopped testbed.
    let running = async {
        let drivers = start_drivers(setup, queues, &sink).await?;
        let context = start_testbed(setup, &control, sink.clone(), drivers, stop).await?;
        cleaners = setup.guard.as_ref().map(|guard| (guard, context.direct.clone()));
        if let Some(in_pod) = setup.in_pod.as_ref().filter(|_| setup.prepared.removes_keys()) {
            in_pod.register_keys(&setup.keys).await.map_err(failed(RunStep::Start))?;
        }
        let mut guarding = match &setup.guard {
            Some(guard) => guard.begin(&context).await,
            None => JoinSet::new(),
        };
        let outcome = tokio::select! {
            outcome = run_phases(&context, outcomes) => outcome,
            // Nothing brings it back: no drain or audit would succeed.
            (member, container) = context.testbed.await_removed_container() => Err(match &setup.in_pod {
                Some(in_pod) => in_pod.unreachable(member.name()),
                None => InvalidReason::ContainerRemoved { member, container },
            }),
        };
        guarding.shutdown().await;
        context.stop().await;
        outcome
    };
    let record_ended = recorder.ended();
    let outcome = tokio::select! {
        outcome = running => outcome,
        () = record_ended.cancelled() => Err(InvalidReason::NotRecorded),
    };
    let is_clean = match cleaners {
        Some((guard, clients)) => clean_up(setup, guard, clients, &sink, is_alone).await,
        None => true,
    };
    drop(farewell);
    if let Some(registration) = registration.filter(|_| is_clean && !setup.directory.join(heal::FILE).exists()) {
        registration.remove();
    }
    let reasons = match &setup.in_pod {
        Some(in_pod) => in_pod.with_disruptions(outcome.err()).await,
        None => Vec::from_iter(outcome.err()),
    };
    for reason in reasons {
        sink.record(Event::Invalid(Invalid { at: sink.now(), reason })).await;
    }
    let stopped = setup.guard.as_ref().and_then(|guard| guard.stopped()).or_else(|| setup.shortened.reason());
    sink.record(Event::Ended(Ended { at: sink.now(), interrupted: interrupted.is_cancelled(), stopped })).await;
    drop(sink);
    control.stop().await;
    let recorded = blocking(|| recorder.finish()).await;
    if let Some(watching) = watching {
        watching.abort();
    }
    recorded?.map_err(|error| RunError::NotCarriedOut(error.to_string()))
}

/// Cleans up on a cluster that outlives the run, and records what is left. Returns whether all that the run had to remove is gone.
async fn clean_up(setup: &Setup, guard: &Guard, clients: Vec<Client>, sink: &Sink, is_alone: bool) -> bool {
    let impact = guard.clean_up(setup, clients, sink).await;
    let is_complete = matches!(impact.obstacle, None | Some(Obstacle::Kept));
    if let Some(in_pod) = setup.in_pod.as_ref().filter(|_| is_complete && setup.prepared.removes_keys()) {
        in_pod.unregister_keys().await;
    }
    // One run of many has no summary of its own, and neither has a run whose record failed.
    if !impact.is_clean() && (!is_alone || sink.is_closed()) {
        note(summary::remains(&impact, Screen::of_stderr()).trim_end());
    }
    sink.record(Event::Impact(Box::new(impact))).await;
    is_complete
}
