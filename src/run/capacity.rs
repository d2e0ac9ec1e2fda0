//! The search for the highest rate that a cluster holds, while the run goes on.

use std::io;
use std::time::Duration;

use ticketcd_base::settings::types::Objective;
use ticketcd_client::record::Reader;
use ticketcd_history::event::Event;
use ticketcd_load::Load;
use ticketcd_report::capacity::judge_last;
use ticketcd_report::rate_search::{Search, StepOutcome};
use ticketcd_report::statistics::Statistics;
use tokio::sync::mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel};
use tokio_util::sync::CancellationToken;

use crate::scenario::Scenario;

/// How many times longer the highest rate is measured than the other rates.
const CONFIRMATION: u32 = 3;

/// Operations without which a 99th percentile is a matter of chance: ten lie beyond it. Low rates are measured longer for that.
const OPERATIONS_MIN: f64 = 1_000.0;

/// How the steps of a search went.
pub(super) type Outcomes = UnboundedReceiver<StepOutcome>;

/// Judges each step as soon as it is recorded, as the report does later.
struct StepJudge {
    statistics: Statistics,
    objectives: Vec<Objective>,
    outcomes: UnboundedSender<StepOutcome>,
}

/// What judges the steps of a scenario, if its load searches, and the channel on which it reports each.
pub(super) fn step_judge(scenario: &Scenario) -> (Option<Box<dyn Reader>>, Outcomes) {
    let (outcomes, reported) = unbounded_channel();
    let judge = || Box::new(StepJudge { statistics: Statistics::default(), objectives: scenario.objectives.clone(), outcomes }) as _;
    (scenario.load.arrivals.is_search().then(judge), reported)
}

impl Reader for StepJudge {
    fn observe(&mut self, event: &Event) -> io::Result<()> {
        self.statistics.observe(event);
        if matches!(event, Event::RateStep(_))
            && let Some(outcome) = judge_last(&self.objectives, &self.statistics)
        {
            // Nobody waits for it once the load is over.
            let _ = self.outcomes.send(outcome);
        }
        Ok(())
    }
}

/// Keeps one rate after the other until the highest sustainable rate is known, or until `over`. `peak` is what buyers reach who do not think.
pub(super) async fn search(load: &mut Load, peak: f64, step: Duration, outcomes: &mut Outcomes, over: &CancellationToken) {
    let mut search = Search::new(peak);
    let mut number = 0;
    while let Some(rate) = search.next_rate() {
        number += 1;
        let longest = step * CONFIRMATION;
        let length = if search.is_confirming() { longest } else { step.max(Duration::from_secs_f64(OPERATIONS_MIN / rate)).min(longest) };
        if !load.keep_rate(number, rate, length, over).await {
            return;
        }
        let Some(outcome) = outcomes.recv().await else { return };
        search.observe(outcome);
        // The remaining drivers cannot offer any rate in full.
        if load.generator().has_lost_workers() {
            return;
        }
    }
}
