//! `ticketcd shrink`: the shortest scenario that still shows a violation.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::{self, ErrorKind, Write as _};
use std::path::{Path, PathBuf};
use std::time::Instant;

use clap::ValueHint;
use ticketcd_base::printable;
use ticketcd_base::settings::units::Span;
use ticketcd_base::terminal::note;
use ticketcd_judge::known_bugs::KnownBug;
use ticketcd_report::numbers::counted;
use tokio_util::sync::CancellationToken;

use super::hunt::{JOBS_MAX, default_jobs};
use super::recorded::{self, Consent};
use super::{Exit, Failure, cannot_write, interruptible, print};
use crate::hunt::record::Found;
use crate::hunt::shrink::{Shrinking, Tried};
use crate::hunt::violation::violations;
use crate::scenario::Scenario;

/// The default total time.
pub(super) const FOR_DEFAULT: Span = Span::seconds(10 * 60);

#[derive(clap::Args)]
pub(super) struct Args {
    /// Directory of a run that found a violation
    #[arg(value_hint = ValueHint::DirPath)]
    run_dir: PathBuf,
    /// The anomaly to preserve, such as stale_read [default: the one in the run's headline]
    #[arg(long, value_name = "KIND")]
    anomaly: Option<String>,
    /// Stop trying smaller scenarios after this time
    #[arg(long = "budget", visible_alias = "for", value_name = "TIME", default_value_t = FOR_DEFAULT)]
    time: Span,
    /// Number of parallel runs. The number that the hunt used works best [default: one per CPU core, at most 4]
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u8).range(1..=JOBS_MAX))]
    jobs: Option<u8>,
    #[command(flatten)]
    consent: Consent,
}

pub(super) async fn execute(args: Args) -> Result<Exit, Failure> {
    let interrupted = interruptible("healing faults and writing the shortest scenario so far")?;
    let jobs = args.jobs.unwrap_or_else(default_jobs);
    let shortest = shorten(&args.run_dir, args.anomaly.as_deref(), args.time, jobs, args.consent, &interrupted).await;
    Ok(match shortest? {
        _ if interrupted.is_cancelled() => Exit::INTERRUPTED,
        Some(_) => Exit::PASS,
        None => Exit::UNKNOWN,
    })
}

/// Shortens the scenario of a run as far as it shows the violation of its headline, or the one of this kind.
/// `None` when no run showed it again.
pub(super) async fn shorten(
    directory: &Path,
    kind: Option<&str>,
    time: Span,
    jobs: u8,
    consent: Consent,
    interrupted: &CancellationToken,
) -> Result<Option<Tried>, Failure> {
    let until = Instant::now() + time.0;
    let info = recorded::info("shrink", directory, None)?;
    let seed = info.seed;
    let result = recorded::result("shrink", directory)?;
    let scenario = recorded::scenario(directory, info, None, consent).await?;
    let wanted = violations(&result, &scenario).into_iter().find(|found| kind.is_none_or(|kind| kind == found.kind));
    let wanted = wanted.ok_or_else(|| match kind {
        Some(kind) => recorded::refusal("shrink", directory, format_args!("the run has no violation of the kind {kind}")),
        None => recorded::refusal("shrink", directory, "the run has no violation to shrink"),
    })?;
    let what = wanted.name();
    let stem = format!("shrunk-{}", wanted.kind);
    let runs = tempfile::TempDir::with_prefix_in("shrinking-", directory).map_err(cannot_write(directory))?;
    let shrinking = Shrinking { wanted, seed, jobs, directory: runs.path().to_owned(), until, interrupted: interrupted.clone() };

    note(format_args!("repeating {} for {what}", printable::text(&directory.to_string_lossy())));
    let first = shrinking.begin(scenario).await?;
    if interrupted.is_cancelled() {
        return Ok(None);
    }
    if first.shown.is_empty() {
        print(&format!("{what} did not recur in {}: there is nothing to shorten.\n", counted(first.runs as u64, "run")))?;
        return Ok(None);
    }
    note(how_often(&first));
    let shortest = shrinking.shrink(first, |shorter| note(format_args!("still shown by {}", size(shorter)))).await?;
    let path = save(directory, &stem, &shortest.scenario.to_short_toml()).map_err(cannot_write(directory))?;
    let known = match shortest.shown.iter().filter_map(Found::bug).find_map(KnownBug::named) {
        Some(bug) => format!("It resembles {}: {}.", bug.name, bug.title),
        None => format!("It resembles no bug that etcd {} is known to have.", printable::text(&result.etcd.version)),
    };
    let path = path.display().to_string();
    print(&format!("{}.\n{known}\nrun it: ticketcd run {} --seed {seed}\n", how_often(&shortest), printable::shell::word(&path)))?;
    Ok(Some(shortest))
}

/// Writes `STEM.toml`, or `STEM-2.toml` and so on. The user may have edited the result of an earlier attempt, so no file is replaced.
fn save(directory: &Path, stem: &str, scenario: &str) -> io::Result<PathBuf> {
    for number in 1..=u16::MAX {
        let path = directory.join(if number == 1 { format!("{stem}.toml") } else { format!("{stem}-{number}.toml") });
        match File::create_new(&path) {
            Err(error) if error.kind() == ErrorKind::AlreadyExists => {}
            created => return created?.write_all(scenario.as_bytes()).map(|()| path),
        }
    }
    Err(ErrorKind::AlreadyExists.into())
}

fn how_often(Tried { scenario, runs, shown }: &Tried) -> String {
    let names: BTreeSet<String> = shown.iter().map(Found::name).collect();
    format!("{} is shown in {} of {runs} runs by {}", Vec::from_iter(names).join(" or "), shown.len(), size(scenario))
}

/// What is left of a scenario, in a few words.
fn size(scenario: &Scenario) -> String {
    let faults = match scenario.faults.len() as u64 {
        _ if scenario.random_faults.is_some() => "random faults".to_owned(),
        0 => "no fault".to_owned(),
        faults => counted(faults, "fault"),
    };
    let members = counted(scenario.cluster.members.into(), "member");
    let buyers = counted(scenario.load.clients().into(), if scenario.load.fans.is_some() { "fan" } else { "buyer" });
    format!("{members}, {buyers}, {} of load and {faults}", scenario.load.duration)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_earlier_result_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let first = save(directory.path(), "shrunk-oversell", "edited").unwrap();
        let second = save(directory.path(), "shrunk-oversell", "new").unwrap();
        assert!(first.ends_with("shrunk-oversell.toml") && second.ends_with("shrunk-oversell-2.toml"));
        assert_eq!([first, second].map(|path| std::fs::read_to_string(path).unwrap()), ["edited", "new"]);
    }
}
