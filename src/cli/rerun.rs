//! `ticketcd rerun`: repeat a recorded run.

use std::path::PathBuf;

use clap::ValueHint;
use ticketcd_history::run_dir::RunDir;

use ticketcd_base::printable::shell;
use ticketcd_report::matrix::MATRIX;
use ticketcd_report::synthetic;

use super::output::Judged;
use super::run::run_and_conclude;
use super::run_flags::{LiveFlags, RunFlags};
use super::{Exit, Failure, matrix, verify};

#[derive(clap::Args)]
pub(super) struct Args {
    /// A run directory, a matrix to repeat all of its runs, or MATRIX/VARIANT to repeat the runs of one variant
    #[arg(value_hint = ValueHint::DirPath)]
    run_dir: PathBuf,
    /// Output directory. It must be new or empty [default: reports/NAME-TIME]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    out: Option<PathBuf>,
    /// Stop the load as soon as a violation is found
    #[arg(long)]
    fail_fast: bool,
    #[command(flatten)]
    judged: Judged,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let directory = &args.run_dir;
    let run = RunDir::new(directory);
    let flags = RunFlags { out: args.out, fail_fast: args.fail_fast, ..RunFlags::default() };
    // The repeated runs of a variant are numbered, so the variant itself has no directory.
    let (matrix, variant) = match (directory.parent(), directory.file_name().and_then(|name| name.to_str())) {
        (Some(parent), Some(variant)) if !directory.exists() => (parent, Some(variant)),
        _ => (directory.as_path(), None),
    };
    if !run.run_info().exists() && matrix.join(MATRIX).exists() {
        let (recorded, runs) = matrix::replan(matrix, variant)?;
        // The runs of one variant are not the whole suite, so they cannot verify a build.
        return match recorded.verification.filter(|_| variant.is_none()) {
            Some(verification) => {
                verify::run_plan(runs, recorded.repetitions, verification.restarted(), verify::policy(None, None), &flags, &args.judged)
                    .await
            }
            None => matrix::run_matrix(runs, recorded.variants, recorded.repetitions, &flags, &args.judged).await,
        };
    }
    let info = run.read_info().map_err(|error| Failure::Usage(format!("cannot rerun {}: {error}", directory.display())))?;
    if synthetic::is_synthetic(&info.etcd) {
        let again = synthetic::command(&info.etcd).map(|command| format!("; generate it again with: {command} --out NEW_DIR"));
        return Err(Failure::Usage(format!("cannot rerun {}: it is a synthetic run{}", directory.display(), again.unwrap_or_default())));
    }
    if info.program.is_some() {
        let directory = directory.display();
        let again = format!("ticketcd exec {} --seed {} -- COMMAND", shell::word(&run.scenario().to_string_lossy()), info.seed);
        return Err(Failure::Usage(format!(
            "cannot rerun {directory}: the command of its program is not recorded; repeat it with: {again}"
        )));
    }
    // The version that ran then, not the one that would be chosen today. A cluster that existed before has the one it has.
    let etcd = Some(info.etcd.path).filter(|path| !path.is_empty()).into_iter().collect();
    let flags = RunFlags { seed: Some(info.seed), etcd, ..flags };
    run_and_conclude(&run.scenario().display().to_string(), &flags, LiveFlags::default(), &args.judged).await
}
