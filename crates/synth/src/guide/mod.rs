//! The page of anomalies: every kind that the checks report, from a synthetic run that contains it, and how it is explained.
//!
//! The page is `docs/reference/checks.md`, printed by `ticketcd history anomalies`. A test generates it and compares it to the committed
//! one, so that every sentence on it is one that the program prints.

mod shared_clusters;
#[cfg(test)]
mod tests;

use std::collections::BTreeMap;
use std::path::Path;

use itertools::Itertools as _;

pub use self::shared_clusters::shared_cluster_differences;
use crate::generate::{GenerateError, write_run};
use crate::mutation::Mutation;
use crate::run::{Size, run_info};
use ticketcd_judge::checks::{CheckError, check_infos, check_run};
use ticketcd_judge::core::check::CheckInfo;
use ticketcd_judge::core::engine::Judgement;

/// How the page begins.
const OPENING: &str = "\
# Checks

What a run is checked for, and every kind of anomaly that the checks report: what it is, how it looks, and what it means for a shop.
A check without evidence reports unknown, never pass. Checks about reservations, locks and client watches apply to runs that use them.

`ticketcd history anomalies` (`make anomalies`) generates this page, and a test compares it to the program. Each mutation is the only
violation of a synthetic run, and the sentences under *How it looks* are the report on that run, word for word. To generate one
and see what else is reported beside it:

```sh
ticketcd history generate --operations 300 --tickets 2 --buyers 5 --mutation lost-order --out mutated
ticketcd check mutated
```

In the sentences, `g1-2-7` is the seventh order of buyer 2 in the run with the tag `g1`; `2/31` is the thirty-first call of
worker 2; `m3` is the third member; times count from the start of the run.
";

/// Small runs, with few operations to read.
const SIZE: Size = Size { operations: 300, tickets: 2, buyers: 5, seed: 1 };

/// A kind of anomaly that a check reports in the run of a mutation, and what it means for a shop.
struct Example {
    check: &'static str,
    kind: &'static str,
    mutation: Mutation,
    meaning: &'static str,
}

/// Kinds that are reported beside others: the mutation breaks two promises, or one in two ways.
const BESIDE: [Example; 4] = [
    Example {
        check: "oversell",
        kind: "oversold",
        mutation: Mutation::Oversell,
        meaning: "By the purchases, more tickets were sold than exist: the same error, seen from the other side of the books.",
    },
    Example {
        check: "conservation",
        kind: "surplus_tickets",
        mutation: Mutation::DoubleRelease,
        meaning: "By the books there are more tickets than the total, and no write overwrote another: the shop will sell them.",
    },
    Example {
        check: "authorship",
        kind: "two_authors",
        mutation: Mutation::LostOrder,
        meaning: "Two purchases were acknowledged with the same revision: one of the buyers has nothing.",
    },
    Example {
        check: "authorship",
        kind: "refused_but_written",
        mutation: Mutation::RefusedButApplied,
        meaning: "The same as in the ledger, seen in etcd: it also covers requests that are not orders.",
    },
];

/// The page could not be made.
#[derive(Debug, thiserror::Error)]
pub enum GuideError {
    /// A run could not be generated.
    #[error(transparent)]
    Generate(#[from] GenerateError),
    /// A run could not be judged.
    #[error(transparent)]
    Check(#[from] CheckError),
    /// The directory for the runs cannot be written to.
    #[error("{}", ticketcd_history::io_reason(.0))]
    Io(#[from] std::io::Error),
    /// The mutation was not detected: a check is broken.
    #[error("the check {check} did not report {kind} in a run with the mutation {mutation}")]
    NotFound { mutation: Mutation, check: &'static str, kind: &'static str },
}

/// Generates the page. Its runs are written into a scratch directory, which must be empty.
///
/// # Errors
/// When a run cannot be generated or judged, or when a mutation is not detected.
pub fn page(scratch: &Path) -> Result<String, GuideError> {
    let mut page = format!("{OPENING}\n{}", index());
    let own = |mutation: Mutation| Example { check: mutation.check(), kind: mutation.anomaly(), mutation, meaning: mutation.meaning() };
    let examples = Mutation::all().map(own).chain(BESIDE).into_group_map_by(|example| (example.check, example.kind));
    for check in check_infos() {
        page += &format!("\n## {}\n\n{} Source: {}.\n", check.name, check.promise, check.source);
        for kind in check.kinds {
            page += &format!("\n### {}\n\n{}\n", kind.name, kind.meaning);
            match examples.get(&(check.name, kind.name)) {
                Some(examples) => examples.iter().try_for_each(|example| show(&mut page, scratch, example))?,
                None => page += "\n*No synthetic run shows it.*\n",
            }
        }
    }
    Ok(page)
}

/// A table of the checks, with links to every kind of anomaly.
fn index() -> String {
    let mut table = "## The checks\n\n| check | promise | anomalies |\n|---|---|---|\n".to_owned();
    // A heading that repeats an earlier one gets a number in its link.
    let mut headings: BTreeMap<&str, u32> = BTreeMap::new();
    let mut link = |name: &'static str| {
        let repeated = headings.entry(name).and_modify(|repeated| *repeated += 1).or_default();
        if *repeated == 0 { format!("[`{name}`](#{name})") } else { format!("[`{name}`](#{name}-{repeated})") }
    };
    for CheckInfo { name, promise, kinds, .. } in check_infos() {
        let check = link(name);
        table += &format!("| {check} | {promise} | {} |\n", kinds.iter().map(|kind| link(kind.name)).join(", "));
    }
    table
}

fn judged(scratch: &Path, mutation: Mutation) -> Result<Judgement, GuideError> {
    let directory = scratch.join(mutation.name());
    if !directory.exists() {
        std::fs::create_dir(&directory)?;
        write_run(&directory, &run_info(&SIZE, Some(mutation)), &SIZE, Some(mutation))?;
    }
    Ok(check_run(&directory)?)
}

/// Adds an example: the first anomaly of its kind that the check reports in the run of its mutation.
fn show(page: &mut String, scratch: &Path, &Example { check, kind, mutation, meaning }: &Example) -> Result<(), GuideError> {
    let finding = judged(scratch, mutation)?.findings.into_iter().find(|finding| finding.name == check);
    let group = finding.and_then(|finding| finding.anomalies.into_iter().find(|group| group.kind == kind));
    let anomaly = group.ok_or(GuideError::NotFound { mutation, check, kind })?.first;
    let beside = if kind == mutation.anomaly() { String::new() } else { format!(", beside `{}`", mutation.anomaly()) };
    *page += &format!("\n*Example* (`--mutation {mutation}`{beside}). {}\n\n*How it looks.*\n\n", mutation.sentence());
    page.extend(anomaly.explanation.iter().map(|sentence| format!("> {}\n", sentence.replace('\n', " "))));
    let lists = [("orders", &anomaly.orders), ("keys", &anomaly.keys), ("members", &anomaly.members)];
    let named = lists.iter().filter(|(_, names)| !names.is_empty()).map(|(what, names)| format!("{what} `{}`", names.join("`, `")));
    let about = anomaly.revision.iter().map(|revision| format!("revision {revision}")).chain(named).join("; ");
    if !about.is_empty() {
        *page += &format!("\nIt shows in: {about}.\n");
    }
    *page += &format!("\n*For a shop.* {meaning}\n");
    Ok(())
}
