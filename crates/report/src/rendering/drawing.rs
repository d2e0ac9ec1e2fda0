//! One drawing of a run for the terminal: how the requests of an anomaly crossed, what happened to one purchase, or how the sale went.

use std::path::Path;

use ticketcd_base::terminal::Screen;
use ticketcd_history::Nanos;
use ticketcd_judge::etcd::protocol::walkthrough::Walkthrough;

use crate::facts::Facts;
use crate::facts::timeline::Series;
use crate::numbers::{count, milliseconds};
use crate::rendering::sequence::{caption, diagram};
use crate::rendering::surroundings::{CallEnd, CallFact, CallKind, Surroundings, Swimlane, gather};

/// Columns before a swimlane, for the name of its buyer.
const NAME_COLUMNS: usize = 22;

/// Swimlanes, at most: a class looks at two or three buyers.
const SWIMLANES_MAX: usize = 5;

const BARS: [char; 9] = [' ', '▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];

/// Draws the requests of the violation's cause or of an anomaly of this check, else the first walkthrough, else the sales of each second.
pub fn draw(directory: &Path, facts: Facts<'_>, check: Option<&str>, screen: Screen) -> String {
    // A record that cannot be read again has no drawing.
    let around = gather(directory, facts.findings()).unwrap_or_default();
    let drawable = || around.iter().filter(|around| around.calls.len() > 1);
    // The drawing shows the same buyers as the table above it.
    let causes = facts.conclusion().causes;
    let is_cause =
        |around: &&Surroundings| causes.iter().any(|cause| cause.finding.name == around.check && cause.group.kind == around.kind);
    let meant = drawable().find(is_cause).or_else(|| drawable().find(|around| check == Some(&around.check)));
    match (meant, facts.walkthroughs().first()) {
        (Some(around), _) => swimlanes(around, screen),
        (None, Some(walkthrough)) => sequence(walkthrough, screen),
        (None, None) => sales(facts, screen),
    }
}

fn sequence(walkthrough: &Walkthrough, screen: Screen) -> String {
    let (title, legend) = caption(walkthrough);
    format!("\n{}\n  {}\n", screen.wrapped("  ", &format!("{title}. {legend}")), diagram(&walkthrough.steps).join("\n  "))
}

/// A swimlane for each buyer, from left to right in time.
fn swimlanes(around: &Surroundings, screen: Screen) -> String {
    let (from, until) = around.span();
    let columns = screen.columns().saturating_sub(NAME_COLUMNS + 2).max(20);
    let column = |at: Nanos| ((at - from) as f64 / (until - from) as f64 * (columns - 1) as f64) as usize;
    let mut shown = around.swimlanes().take(SWIMLANES_MAX).flat_map(|swimlane| swimlane.calls);
    let lost = if shown.any(|call| call.end == CallEnd::Unknown) { ", ? gets no response" } else { "" };
    let mut text = format!(
        "\n  The same requests over time, within {} (r reads the stock, W writes it{lost}):\n",
        milliseconds((until - from) as f64 / 1e6)
    );
    for Swimlane { name, calls } in around.swimlanes().take(SWIMLANES_MAX) {
        let mut swimlane = vec![' '; columns];
        let mut draw = |from: &CallFact, until: &CallFact, mark: char| {
            swimlane.iter_mut().take(column(until.ended()) + 1).skip(column(from.sent)).for_each(|place| *place = mark);
        };
        if let (Some(first), Some(last)) = (calls.first(), calls.last()) {
            draw(first, last, '·');
        }
        calls.iter().for_each(|call| draw(call, call, if call.kind == CallKind::Write { 'W' } else { 'r' }));
        for call in calls.iter().filter(|call| call.end == CallEnd::Unknown) {
            swimlane.get_mut(column(call.ended())).into_iter().for_each(|place| *place = '?');
        }
        text.push_str(&format!("  {name:<NAME_COLUMNS$}{}\n", swimlane.into_iter().collect::<String>().trim_end()));
    }
    text
}

/// A bar for each second, and below it the seconds in which a fault was in force.
fn sales(facts: Facts<'_>, screen: Screen) -> String {
    let Series { intervals: seconds, from_seconds, .. } = facts.series();
    let most = seconds.iter().map(|second| second.sold).max().unwrap_or(0);
    if most == 0 {
        return String::new();
    }
    let shown = seconds.len().min(screen.columns().saturating_sub(4) / 2);
    let height = |sold: u64| (sold * 8).div_ceil(most) as usize;
    let bars: String = seconds.iter().take(shown).flat_map(|second| [BARS.get(height(second.sold)).copied().unwrap_or(' '); 2]).collect();
    let faults = facts.faults().all;
    let is_broken = |second: u64| {
        let began = from_seconds + second as f64;
        let within = |from: f64, until: f64| from < began + 1.0 && until > began;
        faults.iter().any(|fault| fault.start_seconds.is_some_and(|from| within(from, fault.end_seconds.unwrap_or(f64::MAX))))
    };
    let faults: String = seconds.iter().take(shown).map(|second| if is_broken(second.second) { "××" } else { "  " }).collect();
    let legend =
        if faults.trim().is_empty() { String::new() } else { format!("  {}\n  ×× marks the seconds with a fault\n", faults.trim_end()) };
    format!("\n  Orders sold in each second (the highest bar is {}):\n  {bars}\n{legend}", count(most))
}
