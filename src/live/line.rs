//! The progress of a run on standard error: an updating line on a terminal, periodic lines elsewhere.

use std::io;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use ticketcd_history::event::Event;
use ticketcd_history::{Nanos, seconds};

use super::state::State;
use crate::printable;
use crate::record::Reader;
use crate::terminal::{Screen, note};

/// How often the line is updated.
const UPDATE_INTERVAL: Duration = Duration::from_millis(200);
/// How often a line is printed when standard error is not a terminal.
const PLAIN_INTERVAL: Duration = Duration::from_secs(5);

/// The width of the spinner before the line, and of the blank behind it.
const SPINNER_COLUMNS: usize = 2;

/// Shows the progress of a run.
pub struct Progress {
    bar: ProgressBar,
    plain: bool,
    /// Whether only the updating line is shown: the run is one of many.
    terse: bool,
    began: Instant,
    shown: Instant,
    sold_shown: u64,
    state: State,
}

impl Default for Progress {
    fn default() -> Self {
        let bar = ProgressBar::with_draw_target(None, ProgressDrawTarget::stderr());
        if let Ok(style) = ProgressStyle::with_template("{spinner} {wide_msg}") {
            bar.set_style(style);
        }
        let plain = bar.is_hidden();
        let now = Instant::now();
        Self { bar, plain, terse: false, began: now, shown: now, sold_shown: 0, state: State::default() }
    }
}

impl Reader for Progress {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        if let Some((at, text)) = self.state.observe(event) {
            self.note(at, &text);
        }
        Ok(())
    }

    fn idle(&mut self) -> io::Result<()> {
        self.update();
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

    fn note(&self, at: Nanos, text: &str) {
        if self.terse {
            return;
        }
        let text = printable::lines(text);
        let lead = format!("{:>7.2} s  ", seconds(at));
        if self.plain {
            note(format_args!("{lead}{text}"));
        } else {
            self.bar.println(Screen::of_stderr().wrapped(&lead, &text).trim_end());
        }
    }

    fn update(&mut self) {
        let interval = if self.plain { PLAIN_INTERVAL } else { UPDATE_INTERVAL };
        let since = self.shown.elapsed();
        if since < interval {
            return;
        }
        let sold = self.state.orders().sold;
        // It begins at zero again when the counted load does.
        let rate = sold.saturating_sub(self.sold_shown) as f64 / since.as_secs_f64();
        self.shown = Instant::now();
        self.sold_shown = sold;
        let lead = format!("{:>7.2} s  ", self.began.elapsed().as_secs_f64());
        let parts = self.state.describe(rate);
        if !self.plain {
            self.bar.set_message(fitting(lead, &parts, Screen::of_stderr().columns().saturating_sub(SPINNER_COLUMNS)));
            self.bar.tick();
        } else if !self.terse {
            note(format_args!("{lead}{}", parts.join(" · ")));
        }
    }
}

/// As many of the parts as fit on one line: the line is replaced soon, and half a word helps nobody.
fn fitting(lead: String, parts: &[String], columns: usize) -> String {
    let lines = (1..=parts.len()).map(|shown| format!("{lead}{}", parts[..shown].join(" · ")));
    lines.take_while(|line| line.chars().count() <= columns).last().unwrap_or(lead)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_has_the_parts_that_fit() {
        let parts = ["steady load: 7 sold", "m1 leads", "0 unknown"].map(str::to_owned);
        assert_eq!(fitting("  1.00 s  ".to_owned(), &parts, 42), "  1.00 s  steady load: 7 sold · m1 leads");
    }
}
