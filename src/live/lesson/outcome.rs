//! What the run of a lesson has shown, in a few sentences for the projector.

use itertools::Itertools as _;
use serde::Serialize;
use ticketcd_judge::etcd::protocol::walkthrough::Subject;
use ticketcd_report::conclusion::Culprit;
use ticketcd_report::numbers::{milliseconds, seconds};
use ticketcd_report::{Facts, RunVerdict};

use super::Race;

/// What a pass means to a class that has bought the seats.
const ONE_OWNER: &str = "Every sold seat has one owner.";

#[derive(Debug, Serialize)]
pub(in crate::live) struct Outcome {
    verdict: RunVerdict,
    /// The first sentence is what the class should notice most.
    text: String,
    /// False if the members disagree about what was sold, or if the lesson is about a single purchase.
    has_chart: bool,
}

impl Outcome {
    pub(in crate::live) fn of(facts: Facts<'_>, has_class: bool) -> Self {
        let verdict = facts.judgement().verdict;
        let observation = if verdict == RunVerdict::Pass { observation(facts) } else { None };
        let text = if has_class && verdict == RunVerdict::Pass {
            [ONE_OWNER.to_owned()].into_iter().chain(observation).join(" ")
        } else {
            observation.unwrap_or_else(|| verdict_in_words(facts))
        };
        Self { verdict, text, has_chart: facts.has_one_curve_of_sales() && !follows_purchase(facts) }
    }
}

/// The verdict in the words of a class, which has seen no prices and has never heard of the strategy's name.
fn verdict_in_words(facts: Facts<'_>) -> String {
    let conclusion = facts.conclusion_without_money();
    let headline = conclusion.headline.replace('`', "");
    // If etcd is at fault, the headline says so.
    if conclusion.culprit == Some(Culprit::Strategy) {
        format!("{headline} The bug is in the shop: etcd kept its guarantees.")
    } else {
        headline
    }
}

fn follows_purchase(facts: Facts<'_>) -> bool {
    facts.judgement().verdict == RunVerdict::Pass && facts.walkthroughs().iter().any(|walkthrough| walkthrough.subject == Subject::Purchase)
}

/// Most lessons that pass are about something that the verdict doesn't mention.
fn observation(facts: Facts<'_>) -> Option<String> {
    if follows_purchase(facts) {
        let sequel = match Race::of(facts, None) {
            Some(_) => "One of its purchases was followed through the cluster.",
            None => "Its writes to disk were not recorded, so a purchase cannot be shown step by step.",
        };
        return Some(format!("The sale is over. {sequel}"));
    }
    if let Some(stale) = facts.stale_reads() {
        return Some(stale);
    }
    let longest = facts.longest_write_outage_seconds()?;
    let time = if longest < 1.0 { milliseconds(longest * 1e3) } else { seconds(longest) };
    let down = facts.longest_downtime_seconds().map(|down| format!(" A member was down for up to {}.", seconds(down)));
    Some(format!("When the cluster was disturbed, it accepted no write for up to {time}.{}", down.unwrap_or_default()))
}
