//! A run from the first process to the last event: the testbed, the seed, the load while things break, the drain and the audit.

use std::io;
use std::sync::Arc;
use std::time::Duration;

use ticketcd_history::MemberIndex;
use ticketcd_history::event::{Ended, Event, Invalid, Phase};
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::io_reason;
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::snapshot::SnapshotStage;
use tokio::time::timeout;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::capacity::{self, Outcomes};
use super::context::{RunContext, failed, start_drivers, start_testbed};
use super::drain_and_audit::{OpenShop, drain_and_audit};
use super::quota_brake::{self, Stopped};
use super::setup::{RunError, Setup, blocking, purchase_date};
use super::{exec, interrupt, readers};
use crate::dataset::{self, Dataset, LoadOptions, Target};
use crate::etcd::{Client, RecordingClient};
use crate::fault::{Ends, Injector};
use crate::live::Progress;
use crate::load::workload::Workload;
use crate::load::{
    ApiWorkload, Housekeeping, KubernetesWorkload, KvWorkload, Load, OrderGenerator, ShopWorkload, Surroundings, WatchWorkload, balancer,
};
use crate::record::{Recorder, Sink};
use crate::scenario::types::{Arrivals, Workload as WorkloadSettings};
use crate::shop::{Shop, StrategyContext, Supervision};
use crate::testbed::external::heal;

/// How long one request may take that writes keys before the load, or removes them at the end.
pub(super) const SEED_TIMEOUT: Duration = Duration::from_secs(10);

/// How long a load that ends with its faults goes on after the recovery from the last: long enough for figures of the time after it.
pub(super) const CALM_AFTER_FAULTS: Duration = Duration::from_secs(2);

/// Conducts a run, which `interrupted` ends; without that it watches for Ctrl-C by itself. What goes wrong on the way is part of the
/// record: it makes the run invalid.
pub(super) async fn conduct(setup: &Setup, is_alone: bool, interrupted: Option<CancellationToken>) -> Result<(), RunError> {
    let unrecordable =
        |error: io::Error| RunError::NotCarriedOut(format!("cannot record in {}: {}", setup.directory.display(), io_reason(&error)));
    let watches_ctrl_c = interrupted.is_none();
    let progress = if is_alone { Progress::default() } else { Progress::of_one_of_many() };
    let progress = progress.restoring(setup.prepared.snapshot().is_some()).beside_output(setup.exec.is_some());
    let interrupted = interrupted.unwrap_or_default();
    let stop = interrupted.child_token();
    let (steps, outcomes) = capacity::judge(&setup.options.scenario);
    let mut readers = readers::readers(setup, progress, &stop).map_err(unrecordable)?;
    readers.extend(steps);
    let (sink, lanes, recorder) = Recorder::with_drivers(readers, setup.info.drivers.len()).map_err(unrecordable)?;
    let watch = || interrupt::watch(interrupted.clone(), "healing faults, stopping the load and checking what was recorded");
    let watching = watches_ctrl_c.then(watch).transpose();
    let watching = watching.map_err(|error| RunError::Internal(format!("cannot watch for Ctrl-C: {}", io_reason(&error))))?;

    let stopped = Stopped::default();
    // Everything between an empty directory and a stopped testbed.
    let running = async {
        let registration = setup.prepared.register(&setup.info.run_tag, &setup.keys, &setup.directory);
        let drivers = start_drivers(setup, lanes, &sink).await?;
        let context = start_testbed(setup, sink.clone(), drivers, stop.clone()).await?;
        let brake = quota_brake::watch(setup.prepared.found().to_vec(), context.sampler.view(), stop, stopped.clone());
        let _brake = AbortOnDropHandle::new(tokio::spawn(brake));
        let outcome = tokio::select! {
            outcome = go_through(&context, outcomes) => outcome,
            // Nothing brings it back: no drain or audit would succeed.
            (member, container) = context.testbed.await_removed_container() => Err(match setup.in_pod {
                Some(_) => InvalidReason::PodLost { role: member.name(), detail: "its supervisor cannot be reached".to_owned() },
                None => InvalidReason::ContainerRemoved { member, container },
            }),
        };
        let clients = context.direct.clone();
        context.stop().await;
        let is_clean = !setup.prepared.removes_keys() || remove_keys(setup, clients).await;
        if let Some(registration) = registration.filter(|_| is_clean && !setup.directory.join(heal::FILE).exists()) {
            registration.remove();
        }
        outcome
    };
    let record_ended = recorder.ended();
    let outcome = tokio::select! {
        outcome = running => outcome,
        () = record_ended.cancelled() => Err(InvalidReason::NotRecorded),
    };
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
    let recorded = blocking(|| recorder.finish()).await;
    if let Some(watching) = watching {
        watching.abort();
    }
    recorded?.map_err(|error| RunError::NotCarriedOut(error.to_string()))
}

/// The phases of a run, from the seed to the audit.
async fn go_through(context: &RunContext<'_>, outcomes: Outcomes) -> Result<(), InvalidReason> {
    if let Some(program) = &context.setup.exec {
        return exec::go_through(context, program).await;
    }
    let (seed, keys) = (context.setup.options.seed, context.setup.keys.clone());
    context.read_snapshot(SnapshotStage::Before).await.map_err(failed(RunStep::ReadSnapshot))?;
    context.enter(Phase::Seed).await;
    let workload: Box<dyn Workload> = match &context.scenario.load.workload {
        WorkloadSettings::Shop => return drain_and_audit(context, sell(context, outcomes).await?.as_ref()).await,
        WorkloadSettings::Kv(settings) => {
            let workload = KvWorkload::new(settings, seed, keys);
            workload.prepare(context.caller(SEED_TIMEOUT)).await.map_err(failed(RunStep::Seed))?;
            Box::new(workload)
        }
        WorkloadSettings::Kubernetes(settings) => {
            let watches = context.watches.clone();
            let workload = KubernetesWorkload::new(settings, context.scenario.load.buyers, seed, keys, watches);
            workload.prepare(context.caller(SEED_TIMEOUT), &context.setup.info.etcd).await.map_err(failed(RunStep::Seed))?;
            Box::new(workload)
        }
        WorkloadSettings::Api(settings) => {
            let surroundings = Surroundings {
                owns_key_space: context.testbed.capabilities().owns_key_space,
                compacts: !context.scenario.load.housekeeping.compact_every.0.is_zero(),
                progress: context.collectors.collector_progress(),
                watches: context.watches.clone(),
            };
            let workload = ApiWorkload::new(settings, seed, &keys, surroundings);
            workload.prepare(context.caller(SEED_TIMEOUT)).await.map_err(failed(RunStep::Seed))?;
            Box::new(workload)
        }
    };
    drive(context, workload, &context.connect().await?, outcomes).await?;
    drain_and_audit(context, None).await
}

/// Writes the dataset and verifies it. Returns it, unless the run was stopped meanwhile.
pub(super) async fn write_dataset(context: &RunContext<'_>) -> Result<Option<Dataset>, InvalidReason> {
    let setup = context.setup;
    let dataset = Dataset::generate(&context.scenario.dataset, setup.options.seed, &setup.keys).map_err(failed(RunStep::Seed))?;
    if let Some(page) = &setup.options.page {
        page.sells(&dataset.catalogue);
    }
    let target = target(context.direct.clone(), context.sink.clone(), context.stop.clone());
    let seeded = async {
        dataset::load(&dataset, &target, LoadOptions::default(), |_| {}).await?;
        dataset::verify(&dataset, &target, |_| {}).await
    };
    match seeded.await {
        // What was written when the run was stopped is no shop to sell in.
        _ if context.stop.is_cancelled() => return Ok(None),
        seeded => seeded.map_err(failed(RunStep::Seed))?,
    };
    Ok(Some(dataset))
}

/// Writes the dataset and sells, until the time is over or the run is stopped. When it returns, no buyer is left and
/// every fault is healed. Returns the shop, unless the run was stopped before there was one.
async fn sell(context: &RunContext<'_>, outcomes: Outcomes) -> Result<Option<OpenShop>, InvalidReason> {
    let (setup, scenario) = (context.setup, context.scenario);
    let Some(dataset) = write_dataset(context).await? else { return Ok(None) };
    let clients = context.connect().await?;
    let log = RunDir::new(&setup.directory).script_log();
    let supervision = Supervision { supervisor: &setup.supervisor, log: &log };
    let shop = Shop {
        keys: setup.keys.clone(),
        run_tag: setup.info.run_tag.as_str().into(),
        date: purchase_date().into(),
        strategy: scenario.load.strategy.start(&StrategyContext { buyers: scenario.load.buyers, supervision: Some(supervision) }),
    };
    let opened = OpenShop { events: dataset.catalogue.events.iter().map(|event| event.id.clone()).collect(), shop: shop.clone() };
    let mut caller = context.caller(SEED_TIMEOUT);
    shop.prepare(&mut caller, &opened.events).await.map_err(failed(RunStep::PrepareStock))?;
    caller.close().await;
    let over = context.stop.child_token();
    let caller = RecordingClient::new(clients.clone(), MemberIndex(0), scenario.load.timeout.0, context.sink.clone());
    let caller = caller.through(balancer(&scenario.load, &clients));
    let (sweeper, until) = (shop.clone(), over.clone());
    let sweeping = AbortOnDropHandle::new(tokio::spawn(async move { sweeper.sweep_expired(caller, until).await }));
    let watches = context.watches.clone().map(|watches| WatchWorkload::new(watches, &scenario.load.housekeeping));
    let workload = ShopWorkload::new(scenario, setup.options.seed, shop, OrderGenerator::of(scenario, &dataset.catalogue), watches);
    drive(context, Box::new(workload), &clients, outcomes).await?;
    over.cancel();
    sweeping.await.map_err(failed(RunStep::Load))?;
    Ok(Some(opened))
}

/// The phases under load, the same for every workload: calibration, warm-up, and the counted load while things break. They last until the
/// time is over or the run is stopped. When it returns, no worker is left and every fault is healed.
async fn drive(context: &RunContext<'_>, workload: Box<dyn Workload>, clients: &[Client], outcomes: Outcomes) -> Result<(), InvalidReason> {
    let setup = context.setup;
    let settings = &context.scenario.load;
    let housekeeping = Housekeeping::new(&settings.housekeeping, clients, context.collectors.collector_progress(), &context.sink);
    let mut load = match &context.drivers {
        Some(drivers) => {
            // Each makes a workload of its own from the scenario.
            drivers.assign(context.assignment()?, context.collectors.collector_progress()).await.map_err(failed(RunStep::Connect))?;
            Load::of(settings, Arc::clone(drivers) as _, context.sink.clone())
        }
        None => Load::new(settings, setup.options.seed, workload, clients, context.sink.clone()),
    };
    let mut base_rate = 0.0;
    if load.needs_calibration() {
        context.enter(Phase::Calibration).await;
        let rate = load.calibrate(&context.stop).await.ok_or("no operation succeeded while the load was calibrated");
        base_rate = rate.map_err(failed(RunStep::Calibrate))?;
    }
    context.enter(Phase::WarmUp).await;
    load.drive(Phase::WarmUp, settings.warm_up.0, base_rate, &context.stop).await;
    context.enter(Phase::Steady).await;
    let steady_began = context.sink.now();
    let plan = &setup.plan;
    let over = context.stop.child_token();
    let load_over = CancellationToken::new();
    let ends = Ends { cancel: context.stop.clone(), load_over: load_over.clone() };
    let injector = Injector::new(setup.options.seed, &context.testbed, context.sampler.view(), &context.sink, steady_began, ends);
    let intervening = async {
        let Some(page) = &setup.options.page else { return };
        let members = u8::try_from(context.testbed.size()).unwrap_or(u8::MAX);
        let wishes = page.take_wishes(context.testbed.capabilities(), members);
        injector.intervene(u32::try_from(plan.faults.len()).unwrap_or(u32::MAX), wishes).await;
    };
    let breaking = async {
        injector.run(plan).await;
        if !plan.faults.is_empty() && !context.stop.is_cancelled() {
            context.enter(Phase::Recovery).await;
        }
        if settings.ends_with_faults {
            // Both are an end of the load.
            let _ = timeout(CALM_AFTER_FAULTS, context.stop.cancelled()).await;
            over.cancel();
        }
    };
    let ending = async {
        // Both ends are an end of the load.
        let _ = timeout(settings.duration.0, over.cancelled()).await;
        context.enter(Phase::LoadOver).await;
        load_over.cancel();
    };
    let worked = CancellationToken::new();
    let working = async {
        if let Arrivals::Search(search) = &settings.arrivals {
            capacity::search(&mut load, base_rate, search.step.0, outcomes, &load_over).await;
        } else {
            load.drive(Phase::Steady, settings.duration.0, base_rate, &over).await;
        }
        worked.cancel();
    };
    let keeping = async {
        tokio::join!(working, housekeeping.keep(&worked));
        if settings.arrivals.is_search() {
            over.cancel();
        }
    };
    tokio::join!(keeping, breaking, intervening, ending);
    load.close().await;
    Ok(())
}

/// Removes what the run has written to a cluster that outlives it. Everything is recorded by then. Returns whether that succeeded.
async fn remove_keys(setup: &Setup, clients: Vec<Client>) -> bool {
    let keys = &setup.keys;
    let removed = dataset::clean(keys, &target(clients, Sink::discarding(), CancellationToken::new()), |_| {}).await;
    if let Err(error) = &removed {
        let prefix = keys.prefix();
        tracing::warn!("the keys of the run are still there ({error}); remove them with `ticketcd dataset clean --prefix {prefix}`");
    }
    removed.is_ok()
}

fn target(clients: Vec<Client>, sink: Sink, stop: CancellationToken) -> Target {
    Target { clients, sink, timeout: SEED_TIMEOUT, retry_timeout: dataset::RETRY_TIMEOUT, stop }
}
