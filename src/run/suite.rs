//! Any series of runs: a matrix, `verify`, the canaries, the scripts of a class, a hunt, the attempts to shrink a scenario.
//!
//! A [`Suite`] plans the runs and observes their results. [`run_suite`] starts them, several at a time if asked to, and ends them.

use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::{Duration, Instant};

use ticketcd_report::RunVerdict;
use tokio::task::{JoinError, JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::instrument::WithSubscriber as _;
use tracing::{Instrument as _, Span};

use super::setup::RunError;
use super::{Finished, RunOptions, run_until};

pub trait Suite {
    /// What the suite needs to know of a run when it has ended.
    type Key: Send + 'static;
    type Error: From<RunError>;

    /// Plans the next run, while `running` others are in progress. The suite is over when there is none and none is in progress.
    fn plan(&mut self, running: usize) -> Result<Option<(Self::Key, RunOptions)>, Self::Error>;

    /// Observes a run that has ended, also an interrupted one. After a break or an error, the runs in progress are stopped and not
    /// observed, except that an error must not hide a violation that one of them has found.
    fn observe(&mut self, key: Self::Key, ended: Ended) -> Result<ControlFlow<()>, Self::Error>;
}

/// How a run of a suite ended.
pub struct Ended {
    /// A panic is an internal error.
    pub outcome: Result<Finished, RunError>,
    pub took: Duration,
}

/// Runs a suite, at most `jobs` runs at a time. `interrupted` ends the runs in progress as Ctrl-C ends a single run, and no other begins.
/// No run is in progress when this returns.
///
/// # Errors
/// The first error of the suite. A panic in the suite is an internal error.
pub async fn run_suite<S: Suite>(suite: &mut S, jobs: u8, interrupted: &CancellationToken) -> Result<(), S::Error> {
    let stopped = interrupted.child_token();
    let mut running = JoinSet::new();
    let outcome = schedule(suite, jobs, &mut running, &stopped).await;
    stopped.cancel();
    while let Some(joined) = running.join_next().await {
        let has_violation = |ended: &Ended| ended.outcome.as_ref().is_ok_and(|run| run.result.verdict == RunVerdict::Violation);
        if let Some((key, ended)) = joined.ok().filter(|(_, ended)| outcome.is_err() && has_violation(ended)) {
            // The first error is the one that is returned.
            let _ = without_panic(|| suite.observe(key, ended));
        }
    }
    outcome
}

/// Turns a panic into an error, so that the caller can still report the runs that have ended.
fn without_panic<T, E: From<RunError>>(step: impl FnOnce() -> Result<T, E>) -> Result<T, E> {
    // The panic hook has printed the message.
    catch_unwind(AssertUnwindSafe(step))
        .unwrap_or_else(|_| Err(RunError::Internal("the suite panicked between two runs".to_owned()).into()))
}

async fn schedule<S: Suite>(
    suite: &mut S,
    jobs: u8,
    running: &mut JoinSet<(S::Key, Ended)>,
    stopped: &CancellationToken,
) -> Result<(), S::Error> {
    loop {
        while running.len() < usize::from(jobs)
            && !stopped.is_cancelled()
            && let Some((key, options)) = without_panic(|| suite.plan(running.len()))?
        {
            let span = if jobs > 1 { named_span(options.directory.as_deref()) } else { Span::none() };
            let run = timed_run(options, stopped.clone(), span);
            running.spawn(async move { (key, run.await) }.with_current_subscriber());
        }
        let Some(joined) = running.join_next().await else { return Ok(()) };
        let (key, ended) = joined.map_err(panicked)?;
        if without_panic(|| suite.observe(key, ended))?.is_break() {
            return Ok(());
        }
    }
}

/// Makes warnings name their run, by its directory.
fn named_span(directory: Option<&Path>) -> Span {
    let name = directory.and_then(Path::file_name).unwrap_or_default();
    tracing::warn_span!("run", name = %name.display())
}

async fn timed_run(options: RunOptions, stopped: CancellationToken, span: Span) -> Ended {
    let began = Instant::now();
    // A task of its own, so that the suite learns which run has panicked.
    let task = tokio::spawn(run_until(options, Some(stopped)).instrument(span).with_current_subscriber());
    Ended { outcome: task.await.map_err(panicked).flatten(), took: began.elapsed() }
}

fn panicked(error: JoinError) -> RunError {
    RunError::Internal(format!("the run panicked: {error}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    struct Panicking;

    impl Suite for Panicking {
        type Key = ();
        type Error = RunError;

        fn plan(&mut self, _: usize) -> Result<Option<((), RunOptions)>, RunError> {
            panic!("a bug of the suite")
        }

        fn observe(&mut self, (): (), _: Ended) -> Result<ControlFlow<()>, RunError> {
            Ok(ControlFlow::Continue(()))
        }
    }

    #[tokio::test]
    async fn a_panic_of_the_suite_returns_to_its_caller() {
        assert!(matches!(run_suite(&mut Panicking, 1, &CancellationToken::new()).await, Err(RunError::Internal(_))));
    }
}
