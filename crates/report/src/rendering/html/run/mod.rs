//! `report.html`: a run on one page, for people. The page needs no network and no script. It shows the verdict, the headline figures,
//! the sale and the timeline, and keeps everything else collapsed.

#[cfg(test)]
mod tests;

use askama::Template;
use itertools::Itertools as _;
use ticketcd_history::sources::Author;

use super::chart::Chart;
use super::checks::CheckRows;
use super::findings::{self, FindingDetails};
use super::hall::HallPlan;
use super::sale::SaleChart;
use super::time_axis::TimeAxis;
use super::timeline::Timeline;
use super::{faults, latency, members, tiles, trends};
use crate::deciding::result::{RunResult, RunVerdict};
use crate::deciding::statement::web_shop;
use crate::numbers::{count, counted};
use crate::rendering::conclusion::{Conclusion, conclusion};
use crate::rendering::member_table::{self, member_table};
use crate::rendering::operation_table::operation_table;
use crate::rendering::summary::{capacity_and_upgrade_as_html, verdict_word};
use crate::rendering::surroundings::Surroundings;
use crate::rendering::{document, fault_table, load_lines, program, sequence};
use crate::table::{Table, capitalized};

#[derive(Template)]
#[template(path = "run.html")]
pub(crate) struct Page<'run> {
    result: &'run RunResult,
    conclusion: Conclusion<'run>,
    sale: Option<SaleChart>,
    hall: Option<HallPlan>,
    time: TimeAxis,
    timeline: Option<Timeline>,
    findings: Vec<FindingDetails<'run>>,
}

impl<'run> Page<'run> {
    pub(crate) fn new(
        result: &'run RunResult,
        surroundings: &'run [Surroundings],
        sale: Option<SaleChart>,
        hall: Option<HallPlan>,
    ) -> Self {
        let time = sale.as_ref().map_or_else(|| TimeAxis::of_load(result), |sale| sale.time);
        let timeline = Timeline::new(result, time, sale.as_ref().is_some_and(|sale| !sale.shows_oversell()));
        Self { result, conclusion: conclusion(result), sale, hall, time, timeline, findings: findings::all(result, surroundings) }
    }

    /// The chart of an oversell illustrates the verdict. Any other sale begins the timeline.
    fn sale_in_timeline(&self) -> Option<&SaleChart> {
        self.sale.as_ref().filter(|sale| !sale.shows_oversell())
    }

    fn has_timeline(&self) -> bool {
        self.timeline.is_some() || self.sale_in_timeline().is_some()
    }

    fn disk_advice(&self) -> Vec<(&'static str, String)> {
        members::remarks(self.result).advice
    }

    /// Without a verdict, the notes may explain why there is none.
    fn shows_notes(&self) -> bool {
        !matches!(self.result.verdict, RunVerdict::Pass | RunVerdict::Violation)
    }

    fn load_charts(&self) -> Vec<Chart> {
        trends::load_charts(self.result, self.time)
    }

    fn stock_charts(&self) -> Vec<Chart> {
        trends::stock_charts(self.result, self.time)
    }

    /// The word that heads the page.
    fn heading(&self) -> &'static str {
        program::heading(self.result).unwrap_or(verdict_word(self.result.verdict))
    }

    fn capacity_and_upgrade(&self) -> String {
        capacity_and_upgrade_as_html(self.result, self.result.capacity.as_ref().map(|found| latency::capacity_curve(found).to_string()))
    }

    /// What qualifies the headline figures. A disturbance comes first, because it may be the cause of the remarks about members.
    fn warnings(&self) -> Vec<(&'static str, String)> {
        let disturbed = load_lines::disturbed(self.result).map(|sentence| (load_lines::DISTURBED, format!("{}.", capitalized(&sentence))));
        let unchecked = web_shop::unchecked(self.result).map(|sentence| ("Untested", sentence));
        let stalls = load_lines::stall_caveat(self.result).map(|caveat| ("Caveat", format!("{}.", capitalized(caveat))));
        unchecked
            .into_iter()
            .chain(disturbed)
            .chain(stalls)
            .chain(load_lines::incidents::lines(self.result))
            .chain(members::remarks(self.result).trouble)
            .collect()
    }

    /// What was run, on what, and when.
    fn subtitle(&self) -> String {
        let result = self.result;
        let kind = match result.sources().author {
            Author::Program => "Program",
            Author::WebShop => "Web shop",
            // A sale that was stopped before its first order still has its tickets.
            _ if result.is_sale() || result.tickets.is_some() => "Purchase strategy",
            _ => "Workload",
        };
        let parts = [
            format!("{kind} {}", result.strategy),
            format!("etcd {}, {}", result.etcd_version, counted(result.members.len() as u64, "member")),
            format!("seed {}", result.seed),
            format!("{} UTC", result.started_at()),
        ];
        parts.into_iter().chain(result.interrupted.then(|| "interrupted".to_owned())).join(" · ")
    }

    /// The anchor and the title of each section that the page has.
    fn contents(&self) -> Vec<(&'static str, &'static str)> {
        let result = self.result;
        let sections = [
            ("verdict", "Verdict", true),
            ("findings", "Findings", !self.findings.is_empty()),
            ("drift", "Drift", result.drift.is_some()),
            ("timeline", "Timeline", self.has_timeline()),
            ("capacity", "Capacity", result.capacity.is_some()),
            ("upgrade", "Upgrade", !result.upgrade.is_empty()),
            ("faults", "Faults", !result.faults.is_empty()),
            ("operations", "Operations", !result.latency.is_empty()),
            ("members", "Members", !member_table(result).is_empty()),
            ("checks", "Checks", true),
            ("details", "Details", true),
        ];
        sections.into_iter().filter(|(.., is_present)| *is_present).map(|(id, title, _)| (id, title)).collect()
    }

    fn environment(&self) -> Table {
        let RunResult { etcd, host, members, seed, scenario_sha256, .. } = self.result;
        let processors = counted(host.processors.into(), "processor");
        let build = |release| format!("{release} (commit {}, {})", etcd.git_sha, etcd.go_version);
        let rows = [
            ("Seed", seed.to_string()),
            ("etcd", etcd.release().map_or_else(|| self.result.etcd_version.clone(), build)),
            ("etcd binary, SHA-256", etcd.sha256.clone()),
            ("Scenario, SHA-256", scenario_sha256.clone()),
            ("Machine", format!("{}, {processors}, {} MiB", host.system, count(host.memory_mib))),
            ("Members", members.iter().map(|member| format!("{} ({})", member.name, member.id)).join(", ")),
        ];
        let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
        Table::new(&["what", "value"]).with(rows.map(|(name, value)| [name.to_owned(), value]))
    }
}
