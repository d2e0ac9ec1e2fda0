//! A run from the first process to the last event: the record and the testbed around its phases, and the cleanup after them.

use ticketcd_base::terminal::note;
use ticketcd_client::etcd::Client;
use ticketcd_client::record::{Recorder, Sink};
use ticketcd_history::event::{Ended, Event, Invalid};
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::io_reason;
use ticketcd_shop::dataset;
use ticketcd_testbed::testbed::external::heal;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::context::{failed, start_drivers, start_testbed, target};
use super::control_plane::ControlPlane;
use super::phases::run_phases;
use super::quota_brake::{self, Stopped};
use super::setup::{LoadOrigin, RunError, Setup};
use super::{capacity, interrupt, readers};
use crate::live::Progress;
use crate::tasks::{blocking, spawn};

/// Conducts a run, which `interrupted` ends; without that it watches for Ctrl-C by itself. What goes wrong on the way is part of the
/// record: it makes the run invalid.
pub(super) async fn conduct(setup: &Setup, is_alone: bool, interrupted: Option<CancellationToken>) -> Result<(), RunError> {
    let unrecordable = |error| RunError::Unrecordable { directory: setup.directory.clone(), error };
    let watches_ctrl_c = interrupted.is_none();
    let progress = if is_alone { Progress::default() } else { Progress::of_one_of_many() };
    let progress = progress.restoring(setup.prepared.snapshot().is_some()).beside_output(matches!(setup.load, LoadOrigin::Program(_)));
    let interrupted = interrupted.unwrap_or_default();
    let stop = interrupted.child_token();
    let (steps, outcomes) = capacity::step_judge(&setup.options.scenario);
    let mut readers = readers::readers(setup, progress, &stop).map_err(unrecordable)?;
    readers.extend(steps);
    let (sink, queues, recorder) = Recorder::with_drivers(readers, setup.info.drivers.len()).map_err(unrecordable)?;
    let watch = || interrupt::watch(interrupted.clone(), "healing faults, stopping the load and checking what was recorded");
    let watching = watches_ctrl_c.then(watch).transpose();
    let watching = watching.map_err(|error| RunError::Internal(format!("cannot watch for Ctrl-C: {}", io_reason(&error))))?;

    let control =
        ControlPlane::start().map_err(|error| RunError::NotCarriedOut(format!("cannot start a thread: {}", io_reason(&error))))?;
    let stopped = Stopped::default();
    let registration = setup.prepared.register(&setup.info.run_tag, &setup.keys, &setup.directory);
    // Set before the first write to a cluster that outlives the run, so that the keys are removed however the run ends.
    let mut cleaners = None;
    // Everything between an empty directory and a stopped testbed.
    let running = async {
        let drivers = start_drivers(setup, queues, &sink).await?;
        let context = start_testbed(setup, &control, sink.clone(), drivers, stop.clone()).await?;
        cleaners = setup.prepared.removes_keys().then(|| context.direct.clone());
        if let Some(in_pod) = setup.in_pod.as_ref().filter(|_| cleaners.is_some()) {
            in_pod.register_keys(&setup.keys).await.map_err(failed(RunStep::Start))?;
        }
        let brake = quota_brake::watch(setup.prepared.found().to_vec(), context.sampler.view(), stop, stopped.clone());
        let _brake = AbortOnDropHandle::new(spawn(brake));
        let outcome = tokio::select! {
            outcome = run_phases(&context, outcomes) => outcome,
            // Nothing brings it back: no drain or audit would succeed.
            (member, container) = context.testbed.await_removed_container() => Err(match setup.in_pod {
                Some(_) => InvalidReason::PodLost { role: member.name(), detail: "its supervisor cannot be reached".to_owned() },
                None => InvalidReason::ContainerRemoved { member, container },
            }),
        };
        context.stop().await;
        outcome
    };
    let record_ended = recorder.ended();
    let outcome = tokio::select! {
        outcome = running => outcome,
        () = record_ended.cancelled() => Err(InvalidReason::NotRecorded),
    };
    let is_clean = match cleaners {
        Some(clients) => remove_keys(setup, clients).await,
        None => true,
    };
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
    let stopped = stopped.get().cloned();
    sink.record(Event::Ended(Ended { at: sink.now(), interrupted: interrupted.is_cancelled(), stopped })).await;
    drop(sink);
    control.stop().await;
    let recorded = blocking(|| recorder.finish()).await;
    if let Some(watching) = watching {
        watching.abort();
    }
    recorded?.map_err(|error| RunError::NotCarriedOut(error.to_string()))
}

/// Removes what the run has written to a cluster that outlives it. Everything is recorded by then. Returns whether that succeeded.
async fn remove_keys(setup: &Setup, clients: Vec<Client>) -> bool {
    let keys = &setup.keys;
    let removed = dataset::clean(keys, &target(clients, Sink::discarding(), CancellationToken::new()), |_| {}).await;
    match (&removed, &setup.in_pod) {
        (Ok(_), None) => {}
        (Ok(_), Some(in_pod)) => in_pod.unregister_keys().await,
        (Err(error), in_pod) => {
            tracing::warn!("the keys of the run are still in the cluster: {error}");
            // A pod's addresses and files are of no use to the user, whose own command prints what to do.
            if let Some(command) = setup.prepared.clean_command(keys).filter(|_| in_pod.is_none()) {
                note(format_args!("Remove them with:\n  {command}"));
            }
        }
    }
    removed.is_ok()
}
