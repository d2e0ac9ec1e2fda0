//! Applies the masks of [`secrets`] to a run: to the commands in its scenario, and to its events.

use std::fs;
use std::io;

use ticketcd_client::record::Reader;
use ticketcd_history::Blob;
use ticketcd_history::event::Event;
use ticketcd_history::run_info::WorkloadKind;
use ticketcd_history::secrets::{self, EventMask, MissingSecret};
use ticketcd_testbed::testbed::external::password;

use super::references;
use crate::run::plan::RecordingPart;
use crate::scenario::Scenario;
use crate::scenario::types::Strategy;

/// How the shop's keys begin, after the prefix.
const SHOP_KEYS: [&str; 9] = ["user:", "event:", "ticket:", "purchase:", "search:", "hold:", "lock:", "shard:", "seat:"];

/// Notes the secrets of a scenario that is about to run. If it is a recorded one, its secrets are put back first.
pub(in crate::run) fn learn_secrets(scenario: &mut Scenario) -> Result<(), MissingSecret> {
    // Reading the password makes it known, so that it can be put back into a hook. A pipe can be read only once, so it is left to the
    // connection, which also reports an unreadable file.
    if let Some(file) = scenario.cluster.external.as_ref().and_then(|external| external.password_file.as_deref())
        && fs::metadata(file).is_ok_and(|file| file.is_file())
    {
        let _ = password("", Some(file));
    }
    for command in references::commands(scenario) {
        *command = secrets::reveal(command)?;
    }
    learn_from_commands(scenario);
    Ok(())
}

fn learn_from_commands(scenario: &mut Scenario) {
    secrets::add_from_command(references::commands(scenario).into_iter().map(|command| command.as_str()));
}

/// Makes a scenario fit to be recorded.
pub(super) fn hide_secrets(scenario: &mut Scenario) {
    // A coordinator in a pod has not launched the run itself.
    learn_from_commands(scenario);
    let commands = references::commands(scenario);
    let hidden = secrets::hide_words(&commands.iter().map(|command| command.as_str()).collect::<Vec<_>>());
    for (command, hidden) in commands.into_iter().zip(hidden) {
        *command = hidden;
    }
}

/// Puts the mask in front of all readers of a run. Without a secret, the readers stay as they are and nothing is added to their work.
pub(in crate::run) fn around(readers: Vec<Box<dyn Reader>>, plan: RecordingPart<'_>) -> Vec<Box<dyn Reader>> {
    let scenario = plan.scenario;
    let mut own: Vec<Blob> = Vec::new();
    if !plan.has_program || scenario.program_sells() {
        own.push(plan.keys.key("meta:"));
        if plan.info.workload == WorkloadKind::Shop {
            own.extend(SHOP_KEYS.map(|kind| plan.keys.key(kind)));
        }
        for event in scenario.dataset.listing().iter().flat_map(|listing| &listing.events) {
            let names = [&event.location, &event.kind].into_iter().flatten().chain([&event.name]);
            own.extend(names.chain(event.tickets.iter().map(|ticket| &ticket.kind)).map(Blob::from));
        }
    }
    let Some(mask) = EventMask::new(&own) else { return readers };
    let has_script = matches!(scenario.load.strategy, Strategy::Command(_));
    let has_foreign_data = plan.has_program || has_script || !plan.info.testbed.owns_key_space;
    vec![Box::new(Masked { readers, mask, has_foreign_data })]
}

struct Masked {
    readers: Vec<Box<dyn Reader>>,
    mask: EventMask,
    /// Whether anyone but ticketcd has written to the cluster. If not, only the few events that quote errors need the mask.
    has_foreign_data: bool,
}

impl Masked {
    fn pass_on(&mut self, event: &Event) -> io::Result<()> {
        self.readers.iter_mut().try_for_each(|reader| reader.observe(event))
    }
}

impl Reader for Masked {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        if !self.has_foreign_data && !matches!(event, Event::Fault(_) | Event::Member(_) | Event::Invalid(_)) {
            return self.pass_on(event);
        }
        let mut event = event.clone();
        self.mask.apply(&mut event);
        self.pass_on(&event)
    }

    fn idle(&mut self) -> io::Result<()> {
        self.readers.iter_mut().try_for_each(|reader| reader.idle())
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        self.readers.into_iter().try_for_each(Reader::finish)
    }
}
