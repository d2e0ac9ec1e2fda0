//! The progress of the checks at the end of a run, on standard error.

use std::path::Path;
use std::pin::pin;

use indicatif::ProgressBar;
use ticketcd_base::terminal::note;
use ticketcd_history::read_progress::ReadProgress;
use ticketcd_history::run_dir::RunDir;
use tokio::time::{Instant, timeout};

use super::line::{TIME_COLUMNS, UPDATE_INTERVAL, plain_interval};

/// Awaits `checks`, and meanwhile shows how much of the history in `directory` they have read. With `is_terse`, progress is only shown on
/// a terminal.
pub(crate) async fn while_checking<T>(directory: &Path, is_terse: bool, checks: impl Future<Output = T>) -> T {
    let progress = ReadProgress::follow(&RunDir::new(directory).history());
    let began = Instant::now();
    let mut checks = pin!(checks);
    // Dropping the bar clears its line.
    let bar = ProgressBar::new_spinner();
    loop {
        let interval = if bar.is_hidden() { plain_interval(began.elapsed()) } else { UPDATE_INTERVAL };
        if let Ok(checked) = timeout(interval, &mut checks).await {
            return checked;
        }
        let line = format!("checking the history: {:.0}% read", (progress.share() * 100.0).floor());
        if !bar.is_hidden() {
            bar.set_message(line);
        } else if !is_terse {
            note(format_args!("{:TIME_COLUMNS$}{line}", ""));
        }
    }
}
