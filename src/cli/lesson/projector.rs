//! A lesson's waits for the teacher, who starts and ends it on the live page.

use std::path::Path;
use std::time::Duration;

use ticketcd_base::terminal::note;
use tokio_util::sync::CancellationToken;

use crate::cli::{Failure, cannot};
use crate::live::{LessonStage, Page, Slides};
use crate::run::{self, Finished, RunOptions, interrupt};

/// Without a terminal, a lesson may be part of a script. After this time, it starts by itself as soon as nobody has its page open.
const OPENING_TIMEOUT: Duration = Duration::from_secs(20);

/// The page asks for news several times within this time.
const LAST_NEWS_TIME: Duration = Duration::from_millis(1_500);

pub(super) struct Projector {
    pub(super) page: Page,
    pub(super) slides: Slides,
    pub(super) waits_for_teacher: bool,
}

impl Projector {
    /// Waits until the teacher starts the sale. Returns false if Ctrl-C came first.
    pub(super) async fn started(&self, has_terminal: bool) -> Result<bool, Failure> {
        if self.waits_for_teacher {
            note("Open the live page, and start the lesson there.");
            let unattended = async {
                tokio::time::sleep(OPENING_TIMEOUT).await;
                self.page.deserted().await;
            };
            let started = async {
                tokio::select! {
                    () = self.slides.reached(LessonStage::Started) => {}
                    () = unattended, if !has_terminal => note("Nobody has the live page open, so the lesson starts now."),
                }
            };
            if !unless_interrupted(started, "ending the lesson").await? {
                return Ok(false);
            }
        }
        self.slides.advance_to(LessonStage::Started);
        Ok(true)
    }

    /// Runs the sale, which Ctrl-C or the teacher may end early.
    pub(super) async fn run(&self, options: RunOptions) -> Result<Finished, Failure> {
        let stopped = CancellationToken::new();
        let watching = watch(&stopped, "ending the sale and checking what was recorded")?;
        let options = RunOptions { page: Some(self.page.clone()), ..options };
        let running = async {
            let finished = Box::pin(run::run_until(options, Some(stopped.clone()))).await;
            self.slides.advance_to(LessonStage::SaleEnded);
            finished
        };
        let stopping = async {
            self.slides.reached(LessonStage::SaleEnded).await;
            stopped.cancel();
        };
        let (finished, ()) = tokio::join!(running, stopping);
        watching.abort();
        Ok(finished?)
    }

    /// Keeps the page up while the teacher explains, and then tells the projector and the phones that the lesson is over.
    /// `last_run` is `None` if the lesson failed, and empty if it was stopped before its first run.
    pub(super) async fn end(&self, last_run: Option<&Path>) -> Result<(), Failure> {
        if last_run.is_none() {
            self.slides.remark("The lesson could not go on. The terminal says why.");
        }
        // However a sale was ended, the class still gets its result and the answer.
        if last_run.is_none_or(|directory| directory.as_os_str().is_empty()) {
            self.slides.advance_to(LessonStage::Ended);
        } else {
            self.slides.advance_to(LessonStage::Concluded);
            if self.waits_for_teacher {
                self.explained().await?;
            }
        }
        if let Some(classroom) = &self.slides.classroom {
            classroom.finish().await;
        }
        // After a failure, there is no report for which the server would wait.
        if last_run.is_none() && self.page.has_viewers() {
            tokio::time::sleep(LAST_NEWS_TIME).await;
        }
        Ok(())
    }

    /// Waits until the teacher ends the lesson or leaves the page.
    async fn explained(&self) -> Result<(), Failure> {
        if self.page.has_viewers() {
            note("The lesson goes on in the browser. End it there, or press Ctrl-C.");
        }
        let ended = async {
            tokio::select! {
                () = self.slides.reached(LessonStage::Ended) => {}
                () = self.page.deserted() => {}
            }
        };
        if !unless_interrupted(ended, "ending the lesson").await? {
            self.slides.advance_to(LessonStage::Ended);
        }
        Ok(())
    }
}

/// Waits for an event. Returns false if Ctrl-C came first.
pub(super) async fn unless_interrupted(event: impl Future<Output = ()>, what_happens_now: &'static str) -> Result<bool, Failure> {
    let interrupted = CancellationToken::new();
    let watching = watch(&interrupted, what_happens_now)?;
    let has_happened = interrupted.run_until_cancelled(event).await.is_some();
    watching.abort();
    Ok(has_happened)
}

fn watch(interrupted: &CancellationToken, what_happens_now: &'static str) -> Result<tokio::task::AbortHandle, Failure> {
    interrupt::watch(interrupted.clone(), what_happens_now).map_err(cannot(Failure::Internal, "watch for Ctrl-C"))
}
