//! The progress of the checks at the end of a run, on standard error.

use std::path::Path;
use std::pin::pin;

use indicatif::ProgressBar;
use ticketcd_base::terminal::note;
use ticketcd_history::read_progress::ReadProgress;
use ticketcd_history::run_dir::RunDir;
use tokio::time::{Instant, timeout};

use super::line::plain_interval;

/// Awaits `checks`, and meanwhile shows how much of the history in `directory` they have read. Checks that end within a few seconds show
/// nothing. With `is_terse`, progress is only shown on a terminal.
pub(crate) async fn while_checking<T>(directory: &Path, is_terse: bool, checks: impl Future<Output = T>) -> T {
    let (progress, began) = (ReadProgress::follow(&RunDir::new(directory).history()), Instant::now());
    let (mut checks, mut bar) = (pin!(checks), None);
    loop {
        // Dropping the bar clears its line.
        if let Ok(checked) = timeout(plain_interval(began.elapsed()), &mut checks).await {
            return checked;
        }
        let line = format!("checking the history: {:.0}% read", (progress.share() * 100.0).floor());
        let bar = bar.get_or_insert_with(ProgressBar::new_spinner);
        if !bar.is_hidden() {
            bar.set_message(line);
        } else if !is_terse {
            note(line);
        }
    }
}
