//! A user's web shop as the load of a run: ticketcd's buyers order from it, and its requests to etcd pass the recording proxy.

use std::sync::Arc;
use std::time::Duration;

use async_trait::async_trait;
use ticketcd_base::printable;
use ticketcd_base::terminal::note;
use ticketcd_client::etcd::Client;
use ticketcd_history::Nanos;
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::program::ProgramStop;
use ticketcd_load::{LoadGenerator, ShopSettings};
use ticketcd_shop::shop::Shop;
use ticketcd_shop::web::{LastCall, Mismatch, Opening, Setup, WebShop};
use ticketcd_testbed::fault::Instances;
use tokio::time::sleep;
use tokio_util::sync::CancellationToken;

use super::{Running, all_ended, revoke_leases};
use crate::run::capacity::Outcomes;
use crate::run::context::{RunContext, failed};
use crate::run::drain_and_audit::{OpenShop, catch_up, outlast_outstanding};
use crate::run::load_source::LoadSource;
use crate::run::plan::ProgramPart;
use crate::run::workload_load::WorkloadLoad;

pub(in crate::run) struct WebShopLoad<'context> {
    plan: ProgramPart<'context>,
    context: &'context RunContext<'context>,
    program: Running,
    shop: Arc<WebShop>,
    buyers: Box<WorkloadLoad<'context>>,
}

impl<'context> WebShopLoad<'context> {
    /// Starts the shop, opens the sale and warms it up. `None` if the run is stopped first.
    pub(in crate::run) async fn start(
        plan: ProgramPart<'context>,
        context: &'context RunContext<'context>,
        setup: &Setup,
        clients: &[Client],
        outcomes: Outcomes,
    ) -> Result<Option<Self>, InvalidReason> {
        let Some(mut program) = Running::start(plan, context).await? else { return Ok(None) };
        let started = async {
            let Some(shop) = open(plan, context, setup, &mut program).await? else { return Ok(None) };
            let keys = plan.shop.workload.keys.clone();
            let run_tag = plan.shop.run_tag.into();
            let seller = Shop { keys, run_tag, date: Box::default(), strategy: Arc::clone(&shop) as _ };
            let workload = ShopSettings::from(plan.shop.load).workload(&plan.shop.workload, None, seller, shop.catalogue());
            Ok(WorkloadLoad::warm_up(plan.shop, context, workload, clients, outcomes).await?.map(|buyers| (shop, Box::new(buyers))))
        };
        match started.await {
            Ok(Some((shop, buyers))) => Ok(Some(Self { plan, context, program, shop, buyers })),
            not_started => {
                program.stop(ProgramStop::RunStopped).await;
                revoke_leases(context).await;
                not_started.map(|_| None)
            }
        }
    }
}

async fn open(
    plan: ProgramPart<'_>,
    context: &RunContext<'_>,
    setup: &Setup,
    program: &mut Running,
) -> Result<Option<Arc<WebShop>>, InvalidReason> {
    let opening = Opening {
        instances: program.faults.instances.first_ports(),
        start_timeout: plan.settings.start_timeout.0,
        buyers: plan.shop.load.clients(),
        has_fans: plan.shop.load.fans.is_some(),
        reserves: plan.settings.reserves_for.is_some(),
        timeout: plan.shop.load.timeout.0,
        seed: plan.shop.workload.seed,
        run_tag: plan.shop.run_tag,
        sink: context.sink.clone(),
        gate: context.resources.gate.clone(),
    };
    let shop = tokio::select! {
        shop = WebShop::open(setup.clone(), opening) => shop,
        _ = program.tasks.join_next() => return Err(failed(RunStep::OpenSale)("an instance has exited; its log is under instances/")),
        () = context.stop.cancelled() => return Ok(None),
    };
    if program.proxy.has_refused() {
        return Err(InvalidReason::ProgramOfOtherUser);
    }
    let shop = shop.inspect_err(show).map_err(failed(RunStep::OpenSale))?;
    // The buyers must not go on to fill some other etcd.
    if shop.has_trial_order() && program.proxy.began().is_none() {
        return Err(sells_elsewhere("the trial order"));
    }
    Ok(Some(Arc::new(shop)))
}

fn sells_elsewhere(order: &str) -> InvalidReason {
    failed(RunStep::OpenSale)(format!("the shop confirmed {order} without a request to this run's etcd; pass {{endpoints}} to it"))
}

/// Makes the last call and reads the books, each when the shop has come to rest.
async fn examine(plan: ProgramPart<'_>, context: &RunContext<'_>, shop: &WebShop) {
    let reservations_end = || sleep(plan.settings.reserves_for.unwrap_or_default().0);
    let comes_to_rest = async || {
        outlast_outstanding(plan.cluster, context).await;
        // A member that is behind could serve the shop an old stock. The audit reports it.
        catch_up(context).await.is_ok()
    };
    reservations_end().await;
    let needs_last_call = shop.needs_last_call();
    if !(needs_last_call || shop.has_books()) || !comes_to_rest().await {
        return;
    }
    let last_call = if needs_last_call { shop.make_last_call().await } else { LastCall::default() };
    if last_call.may_have_sold {
        reservations_end().await;
        if !comes_to_rest().await {
            return;
        }
    }
    let left = if shop.has_books() { shop.read_books().await.inspect_err(show).unwrap_or_default() } else { Vec::new() };
    shop.settle_last_call(&last_call, &left).await;
}

fn show(mismatch: &Mismatch) {
    if !mismatch.transcript.is_empty() {
        note(format_args!("\n{}\n{}", printable::text(&mismatch.to_string()), mismatch.transcript));
    }
}

#[async_trait]
impl LoadSource for WebShopLoad<'_> {
    fn may_end_early(&self) -> bool {
        self.buyers.may_end_early()
    }

    fn measurement_began(&self) -> Nanos {
        self.buyers.measurement_began()
    }

    fn instances(&self) -> Option<Arc<dyn Instances>> {
        Some(Arc::clone(&self.program.faults) as _)
    }

    fn generator(&self) -> Option<Arc<dyn LoadGenerator>> {
        self.buyers.generator()
    }

    fn calm_after_faults(&self) -> Duration {
        self.plan.settings.recovery_time.0
    }

    async fn generate(&mut self, over: &CancellationToken) {
        let until_exit = async {
            all_ended(&mut self.program.tasks).await;
            over.cancel();
            std::future::pending().await
        };
        tokio::select! {
            () = self.buyers.generate(over) => {}
            () = until_exit => {}
        }
    }

    /// The shop keeps running until its last writes and its reservations have ended, and its books are read.
    async fn close(self: Box<Self>) -> Result<Option<OpenShop>, InvalidReason> {
        let Self { plan, context, program, shop, buyers } = *self;
        let closed = buyers.close().await;
        shop.record_doubt().await;
        let reason = tokio::select! {
            biased;
            () = context.hurried() => ProgramStop::RunStopped,
            () = examine(plan, context, &shop) => ProgramStop::LoadOver,
        };
        let has_used_etcd = program.proxy.began().is_some();
        program.stop(reason).await;
        revoke_leases(context).await;
        closed?;
        // Without a trial order, this shows only now.
        if shop.has_sold() && !has_used_etcd { Err(sells_elsewhere("an order")) } else { Ok(None) }
    }
}
