//! The phases of a run on a running testbed: seed, warm-up, load under faults, drain and audit. They are the same for every load source.

use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_history::snapshot::SnapshotStage;

use super::capacity::Outcomes;
use super::context::{RunContext, failed};
use super::drain_and_audit::drain_and_audit;
use super::exec::{ProgramLoad, WebShopLoad};
use super::load_source::LoadSource;
use super::measurement::run_load;
use super::outage_probe;
use super::plan::RunPlan;
use super::workload_load::WorkloadLoad;

/// Runs the phases in their order, and gives each its own part of the plan.
pub(super) async fn run_phases(plan: &RunPlan, context: &RunContext<'_>, outcomes: Outcomes) -> Result<(), InvalidReason> {
    let audit = plan.audit();
    context.read_snapshot(SnapshotStage::Before, audit.keys).await.map_err(failed(RunStep::ReadSnapshot))?;
    let clients = context.connect().await?;
    let prober = match plan.outage_probe() {
        Some(probe) => Some(outage_probe::start(probe, context).await?),
        None => None,
    };
    // There is no source if the run was stopped before its load began.
    let source: Option<Box<dyn LoadSource + '_>> = match plan.program() {
        Some(program) => match &program.exec.web_shop {
            Some(shop) => WebShopLoad::start(program, context, shop, &clients, outcomes).await?.map(|load| Box::new(load) as _),
            None => ProgramLoad::start(program, context).await?.map(|load| Box::new(load) as _),
        },
        None => WorkloadLoad::start(plan.workload(), context, &clients, outcomes).await?.map(|load| Box::new(load) as _),
    };
    let shop = match source {
        Some(source) => run_load(plan.measurement(), context, &clients, source).await?,
        None => None,
    };
    if let Some(prober) = prober {
        outage_probe::stop(prober, context).await;
    }
    drain_and_audit(audit, context, shop.as_ref()).await
}
