//! `result.json`: the outcome of a run for programs. Its schema is published with `ticketcd schema result`.

use std::collections::BTreeSet;

use chrono::{DateTime, Utc};
use schemars::JsonSchema;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use ticketcd_base::printable;
use ticketcd_base::settings::period::Period;
use ticketcd_history::impact::Impact;
use ticketcd_history::left_out::LeftOutMember;
use ticketcd_history::names::StrategyName;
use ticketcd_history::run_info::{CrowdInfo, EtcdInfo, HostInfo, PodInfo, Profile, RequestKind, StockLayout};
use ticketcd_history::sources::Sources;
use ticketcd_judge::checks::check_infos;
use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::check::CheckInfo;
use ticketcd_judge::core::verdict::{AnomalyGroup, EventStock, Finding, RevenueRow, Verdict};
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;
use ticketcd_judge::etcd::protocol::walkthrough::Walkthrough;
use ticketcd_judge::program::WARNINGS;

use crate::deciding::objective_result::ObjectiveResult;
use crate::deciding::program::ProgramResult;
use crate::deciding::requested::{RequestStatus, Requested};
use crate::deciding::waivers::{WaiverResult, standing};
use crate::json::a_line_each;
use crate::measuring::availability::LoadAvailability;
use crate::measuring::bottleneck::LimitResult;
use crate::measuring::coverage::Coverage;
use crate::measuring::drift::DriftResult;
use crate::measuring::drivers::DriverResult;
use crate::measuring::fates::FateTable;
use crate::measuring::fault_kinds::FaultKindResult;
use crate::measuring::figures::Figures;
use crate::measuring::latency::{Clock, LatencyLine, PercentileDistribution, main_line};
use crate::measuring::leadership::LeaderPeriod;
use crate::measuring::majority::WriteWithoutMajority;
use crate::measuring::member_figures::MemberFigures;
use crate::measuring::member_outages::MemberOutage;
use crate::measuring::member_remarks::MemberRemark;
use crate::measuring::rate_search::CapacityResult;
use crate::measuring::resources::ResourcesResult;
use crate::measuring::restores::RestoreResult;
use crate::measuring::rollback::Rollback;
use crate::measuring::series::SecondResult;
use crate::measuring::statistics::LoadResult;
use crate::measuring::upgrade::UpgradeStepResult;
use crate::measuring::watchers::WatchersResult;
use crate::measuring::windows::FaultResult;
use crate::table::{BAD, DOUBTFUL, GOOD, Tone};

/// Version of the shape of `result.json`. It grows when a field changes its meaning or goes; new fields may come any time.
pub const SCHEMA_VERSION: u32 = 1;

/// The warning about measurements that were made with [`Profile::Dev`].
pub const DEVELOPMENT_BUILD: &str = "the load comes from a development build of ticketcd, which needs more CPU and may limit the result; `make install` builds an optimised one";

/// The content of `result.json`.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct RunResult {
    /// [`SCHEMA_VERSION`].
    pub schema_version: u32,
    /// How the run ended.
    pub verdict: RunVerdict,
    /// Why, in sentences; empty for a pass.
    pub reasons: Vec<String>,
    /// What each of the `reasons` and of the `notes` is about, so that a summary can leave out one that it says in another place.
    pub about: Subjects,
    /// The process exit code of the run, `--expect` not considered: that of the verdict, or 130 if it was interrupted.
    pub exit_code: u8,
    /// Whether the run was interrupted by Ctrl-C, SIGTERM or SIGHUP.
    pub interrupted: bool,
    /// Whether the load ended before its duration or total, whatever stopped it. `requested` has the reason.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub stopped_early: bool,
    /// The seed of the plan. It reproduces what was meant to happen, not how the machine scheduled it.
    pub seed: u64,
    /// Name of the scenario.
    pub scenario: String,
    /// SHA-256 of the resolved scenario.
    pub scenario_sha256: String,
    /// The verdict the scenario expects.
    pub expected: Option<String>,
    /// The purchase strategy.
    pub strategy: StrategyName,
    /// Where the stock is kept.
    pub layout: StockLayout,
    /// Whether the shop has declared that it reserves tickets before it sells them. Only the advice needs this, so it is not stored.
    #[serde(skip)]
    pub reserves: bool,
    /// When the run began, RFC 3339.
    pub started: String,
    /// Version of the tool that judged.
    pub tool_version: String,
    /// How the tool that made the load was built; none where that was not recorded.
    pub tool_profile: Option<Profile>,
    /// Version of etcd. Where members ran several, all of them with their members: `3.6.17 (m1, m2), 3.7.4 (m3)`. For a store
    /// that is not etcd: `API 3.6.11 (compatible store)`.
    pub etcd_version: String,
    /// The etcd build.
    pub etcd: EtcdInfo,
    /// The members.
    pub members: Vec<MemberResult>,
    /// The other members of an existing cluster, which the run did not use directly. The verdict does not cover their data.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub left_out_members: Vec<LeftOutMember>,
    /// What the scenario's times were multiplied by, if they were.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_scale: Option<f64>,
    /// The lasting latency between the members, if the scenario adds any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub peer_round_trip: Option<ticketcd_history::run_info::RoundTrips>,
    /// The machine.
    pub host: HostInfo,
    /// The processes that ran the load, with `load.drivers`.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub drivers: Vec<DriverResult>,
    /// Where the parts of the run ran, on Kubernetes.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub pods: Vec<PodInfo>,
    /// The traffic that went through the coordinator, on Kubernetes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub detours: Option<ticketcd_history::run_info::Detours>,
    /// How much of the stock was sold in the whole run; none without a sale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub tickets: Option<TicketsResult>,
    /// The crowd, if the load was a crowd of fans.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub crowd: Option<CrowdInfo>,
    /// What became of the fans or the orders, and how long they waited. None without a sale.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub fates: Option<FateTable>,
    /// Whether ticketcd could hold purchases back for its faults. Such a run has no latencies, and no rates among its `figures`. The
    /// rates in `load` then describe ticketcd, and not the cluster.
    pub is_staged: bool,
    /// Every metric that was measured, with its range and the reasons for doubt. Objectives, matrices and comparisons read these.
    pub figures: Figures,
    /// How much load there was.
    pub load: LoadResult,
    /// What its clients could get done: outages and failed requests. None when the counted load sent no request.
    pub availability: Option<LoadAvailability>,
    /// What limited it.
    pub limited_by: LimitResult,
    /// What the members and this machine were busy with meanwhile.
    pub resources: ResourcesResult,
    /// How long operations took.
    #[serde(serialize_with = "a_line_each")]
    pub latency: Vec<LatencyLine>,
    /// The same in full: for the steady phase of every kind of operation, and around each fault of the most important one.
    #[serde(rename = "spectra")]
    #[serde(serialize_with = "a_line_each")]
    pub distributions: Vec<PercentileDistribution>,
    /// The counted load, second by second. A load of more than 65 minutes has at most 600 longer intervals.
    #[serde(serialize_with = "a_line_each")]
    pub series: Vec<SecondResult>,
    /// The latency at each member, and each member's figures over time.
    #[serde(serialize_with = "a_line_each")]
    pub member_figures: Vec<MemberFigures>,
    /// What stands out about the members: a slow one, slow disks, or a database or memory that keeps growing.
    pub member_remarks: Vec<MemberRemark>,
    /// Whether memory, database size or latency drifted; none for a load of less than 30 minutes.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub drift: Option<DriftResult>,
    /// Elections that produced a leader in the measurement window; none if no member ever reported a leader.
    pub leader_changes: Option<u64>,
    /// The stock of the events that sold most, over time.
    #[serde(serialize_with = "a_line_each")]
    pub stock: Vec<EventStock>,
    /// Who led the cluster, in order of time. Between two periods it had no leader.
    pub leadership: Vec<LeaderPeriod>,
    /// When members were down, paused, partitioned or unresponsive.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub member_outages: Vec<MemberOutage>,
    /// What broke.
    pub faults: Vec<FaultResult>,
    /// All faults by kind, if there are more than 100.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub fault_kinds: Vec<FaultKindResult>,
    /// What the lists leave out, if the load lasted more than 65 minutes. The verdict, the totals and the objectives cover everything.
    #[serde(default, skip_serializing_if = "Omitted::is_nothing")]
    pub omitted: Omitted,
    /// The steps of an upgrade under load: members whose etcd was replaced, and changes of the cluster version. Each is a fault, too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub upgrade: Vec<UpgradeStepResult>,
    /// How much the cluster holds, where the load searched for that.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub capacity: Option<CapacityResult>,
    /// The objectives of the scenario, and what was measured.
    pub objectives: Vec<ObjectiveResult>,
    /// The known bugs of the scenario, and the state of their waivers.
    pub known: Vec<WaiverResult>,
    /// The parts of the verdict, where the load was a user's program.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub program: Option<ProgramResult>,
    /// Every fault, objective and amount of load that was requested, and whether it was tested.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub requested: Vec<Requested>,
    /// The first write that was acknowledged while faults separated its member from the majority.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub write_without_majority: Option<WriteWithoutMajority>,
    /// What was checked.
    pub checks: Vec<Finding>,
    /// Which guarantees the run exercised under which faults, and which it did not.
    pub coverage: Coverage,
    /// What the watchers of the workload `kv` received; none if it has no watchers.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub watchers: Option<WatchersResult>,
    /// How late leases expired; none if no lease with a key expired or was overdue.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub lease_expiry: Option<LeaseExpiry>,
    /// Set where the whole cluster went back to an earlier revision, as after a restore from a backup.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub rollback: Option<Rollback>,
    /// What each `restore` and `force_new_cluster` step of the scenario lost.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub restores: Vec<RestoreResult>,
    /// Sequence diagrams of one write and one election, where the protocol was recorded.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub walkthroughs: Vec<Walkthrough>,
    /// What the run did to an existing cluster; none on a cluster that it started, and if it was killed before its clean-up.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub impact: Option<Impact>,
    /// The revenue of each event type, counted in ways that must agree.
    pub revenue: Vec<RevenueRow>,
    /// Remarks that change no verdict but that a reader should know.
    pub notes: Vec<String>,
}

/// What the sentences of a result are about. Each list has the order of its sentences.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Subjects {
    pub reasons: Vec<About>,
    pub notes: Vec<About>,
}

/// What a reason or a note is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum About {
    /// It is the sentence of an objective.
    Objective,
    /// It quotes an objective that was missed in a run whose verdict is unknown.
    MissedAnyway,
    /// It quotes the `trouble` of the fault with this number.
    FaultTrouble(usize),
    /// It says that the load ended at the sell-out.
    SellOut,
    /// It gives the `time_scale`.
    TimeScale,
    /// It describes what stock etcd does in any such run.
    StockBehaviour,
    /// Anything else.
    Other,
}

impl Subjects {
    pub(crate) fn of_reasons(&self) -> impl Iterator<Item = About> {
        self.reasons.iter().copied().chain(std::iter::repeat(About::Other))
    }

    pub(crate) fn of_notes(&self) -> impl Iterator<Item = About> {
        self.notes.iter().copied().chain(std::iter::repeat(About::Other))
    }
}

/// How many of the later entries are missing from the lists of a long run.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
pub struct Omitted {
    /// From `faults` and `requested`. Their phases are missing from `latency` and `spectra` too.
    pub faults: u64,
    /// From `leadership`.
    pub leadership: u64,
    /// From `member_outages`.
    pub member_outages: u64,
}

impl Omitted {
    fn is_nothing(&self) -> bool {
        *self == Self::default()
    }
}

impl RunResult {
    /// Whether the load stopped early although nobody asked for that, as `--fail-fast` and `--abort-if` do.
    pub fn was_cut_short(&self) -> bool {
        let load = self.requested.iter().find(|requested| requested.kind == RequestKind::Load);
        self.stopped_early && load.is_none_or(|load| load.status == RequestStatus::NotTested)
    }

    /// The time that each entry of `series` covers.
    pub(crate) fn interval_seconds(&self) -> u64 {
        self.series.get(1).map_or(1, |interval| interval.second.max(1))
    }

    /// The finding of the check with this name, if that check ran.
    pub(crate) fn finding(&self, check: &CheckInfo) -> Option<&Finding> {
        self.checks.iter().find(|finding| finding.is(check))
    }

    pub(crate) fn has_faults(&self) -> bool {
        self.faults.iter().any(|fault| fault.start_seconds.is_some())
    }

    /// The node of a member, a driver or the coordinator, on Kubernetes.
    pub(crate) fn node_of(&self, role: &str) -> Option<&String> {
        self.pods.iter().find(|pod| pod.role == role).map(|pod| &pod.node)
    }

    /// Whether a driver or the coordinator was frozen or gone for long enough to change the load.
    pub(crate) fn was_interrupted_by_driver(&self) -> bool {
        self.load.was_interrupted_by_driver()
    }

    /// Whether ticketcd held operations back.
    pub(crate) fn was_slowed(&self) -> bool {
        self.impact.as_ref().is_some_and(|impact| impact.held_back.total() > 0)
    }

    /// The operations of the measurement window that were rejected, and so are in no latency.
    pub(crate) fn rejected_operations(&self) -> u64 {
        let lines = self.latency.iter().filter(|line| line.phase.is_steady() && line.clock == Clock::Response);
        lines.map(|line| line.unmeasured.rejected).fold(0, u64::saturating_add)
    }

    /// The failed operations that no fault explains.
    pub(crate) fn unexplained_failures(&self) -> u64 {
        let explained = match self.fault_kinds.as_slice() {
            [] => self.faults.iter().filter_map(|fault| fault.failed_operations).sum(),
            kinds => kinds.iter().map(|kind| kind.failed_operations).sum(),
        };
        self.load.failed_operations.saturating_sub(explained)
    }

    /// Whether buyers placed orders in the measurement window.
    pub(crate) fn is_sale(&self) -> bool {
        self.load.orders() > 0
    }

    /// The evidence that the run had.
    pub fn sources(&self) -> Sources {
        self.program.as_ref().map_or_else(|| Sources::of_strategy(&self.strategy), |program| Sources::of_program(program.web_shop))
    }

    /// The first violation that counts in its own right, of this check or of any. Checks are in the order of their importance to a shop,
    /// and a waived violation comes last.
    pub fn first_violation(&self, check: Option<&str>) -> Option<&AnomalyGroup> {
        let violated = self.checks.iter().filter(|finding| finding.verdict == Verdict::Violation);
        let is_excused = |(finding, group): &(&Finding, &AnomalyGroup)| !standing(&self.known, finding, group).fails_run();
        let meant = violated.filter(|finding| check.is_none_or(|check| finding.name == check));
        meant.flat_map(|finding| causes(finding).map(move |group| (finding, group))).min_by_key(is_excused).map(|(_, group)| group)
    }

    /// When the run began, by UTC: `2026-11-22 18:00:00`.
    pub(crate) fn started_at(&self) -> String {
        started_at(&self.started)
    }

    /// The latency of the most important operation over the whole counted load, on one clock.
    pub fn measured_main(&self, clock: Clock) -> Option<&LatencyLine> {
        main_line(&self.latency, &Period::Steady, clock)
    }
}

/// The time at which a run started, to the second.
pub(crate) fn started_at(started: &str) -> String {
    started.parse::<DateTime<Utc>>().map_or_else(|_| started.to_owned(), |at| at.format("%F %T").to_string())
}

/// The receipts, with the purchases that no buyer of the run has a receipt for.
pub(crate) fn receipts_cents(row: &RevenueRow) -> i128 {
    [row.receipts_cents, row.unknown_cents, row.other_cents].map(i128::from).iter().sum()
}

/// What a check found that is no consequence of something else.
pub fn causes(finding: &Finding) -> impl Iterator<Item = &AnomalyGroup> {
    finding.anomalies.iter().filter(|group| group.consequence_of.is_none())
}

/// What a check declares about a kind of anomaly, or `None` if this version has no such check or kind.
pub(crate) fn kind_of(finding: &Finding, group: &AnomalyGroup) -> Option<&'static AnomalyKind> {
    let info = check_infos().into_iter().find(|info| info.name == finding.name)?;
    info.kinds.iter().copied().find(|kind| kind.name == group.kind)
}

/// Every kind of anomaly that was found, with the finding that it belongs to.
pub(crate) fn groups(findings: &[Finding]) -> impl Iterator<Item = (&Finding, &AnomalyGroup)> {
    findings.iter().flat_map(|finding| finding.anomalies.iter().map(move |group| (finding, group)))
}

/// How a run ended.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Hash, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum RunVerdict {
    /// Every guarantee was kept, and there was enough evidence.
    Pass,
    /// A guarantee was broken.
    Violation,
    /// No violation, but not enough evidence.
    #[default]
    Unknown,
    /// Correct, but an objective was missed.
    ObjectiveMissed,
    /// The run shows nothing about the cluster: the load was not offered, a fault not applied, the cluster never healthy.
    Invalid,
    /// The program of `exec` exited with an error, or did something unsafe where the scenario forbids that.
    ProgramFailed,
}

impl RunVerdict {
    /// The process exit code that goes with the verdict, interruptions not considered.
    pub fn exit_code(self) -> u8 {
        self.shown().1
    }

    /// What it means to a reader.
    pub(crate) fn tone(self) -> Tone {
        self.shown().2
    }

    /// Its word, its exit code and its tone.
    pub(crate) fn shown(self) -> (&'static str, u8, Tone) {
        match self {
            Self::Pass => ("pass", 0, GOOD),
            Self::Violation => ("violation", 1, BAD),
            Self::Unknown => ("unknown", 2, DOUBTFUL),
            Self::ObjectiveMissed => ("objective missed", 3, DOUBTFUL),
            Self::Invalid => ("invalid", 4, DOUBTFUL),
            Self::ProgramFailed => ("program failed", 7, BAD),
        }
    }
}

/// How much of the stock was sold, by the purchase records.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct TicketsResult {
    /// Tickets that exist, of all events.
    pub stock: u64,
    /// Tickets sold, less cancelled ones.
    pub sold: u64,
    /// Ticket types, of all events.
    pub types: u64,
    /// Ticket types whose last ticket was sold.
    pub types_sold_out: u64,
    /// Of these, the ones that sold out while a fault was active.
    pub types_sold_out_in_faults: u64,
    /// How long after the start of the measurement window the last sale was stored. Its buyer may have learnt of it much later.
    pub last_sale_seconds: Option<f64>,
}

/// A member.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct MemberResult {
    /// `m1`, …
    pub name: String,
    /// etcd's id of it, hexadecimal, as etcd prints it.
    pub id: String,
    /// Its log, relative to the run directory.
    pub log: Option<String>,
    /// The releases of etcd that it ran, one after the other, where the record has them.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub releases: Vec<ReleaseResult>,
}

/// A release of etcd that a member ran for a while.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct ReleaseResult {
    /// `3.6.17`
    pub version: String,
    /// When the member first reported it, seconds since the counted load began: negative before.
    pub from_seconds: f64,
    /// When it last reported it, seconds since the counted load began.
    pub until_seconds: f64,
}

/// The result as people read it: no text in it holds a character that a terminal or a browser obeys instead of showing it. Reporters
/// for people read this one, and `result.json` is written from the exact one.
pub fn with_escaped_text(result: &RunResult) -> RunResult {
    fn escape<T: Serialize + DeserializeOwned>(part: T) -> T {
        // Only numbers that JSON does not have, such as infinity, do not come back; no figure of a result is one.
        printable::facts(&part).unwrap_or(part)
    }
    fn take_escaped<T: Serialize + DeserializeOwned>(list: &mut Vec<T>) -> Vec<T> {
        std::mem::take(list).into_iter().map(escape).collect()
    }
    // Escaping needs many times the memory of what it escapes, so the long lists go entry by entry.
    let mut rest = result.clone();
    RunResult {
        series: take_escaped(&mut rest.series),
        latency: take_escaped(&mut rest.latency),
        distributions: take_escaped(&mut rest.distributions),
        member_figures: take_escaped(&mut rest.member_figures),
        faults: take_escaped(&mut rest.faults),
        // No output words any text of these.
        figures: std::mem::take(&mut rest.figures),
        // This is not serialised, so escaping would lose it.
        reserves: result.reserves,
        ..escape(rest)
    }
}

/// The JSON Schema of `result.json`. The names of checks and of kinds of anomalies are those that the checks declare.
pub fn result_schema() -> serde_json::Value {
    let mut schema = schemars::schema_for!(RunResult).to_value();
    let checks = check_infos();
    let names: BTreeSet<&str> = checks.iter().map(|check| check.name).collect();
    let kinds: BTreeSet<&str> = checks.iter().flat_map(|check| check.kinds).chain(&WARNINGS).map(|kind| kind.name).collect();
    for (place, values) in [("/$defs/Finding/properties/name", names), ("/$defs/AnomalyGroup/properties/kind", kinds)] {
        if let Some(property) = schema.pointer_mut(place) {
            property["enum"] = values.into_iter().collect();
        }
    }
    schema
}
