//! What a result states. Each statement is a value that holds its evidence, and this module alone puts it into English.
//!
//! This file has the reasons for a verdict. The other files are named after what they word.

pub(crate) mod claims;
pub(crate) mod coverage;
mod diagnoses;
mod drift;
pub(crate) mod left_out;
pub(crate) mod notes;
pub(crate) mod objectives;
pub(crate) mod requests;
mod waivers;
pub(crate) mod web_shop;

use std::fmt;

use ticketcd_base::settings::metric::Timed;
use ticketcd_history::annotation::RejectionCause;
use ticketcd_history::event::LoadStopped;
use ticketcd_history::invalid::InvalidReason;
use ticketcd_judge::checks::is_of_shop;
use ticketcd_judge::core::anomaly_kind::AnomalyKind;
use ticketcd_judge::core::grounds::Grounds;
use ticketcd_judge::core::verdict::{AnomalyGroup, Finding};
use ticketcd_judge::explain::Explain as _;

use self::requests::{Gap, Subject};
use crate::deciding::objective_result::ObjectiveResult;
use crate::deciding::result::{About, kind_of};
use crate::deciding::waivers::{WaiverResult, WaiverState};
use crate::measuring::environment_failures::{EnvironmentFailure, Stopped};
use crate::measuring::failure_causes::REQUESTED_ALARM;
use crate::measuring::failure_tally::{FailureTally, MainCause};
use crate::measuring::majority::WriteWithoutMajority;
use crate::measuring::rollback::Rollback;
use crate::measuring::statistics::LoadResult;
use crate::measuring::statistics::Offer;
use crate::numbers::{count, counted, list, nonzero_counts, rate, times};
use crate::table::capitalized;

/// A reason for a verdict. Faults are numbered from 1.
pub(crate) enum Statement<'run> {
    Violation {
        finding: &'run Finding,
        group: &'run AnomalyGroup,
        known: &'run [WaiverResult],
    },
    /// A check that failed, but has no anomaly to show for it.
    CheckFailed(&'run Finding),
    Consequences {
        cause: &'run str,
        checks: Vec<&'run str>,
    },
    Rollback(&'run Rollback),
    /// Checks that are inconclusive for the same reason. The longest of their reasons contains the others.
    Inconclusive(Vec<&'run Finding>),
    /// The names of further inconclusive checks, which are not explained one by one.
    MoreInconclusive(Vec<&'run str>),
    NoCheckRan,
    Objective(&'run ObjectiveResult),
    /// A missed objective of a run whose verdict is unknown: more evidence would not make it pass.
    MissedAnyway(&'run ObjectiveResult),
    ScenarioUnreadable(&'run str),
    NotTested(&'run Subject<'run>, &'run Gap<'run>),
    NoMajority(&'run WriteWithoutMajority),
    NothingCompleted(Option<&'run LoadStopped>),
    NothingSucceeded(&'run LoadResult),
    NothingSold(&'run LoadResult),
    InterruptedBeforeFirstSale,
    /// These two count only the operations that no fault disturbed.
    MostShed {
        offer: Offer,
        has_faults: bool,
    },
    ManyFailed(FailureTally),
    /// `fault` began with the fewest in flight. Without faults, the peak counts.
    TooFewInFlight {
        fault: Option<usize>,
        in_flight: u64,
        minimum: u32,
        unit: &'static str,
    },
    Environment(Stopped<'run>),
    Invalid(&'run InvalidReason),
    /// A clause about a user's program, the record or the harm to buyers. It may begin with a name, so its case is kept.
    Reported(String),
}

/// What a run with an unknown verdict says before it quotes a missed objective.
pub(crate) const MISSED_ANYWAY: &str = "In any case, an objective was missed";

impl Statement<'_> {
    pub(crate) fn about(&self) -> About {
        match self {
            Self::Objective(_) | Self::NotTested(Subject::Objective(_), _) => About::Objective,
            Self::MissedAnyway(_) => About::MissedAnyway,
            Self::NotTested(Subject::Fault(number, _), Gap::Trouble(_)) => About::FaultTrouble(*number),
            _ => About::Other,
        }
    }

    /// Some statements end with another program's words, which may lack a full stop. A command gets none, so that it can be copied.
    pub(crate) fn sentence(&self) -> String {
        let text = self.to_string();
        if text.ends_with(['.', '`']) { text } else { text + "." }
    }
}

impl fmt::Display for Statement<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Violation { finding, group, known } => {
                let kind = kind_of(finding, group);
                // The details of a shop's anomaly are advice, which is given only for the causes.
                let in_words = |kind: &AnomalyKind| if is_of_shop(&finding.name) { kind.meaning.to_owned() } else { kind.in_full() };
                let meaning = kind.map_or_else(|| "A guarantee was violated.".to_owned(), in_words);
                write!(out, "{meaning} This happened {} ({}: {}).", times(group.count), finding.name, group.kind)?;
                let expired = known.iter().find(|waiver| waiver.state == WaiverState::Expired && waiver.covers(finding, group));
                match (expired, &group.known_bug) {
                    (Some(WaiverResult { issue, until, .. }), _) => {
                        let remedy = "upgrade etcd, or extend the date in [[known]]";
                        write!(out, " It is known as {issue}, but its waiver expired after {until}: {remedy}.")
                    }
                    (None, Some(bug)) if kind.is_none_or(|kind| !kind.names_its_bug) => {
                        write!(out, " It has the signature of the known bug {bug}.")
                    }
                    _ => Ok(()),
                }
            }
            Self::CheckFailed(finding) => write!(out, "The check `{}` found a violation.", finding.name),
            Self::Consequences { cause, checks } => write!(out, "More checks failed as a consequence of {cause} ({}).", checks.join(", ")),
            Self::Rollback(rollback) => out.write_str(&rollback.sentence()),
            Self::Inconclusive(findings) => {
                // The findings agree, so the one that adds the most to their shared cause speaks for all of them.
                let detail = |finding: &Finding| finding.grounds.as_ref().map_or(0, Grounds::addition_count);
                let Some(finding) = findings.iter().max_by_key(|finding| detail(finding)) else { return Ok(()) };
                let names = list(findings.iter().map(|finding| format!("`{}`", finding.name)), "and");
                match findings.len() {
                    1 => write!(out, "The check {names} is inconclusive.")?,
                    _ => write!(out, "The checks {names} are inconclusive.")?,
                }
                match (finding.anomalies.iter().find_map(|group| group.consequence_of.as_ref()), &finding.reason) {
                    (Some(cause), _) => write!(out, " What it found may be a consequence of {cause}."),
                    (None, Some(reason)) => write!(out, " {reason}"),
                    (None, None) => Ok(()),
                }
            }
            Self::MoreInconclusive(checks) => write!(out, "These checks are inconclusive too: {}.", checks.join(", ")),
            Self::NoCheckRan => out.write_str("No check ran."),
            Self::Objective(objective) => out.write_str(&objective.sentence),
            Self::MissedAnyway(objective) => write!(out, "{MISSED_ANYWAY}: {}", objective.sentence),
            Self::ScenarioUnreadable(reason) => {
                write!(out, "The objectives were not checked, because the scenario cannot be read: {reason}")
            }
            Self::NotTested(subject, gap) => requests::write_reason(subject, gap, out),
            Self::NoMajority(write) => write!(
                out,
                "{} acknowledged a write at revision {} while {} should have kept it from reaching a majority. {}",
                write.member,
                count(write.revision.unsigned_abs()),
                list(write.faults.iter().map(|number| format!("fault {number}")), "and"),
                if write.is_cut_proved {
                    "The link proxies delivered nothing on the cut links, so etcd acknowledged a write that no majority had stored."
                } else {
                    "Either a fault did not hold, or etcd commits without a majority. Check that nothing else restarts the members or \
                     connects them."
                }
            ),
            Self::NothingCompleted(stopped) => {
                let advice: &str = match stopped {
                    Some(LoadStopped::Shortage(shortage)) => &format!("The run was stopped, because {shortage}. {}", shortage.advice()),
                    Some(LoadStopped::NearQuota { .. }) => {
                        "The load was stopped before the database could reach its quota, so write less or use a shorter load.warm_up."
                    }
                    Some(LoadStopped::Stalled { .. }) | None => "Check the members' logs, or use a longer load.duration.",
                };
                write!(out, "No operation was completed in the measurement window. {advice}")
            }
            Self::NothingSucceeded(load) => write!(
                out,
                "No operation succeeded in the measurement window ({}), so the run did not test the cluster under this load. Use a longer \
                 load.duration or a lower load.",
                nonzero_counts(&[
                    (load.failed_operations, "failed"),
                    (load.outcomes.abandoned, "abandoned"),
                    (load.succeeded(), "succeeded later")
                ])
                .join(", ")
            ),
            Self::InterruptedBeforeFirstSale => {
                out.write_str("The run was interrupted before any order of its measurement window was confirmed, so it tested too little.")
            }
            Self::NothingSold(load) if load.rejected_because(RejectionCause::ScriptFailed) > 0 => write!(
                out,
                "Nothing was sold in the measurement window, and the purchase script failed on {} of {}: it crashed, timed out or broke \
                 the protocol. Its error output is in script.log in the run directory.",
                count(load.rejected_because(RejectionCause::ScriptFailed)),
                counted(load.orders(), "order")
            ),
            Self::NothingSold(load) if load.warm_up.sold > 0 && load.sold_out > 0 && load.sold == 0 => write!(
                out,
                "The warm-up sold {}, and the measurement window found the shop sold out. Use --set load.warm_up=0s, or more stock (--stock, \
                 or a catalogue's quantities).",
                counted(load.warm_up.sold, "order")
            ),
            Self::NothingSold(load) => {
                let orders = [load.order_counts().unsold(), nonzero_counts(&[(load.sold, "sold later")])].concat().join(", ");
                let orders = if orders.is_empty() { "no order was placed" } else { &orders };
                let remedy = "Use a longer or lighter load, or more stock (dataset.tickets, dataset.stock, or a catalogue's quantities)";
                write!(out, "Nothing was sold in the measurement window ({orders}), so the run did not test selling. {remedy}.")
            }
            Self::MostShed { offer, has_faults } => write!(
                out,
                "{}{} of {} operations were shed because every client was busy, and a run \
                 needs to send at least half of its load. The clients managed to send {}, so try a lower --rate. \
                 More --clients help only if the cluster has room to spare.",
                if *has_faults { "While no fault was active, " } else { "" },
                // An operation is shed a little after it was due, so the two counts do not cover quite the same seconds.
                count(offer.shed.min(offer.offered)),
                count(offer.offered),
                rate(offer.sent_per_second())
            ),
            Self::ManyFailed(tally) => write!(
                out,
                "While no fault was active, {} of {} operations failed{}, so the checks and the figures cover only the rest. Fix the cause \
                 of these errors, or lower the load.",
                count(tally.outcomes().failed()),
                count(tally.outcomes().ended()),
                most_often(tally)
            ),
            Self::TooFewInFlight { fault, in_flight, minimum, unit } => {
                let when = fault.map_or_else(|| "At the peak".to_owned(), |fault| format!("When fault {fault} began"));
                let (had, minimum) = (counted(*in_flight, unit), count((*minimum).into()));
                let remedy = "Add clients (load.buyers) or fans, or lower the minimum";
                write!(out, "{when}, the load had {had} in flight, but load.in_flight_min demands {minimum}. {remedy}.")
            }
            Self::Environment(stopped) => write!(out, "{stopped}"),
            Self::Invalid(reason) => out.write_str(&capitalized(&reason.in_words())),
            Self::Reported(text) => out.write_str(text),
        }
    }
}

impl fmt::Display for Stopped<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (cause, remedy) = match self.failure {
            EnvironmentFailure::Quota => (
                "The database reached its quota",
                "raise --quota-backend-bytes or write less. To rehearse the recovery instead, add a fault with \
                 `inject.recover_nospace = {}`. If this is your own cluster, it rejects writes until you compact, \
                 defragment and run `etcdctl alarm disarm`. If you passed --quota, check that no member's quota is smaller",
            ),
            EnvironmentFailure::OpenFiles => {
                ("ticketcd reached the limit of open files", "raise the hard limit (ulimit -Hn), or use fewer connections (load.channels)")
            }
            EnvironmentFailure::Sockets => (
                "This machine ran out of local ports or socket buffers",
                "use fewer connections (load.channels), or widen net.ipv4.ip_local_port_range",
            ),
            EnvironmentFailure::Auth => {
                ("etcd rejected the user", "check the user's password and permissions, and whether auth tokens expire too soon")
            }
        };
        let failed = match self.of_operations {
            Some((purpose, all)) => format!("{} of {} {} operations", count(self.failed.count), count(all), Timed::All(purpose).name()),
            None => counted(self.failed.count, "request"),
        };
        write!(out, "{cause}: {failed} failed with \"{}\", which no fault explains; {remedy}", self.failed.message)
    }
}

/// What follows a count of failures: the most common error, or its cause where its text would mislead.
pub(crate) fn most_often(tally: &FailureTally) -> String {
    let cause = match tally.main_cause() {
        None => return String::new(),
        Some(MainCause::MemberDown) => "a member that was down".to_owned(),
        Some(MainCause::NoMember) => "no member reachable".to_owned(),
        Some(MainCause::Dropped) => "a request or response that a fault dropped".to_owned(),
        Some(MainCause::RequestedAlarm(error)) => format!("\"{error}\" ({REQUESTED_ALARM})"),
        Some(MainCause::Error(error)) => format!("\"{error}\""),
    };
    format!(", {} {cause}", if tally.outcomes().failed() == 1 { "with" } else { "most often with" })
}
