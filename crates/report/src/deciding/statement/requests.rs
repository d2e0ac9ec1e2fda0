//! What a run was asked to test, and why a part of it was not tested.

use std::fmt;

use ticketcd_history::fault::{DiskChange, FaultAction, FaultTarget, InstanceOperation, LinkChange, MaintenanceStep, MembershipChange};
use ticketcd_history::shortage::Shortage;

use super::objectives::name;
use crate::deciding::objective_result::ObjectiveResult;
use crate::deciding::terms::Amounts;
use crate::measuring::rate_search::CapacityStep;
use crate::measuring::windows::FaultHistory;
use crate::numbers::{count, counted, percent, rate, seconds};
use crate::table::capitalized;

/// What was requested. Faults are numbered from 1.
pub(crate) enum Subject<'run> {
    Load(Amounts),
    Objective(&'run ObjectiveResult),
    /// The objectives that each step of a search has to meet.
    Capacity,
    Fault(usize, &'run FaultHistory),
    RandomFaults,
}

/// Why a request was not tested.
pub(crate) enum Gap<'run> {
    NeverBegan,
    NearQuota,
    Shortage(&'run Shortage),
    Stalled,
    Interrupted,
    HistoryEnds,
    StoppedAtFailure,
    Short {
        seconds: f64,
        operations: u64,
    },
    Undecided(&'run ObjectiveResult),
    MostlyUnsold(&'run CapacityStep),
    /// A fault was not injected, for the reason that the history gives.
    Trouble(Option<&'run str>),
    AfterLoad,
    AfterSale,
    ProgramEnded,
    NotSoldOut {
        sold: u64,
        stock: u64,
    },
    NoEffect,
    Silenced {
        by: usize,
    },
    FailedUnder {
        fault: usize,
    },
    NoneInjected,
}

impl fmt::Display for Subject<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Load(Amounts { total: Some(total), has_fans: true, .. }) => write!(out, "a crowd of {}", counted((*total).into(), "fan")),
            Self::Load(Amounts { total: Some(total), .. }) => write!(out, "a load of {}", counted((*total).into(), "operation")),
            Self::Load(Amounts { duration: Some(duration), .. }) => write!(out, "a load of {}", seconds(duration.as_secs_f64())),
            Self::Load(Amounts { ends_sold_out: true, .. }) => out.write_str("a sale to the last ticket"),
            Self::Load(_) => out.write_str("the load"),
            Self::Objective(objective) => out.write_str(&name(&objective.metric, &objective.phase)),
            Self::Capacity => out.write_str("the search for the highest rate"),
            Self::Fault(number, fault) => {
                write!(out, "fault {number}, {} ({})", fault.described.kind.in_words(), fault.described.target)
            }
            Self::RandomFaults => out.write_str("random faults"),
        }
    }
}

impl fmt::Display for Gap<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NeverBegan => out.write_str("the measurement window never began"),
            Self::NearQuota => out.write_str("the database came near its quota"),
            Self::Shortage(shortage) => write!(out, "{shortage}"),
            Self::Stalled => out.write_str("it stopped making progress, although tickets were left and no fault was active"),
            Self::Interrupted => out.write_str("the run was interrupted"),
            Self::HistoryEnds => out.write_str("the history ends during the load"),
            Self::StoppedAtFailure => out.write_str("the load was to stop at its first violation or missed objective"),
            Self::Short { seconds: lasted, operations } => {
                write!(out, "it ended after {} and {}", seconds(*lasted), counted(*operations, "operation"))
            }
            Self::Undecided(objective) => out.write_str(&objective.sentence),
            Self::MostlyUnsold(step) => {
                let (rate, share) = (rate(step.offered_per_second), percent(step.unsold_share_of_orders()));
                write!(out, "at {rate}, {share} of the orders were refused as sold out or given up after conflicts")
            }
            Self::Trouble(reason) => out.write_str(reason.unwrap_or("the run ended before the fault could begin")),
            Self::AfterLoad => out.write_str("it came after the load had ended, so it does not count as tested"),
            Self::AfterSale => out.write_str("the sale was already over, so the fault could not interrupt it"),
            Self::ProgramEnded => out.write_str("the program ended while it was active, so the program's recovery was not tested"),
            Self::NotSoldOut { sold, stock } => write!(out, "it ended with {} of {} sold", count(*sold), counted(*stock, "ticket")),
            Self::NoEffect => out.write_str("it had no effect, so it does not count as tested"),
            Self::Silenced { by } => write!(out, "it had no effect while fault {by} was in the way, so it does not count as tested"),
            Self::FailedUnder { fault } => write!(out, "it failed while fault {fault} was active, so only its failure was tested"),
            Self::NoneInjected => out.write_str("the load ended before any of them was injected"),
        }
    }
}

/// A gap as the reason for a verdict, with the next step.
pub(super) fn write_reason(subject: &Subject<'_>, gap: &Gap<'_>, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    let name = capitalized(&subject.to_string());
    match (subject, gap) {
        (Subject::Fault(_, fault), Gap::NoEffect) => write!(out, "{name}, affected nothing while it was active. {}", remedy(fault)),
        (Subject::Fault(..), Gap::AfterLoad) => {
            write!(out, "{name}, came after the load had ended. Schedule it earlier, or use a longer load.")
        }
        (Subject::Fault(..), Gap::ProgramEnded) => write!(
            out,
            "The program ended during {subject}, and may have given up because of it. Keep the program running until after the fault."
        ),
        (Subject::Fault(..), Gap::AfterSale) => write!(
            out,
            "The sale was over before {subject}, so that fault tested nothing. Sell more tickets (--tickets), or give the fault a share \
             of the sale, as in --fault 'kill leader at 50%' or when.event.sold = \"50%\"."
        ),
        (Subject::Fault(_, fault), _) if fault.missed_sale => {
            write!(out, "{name}, was not injected: {gap}. Use a longer --duration or fewer tickets.")
        }
        (Subject::Fault(_, fault), _) if fault.risked_quorum => {
            write!(out, "{name}, was not injected: {gap}. Check that every member is healthy, and that no faults overlap.")
        }
        (Subject::Fault(_, fault), _) if fault.not_reached => {
            write!(out, "{name}, was not injected, nor was any fault that follows it: {gap}. Try a longer load.duration.")
        }
        (Subject::Fault(..), _) => {
            write!(out, "{name}, was not injected: {gap}. Change the fault's target or time, or remove it from the scenario.")
        }
        (Subject::RandomFaults, _) => {
            write!(out, "The scenario has random faults, but {gap}. Use a longer load, or a lower random_faults.from and every_min.")
        }
        (Subject::Capacity, _) => write!(
            out,
            "The search did not measure how much the cluster can sell: {gap}. Use more stock (dataset.tickets, dataset.stock, or a \
             catalogue's quantities), and spread the orders over more events."
        ),
        (Subject::Load(_), Gap::Stalled) => write!(out, "The sale did not sell out: {gap}. --verbose shows why its orders failed."),
        (Subject::Load(_), Gap::NotSoldOut { .. }) => write!(
            out,
            "The sale did not sell out: {gap}. Use a longer load or fewer tickets, or set load.ends_sold_out = false if tickets may be left."
        ),
        (Subject::Load(_), Gap::NearQuota) => write!(
            out,
            "The load did not run to its end, because {gap}. Write less, use a shorter --duration, or make room in the cluster."
        ),
        (Subject::Load(_), Gap::Shortage(shortage)) => write!(out, "The load did not run to its end, because {gap}. {}", shortage.advice()),
        (Subject::Load(Amounts { total: Some(_), has_fans: false, .. }), Gap::Short { .. }) => {
            write!(out, "{name} was requested, but {gap}. Use a longer --duration or a lower --total.")
        }
        (Subject::Load(_), _) => write!(out, "{name} was requested, but {gap}."),
        (Subject::Objective(_), _) => write!(out, "{gap}"),
    }
}

/// What was missing for a fault to take effect, and how to provide it.
fn remedy(fault: &FaultHistory) -> &'static str {
    match fault.actions.first() {
        _ if fault.described.trouble.is_some() || fault.is_failed_step() => "It could not be completed, and the members' logs may say why.",
        Some(FaultAction::Links { change: LinkChange::HoldingMessages { .. }, .. }) => {
            "No such message was held on its links: choose other types or links, or make the fault longer."
        }
        Some(FaultAction::Links { .. }) if fault.only_hits_clients() => {
            "Aim it at a member that the load uses (load.members), or make the fault longer or the load heavier."
        }
        Some(FaultAction::Links { .. }) if matches!(fault.target, Some(FaultTarget::OneWay { .. } | FaultTarget::Between { .. })) => {
            "Followers rarely talk to each other, so aim it at a link of the leader, or make the fault longer."
        }
        Some(FaultAction::Disk { change: DiskChange::NearlyFull, .. }) => {
            "Only a defragmentation needs that space, so schedule one during the fault."
        }
        Some(FaultAction::Disk { change: DiskChange::Full, .. }) => {
            "etcd allocates its files in advance, so write more or make the fault longer."
        }
        Some(FaultAction::Instance { operation: InstanceOperation::BreakWatches, .. }) => {
            "Its target had no watch open: move the fault, or set may_miss = true."
        }
        Some(FaultAction::Instance { operation: InstanceOperation::LoseResponses | InstanceOperation::CutOff, .. }) => {
            "Its target completed no write in that time: move the fault, make it longer, or set may_miss = true."
        }
        Some(FaultAction::LoseResponses { .. }) => "Too few purchases were applied in that time: make the fault longer, or use more stock.",
        Some(FaultAction::Instance { .. }) => "Its target was not running: schedule the fault earlier, or set may_miss = true.",
        Some(FaultAction::Maintenance(MaintenanceStep::Compact)) => "No revision was old enough: lower keep_revisions, or write more.",
        Some(FaultAction::Membership { change: MembershipChange::Lead, .. }) => {
            "Its target already led, and no other member could take over."
        }
        Some(FaultAction::ClusterVersion { .. }) => {
            "The cluster already had that version: replace the members' etcd first, or remove the step."
        }
        _ => "Make the fault longer or the load heavier.",
    }
}
