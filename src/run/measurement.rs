//! The measurement window: the load runs while the faults are injected, until it has done what the plan asks for.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use ticketcd_client::etcd::Client;
use ticketcd_history::Nanos;
use ticketcd_history::event::{Event, Invalid, Phase};
use ticketcd_history::invalid::InvalidReason;
use ticketcd_load::{Housekeeping, LoadGenerator};
use ticketcd_report::numbers::count;
use ticketcd_testbed::fault::{Ends, Injector, RunServices};
use tokio::time::{sleep, sleep_until};
use tokio_util::sync::CancellationToken;

use super::context::RunContext;
use super::drain_and_audit::OpenShop;
use super::load_source::LoadSource;
use super::plan::MeasurementPart;
use super::steady_state::SteadyStateWatch;

/// How often to check whether an extended load has completed enough operations.
const COUNT_INTERVAL: Duration = Duration::from_millis(100);

/// How often to check whether a load has reached its total. The wait counts towards the measurement window, so it is short.
const TOTAL_INTERVAL: Duration = Duration::from_millis(1);

/// How long a load goes on after the sell-out, so that the last buyers get their responses and some orders come too late.
const AFTER_SELL_OUT: Duration = Duration::from_millis(250);

/// Runs a load while faults are injected. When this returns, every fault is healed and the load source is closed.
pub(super) async fn run_load(
    plan: MeasurementPart<'_>,
    context: &RunContext<'_>,
    clients: &[Client],
    mut source: Box<dyn LoadSource + '_>,
) -> Result<Option<OpenShop>, InvalidReason> {
    let settings = plan.load;
    let testbed = Arc::clone(&context.testbed);
    let housekeeping = Housekeeping::new(&settings.housekeeping, clients, context.collectors.collector_progress(), &context.sink)
        .with_extra_time(move || testbed.loading_time());
    let began = source.measurement_began();
    let load_over = CancellationToken::new();
    let ends = Ends { cancel: context.stop.clone(), load_over: load_over.clone(), shortened: context.resources.shortened.token.clone() };
    let services = RunServices {
        instances: source.instances(),
        maintainer: Some(context.maintainer(plan.cluster)),
        keys: plan.keys.clone(),
        cluster: plan.cluster.clone(),
        gate: context.resources.gate.clone(),
    };
    let injector = Injector::with_services(plan.seed, &context.testbed, context.sampler.view(), &context.sink, began, ends, services);
    // Cancelled when the load has run as long as planned. It may still be extended.
    let time_up = load_over.child_token();
    let sale_over = time_up.child_token();
    let faults = inject_faults(plan, context, injector, source.may_end_early(), source.calm_after_faults(), &sale_over, &time_up);
    let ending = end_load(plan, context, began, source.generator(), &sale_over, &time_up, &load_over);
    let generating = async {
        source.generate(&load_over).await;
        load_over.cancel();
    };
    tokio::join!(ending, context.control.host(faults), housekeeping.run_until(&load_over), generating);
    context.begin_roll_call();
    if let Some(guard) = &context.resources.guard {
        guard.end_load();
    }
    source.close().await
}

/// Ends the load when its time is up and it has completed enough operations, or when the run is stopped, and records the end.
async fn end_load(
    plan: MeasurementPart<'_>,
    context: &RunContext<'_>,
    began: Nanos,
    generator: Option<Arc<dyn LoadGenerator>>,
    sale_over: &CancellationToken,
    time_up: &CancellationToken,
    load_over: &CancellationToken,
) {
    let settings = plan.load;
    let responded = || generator.as_ref().map(|generator| generator.counts().responded);
    let in_warm_up = responded().unwrap_or_default();
    let too_few_operations = |minimum: Option<u64>| {
        let completed = responded()? - in_warm_up;
        let minimum = minimum?;
        if completed < minimum { Some(InvalidReason::TooFewOperations { completed, minimum }) } else { None }
    };
    let ended = async {
        let deadline = context.sink.instant(began) + settings.duration.0;
        let planned_end = async {
            match generator.as_deref().zip(settings.operations()) {
                Some((generator, total)) => await_total(generator, total.into(), deadline).await,
                None => {
                    time_up.run_until_cancelled(sleep_until(deadline.into())).await;
                }
            }
        };
        tokio::select! {
            () = planned_end => {}
            () = await_sell_out(plan, context, sale_over, time_up) => {}
            () = await_loss_of_drivers(context) => return,
        }
        let extension_began = Instant::now();
        let is_unsettled = || context.resources.steady_state.as_ref().is_some_and(SteadyStateWatch::is_pending);
        while (too_few_operations(settings.minimum_operations()).is_some() || is_unsettled())
            && extension_began.elapsed() < plan.extension_max
            && !load_over.is_cancelled()
        {
            sleep(COUNT_INTERVAL).await;
        }
    };
    let minimum = match context.stop.run_until_cancelled(ended).await {
        Some(()) => settings.minimum_operations(),
        None if context.is_hurried() && context.resources.guard.as_ref().is_none_or(|guard| guard.stopped().is_none()) => None,
        // Even an open-loop load can have too few operations if the run has shortened it.
        None => settings.operations_min.map(u64::from),
    };
    if let Some(reason) = too_few_operations(minimum) {
        context.sink.record(Event::Invalid(Invalid { at: context.sink.now(), reason })).await;
    }
    context.enter(Phase::LoadOver).await;
    load_over.cancel();
}

/// Waits until shortly after everything is sold. Never returns if the load is not meant to end at the sell-out.
async fn await_sell_out(plan: MeasurementPart<'_>, context: &RunContext<'_>, sale_over: &CancellationToken, time_up: &CancellationToken) {
    if !plan.load.ends_sold_out {
        return std::future::pending().await;
    }
    let Some(gate) = &context.resources.gate else { return std::future::pending().await };
    gate.sold_out().await;
    sleep(context.sink.stretched(AFTER_SELL_OUT)).await;
    if plan.awaits_recovery_after_sale {
        sale_over.cancel();
        time_up.cancelled().await;
    }
}

/// Waits until all drivers are lost. Never returns if the run has no drivers.
async fn await_loss_of_drivers(context: &RunContext<'_>) {
    let Some(drivers) = &context.drivers else { return std::future::pending().await };
    drivers.all_gone().await;
}

/// Waits until `total` more operations have ended or were shed, but not beyond the deadline. Call it before the first one is due.
async fn await_total(generator: &dyn LoadGenerator, total: u64, deadline: Instant) {
    let before = generator.counts();
    let done = || {
        let counts = generator.counts() - before;
        counts.ended + counts.shed
    };
    while done() < total {
        if generator.has_lost_workers() {
            return tracing::warn!("a driver was lost, so the load ends after {} of {} operations", count(done()), count(total));
        }
        if Instant::now() >= deadline {
            if (generator.counts() - before).offered < total {
                tracing::warn!("the load's time was up after {} of {} operations; raise --duration", count(done()), count(total));
            }
            return;
        }
        sleep(TOTAL_INTERVAL).await;
    }
}

/// Injects the faults of the plan, and those that the user requests on the live page.
async fn inject_faults(
    plan: MeasurementPart<'_>,
    context: &RunContext<'_>,
    injector: Arc<Injector>,
    load_may_end_early: bool,
    calm: Duration,
    sale_over: &CancellationToken,
    time_up: &CancellationToken,
) {
    let faults = plan.faults;
    let planned = async {
        let repetitions = if load_may_end_early { injector.run_until(faults, sale_over).await } else { injector.run(faults).await };
        context.is_unrecovered.store(injector.has_given_up(), Ordering::Relaxed);
        if !faults.faults.is_empty() && !time_up.is_cancelled() && !context.stop.is_cancelled() {
            context.enter(Phase::Recovery).await;
        }
        if plan.load.ends_with_faults {
            time_up.run_until_cancelled(sleep(calm)).await;
            time_up.cancel();
        } else if plan.awaits_recovery_after_sale {
            time_up.run_until_cancelled(sleep(calm)).await;
            sale_over.cancelled().await;
            time_up.cancel();
        }
        repetitions.finish().await;
    };
    let first_added = u32::try_from(faults.faults.len()).unwrap_or(u32::MAX);
    let requested = async {
        let Some(page) = &context.resources.page else { return };
        let members = u8::try_from(context.testbed.size()).unwrap_or(u8::MAX);
        let interventions = page.interventions(context.testbed.capabilities(), members);
        injector.intervene(first_added, interventions).await;
    };
    tokio::join!(planned, requested);
}
