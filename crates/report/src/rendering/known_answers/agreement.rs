//! On random loads, the counts add up and all outputs of a run agree.

use itertools::Itertools as _;
use rand::{RngExt as _, SeedableRng as _};
use rand_chacha::ChaCha8Rng;
use ticketcd_base::terminal::Screen;
use ticketcd_history::annotation::{OrderOutcome, Purpose, RejectionCause};
use ticketcd_history::event::ShedOperation;

use super::history::{History, MS, Run, refusal, timeout};
use crate::deciding::result::RunResult;
use crate::measuring::latency::Clock;
use crate::measuring::operations::OutcomeCounts;
use crate::numbers::rate;
use crate::rendering::findings::Verbosity;
use crate::rendering::{comparison, summary};
use crate::testing::figures;
use crate::writing::export;

/// A random load, and what became of its operations.
fn random_run(seed: u64) -> (Run, OutcomeCounts) {
    let mut random = ChaCha8Rng::seed_from_u64(seed);
    let length = random.random_range(1_500..5_000) * MS;
    let (mut history, mut expected) = (History::lasting(length), OutcomeCounts::default());
    // This percentage of the operations gets a random outcome; the others simply succeed.
    let troubled = random.random_range(0..60_u32);
    for _ in 0..400 {
        // Some operations begin while the load is being stopped, and many end after it.
        let due = random.random_range(0..length + 20 * MS);
        let done = due + random.random_range(MS..900 * MS);
        let kind = if random.random_range(0..100) < troubled { random.random_range(0..10) } else { random.random_range(0..2_u32) };
        let not_paid = OrderOutcome::Rejected { reason: "never paid".to_owned(), cause: RejectionCause::NotPaid };
        match kind {
            0 => history.query(Purpose::Put, due, done, &[]),
            1 => history.order(due, done, OrderOutcome::Sold { revision: 2 }, &[], true),
            2 => history.order(due, done, OrderOutcome::SoldOut, &[], false),
            3 => history.order(due, done, not_paid, &[], true),
            4 => history.query(Purpose::Put, due, done, &[refusal()]),
            5 => history.query(Purpose::Put, due, done, &[timeout()]),
            6 => history.order(due, done, OrderOutcome::Unknown, &[timeout()], true),
            7 => history.shed(length, 1, vec![ShedOperation { due, waited: done - due }]),
            8 => history.unfinished_put(due),
            _ => history.query(Purpose::Housekeeping, due, done, &[]),
        }
        match kind {
            0..=3 => expected.succeeded += 1,
            4 => expected.errors += 1,
            5 | 6 => expected.timed_out += 1,
            7 => expected.shed += 1,
            8 => expected.unfinished += 1,
            _ => {}
        }
    }
    (history.into_run(), expected)
}

fn assert_counts_add_up(result: &RunResult, expected: OutcomeCounts) {
    let RunResult { load, series, latency, .. } = result;
    assert_eq!(load.outcomes, expected);
    assert_eq!((load.offered, load.achieved, load.failed_operations), (expected.due(), expected.ended(), expected.failed()));
    assert_eq!(load.operations_per_second, load.rated_successes() as f64 / load.seconds);
    assert_eq!(load.purchases_per_second, load.sold_in_time() as f64 / load.seconds);
    assert_eq!(load.failures.iter().map(|group| group.operations).sum::<u64>(), expected.failed());

    assert_eq!(series.iter().map(|second| second.offered).sum::<u64>(), load.offered);
    assert_eq!(series.iter().map(|second| second.shed).sum::<u64>(), load.shed);
    assert_eq!(series.iter().map(|second| second.achieved).sum::<u64>(), load.succeeded_in_time());
    assert_eq!(series.iter().map(|second| second.sold).sum::<u64>(), load.sold_in_time());

    let kinds = ["put", "purchase"];
    let lines = latency.iter().filter(|line| line.clock == Clock::Response && kinds.contains(&line.operation.name().as_str()));
    assert_eq!(lines.clone().map(|line| line.count + line.unmeasured.rejected + line.unmeasured.sold_out).sum::<u64>(), load.offered);
    assert!((lines.map(|line| line.per_second).sum::<f64>() - load.operations_per_second).abs() < 1e-9);
}

fn assert_export_agrees(run: &Run, expected: OutcomeCounts) {
    let mut csv = Vec::new();
    export::write_operations(&run.report, &mut csv).unwrap();
    let csv = String::from_utf8(csv).unwrap();
    let rows: Vec<Vec<&str>> = csv.lines().skip(1).map(|line| line.split(',').collect()).collect();
    let with_outcome = |outcome: &str| rows.iter().filter(|row| row[0] != "compact" && row[6] == outcome).count() as u64;
    let [succeeded, errors, timed_out, shed, unfinished] = ["succeeded", "error", "timed_out", "shed", "unfinished"].map(with_outcome);
    assert_eq!(OutcomeCounts { succeeded, errors, timed_out, shed, unfinished, abandoned: 0 }, expected);

    // Sorting is an independent way to the percentile. The histogram has three significant digits.
    let puts = rows.iter().filter(|row| row[0] == "put").filter_map(|row| row[4].parse::<f64>().ok());
    let puts: Vec<f64> = puts.sorted_by(f64::total_cmp).collect();
    let p95 = puts[(puts.len() as f64 * 0.95).ceil() as usize - 1];
    assert!((run.line(Purpose::Put, Clock::Response).p95_ms / p95 - 1.0).abs() < 0.002);
}

/// `compare` pools the series and `latency.hlog`, which must add up to the figure that matrices and objectives read.
pub(super) fn assert_metrics_agree(run: &Run, result: &RunResult, latency: &str) {
    let side = comparison::read(&[run.directory.path().to_owned()], &crate::testing::never_rebuilt).unwrap();
    let compared = comparison::compare(&side, &side, true).unwrap();
    let in_matrix = figures(result);
    for (name, bound) in
        [("operations_per_second", "1"), ("purchases_per_second", "1"), ("failed_share", "1%"), ("shed_share", "1%"), (latency, "1s")]
    {
        let objective = run.decide(&format!("{name} below {bound}"));
        let change = compared.metrics.iter().find(|change| change.metric == name).unwrap();
        let figures = [objective.measured.unwrap(), change.baseline, in_matrix[name]];
        assert!(figures.iter().all(|figure| (figure - figures[0]).abs() < 1e-6), "{name}: {figures:?}");
        assert_eq!(objective.is_lower_bound, change.baseline_is_lower_bound, "{name}");
    }
}

#[test]
fn the_counts_add_up_and_all_outputs_agree() {
    for seed in 0..8 {
        println!("seed {seed}");
        let (run, expected) = random_run(seed);
        assert_counts_add_up(&run.report.result, expected);
        assert_export_agrees(&run, expected);
        let stored: RunResult = serde_json::from_slice(&std::fs::read(run.directory.path().join("result.json")).unwrap()).unwrap();
        assert_eq!(stored.load.outcomes, expected);
        assert_metrics_agree(&run, &stored, "put.response.p95");
        let text = summary::render_with(&stored, Verbosity::Verbose, Screen::plain(400));
        assert!(text.contains(&rate(stored.load.purchases_per_second)), "{text}");
        let page = std::fs::read_to_string(run.directory.path().join("report.html")).unwrap();
        assert!(page.contains("include timeouts and shed operations in every row"));
        let orders = stored.load.order_counts();
        assert_eq!(orders.sold + orders.sold_out + orders.declined + orders.failed, stored.load.orders());
        let refused = text.lines().find_map(|line| line.strip_prefix("  refused ")?.split_whitespace().next());
        assert_eq!(refused.unwrap_or("0"), orders.declined.to_string(), "{text}");
        let row = text.lines().find(|line| line.starts_with("  purchase ")).unwrap();
        assert_eq!(row.split_whitespace().nth(2), Some(orders.failed.to_string().as_str()), "a declined order has not failed: {text}");
    }
}
