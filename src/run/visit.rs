//! A run's visit to a cluster that outlives it. However the run ends, its keys are removed, or the user learns how to remove them.
//!
//! On a cluster that the run starts for itself, nothing here has any effect.

use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::etcd::Client;
use ticketcd_client::record::Sink;
use ticketcd_history::event::Event;
use ticketcd_history::impact::Obstacle;
use ticketcd_history::invalid::{InvalidReason, RunStep};
use ticketcd_report::summary;
use ticketcd_testbed::testbed::external::heal;
use ticketcd_testbed::testbed::external::leftovers::Registration;
use tokio::task::JoinSet;

use super::context::{RunContext, failed};
use super::interrupt::Farewell;
use super::plan::VisitPart;
use super::resources::Resources;

pub(super) struct Visit<'run> {
    plan: VisitPart<'run>,
    resources: &'run Resources,
    /// Lets the next command find out if this process is killed.
    registration: Option<Registration>,
    /// What is printed if a second Ctrl-C ends this process.
    farewell: Option<Farewell>,
    /// The clients for the clean-up. They are set before the first write.
    clients: Option<Vec<Client>>,
}

impl<'run> Visit<'run> {
    /// Makes sure that the user can clean up after the run, even if it is killed.
    pub(super) fn begin(plan: VisitPart<'run>, resources: &'run Resources) -> Self {
        let registration = resources.prepared.register(plan.run_tag, plan.keys, plan.directory);
        let cluster = resources.site.cluster_for_user(&resources.prepared);
        let mut farewell = None;
        if let Some(command) = cluster.and_then(|cluster| cluster.clean_command(plan.keys.prefix())) {
            if plan.is_alone {
                note(format_args!("If this run is killed, remove its keys and leases with:\n  {command}"));
            }
            farewell =
                Some(Farewell::new(format!("The run's keys and leases may still be in the cluster. Remove them with:\n  {command}")));
        }
        Self { plan, resources, registration, farewell, clients: None }
    }

    /// Call this before the first write. The guard protects the cluster until the returned tasks are dropped.
    pub(super) async fn protect(&mut self, context: &RunContext<'_>) -> Result<JoinSet<()>, InvalidReason> {
        let Some(guard) = &self.resources.guard else { return Ok(JoinSet::new()) };
        self.clients = Some(context.direct.iter().cloned().map(Client::of_any_member).collect());
        if self.resources.prepared.removes_keys() {
            self.resources.site.announce_keys(self.plan.keys).await.map_err(failed(RunStep::Start))?;
        }
        Ok(guard.begin(context).await)
    }

    /// Marks the run's prefix. Call this after [`Self::protect`], and before any other write.
    pub(super) async fn claim_prefix(&self, context: &RunContext<'_>) -> Result<(), InvalidReason> {
        let Some(guard) = &self.resources.guard else { return Ok(()) };
        guard.claim_prefix(self.plan.run_tag, context).await
    }

    /// Cleans up, and records what is left.
    pub(super) async fn end(mut self, sink: &Sink) {
        let is_clean = self.clean_up(sink).await;
        drop(self.farewell);
        let needs_healing = self.plan.directory.join(heal::FILE).exists();
        if let Some(registration) = self.registration
            && is_clean
            && !needs_healing
        {
            registration.remove();
        }
    }

    /// Returns whether everything that the run had to remove is gone.
    async fn clean_up(&mut self, sink: &Sink) -> bool {
        let (Some(guard), Some(clients)) = (&self.resources.guard, self.clients.take()) else { return true };
        let impact = guard.clean_up(self.plan, self.resources, clients, sink).await;
        let is_complete = matches!(impact.obstacle, None | Some(Obstacle::Kept));
        if is_complete && self.resources.prepared.removes_keys() {
            self.resources.site.announce_removal().await;
        }
        // A run whose record has failed gets no summary either.
        let has_summary = self.plan.is_alone && !sink.is_closed();
        if !impact.is_clean() && !has_summary {
            note(summary::remains(&impact, Screen::of_stderr()).trim_end());
        }
        sink.record(Event::Impact(Box::new(impact))).await;
        is_complete
    }
}
