//! `ticketcd run --gate`: runs a baseline and a candidate in pairs, until the gate can decide or its budget is used up.

use std::collections::VecDeque;
use std::fs;
use std::ops::ControlFlow;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use itertools::Itertools as _;
use rand::seq::SliceRandom as _;
use ticketcd_base::printable::shell;
use ticketcd_base::settings::streams::stream;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::note;
use ticketcd_report::comparison::{self, Comparison, Gate, GateRule, Run, gate_pairs_min};
use ticketcd_report::gate_page::COMPARISON;
use ticketcd_report::matrix::{GatePlan, MATRIX, MatrixResult, MatrixRow, VariantResult};
use ticketcd_report::numbers::{counted, seconds};
use ticketcd_report::{PAGE, RunVerdict, read_matrix};

use super::check::rebuild;
use super::ending::record_failure;
use super::matrix::{Variant, seeds};
use super::output::{Judged, append_step_summary, create_directory};
use super::run_flags::RunFlags;
use super::series::{SeriesEntry, keep_violation, note_run, prepare, save};
use super::{Exit, Failure, cannot_write, interruptible, note_wrapped, print_as, shown, to_json};
use crate::run::RunOptions;
use crate::run::suite::{Ended, Suite, run_suite};

/// The budget unless the user gives one, or the scenario is so long that [`DEFAULT_PAIRS_MIN`] would not fit.
const DEFAULT_BUDGET: Duration = Duration::from_mins(10);
const DEFAULT_PAIRS_MIN: u32 = 10;

/// As many runs as a matrix may have.
const PAIRS_MAX: u32 = 500;

/// The names of the two variants, and of their directories.
const SIDES: [&str; 2] = ["baseline", "candidate"];

/// The two sides of a gate, and what it demands.
pub(super) struct PairedPlan {
    /// The baseline's first run and the candidate's first run.
    pub(super) runs: Vec<SeriesEntry>,
    pub(super) variants: Vec<VariantResult>,
    pub(super) gate: GatePlan,
}

impl PairedPlan {
    /// # Errors
    /// Unless there are two variants, and the budget has room for the pairs that a pass needs.
    pub(super) fn new(variants: &[Variant], rule: GateRule, budget: Option<Span>, seed: u64) -> Result<Self, Failure> {
        if variants.len() != SIDES.len() {
            return Err(Failure::Usage(format!(
                "--gate compares a baseline with a candidate, so it needs exactly two variants, and these flags make {}. Name both, as in \
                 --etcd ./old,./new or --vary cluster.members=3,5",
                variants.len()
            )));
        }
        let pair = Duration::from_secs_f64(variants.iter().map(|variant| variant.scenario.scaled().run_time().usual_seconds).sum());
        let budget = budget.map_or(DEFAULT_BUDGET.max(pair * DEFAULT_PAIRS_MIN), |budget| budget.0);
        let needed = Span::seconds((pair.as_secs_f64() * gate_pairs_min() as f64).ceil() as u64);
        if budget < needed.0 {
            return Err(Failure::Usage(format!(
                "a budget of {} is too short: a gate needs at least {} pairs of runs, which take about {needed}. Pass a longer --budget, or \
                 shorten the runs with --duration",
                Span(budget),
                gate_pairs_min()
            )));
        }
        let sides = || variants.iter().zip(SIDES.map(str::to_owned));
        let run = |(variant, name): (&Variant, String)| SeriesEntry {
            directory: name.clone(),
            variant: name,
            scenario: variant.scenario.clone(),
            seed,
        };
        Ok(Self {
            runs: sides().map(run).collect(),
            variants: sides().map(|(variant, name)| VariantResult { variant: name, ..variant.described() }).collect(),
            gate: GatePlan { rule, budget_seconds: budget.as_secs() },
        })
    }

    /// The plan of a recorded gate, from the runs that it made.
    pub(super) fn again(made: &[SeriesEntry], variants: Vec<VariantResult>, gate: GatePlan, judged: &Judged) -> Result<Self, Failure> {
        if judged.expect.is_some() {
            return Err(Failure::usage("--expect applies to one plan, and a gate has two; rerun one side, such as DIR/candidate"));
        }
        let runs: Option<Vec<_>> = SIDES.iter().map(|side| made.iter().find(|run| run.variant == *side).cloned()).collect();
        let runs = runs.ok_or_else(|| Failure::usage("the gate ended before both sides had run, so repeat the command that started it"))?;
        Ok(Self { runs, variants, gate })
    }
}

/// Whether a directory holds a gate whose sides are two builds of etcd.
pub(super) fn compares_builds(directory: &Path) -> bool {
    let varies_etcd = |variant: &VariantResult| variant.settings.iter().any(|setting| setting.key == "cluster.etcd");
    read_matrix(directory).is_some_and(|matrix| matrix.gate.is_some() && matrix.variants.iter().any(varies_etcd))
}

pub(super) async fn run_pairs(plan: PairedPlan, flags: &RunFlags, judged: &Judged) -> Result<Exit, Failure> {
    let began = Instant::now();
    let PairedPlan { mut runs, variants, gate } = plan;
    let (name, seed) = runs.first().map(|run| (run.scenario.name.clone(), run.seed)).unwrap_or_default();
    prepare(&mut runs, true, flags).await?;
    let directory = create_directory(flags.out.as_deref(), "gate")?;
    for variant in &variants {
        note_wrapped(&format!("{}: {}", variant.variant, variant.settings.iter().join(" ")));
    }
    note_wrapped(&format!("running both in pairs until the gate can decide, for up to {}", Span::seconds(gate.budget_seconds)));
    let interrupted = interruptible("healing faults, checking the current run and printing the comparison")?;
    let mut pairs = Pairs {
        sides: runs,
        seeds: seeds(seed, PAIRS_MAX).into(),
        pending: Vec::new(),
        finished: [Vec::new(), Vec::new()],
        comparison: None,
        began,
        pair_began: Instant::now(),
        longest_pair: Duration::ZERO,
        matrix: MatrixResult { variants, gate: Some(gate.clone()), ..MatrixResult::new(name, seed, 0, Vec::new()) },
        gate,
        directory,
        flags,
    };
    let ended = run_suite(&mut pairs, 1, &interrupted).await;
    let is_unfinished = pairs.wants_more() || !pairs.pending.is_empty();
    pairs.matrix.interrupted |= interrupted.is_cancelled() && is_unfinished;
    let concluded = if ended.is_err() || pairs.matrix.interrupted { pairs.cut_short() } else { save(&pairs.matrix, &pairs.directory) };
    let ended = ended.and(concluded);
    let exit = pairs.exit();
    keep_violation(exit, ended).and_then(|()| pairs.print(judged)).inspect_err(record_failure(&pairs.directory))?;
    Ok(exit)
}

struct Pairs<'a> {
    /// The templates for the runs of the baseline and the candidate.
    sides: Vec<SeriesEntry>,
    /// A seed for each pair that has not begun. Both of its runs get the same load.
    seeds: VecDeque<u64>,
    /// The runs of the current pair that have not begun, each with the position of its side.
    pending: Vec<(usize, SeriesEntry)>,
    finished: [Vec<Run>; 2],
    /// The comparison of the pairs so far.
    comparison: Option<Comparison>,
    began: Instant,
    pair_began: Instant,
    longest_pair: Duration,
    /// Its repetitions are the pairs that have begun.
    matrix: MatrixResult,
    gate: GatePlan,
    directory: PathBuf,
    flags: &'a RunFlags,
}

impl Suite for Pairs<'_> {
    type Key = (usize, SeriesEntry);
    type Error = Failure;

    fn plan(&mut self, _: usize) -> Result<Option<(Self::Key, RunOptions)>, Failure> {
        let has_time = self.began.elapsed() + self.longest_pair <= Duration::from_secs(self.gate.budget_seconds);
        if self.pending.is_empty() && self.wants_more() && (has_time || self.comparison.is_none()) {
            self.begin_pair();
        }
        Ok(self.pending.pop().map(|(side, run)| {
            let directory = Some(self.directory.join(&run.directory));
            // Unlike a matrix, a gate doesn't wait for a steady state, because the two runs of a pair must be equally long.
            let options = RunOptions { directory, is_quiet: true, ..self.flags.options(run.scenario.clone(), run.seed) };
            ((side, run), options)
        }))
    }

    fn observe(&mut self, (side, run): Self::Key, ended: Ended) -> Result<ControlFlow<()>, Failure> {
        let finished = ended.outcome?;
        let result = &finished.result;
        self.matrix.interrupted |= result.interrupted;
        self.matrix.add(MatrixRow { variant: run.variant, pair: Some(self.matrix.repetitions), ..MatrixRow::new(result, run.directory) });
        // The pages are written only at the end, because they take time from the budget. A run learns its pair from this file.
        let path = self.directory.join(MATRIX);
        fs::write(&path, to_json(&self.matrix)?).map_err(cannot_write(&path))?;
        if result.verdict != RunVerdict::Pass {
            note_run(&finished, false);
        }
        self.finished[side].extend(read(&[finished.directory])?);
        if !self.pending.is_empty() {
            return Ok(ControlFlow::Continue(()));
        }
        self.compare()?;
        if let Some(comparison) = &self.comparison {
            self.longest_pair = self.longest_pair.max(self.pair_began.elapsed());
            let elapsed = seconds(self.began.elapsed().as_secs_f64());
            note_wrapped(&format!(
                "{elapsed:>8}  after {}{}",
                counted(self.matrix.repetitions.into(), "pair"),
                comparison::progress(comparison)
            ));
        }
        Ok(ControlFlow::Continue(()))
    }
}

fn read(directories: &[PathBuf]) -> Result<Vec<Run>, Failure> {
    let runs = comparison::read(directories, &rebuild).map_err(|error| Failure::NotCarriedOut(error.to_string()))?;
    Ok(runs.into_iter().map(Run::named_within_matrix).collect())
}

impl Pairs<'_> {
    fn compare(&mut self) -> Result<(), Failure> {
        let [baseline, candidate] = &self.finished;
        if !baseline.is_empty() && !candidate.is_empty() {
            let compared = comparison::compare_gated(baseline, candidate, &[], false, Some(&self.gate.rule));
            let refused = |reasons: Vec<_>| Failure::NotCarriedOut(format!("the runs are not comparable: {}", reasons.iter().join("; ")));
            self.comparison = Some(compared.map_err(refused)?);
        }
        Ok(())
    }

    /// Records that pairs are missing, so that neither this command nor a later one takes the runs for a pass.
    fn cut_short(&mut self) -> Result<(), Failure> {
        self.matrix.not_run.push("further pairs".to_owned());
        save(&self.matrix, &self.directory)?;
        for (runs, side) in self.finished.iter_mut().zip(SIDES) {
            let rows = self.matrix.rows.iter().filter(|row| row.variant == side);
            *runs = read(&rows.map(|row| self.directory.join(&row.directory)).collect_vec())?;
        }
        self.compare()
    }

    fn gate(&self) -> Option<&Gate> {
        self.comparison.as_ref()?.gate.as_ref()
    }

    fn wants_more(&self) -> bool {
        self.gate().is_none_or(Gate::wants_more_pairs)
    }

    /// The order is random, so that nothing that always favours the first or the second run favours a side.
    fn begin_pair(&mut self) {
        let Some(seed) = self.seeds.pop_front() else { return };
        self.matrix.repetitions += 1;
        let number = self.matrix.repetitions;
        let run = |side: &SeriesEntry| SeriesEntry { directory: format!("{}-{number}", side.variant), seed, ..side.clone() };
        self.pending = self.sides.iter().map(run).enumerate().collect();
        self.pending.shuffle(&mut stream(seed, "pair", 0));
        self.pair_began = Instant::now();
    }

    /// As in a single run, only a violation outweighs an interruption.
    fn exit(&self) -> Exit {
        let has_violation = self.matrix.rows.iter().any(|row| row.variant == SIDES[1] && row.verdict == RunVerdict::Violation);
        match self.gate() {
            _ if has_violation => Exit::VIOLATION,
            _ if self.matrix.interrupted => Exit::INTERRUPTED,
            Some(gate) => Exit(gate.exit_code),
            None => Exit::UNKNOWN,
        }
    }

    fn print(&self, judged: &Judged) -> Result<(), Failure> {
        let place = self.directory.display().to_string();
        if self.matrix.interrupted {
            note_wrapped("The gate was interrupted, so this covers only the runs that have ended.");
        }
        let mut files = format!("{place}/{PAGE}");
        if let Some(comparison) = &self.comparison {
            // Reasons quote what an etcd wrote.
            let escaped = shown(comparison)?;
            note("");
            print_as(judged.json, comparison, |_, screen| comparison::render(&escaped, judged.verbose, screen))?;
            append_step_summary(&comparison::markdown(&escaped));
            files += &format!(" · {place}/{COMPARISON}");
        }
        note(format_args!("seed {} · {files} · rerun: ticketcd rerun {}", self.matrix.seed, shell::word(&place)));
        Ok(())
    }
}
