//! Where every event of a run goes: to the sink, and to the client watches, which receive what the collectors deliver.

use std::io;

use crate::client_watches::ClientWatches;
use crate::mutation::{Mutation, MutationPlan};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_model::Keyspace;

/// What receives the events of a run, one after the other.
pub(crate) type Sink<'sink> = &'sink mut dyn FnMut(&Event) -> io::Result<()>;

pub(crate) struct EventWriter<'sink> {
    pub(crate) plan: MutationPlan,
    pub(crate) events: u64,
    watches: ClientWatches,
    sink: Sink<'sink>,
    failure: Option<io::Error>,
    /// Whether the processes of the members are observed: those of a cluster that others use too are not.
    has_processes: bool,
}

impl<'sink> EventWriter<'sink> {
    pub(crate) fn new(info: &RunInfo, mutation: Option<Mutation>, sink: Sink<'sink>) -> Self {
        let watches = ClientWatches::new(info.seed, Keyspace::new(info.prefix.as_str()));
        let (plan, has_processes) = (MutationPlan { mutation, ..MutationPlan::default() }, !info.is_shared());
        Self { plan, events: 0, watches, sink, failure: None, has_processes }
    }

    /// Writes an event, and what client watches receive after it.
    pub(crate) fn write(&mut self, event: &Event) {
        let mut follow_ups = Vec::new();
        self.watches.after(event, &mut self.plan, &mut follow_ups);
        let is_observed = self.has_processes || !matches!(event, Event::Member(_));
        if is_observed && self.failure.is_none() {
            self.events += 1 + follow_ups.len() as u64;
            self.failure = std::iter::once(event).chain(&follow_ups).try_for_each(&mut self.sink).err();
        }
    }

    /// The sink's failure, once.
    pub(crate) fn check(&mut self) -> io::Result<()> {
        self.failure.take().map_or(Ok(()), Err)
    }

    /// At the end of the run: the sink's failure, or that there was no occasion for the mutation.
    pub(crate) fn finish(&mut self) -> io::Result<()> {
        self.check()?;
        match self.plan.mutation {
            Some(mutation) if !self.plan.is_done && !mutation.is_in_a_log() => Err(io::Error::other(format!(
                "this run offers no occasion for the mutation {mutation}: try another seed, more operations, or more buyers and tickets"
            ))),
            _ => Ok(()),
        }
    }
}
