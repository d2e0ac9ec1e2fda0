//! The hunt: random scenarios, generated from one seed, some of them at the same time, until the time or the number of runs is over.
//!
//! On an etcd that keeps its promises it looks for false alarms of the checks, on any other for bugs. Each run is generated
//! from the seed and its index alone ([`generate`]), its outcome is written to a ledger when it ends ([`ledger`]), and only what
//! failed is kept. What was exercised together is counted in the [`summary`].

pub mod features;
mod focus;
pub mod generate;
pub mod ledger;
mod nearest;
pub mod record;
pub mod render;
pub mod shrink;
mod steering;
pub mod summary;
pub mod violation;

use std::collections::{BTreeMap, BTreeSet};
use std::io;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::Duration;

use ticketcd_history::io_reason;
use ticketcd_history::run_dir::RunDir;
use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_testbed::release::EtcdBinary;
use tokio_util::sync::CancellationToken;

use crate::run::suite::{Ended, Suite, run_suite};
use crate::run::{RunError, RunOptions};

use generate::GeneratedScenario;
use ledger::{HuntId, Ledger};
pub use record::{Found, Outcome, Record};
use steering::{CoveragePoints, Steering, allowed_by};
pub use summary::{Place, Summary, hunt_schema};

/// How many runs without a verdict are kept by default: each is a few megabytes.
const INCONCLUSIVE_KEPT_MAX: usize = 3;

/// A hunt ends after this many internal errors one after another: the next would be no different.
const INTERNAL_ERRORS_MAX: usize = 3;

/// A steered hunt chooses among this many scenarios: the first that it has not run.
const CANDIDATES: usize = 400;

/// One in this many runs is not steered, so that scenarios that reach no coverage point are run too.
const UNSTEERED_EVERY: usize = 4;

pub struct HuntOptions {
    /// The seed that every scenario is generated from.
    pub seed: u64,
    /// When it is over.
    pub limit: Limit,
    /// How many scenarios run at the same time.
    pub jobs: u8,
    pub etcd: EtcdBinary,
    /// Its name as given to `--etcd`, for the commands that rerun something.
    pub etcd_name: String,
    /// The hunt's directory; it may hold the same hunt, which is resumed then.
    pub directory: PathBuf,
    /// Known bugs of etcd that fail nothing.
    pub waived: Vec<KnownBug>,
    /// Whether every run without a verdict is kept, instead of the first few.
    pub keeps_inconclusive: bool,
    /// Whether it prefers the scenarios that promise new pairs of coverage points. Otherwise they are run in their order.
    pub steers: bool,
}

impl HuntOptions {
    fn generate(&self, run: u32) -> Result<GeneratedScenario, RunError> {
        generate::generate_for(self.seed, run, &self.etcd, &self.waived)
    }
}

/// When a hunt is over.
pub enum Limit {
    /// After this many runs, those before it was resumed included.
    Runs(u32),
    /// When it took as long as this, the time before it was resumed included.
    Time(Duration),
}

/// A hunt that cannot go on.
#[derive(Debug, thiserror::Error)]
pub enum HuntError {
    /// Its directory or its ledger cannot be used, or a generated scenario is not valid.
    #[error(transparent)]
    Hunt(#[from] RunError),
    /// A run could not be executed or recorded, and the next would fare no better.
    #[error("run {run}: {error}")]
    Run { run: u32, error: RunError },
}

pub struct Hunt {
    options: HuntOptions,
    ledger: Ledger,
    /// In the order in which they ended.
    records: Vec<Record>,
    /// Which runs are finished or in progress.
    started: BTreeSet<u32>,
    steering: Steering,
    /// What the plans of the next scenarios allow; empty without steering.
    candidates: BTreeMap<u32, CoveragePoints>,
}

impl Hunt {
    /// Begins a hunt, or resumes the one in the directory.
    ///
    /// # Errors
    /// When the directory cannot be used, or holds another hunt.
    pub fn open(options: HuntOptions) -> Result<Self, RunError> {
        std::fs::create_dir_all(&options.directory).map_err(unwritable(&options.directory))?;
        let hunt_id = HuntId::new(options.seed, options.etcd.version.to_string(), options.etcd.sha256.clone());
        let (ledger, records) = Ledger::open(&options.directory, &hunt_id)?;
        let started = records.iter().map(|record| record.run).collect();
        let mut steering = Steering::default();
        for record in records.iter().filter(|_| options.steers) {
            let allowed = allowed_by(&options.generate(record.run)?);
            steering.started(&allowed);
            steering.ended(&allowed, &record.coverage_points);
        }
        Ok(Self { options, ledger, records, started, steering, candidates: BTreeMap::new() })
    }

    /// Chooses the next run.
    fn choose(&mut self) -> Result<u32, RunError> {
        let mut not_run = (1..u32::MAX).filter(|run| !self.started.contains(run)).peekable();
        let first = not_run.peek().copied().unwrap_or(u32::MAX);
        if !self.options.steers || (self.started.len() + 1).is_multiple_of(UNSTEERED_EVERY) {
            return Ok(first);
        }
        // The candidates so far are the first of these.
        for run in not_run.take(CANDIDATES).skip(self.candidates.len()) {
            self.candidates.insert(run, allowed_by(&self.options.generate(run)?));
        }
        // Backwards, because the last of equal ones is the maximum.
        let promises = self.candidates.iter().rev().map(|(run, allowed)| (*run, self.steering.promise(allowed)));
        Ok(promises.max_by(|(_, one), (_, other)| one.total_cmp(other)).map_or(first, |(run, _)| run))
    }

    /// The runs that are finished, those before it was resumed included.
    pub fn records(&self) -> &[Record] {
        &self.records
    }

    /// Runs the hunt to its end, and passes each run to `show` when it has ended. When `interrupted` fires, the runs in progress end
    /// early, and are judged all the same.
    ///
    /// # Errors
    /// When the hunt cannot go on. What is finished stays finished.
    pub async fn run(&mut self, interrupted: &CancellationToken, show: impl FnMut(&Record) -> ControlFlow<()>) -> Result<(), HuntError> {
        let jobs = self.options.jobs;
        run_suite(&mut Hunting { hunt: self, show }, jobs, interrupted).await
    }

    /// The record of a run that has ended. An internal error is a finding, and does not end the hunt.
    fn record_of(&self, run: u32, generated: &GeneratedScenario, ended: Ended) -> Result<Record, HuntError> {
        let planned = Record::planned(run, generated);
        match ended.outcome {
            Ok(finished) => Ok(planned.ended(&generated.scenario, &finished.result, ended.took)),
            Err(RunError::Internal(reason)) => {
                let directory = self.directory_of(run);
                keep_scenario(&directory, generated).map_err(unwritable(&directory))?;
                Ok(Record { reasons: vec![reason], seconds: ended.took.as_secs_f64(), ..planned })
            }
            Err(error) => Err(HuntError::Run { run, error }),
        }
    }

    fn directory_of(&self, run: u32) -> PathBuf {
        self.options.directory.join(name_of(run))
    }

    fn is_over(&self) -> bool {
        let failing = self.records.iter().rev().take_while(|record| record.outcome == Outcome::InternalError).count();
        let is_done = match self.options.limit {
            Limit::Runs(runs) => self.started.len() >= runs as usize,
            Limit::Time(time) => {
                let together = self.records.iter().map(|record| record.seconds).sum::<f64>();
                together / f64::from(self.options.jobs) >= time.as_secs_f64()
            }
        };
        is_done || failing >= INTERNAL_ERRORS_MAX
    }

    fn is_kept(&self, outcome: Outcome) -> bool {
        match outcome {
            Outcome::Violation | Outcome::InternalError => true,
            Outcome::Invalid | Outcome::Unknown => {
                let is_inconclusive = |record: &&Record| matches!(record.outcome, Outcome::Invalid | Outcome::Unknown);
                let kept = self.records.iter().filter(is_inconclusive).filter(|record| record.kept.is_some()).count();
                self.options.keeps_inconclusive || kept < INCONCLUSIVE_KEPT_MAX
            }
            Outcome::Interrupted | Outcome::Waived | Outcome::Pass => false,
        }
    }

    pub fn place(&self) -> Place {
        let HuntOptions { seed, etcd_name, directory, .. } = &self.options;
        Place { seed: *seed, etcd: etcd_name.clone(), directory: directory.display().to_string() }
    }

    /// What came of it so far.
    pub fn summary(&self) -> Summary {
        let mut records = self.records.clone();
        records.sort_by_key(|record| record.run);
        Summary::new(self.place(), self.options.etcd.version.to_string(), &records)
    }
}

/// A hunt in progress.
struct Hunting<'a, Show> {
    hunt: &'a mut Hunt,
    show: Show,
}

impl<Show: FnMut(&Record) -> ControlFlow<()>> Suite for Hunting<'_, Show> {
    type Key = (u32, GeneratedScenario);
    type Error = HuntError;

    fn plan(&mut self, _: usize) -> Result<Option<(Self::Key, RunOptions)>, HuntError> {
        let hunt = &mut *self.hunt;
        if hunt.is_over() {
            return Ok(None);
        }
        let run = hunt.choose()?;
        let generated = hunt.options.generate(run)?;
        let directory = hunt.directory_of(run);
        remove_unfinished(&directory, &generated)?;
        hunt.started.insert(run);
        hunt.candidates.remove(&run);
        hunt.steering.started(&allowed_by(&generated));
        let options = RunOptions {
            is_quiet: true,
            is_wal_optional: true,
            ..RunOptions::new(generated.scenario.clone(), generated.seed, Some(directory))
        };
        Ok(Some(((run, generated), options)))
    }

    fn observe(&mut self, (run, generated): Self::Key, ended: Ended) -> Result<ControlFlow<()>, HuntError> {
        let hunt = &mut *self.hunt;
        let mut record = hunt.record_of(run, &generated, ended)?;
        hunt.steering.ended(&allowed_by(&generated), &record.coverage_points);
        if hunt.is_kept(record.outcome) {
            record.kept = Some(name_of(run));
        } else {
            remove(&hunt.directory_of(run))?;
        }
        // An interrupted run is run again.
        if record.outcome != Outcome::Interrupted {
            hunt.ledger.append(&record)?;
        }
        let flow = (self.show)(&record);
        hunt.records.push(record);
        Ok(flow)
    }
}

fn unwritable(directory: &Path) -> impl Fn(io::Error) -> RunError {
    move |error| RunError::NotCarriedOut(format!("cannot write to {}: {}", directory.display(), io_reason(&error)))
}

/// The name of a run's directory.
fn name_of(run: u32) -> String {
    format!("run-{run}")
}

/// Removes what a hunt left when it was killed in the middle of this run. The seed in `run.json` shows that the directory is that run's.
fn remove_unfinished(directory: &Path, generated: &GeneratedScenario) -> Result<(), RunError> {
    let is_unused = match std::fs::read_dir(directory) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    };
    if is_unused || RunDir::new(directory).read_info().is_ok_and(|info| info.seed == generated.seed) {
        return remove(directory);
    }
    Err(RunError::Refused(format!("{} is in the way, and nothing shows that this hunt wrote it; move it away", directory.display())))
}

/// Removes a run's directory, if there is one.
fn remove(directory: &Path) -> Result<(), RunError> {
    match std::fs::remove_dir_all(directory) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(unwritable(directory)(error)),
        _ => Ok(()),
    }
}

/// Writes the scenario of a run that failed before it could do so itself.
fn keep_scenario(directory: &Path, generated: &GeneratedScenario) -> io::Result<()> {
    let path = RunDir::new(directory).scenario();
    if path.is_file() {
        return Ok(());
    }
    std::fs::create_dir_all(directory)?;
    std::fs::write(&path, generated.scenario.to_toml())
}
