//! What the run of a lesson has shown, in a few sentences for the projector.

use serde::Serialize;
use ticketcd_history::names::FaultKind;
use ticketcd_judge::core::verdict::Verdict;
use ticketcd_judge::etcd::protocol::walkthrough::Subject;
use ticketcd_judge::shop::oversell;
use ticketcd_report::conclusion::{Conclusion, conclusion};
use ticketcd_report::numbers::{milliseconds, seconds};
use ticketcd_report::summary::stale_reads;
use ticketcd_report::{RunResult, RunVerdict};

use super::Race;

/// How the summary ends when it blames the purchase strategy.
const ACQUITTAL: &str = "etcd kept its guarantees.";

#[derive(Debug, Serialize)]
pub(in crate::live) struct Outcome {
    verdict: RunVerdict,
    /// The first sentence is what the class should notice most.
    text: String,
    /// False if the members disagree about what was sold, or if the lesson is about a single purchase.
    has_chart: bool,
}

impl Outcome {
    pub(in crate::live) fn of(result: &RunResult) -> Self {
        let is_recounted = oversell::MEMBERS_RECOUNTED.count_in(&result.checks).is_some();
        let is_in_doubt = result.checks.iter().any(|finding| finding.is(&oversell::CHECK) && finding.verdict == Verdict::Unknown);
        let text = observation(result).unwrap_or_else(|| verdict_in_words(result));
        Self { verdict: result.verdict, text, has_chart: !is_recounted && !is_in_doubt && !follows_purchase(result) }
    }
}

/// The verdict in the words of a class, which has seen no prices and has never heard of the strategy's name.
fn verdict_in_words(result: &RunResult) -> String {
    let conclusion = conclusion(result);
    let sentences = conclusion.headline.split_inclusive(". ").enumerate();
    let kept: String =
        sentences.filter(|(index, sentence)| *index == 0 || !sentence.starts_with("Revenue ")).map(|(_, kept)| kept).collect();
    let headline = kept.trim_end().replace('`', "");
    // If etcd is at fault, the headline says so.
    if blames_shop(&conclusion) { format!("{headline} The bug is in the shop: {ACQUITTAL}") } else { headline }
}

pub(super) fn blames_shop(conclusion: &Conclusion<'_>) -> bool {
    conclusion.blame.as_ref().is_some_and(|blame| blame.starts_with("The purchase strategy") && blame.ends_with(ACQUITTAL))
}

fn follows_purchase(result: &RunResult) -> bool {
    result.verdict == RunVerdict::Pass && result.walkthroughs.iter().any(|walkthrough| walkthrough.subject == Subject::Purchase)
}

/// Most lessons that pass are about something that the verdict doesn't mention.
fn observation(result: &RunResult) -> Option<String> {
    if result.verdict != RunVerdict::Pass {
        return None;
    }
    if follows_purchase(result) {
        let sequel = match Race::of(result, None) {
            Some(_) => "One of its purchases was followed through the cluster.",
            None => "Its writes to disk were not recorded, so a purchase cannot be shown step by step.",
        };
        return Some(format!("The sale is over. {sequel}"));
    }
    if let Some(stale) = stale_reads(&result.checks) {
        return Some(stale);
    }
    let pause = longest_pause(result)?;
    match result.upgrade.iter().filter_map(|step| step.down_seconds).max_by(f64::total_cmp) {
        Some(down) => Some(format!("{pause} A member was down for up to {}.", seconds(down))),
        None => Some(pause),
    }
}

/// How long the faults kept the shop from selling.
fn longest_pause(result: &RunResult) -> Option<String> {
    // A pause is measured from one sale to the next, which would miss one that lasted until the end.
    if result.availability.as_ref()?.whole.write_outage.is_some_and(|outage| outage.is_lower_bound) {
        return None;
    }
    // A slow link stops nothing, so a pause during that fault is only the time that the buyers take to think.
    let outages = result.faults.iter().filter(|fault| fault.kind != FaultKind::Latency);
    let longest = outages.filter_map(|fault| fault.without_sales_seconds).max_by(f64::total_cmp)?;
    let time = if longest < 1.0 { milliseconds(longest * 1e3) } else { seconds(longest) };
    Some(format!("When the cluster was disturbed, sales paused for up to {time}."))
}
