//! `ticketcd rerun`: repeat a recorded run.

use std::path::{Path, PathBuf};

use clap::ValueHint;
use ticketcd_history::run_dir::RunDir;
use ticketcd_report::matrix::MATRIX;
use ticketcd_report::{RunResult, RunVerdict};

use super::gate::PairedPlan;
use super::output::Judged;
use super::recorded::{self, Consent};
use super::reproduce::{UntilFlags, until_violation};
use super::run::run_once;
use super::run_flags::{LiveFlags, RunFlags};
use super::skip_flag::SkipFlag;
use super::{Exit, Failure, gate, matrix, note_wrapped, verify};
use crate::hunt::violation::violations;
use crate::scenario::Scenario;
use crate::scenario::types::TimeScale;

#[derive(clap::Args)]
pub(super) struct Args {
    /// A run directory, a matrix to repeat all of its runs, or MATRIX/VARIANT to repeat the runs of one variant
    #[arg(value_hint = ValueHint::DirPath)]
    run_dir: PathBuf,
    /// Output directory. It must be new or empty [default: reports/NAME-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    /// etcd version, or the path of an etcd binary, to use instead of the recorded one [default: the recorded binary, or else its version]
    #[arg(long, value_name = "VERSION|PATH", value_hint = ValueHint::FilePath)]
    etcd: Option<String>,
    /// Multiply all times by this factor, from 1 to 10, or measure this machine with "auto" [default: the recorded factor]
    #[arg(long, value_name = "FACTOR")]
    time_scale: Option<TimeScale>,
    #[command(flatten)]
    until: UntilFlags,
    #[command(flatten)]
    consent: Consent,
    #[command(flatten)]
    skip: SkipFlag,
    /// Stop the load as soon as a violation is found
    #[arg(long)]
    fail_fast: bool,
    #[command(flatten)]
    judged: Judged,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let directory = &args.run_dir;
    let run = RunDir::new(directory);
    let SkipFlag { skip_unavailable_faults } = args.skip;
    let flags = RunFlags { out: args.out, fail_fast: args.fail_fast, skip_unavailable_faults, ..RunFlags::default() };
    let rescale = |scenario: &mut Scenario| {
        let rescaled = args.time_scale.map_or(Ok(()), |scale| scenario.set_time_scale(scale));
        rescaled.map_err(|error| Failure::Usage(format!("--time-scale: {error}")))
    };
    // The repeated runs of a variant are numbered, so the variant itself has no directory.
    let (matrix, variant) = match (directory.parent(), directory.file_name().and_then(|name| name.to_str())) {
        (Some(parent), Some(variant)) if !directory.exists() => (parent, Some(variant)),
        _ => (directory.as_path(), None),
    };
    let limits = args.until.limits();
    if !run.run_info().exists() && matrix.join(MATRIX).exists() {
        if limits.is_some() {
            let reason = "--until-violation repeats a single run; pass the directory of the run that failed, which is inside the matrix";
            return Err(recorded::refusal("rerun", directory, reason));
        }
        if args.etcd.is_some() && variant.is_none() && gate::compares_builds(matrix) {
            let reason =
                "--etcd would replace both builds of its gate; repeat the `run --gate` command with the new build as the candidate";
            return Err(recorded::refusal("rerun", directory, reason));
        }
        let (mut recorded, mut runs) = matrix::replan(matrix, variant, args.etcd, args.consent).await?;
        for run in &mut runs {
            // The series adds the note again, with the factor that it uses.
            if let Some((verification, outdated)) = recorded.verification.as_mut().zip(run.scenario.time_scale_note()) {
                verification.notes.retain(|note| *note != outdated);
            }
            rescale(&mut run.scenario)?;
        }
        let metrics = Vec::from_iter(recorded.named_metric());
        if let Some(plan) = recorded.gate.filter(|_| variant.is_none()) {
            return gate::run_pairs(PairedPlan::again(&runs, recorded.variants, plan, &args.judged)?, &flags, &args.judged).await;
        }
        // The runs of one variant are not the whole suite, so they cannot verify a build.
        return match recorded.verification.filter(|_| variant.is_none()) {
            Some(verification) => {
                verify::run_plan(runs, recorded.repetitions, verification.restarted(), verify::policy(None, None), &flags, &args.judged)
                    .await
            }
            None => {
                let flags = RunFlags { metrics, ..flags };
                matrix::run_matrix(runs, recorded.variants, recorded.repetitions, &flags, &args.judged).await
            }
        };
    }
    let info = recorded::info("rerun", directory, args.etcd.as_deref())?;
    // This is known before the user is asked for consent, or an etcd is installed.
    let failed = limits.map(|limits| failed_result(directory).map(|result| (result, limits))).transpose()?;
    let seed = info.seed;
    let mut scenario = recorded::scenario(directory, info, args.etcd, args.consent).await?;
    rescale(&mut scenario)?;
    scenario.advice().iter().for_each(|sentence| note_wrapped(&format!("note: {sentence}")));
    let options = flags.options(scenario, seed);
    let Some((result, limits)) = failed else {
        return run_once(options, LiveFlags::default(), &args.judged).await;
    };
    let wanted = violations(&result, &options.scenario).into_iter().next().ok_or_else(|| nothing_to_reproduce(directory))?;
    until_violation(wanted, options, limits, &args.judged).await
}

fn failed_result(directory: &Path) -> Result<RunResult, Failure> {
    let result = recorded::result("rerun", directory)?;
    if result.verdict == RunVerdict::Violation { Ok(result) } else { Err(nothing_to_reproduce(directory)) }
}

fn nothing_to_reproduce(directory: &Path) -> Failure {
    recorded::refusal("rerun", directory, "the run has no violation to reproduce; leave out --until-violation to repeat it once")
}
