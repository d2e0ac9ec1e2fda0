//! `report.html`: a run on one page, for people. The page needs no network and no script. It shows the verdict, the headline figures,
//! the sale and the timeline, and keeps everything else collapsed.

#[cfg(test)]
mod tests;

use askama::Template;
use itertools::Itertools as _;

use super::chart::Chart;
use super::checks::CheckRows;
use super::findings::{self, FindingDetails};
use super::hall::HallPlan;
use super::sale::SaleChart;
use super::time_axis::TimeAxis;
use super::timeline::Timeline;
use super::{faults, latency, tiles, trends};
use crate::deciding::result::RunVerdict;
use crate::facts::Facts;
use crate::facts::conclusion::Conclusion;
use crate::facts::diagnosis::Diagnosis;
use crate::facts::faults::Faults;
use crate::facts::members::{Members, is_trouble};
use crate::facts::sale_picture::SalePicture;
use crate::facts::setup::{LoadKind, Setup};
use crate::facts::verdict::Judgement;
use crate::numbers::{count, counted};
use crate::rendering::member_table::{self, member_table};
use crate::rendering::operation_table::operation_table;
use crate::rendering::summary::{capacity_and_upgrade_as_html, sale_as_html};
use crate::rendering::surroundings::Surroundings;
use crate::rendering::{document, fault_table, incidents, load_lines, program, sequence, tickets};
use crate::table::{Table, capitalized};

#[derive(Template)]
#[template(path = "run.html")]
pub(crate) struct Page<'run> {
    facts: Facts<'run>,
    setup: Setup<'run>,
    judgement: Judgement<'run>,
    conclusion: Conclusion<'run>,
    diagnosis: Diagnosis<'run>,
    faults: Faults<'run>,
    members: Members<'run>,
    sale: Option<SaleChart>,
    hall: Option<HallPlan>,
    time: TimeAxis,
    timeline: Option<Timeline>,
    findings: Vec<FindingDetails<'run>>,
}

impl<'run> Page<'run> {
    pub(crate) fn new(facts: Facts<'run>, surroundings: &'run [Surroundings], picture: Option<&SalePicture<'_>>) -> Self {
        let sale = picture.and_then(SaleChart::of);
        let time = sale.as_ref().map_or_else(|| TimeAxis::of_load(&facts.series()), |sale| sale.time);
        Self {
            facts,
            setup: facts.setup(),
            judgement: facts.judgement(),
            conclusion: facts.conclusion(),
            diagnosis: facts.diagnosis(),
            faults: facts.faults(),
            members: facts.members(),
            timeline: Timeline::new(facts, time, sale.as_ref().is_some_and(|sale| !sale.shows_oversell())),
            sale,
            hall: picture.and_then(HallPlan::of),
            time,
            findings: findings::all(facts, surroundings),
        }
    }

    /// The facts as a value, because a template passes its fields by reference.
    fn facts(&self) -> Facts<'run> {
        self.facts
    }

    /// The chart of an oversell illustrates the verdict. Any other sale begins the timeline.
    fn sale_in_timeline(&self) -> Option<&SaleChart> {
        self.sale.as_ref().filter(|sale| !sale.shows_oversell())
    }

    fn has_timeline(&self) -> bool {
        self.timeline.is_some() || self.sale_in_timeline().is_some()
    }

    /// Disks that are merely slower than etcd advises need no warning at the top of the page.
    fn disk_advice(&self) -> Vec<(&'static str, String)> {
        self.members.remarks.iter().filter(|remark| !is_trouble(remark.kind)).map(member_table::labelled).collect()
    }

    /// Without a verdict, the notes may explain why there is none.
    fn shows_notes(&self) -> bool {
        !matches!(self.judgement.verdict, RunVerdict::Pass | RunVerdict::Violation)
    }

    fn load_charts(&self) -> Vec<Chart> {
        trends::load_charts(self.facts, self.time)
    }

    fn stock_charts(&self) -> Vec<Chart> {
        trends::stock_charts(self.facts, self.time)
    }

    fn tables_of_sale(&self) -> Vec<String> {
        sale_as_html(self.facts).into_iter().filter(|table| !table.is_empty()).collect()
    }

    fn capacity_and_upgrade(&self) -> String {
        capacity_and_upgrade_as_html(self.facts, self.facts.capacity().map(|found| latency::capacity_curve(found).to_string()))
    }

    /// What qualifies the headline figures. A disturbance comes first, because it may be the cause of the remarks about members.
    fn warnings(&self) -> Vec<(&'static str, String)> {
        let as_sentence = |text: &str| format!("{}.", capitalized(text));
        let mut warnings = Vec::from_iter(self.facts.unchecked_behind_api().map(|sentence| ("Untested", sentence)));
        if self.facts.is_staged() {
            warnings.push(("Staged", format!("{}.", load_lines::STAGED)));
        }
        let disturbed = self.diagnosis.disturbance.map(load_lines::disturbed);
        warnings.extend(disturbed.map(|text| (load_lines::DISTURBED, as_sentence(&text))));
        warnings.extend(self.diagnosis.stall_caveat.map(|caveat| ("Caveat", as_sentence(caveat))));
        warnings.extend(incidents::lines(self.facts));
        warnings.extend(self.members.remarks.iter().filter(|remark| is_trouble(remark.kind)).map(member_table::labelled));
        warnings
    }

    /// What was run, on what, and when.
    fn subtitle(&self) -> String {
        let setup = &self.setup;
        let kind = match setup.kind {
            LoadKind::Program => "Program",
            LoadKind::WebShop => "Web shop",
            LoadKind::Strategy => "Purchase strategy",
            LoadKind::Workload => "Workload",
        };
        let parts = [
            format!("{kind} {}", setup.strategy),
            format!("etcd {}, {}", setup.etcd_version, counted(setup.members.len() as u64, "member")),
            format!("seed {}", setup.seed),
            format!("{} UTC", setup.started_at),
        ];
        parts.into_iter().chain(self.judgement.is_interrupted().then(|| "interrupted".to_owned())).join(" · ")
    }

    /// The anchor and the title of each section that the page has.
    fn contents(&self) -> Vec<(&'static str, &'static str)> {
        let sections = [
            ("verdict", "Verdict", true),
            ("findings", "Findings", !self.findings.is_empty()),
            ("drift", "Drift", self.diagnosis.drift.is_some()),
            ("timeline", "Timeline", self.has_timeline()),
            ("capacity", "Capacity", self.facts.capacity().is_some()),
            ("upgrade", "Upgrade", !self.facts.upgrade().is_empty()),
            ("faults", "Faults", !self.faults.all.is_empty()),
            ("operations", "Operations", !self.facts.latency_lines().is_empty()),
            ("members", "Members", !self.members.rows.is_empty()),
            ("checks", "Checks", true),
            ("details", "Details", true),
        ];
        sections.into_iter().filter(|(.., is_present)| *is_present).map(|(id, title, _)| (id, title)).collect()
    }

    fn environment(&self) -> Table {
        let Setup { etcd, etcd_version, host, members, seed, scenario_sha256, .. } = self.setup;
        let processors = counted(host.processors.into(), "processor");
        let build = |release| format!("{release} (commit {}, {})", etcd.git_sha, etcd.go_version);
        let rows = [
            ("Seed", seed.to_string()),
            ("etcd", etcd.release().map_or_else(|| etcd_version.to_owned(), build)),
            ("etcd binary, SHA-256", etcd.sha256.clone()),
            ("Scenario, SHA-256", scenario_sha256.to_owned()),
            ("Machine", format!("{}, {processors}, {} MiB", host.system, count(host.memory_mib))),
            ("Members", members.iter().map(|member| format!("{} ({})", member.name, member.id)).join(", ")),
        ];
        let rows = rows.into_iter().filter(|(_, value)| !value.is_empty());
        Table::new(&["what", "value"]).with(rows.map(|(name, value)| [name.to_owned(), value]))
    }
}
