//! Chooses the notes of a result, and their order. `statement/notes.rs` has their wording.

use ticketcd_history::run_info::Profile;
use ticketcd_judge::explain;

use super::decision::Decision;
use super::measurements::Measurements;
use super::reading::Record;
use super::run::Run;
use crate::deciding::result::{About, RunVerdict};
use crate::deciding::statement::notes::{Note, of_restored};
use crate::deciding::terms::{Terms, time_scale_note};
use crate::deciding::waivers::WaiverResult;

pub(super) fn notes(run: &Run<'_>, record: &Record, measurements: &Measurements, decision: &Decision) -> Vec<(About, String)> {
    let mut notes = Vec::new();
    if let Some(restored) = run.info.testbed.restored {
        notes.extend(of_restored(restored, &run.info.etcd.version, &measurements.upgrade).into_iter().map(other));
    }
    // A flaw of the history is reported once. If the verdict is unknown, it is the first reason for that.
    if decision.ruling.verdict != RunVerdict::Unknown {
        notes.extend(decision.record_lacks.clone().map(other));
    }
    notes.extend(explain::store(&run.info.etcd).into_iter().map(other));
    notes.extend(on_history(run, record, measurements).iter().map(worded));
    if let Some(terms) = run.terms() {
        notes.extend(on_scenario(run, terms, measurements, decision));
    }
    notes.extend(decision.account.planned_end.iter().map(worded));
    notes
}

fn other(text: String) -> (About, String) {
    (About::Other, text)
}

fn worded(note: &Note<'_>) -> (About, String) {
    let about = match note {
        Note::SoldOut => About::SellOut,
        Note::LeasesOmitted(_) => About::StockBehaviour,
        _ => About::Other,
    };
    (about, note.to_string())
}

/// What could not be checked, and what was unusual about the load.
fn on_history<'run>(run: &'run Run<'_>, record: &Record, measurements: &'run Measurements) -> Vec<Note<'run>> {
    let statistics = &measurements.statistics;
    let mut notes: Vec<Note<'run>> = record.checks_left_out.iter().map(|check| Note::LeftOut(check)).collect();
    notes.extend(run.info.testbed.gateway.map(Note::NotCompared));
    notes.extend(measurements.lists.map(Note::Lists));
    notes.extend(statistics.stopped.as_ref().map(Note::StoppedEarly));
    if statistics.tokens_renewed > 0 {
        notes.push(Note::TokensRenewed(statistics.tokens_renewed));
    }
    notes.extend(measurements.reads_without_leases.map(Note::LeasesOmitted));
    notes.extend(Note::of_skipped(&run.info.skipped));
    notes.extend(measurements.diagnosis.script_start_up_seconds.map(Note::ScriptStartUp));
    notes
}

/// Where the run differed from its scenario, and what the scenario's author may want to change.
fn on_scenario(run: &Run<'_>, terms: &Terms, measurements: &Measurements, decision: &Decision) -> Vec<(About, String)> {
    let mut notes = Vec::new();
    if terms.scenario_sha256 != run.info.scenario_sha256 {
        notes.push(worded(&Note::ScenarioModified));
    }
    // These notes are about ticketcd's own clients, so they don't apply to a user's program.
    if run.info.sources().has_orders {
        notes.extend(terms.amounts.time_scale.map(|factor| (About::TimeScale, time_scale_note(factor))));
        notes.extend(terms.advice.iter().cloned().map(other));
        let offered = measurements.load.offered;
        if let Some(total) = terms.amounts.total.map(u64::from)
            && offered < total
            && run.info.crowd.is_none()
        {
            notes.push(worded(&Note::TotalMissed { offered, total }));
        }
    }
    notes.extend(WaiverResult::notes_on_unused(&decision.known));
    if measurements.statistics.capacity.is_some() && run.info.tool_profile == Some(Profile::Dev) {
        notes.push(worded(&Note::DevelopmentBuild));
    }
    notes
}
