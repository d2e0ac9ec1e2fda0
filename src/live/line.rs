//! The progress of a run on standard error: a line for each milestone, and between them an updating line on a terminal, or a line every
//! few seconds elsewhere.

use std::io;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use itertools::Itertools as _;
use ticketcd_base::printable;
use ticketcd_base::terminal::{Screen, note};
use ticketcd_client::record::Reader;
use ticketcd_history::event::{Event, Phase};
use ticketcd_history::{MemberIndex, Nanos, nanos, seconds};
use ticketcd_report::operations::{EndedOperation, Operations, OutcomeCounts};

use super::milestones::{Milestone, Milestones, Sale};
use super::state::{MemberState, State};
use super::totals::{AuditProgress, Totals};
use crate::scenario::Scenario;

/// How often the line is updated.
pub(super) const UPDATE_INTERVAL: Duration = Duration::from_millis(200);

/// The width of the time before each line, and of the blanks behind it.
pub(super) const TIME_COLUMNS: usize = 10;

/// The width of the spinner before the line, and of the blank behind it.
const SPINNER_COLUMNS: usize = 2;

/// The longest silence when standard error is not a terminal. A long run must not flood the log of its job.
pub(super) fn plain_interval(elapsed: Duration) -> Duration {
    Duration::from_secs(if elapsed < Duration::from_mins(10) { 4 } else { 60 })
}

/// Shows the progress of a run.
pub struct Progress {
    bar: ProgressBar,
    plain: bool,
    /// Whether only the updating line is shown: the run is one of many.
    terse: bool,
    /// Whether every step of a fault gets a line, with its process ids and links.
    is_verbose: bool,
    milestones: Milestones,
    /// When a line was last printed or updated.
    shown: Instant,
    /// The time of the latest event.
    latest: Nanos,
    /// A time of the run's clock, and when this process saw it. The line shows that clock, as the notes about events do.
    clock: (Nanos, Instant),
    /// When the count of sales began: with the first load, and again with the measurement window.
    counting_since: Option<Nanos>,
    is_draining: bool,
    is_load_over: bool,
    operations: Operations,
    outcomes: OutcomeCounts,
    state: State,
    totals: Totals,
}

impl Default for Progress {
    fn default() -> Self {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        if let Ok(style) = ProgressStyle::with_template("{spinner} {wide_msg}") {
            bar.set_style(style);
        }
        let plain = bar.is_hidden();
        let now = Instant::now();
        Self {
            bar,
            plain,
            terse: false,
            is_verbose: false,
            milestones: Milestones::default(),
            shown: now,
            latest: 0,
            clock: (0, now),
            counting_since: None,
            is_draining: false,
            is_load_over: false,
            operations: Operations::default(),
            outcomes: OutcomeCounts::default(),
            state: State::default(),
            totals: Totals::default(),
        }
    }
}

impl Reader for Progress {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        let ended = self.operations.observe(event);
        self.count(event, ended.as_ref());
        self.totals.observe(event);
        let detail = self.state.observe(event, ended.as_ref()).map(|(at, text)| Milestone { at, text });
        let lines = if self.is_verbose { Vec::from_iter(detail) } else { self.milestones.observe(event, detail) };
        for line in &lines {
            self.print(line);
        }
        Ok(())
    }

    fn idle(&mut self) -> io::Result<()> {
        let now = self.now();
        if let Some(line) = self.milestones.overdue(now) {
            self.print(&line);
        }
        self.update(now);
        Ok(())
    }

    fn finish(self: Box<Self>) -> io::Result<()> {
        self.bar.finish_and_clear();
        Ok(())
    }
}

impl Progress {
    /// The progress of a run that is one of many: the updating line on a terminal, nothing elsewhere.
    pub fn of_one_of_many() -> Self {
        Self { terse: true, ..Self::default() }
    }

    /// Whether to print every step of a fault, with its process ids and links.
    #[must_use]
    pub fn verbose(self, is_verbose: bool) -> Self {
        Self { is_verbose, ..self }
    }

    /// Describes the load as this sale, if it is one.
    #[must_use]
    pub fn selling(mut self, sale: Option<Sale>) -> Self {
        self.state.is_sale = sale.is_some();
        self.milestones.sale = sale;
        self
    }

    /// Whether the run begins by restoring a snapshot, of which there is no event.
    #[must_use]
    pub fn restoring(mut self, is_restoring: bool) -> Self {
        self.state.is_restoring = is_restoring;
        self
    }

    /// Whether another program writes to the terminal too: a line that updates itself would garble its output.
    #[must_use]
    pub fn beside_output(mut self, is_beside: bool) -> Self {
        self.plain |= is_beside;
        self
    }

    /// Also shows how far each long phase of this scenario has got.
    #[must_use]
    pub fn with_totals(mut self, scenario: &Scenario, audit: AuditProgress) -> Self {
        self.state.skips_warm_up = scenario.load.warm_up.0.is_zero();
        self.state.hides_rate = scenario.lesson.is_some() || scenario.is_staged();
        Self { totals: Totals::new(scenario, audit), ..self }
    }

    fn count(&mut self, event: &Event, ended: Option<&EndedOperation>) {
        self.latest = self.latest.max(event.time().unwrap_or(0));
        if let Some(ended) = ended.filter(|ended| ended.is_counted && ended.sample.is_load()) {
            self.outcomes.add(ended.sample.outcome);
        }
        if let Event::Phase(began) = event {
            self.is_draining = matches!(began.phase, Phase::LoadOver | Phase::Drain);
            self.is_load_over |= self.is_draining;
        }
        match event {
            Event::Phase(began) if began.phase == Phase::Measurement => {
                (self.counting_since, self.outcomes) = (Some(began.at), OutcomeCounts::default())
            }
            Event::Phase(began) if matches!(began.phase, Phase::Calibration | Phase::WarmUp) => {
                self.counting_since = self.counting_since.or(Some(began.at));
            }
            Event::Load(sample) => {
                // The count is known sooner than the waits, which the line does not show.
                self.outcomes.shed += sample.shed;
                self.operations.take_shed();
            }
            _ => {}
        }
    }

    /// The time on the run's clock, which goes on while there are no events.
    fn now(&mut self) -> Nanos {
        if self.latest > self.clock.0 {
            self.clock = (self.latest, Instant::now());
        }
        self.clock.0 + nanos(self.clock.1.elapsed())
    }

    /// What the state says, and the operations of the measurement window that did not succeed.
    fn describe(&self, now: Nanos) -> Vec<String> {
        if let Some(awaited) = self.awaited_members() {
            return vec![awaited];
        }
        let elapsed = seconds(now.saturating_sub(self.counting_since.unwrap_or(now)));
        let mut parts = self.state.describe(if elapsed > 0.0 { self.state.orders().sold as f64 / elapsed } else { 0.0 });
        if let Some(total) = self.totals.describe(now).filter(|_| self.state.unfinished_connections().is_none()) {
            parts.insert(1, total);
        }
        let unsuccessful = OutcomeCounts { succeeded: 0, ..self.outcomes }.parts().join(", ");
        parts.extend((!unsuccessful.is_empty()).then(|| format!("all operations: {unsuccessful}")));
        parts
    }

    /// The members that hold the drain up.
    fn awaited_members(&self) -> Option<String> {
        let silent = (0..=u8::MAX).map(MemberIndex).zip(self.state.members()).filter(|(_, state)| *state == MemberState::Unresponsive);
        let names = silent.map(|(member, _)| member.name()).join(", ");
        (self.is_draining && !names.is_empty()).then(|| format!("waiting for {names} to respond: the audit needs every member"))
    }

    fn print(&mut self, line: &Milestone) {
        if self.terse {
            return;
        }
        let text = printable::lines(&line.text);
        let lead = self.lead(line.at);
        if self.plain {
            note(format_args!("{lead}{text}"));
            self.shown = Instant::now();
        } else {
            self.bar.println(Screen::of_stderr().wrapped(&lead, &text).trim_end());
        }
    }

    fn lead(&self, at: Nanos) -> String {
        let decimals = if self.is_verbose { 2 } else { 1 };
        format!("{:>TIME_COLUMNS$}", format!("{:.decimals$} s  ", seconds(at)))
    }

    fn update(&mut self, now: Nanos) {
        // After the load, and so after Ctrl-C, somebody is waiting for the verdict, however long the run was.
        let elapsed = if self.is_load_over { Duration::ZERO } else { Duration::from_nanos(now) };
        let interval = if self.plain { plain_interval(elapsed) } else { UPDATE_INTERVAL };
        if self.shown.elapsed() < interval || (self.plain && self.milestones.is_holding_back()) {
            return;
        }
        self.shown = Instant::now();
        let lead = self.lead(now);
        let parts = self.describe(now);
        let columns = Screen::of_stderr().columns();
        if !self.plain {
            self.bar.set_message(fitting(&lead, &parts, columns.saturating_sub(SPINNER_COLUMNS)));
            self.bar.tick();
        } else if !self.terse {
            note(fitting(&lead, &parts, if self.is_verbose { usize::MAX } else { columns }));
        }
    }
}

/// The first part, and as many more as fit on one line: the line is replaced soon, and half a word helps nobody.
fn fitting(lead: &str, parts: &[String], columns: usize) -> String {
    let mut lines = (1..=parts.len()).map(|shown| format!("{lead}{}", parts[..shown].join(" · ")));
    let shortest = lines.next().unwrap_or_default();
    lines.take_while(|line| line.chars().count() <= columns).last().unwrap_or(shortest)
}

#[cfg(test)]
mod tests {
    use ticketcd_history::annotation::{Purpose, QueryClosed};
    use ticketcd_history::event::{LoadSample, PhaseBegan};

    use super::*;

    #[test]
    fn the_line_shows_what_timed_out_or_was_shed_but_no_housekeeping() {
        let mut progress = Progress::of_one_of_many();
        let without_response = |purpose| Event::QueryClosed(QueryClosed { worker: 1, purpose, due: 5, sent: 5, done: 9, responded: false });
        let shed = Event::Load(LoadSample { at: 10, shed: 3, ..LoadSample::default() });
        let measured = Event::Phase(PhaseBegan { phase: Phase::Measurement, at: 1 });
        for event in [measured, without_response(Purpose::Put), without_response(Purpose::Defragment), shed] {
            progress.observe(&event).unwrap();
        }
        assert!(progress.describe(10).ends_with(&["all operations: 1 timed out, 3 shed".to_owned()]));
    }

    #[test]
    fn a_line_has_the_parts_that_fit() {
        let parts = ["measuring: 7 orders sold", "m1 leads", "0 unknown"].map(str::to_owned);
        assert_eq!(fitting("  1.00 s  ", &parts, 47), "  1.00 s  measuring: 7 orders sold · m1 leads");
    }
}
