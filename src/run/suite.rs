//! Any series of runs: a matrix, `verify`, the canaries, the scripts of a class, a hunt, the attempts to shrink a scenario.
//!
//! A [`Suite`] plans the runs and observes their results. [`run_suite`] starts them, several at a time if asked to, and ends them.

use std::ops::ControlFlow;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::Path;
use std::time::{Duration, Instant};

use ticketcd_report::RunVerdict;
use tokio::task::{Id, JoinSet};
use tokio_util::sync::CancellationToken;
use tracing::instrument::WithSubscriber as _;
use tracing::{Instrument as _, Span};

use super::RunError;
use super::{Finished, RunOptions, run_until};

pub trait Suite {
    /// What the suite needs to know of a run when it has ended.
    type Key: Send + 'static;
    type Error: From<RunError>;

    /// Plans the next run, while `running` others are in progress. The suite is over when there is none and none is in progress.
    fn plan(&mut self, running: usize) -> Result<Option<(Self::Key, RunOptions)>, Self::Error>;

    /// Whether a run mostly waits. It then counts neither as a job nor as `running`.
    fn is_in_background(_key: &Self::Key) -> bool {
        false
    }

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
    let mut running = Running { tasks: JoinSet::new(), runs: Vec::new() };
    let outcome = schedule(suite, jobs, &mut running, &stopped).await;
    stopped.cancel();
    while let Some((key, ended)) = running.next_ended().await {
        if outcome.is_err() && ended.outcome.as_ref().is_ok_and(|run| run.result.verdict == RunVerdict::Violation) {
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

async fn schedule<S: Suite>(suite: &mut S, jobs: u8, running: &mut Running<S::Key>, stopped: &CancellationToken) -> Result<(), S::Error> {
    loop {
        while let busy = running.runs.iter().filter(|run| !S::is_in_background(&run.key)).count()
            && busy < usize::from(jobs)
            && !stopped.is_cancelled()
            && let Some((key, options)) = without_panic(|| suite.plan(busy))?
        {
            let span = if jobs > 1 { named_span(options.directory.as_deref()) } else { Span::none() };
            let task = spawn_run(&mut running.tasks, options, stopped.clone(), span);
            running.runs.push(StartedRun { task, key, began: Instant::now() });
        }
        let Some((key, ended)) = running.next_ended().await else { return Ok(()) };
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

fn spawn_run(tasks: &mut JoinSet<Ended>, options: RunOptions, stopped: CancellationToken, span: Span) -> Id {
    let run = async move {
        let began = Instant::now();
        Ended { outcome: Box::pin(run_until(options, Some(stopped))).await, took: began.elapsed() }
    };
    tasks.spawn(run.instrument(span).with_current_subscriber()).id()
}

/// The runs in progress. Their keys stay outside of the tasks, so that the suite also learns which run has panicked.
struct Running<Key> {
    tasks: JoinSet<Ended>,
    runs: Vec<StartedRun<Key>>,
}

struct StartedRun<Key> {
    task: Id,
    key: Key,
    began: Instant,
}

impl<Key> Running<Key> {
    /// Waits until any run has ended. `None` if no run is in progress.
    async fn next_ended(&mut self) -> Option<(Key, Ended)> {
        let joined = self.tasks.join_next_with_id().await?;
        let task = joined.as_ref().map_or_else(|error| error.id(), |(task, _)| *task);
        let run = self.runs.swap_remove(self.runs.iter().position(|run| run.task == task)?);
        let ended = match joined {
            Ok((_, ended)) => ended,
            Err(error) => Ended { outcome: Err(RunError::Internal(format!("the run panicked: {error}"))), took: run.began.elapsed() },
        };
        Some((run.key, ended))
    }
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
