//! The load source that runs the scenario's workload, either on the workers of this process or on drivers.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ticketcd_base::settings::types::Arrivals;
use ticketcd_client::etcd::{Client, RecordingClient};
use ticketcd_history::event::Phase;
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::run_dir::RunDir;
use ticketcd_history::{MemberIndex, Nanos};
use ticketcd_load::settings::Load as LoadSettings;
use ticketcd_load::workload::{ActiveWorkload, SeedError, Started, WorkloadContext, WorkloadPlan};
use ticketcd_load::{BackgroundClients, BoxOffice, LastCall, Load, LoadGenerator, Share, ShopWorkload, Workers, balancer};
use ticketcd_shop::dataset::Catalogue;
use ticketcd_shop::shop::{Shop, Supervision};
use ticketcd_testbed::fault::Instances;
use ticketcd_testbed::testbed::Route;
use tokio_util::sync::CancellationToken;
use tokio_util::task::AbortOnDropHandle;

use super::capacity::{self, Outcomes};
use super::context::{RunContext, failed, unless_stopped};
use super::drain_and_audit::OpenShop;
use super::load_source::LoadSource;
use super::plan::WorkloadPart;
use super::sale::Buyers;
use super::stamps::purchase_date;
use crate::drivers::Assignment;
use crate::tasks::spawn;

/// How long queued orders are still served after the load.
const QUEUE_GRACE: Duration = Duration::from_secs(2);

pub(super) struct WorkloadLoad<'run> {
    settings: &'run LoadSettings,
    load: Load,
    background: Option<BackgroundClients>,
    extension_max: Duration,
    /// The calibrated rate in operations per second. A rate that is given as a percentage refers to it.
    base_rate: f64,
    /// The outcomes of the steps of a capacity search.
    outcomes: Outcomes,
    measurement_began: Nanos,
    sale: Option<RunningShop>,
    /// The orders that follow the load of a script that reserves, and their client.
    last_call: Option<(Arc<LastCall>, RecordingClient)>,
    stop: CancellationToken,
    /// Cancelled when the teacher ends the class's current round.
    round_ended: Option<CancellationToken>,
}

/// A shop under load, and the task that releases its expired reservations.
struct RunningShop {
    shop: OpenShop,
    buyers: Arc<Buyers>,
    sweeper: AbortOnDropHandle<()>,
    over: CancellationToken,
}

impl<'run> WorkloadLoad<'run> {
    /// Seeds the workload, calibrates the load and warms it up. `None` if the run is stopped before the keys are written.
    pub(super) async fn start(
        plan: WorkloadPart<'run>,
        context: &RunContext<'_>,
        clients: &[Client],
        outcomes: Outcomes,
    ) -> Result<Option<Self>, InvalidReason> {
        context.enter(Phase::Seed).await;
        let Some(workload) = unless_stopped(seed(plan, context, plan.load).await)? else { return Ok(None) };
        Self::warm_up(plan, context, workload, clients, outcomes).await
    }

    /// Like `start`, but for a workload that has already been seeded.
    pub(super) async fn warm_up(
        plan: WorkloadPart<'run>,
        context: &RunContext<'_>,
        workload: Box<dyn ActiveWorkload>,
        clients: &[Client],
        outcomes: Outcomes,
    ) -> Result<Option<Self>, InvalidReason> {
        let settings = plan.load;
        let Some(background) = unless_stopped(open_background(plan, context, clients).await)? else { return Ok(None) };
        let shop = ShopWorkload::downcast(&*workload);
        let sale = shop.map(|shop| RunningShop::open(plan, context, clients, shop.shop().clone(), shop.catalogue()));
        let last_call = shop.and_then(ShopWorkload::last_call);
        if let Some((shop, gate)) = shop.zip(context.resources.gate.clone()) {
            shop.sell_through(gate);
        }
        let warm_up_operations_max = plan.warm_up_operations_max(shop.map(|shop| shop.catalogue().stock()));
        let mut round_ended = None;
        let load = match context.resources.classroom.as_ref().zip(shop) {
            Some((classroom, shop)) => {
                let (wishes, ended) = classroom.open_sale(plan.workload.seed);
                round_ended = Some(ended);
                let office = BoxOffice::new(shop, shop_client(plan, context, clients), wishes);
                office.map(|office| Load::with_generator(settings, Arc::new(office), context.sink.clone()))
            }
            None => assign_load(plan, context, workload, clients).await?,
        };
        let Some(mut load) = load else { return Ok(None) };
        if let Some(guard) = &context.resources.guard {
            guard.begin_load(load.generator()).await;
        }
        let mut base_rate = 0.0;
        if load.needs_calibration() {
            context.enter(Phase::Calibration).await;
            let rate = load.calibrate(&context.stop).await.ok_or("no operation succeeded while the load was calibrated");
            base_rate = rate.map_err(failed(RunStep::Calibrate))?;
        }
        context.enter(Phase::WarmUp).await;
        match warm_up_operations_max {
            Some(most) => load.warm_up_within(most, settings.warm_up.0, base_rate, &context.stop).await,
            None => _ = load.drive(Phase::WarmUp, settings.warm_up.0, base_rate, &context.stop).await,
        }
        context.enter(Phase::Measurement).await;
        Ok(Some(Self {
            settings,
            load,
            background,
            extension_max: plan.extension_max,
            base_rate,
            outcomes,
            measurement_began: context.sink.now(),
            sale,
            last_call: last_call.map(|last_call| (last_call, shop_client(plan, context, clients))),
            stop: context.stop.clone(),
            round_ended,
        }))
    }
}

#[async_trait]
impl LoadSource for WorkloadLoad<'_> {
    fn may_end_early(&self) -> bool {
        self.settings.ends_sold_out || self.settings.operations().is_some()
    }

    fn instances(&self) -> Option<Arc<dyn Instances>> {
        self.sale.as_ref().map(|sale| Arc::clone(&sale.buyers) as _)
    }

    fn measurement_began(&self) -> Nanos {
        self.measurement_began
    }

    fn generator(&self) -> Option<Arc<dyn LoadGenerator>> {
        Some(self.load.generator())
    }

    async fn generate(&mut self, over: &CancellationToken) {
        let _closing = self.sale.as_ref().map(|sale| sale.close_after(over.clone()));
        let _ending = self.round_ended.clone().map(|ended| {
            let over = over.clone();
            AbortOnDropHandle::new(spawn(async move {
                ended.cancelled().await;
                over.cancel();
            }))
        });
        let buyers = async {
            if let Arrivals::Search(search) = &self.settings.arrivals {
                capacity::search(&mut self.load, self.base_rate, search.step.0, &mut self.outcomes, over).await;
            } else {
                // The duration includes the longest extension, but `over` ends the load as soon as it has completed enough operations.
                self.load.drive(Phase::Measurement, self.settings.duration.0 + self.extension_max, self.base_rate, over).await;
            }
            over.cancel();
        };
        let background = async {
            if let Some(background) = &self.background {
                background.run_until(over).await;
            }
        };
        tokio::join!(buyers, background);
    }

    async fn close(self: Box<Self>) -> Result<Option<OpenShop>, InvalidReason> {
        if let Some((last_call, client)) = self.last_call {
            last_call.make(client, &self.stop).await;
        }
        self.load.close().await;
        if let Some(background) = self.background {
            background.close().await;
        }
        let Some(sale) = self.sale else { return Ok(None) };
        sale.over.cancel();
        sale.sweeper.await.map_err(failed(RunStep::Load))?;
        Ok(Some(sale.shop))
    }
}

impl RunningShop {
    /// Rejects the orders that are still queued shortly after the load has ended, because a slow script could need minutes to serve them.
    fn close_after(&self, over: CancellationToken) -> AbortOnDropHandle<()> {
        let strategy = Arc::clone(&self.shop.shop.strategy);
        AbortOnDropHandle::new(spawn(async move {
            over.cancelled().await;
            tokio::time::sleep(QUEUE_GRACE).await;
            strategy.turn_queue_away();
        }))
    }

    fn open(plan: WorkloadPart<'_>, context: &RunContext<'_>, clients: &[Client], shop: Shop, catalogue: &Catalogue) -> Self {
        context.open_sale(catalogue);
        let client = shop_client(plan, context, clients);
        let over = context.stop.child_token();
        let sweeper = spawn({
            let shop = shop.clone();
            let over = over.clone();
            async move { shop.sweep_expired(client, over).await }
        });
        let events = catalogue.events.iter().map(|event| event.id.clone()).collect();
        Self {
            shop: OpenShop { shop, events },
            buyers: Arc::new(Buyers(Arc::clone(context.sink.state()))),
            sweeper: AbortOnDropHandle::new(sweeper),
            over,
        }
    }
}

/// A client that reaches the members as the buyers do.
fn shop_client(plan: WorkloadPart<'_>, context: &RunContext<'_>, clients: &[Client]) -> RecordingClient {
    let settings = plan.load;
    RecordingClient::new(clients.to_vec(), MemberIndex(0), settings.timeout.0, context.sink.clone()).through(balancer(settings, clients))
}

/// Seeds the workload of the background clients and creates them, if the scenario has any.
async fn open_background(
    plan: WorkloadPart<'_>,
    context: &RunContext<'_>,
    clients: &[Client],
) -> Result<Option<BackgroundClients>, SeedError> {
    let Some(settings) = plan.load.background_load() else { return Ok(None) };
    let workload = seed(plan, context, &settings).await?;
    BackgroundClients::open(&settings, plan.workload.seed, workload, clients, context.sink.clone(), &context.stop).await.map(Some)
}

async fn seed(plan: WorkloadPart<'_>, context: &RunContext<'_>, settings: &LoadSettings) -> Started {
    let script_log = RunDir::new(plan.directory).script_log();
    let workload_context = WorkloadContext {
        plan: WorkloadPlan { clients: settings.clients(), ..plan.workload },
        run_tag: plan.run_tag,
        date: &purchase_date(),
        store: plan.etcd,
        owns_key_space: context.testbed.capabilities().owns_key_space,
        progress: context.collectors.collector_progress(),
        watches: settings.watches().and(context.watches.clone()),
        supervision: Some(Supervision { supervisor: plan.supervisor, log: &script_log }),
    };
    settings.workload_settings().seed(&workload_context, &context.seed_target()).await
}

/// Hands the load to the drivers, each of which starts the workload for itself. Without drivers, the workers of this process get the
/// load. Returns `None` if the run is stopped in the meantime.
async fn assign_load(
    plan: WorkloadPart<'_>,
    context: &RunContext<'_>,
    workload: Box<dyn ActiveWorkload>,
    clients: &[Client],
) -> Result<Option<Load>, InvalidReason> {
    let Some(drivers) = &context.drivers else {
        return assign_load_to_local_workers(plan, context, workload, clients).await;
    };
    let assigned = drivers.assign(assignment(plan, context)?, context.collectors.collector_progress(), &context.sink, &context.stop).await;
    let is_assigned = assigned.map_err(failed(RunStep::Connect))?;
    if !is_assigned {
        return Ok(None);
    }
    Ok(Some(Load::with_generator(plan.load, Arc::clone(drivers) as _, context.sink.clone())))
}

/// Creates and connects the workers that run the whole load in this process. Returns `None` if the run is stopped in the meantime.
async fn assign_load_to_local_workers(
    plan: WorkloadPart<'_>,
    context: &RunContext<'_>,
    workload: Box<dyn ActiveWorkload>,
    clients: &[Client],
) -> Result<Option<Load>, InvalidReason> {
    let settings = plan.load;
    let share = Share::whole(settings);
    let clients = share.clients(settings, clients).await.map_err(failed(RunStep::Connect))?;
    let workers = Workers::new(settings, share, plan.workload.seed, workload, &clients, context.sink.clone());
    let workers = workers.throttled_by(context.resources.guard.as_ref().map(|guard| guard.throttle()));

    if plan.talks_to_etcd {
        let Some(()) = unless_stopped(workers.connect(&context.stop).await)? else { return Ok(None) };
    }
    // Let the workload set up what it holds throughout the load.
    let Some(()) = unless_stopped(workers.open(&context.stop).await)? else { return Ok(None) };
    Ok(Some(Load::with_generator(settings, Arc::new(workers), context.sink.clone())))
}

/// Builds the assignment that tells the drivers which load to run, and how to reach the members.
fn assignment(plan: WorkloadPart<'_>, context: &RunContext<'_>) -> Result<Assignment, InvalidReason> {
    let members = context.testbed.members().map(|member| context.testbed.access(member, Route::Load));
    let assignment = Assignment {
        scenario: plan.scenario_text.to_owned(),
        listed_events: plan.listed_events(),
        seed: plan.workload.seed,
        run_tag: plan.run_tag.to_owned(),
        prefix: plan.workload.keys.prefix().to_owned(),
        date: purchase_date(),
        owns_key_space: context.testbed.capabilities().owns_key_space,
        is_guest: context.resources.guard.is_some(),
        operation_bytes: context.resources.guard.as_ref().map_or(0.0, |guard| guard.operation_bytes()),
        etcd: plan.etcd.clone(),
        members: members.collect::<Result<_, _>>().map_err(failed(RunStep::Connect))?,
        password_file: None,
    };
    Ok(match context.resources.site.pod().and_then(|in_pod| in_pod.password_file.clone()) {
        Some(file) => assignment.with_password_in(file),
        None => assignment,
    })
}
