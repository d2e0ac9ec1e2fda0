//! Why a run is invalid.

use super::quantity::{count, counted, duration};
use super::{Explain, all_missing};
use ticketcd_history::invalid::{InvalidReason, NeverHealthy, RunStep};

impl Explain for InvalidReason {
    fn in_words(&self) -> String {
        match self {
            Self::NeverHealthy(why) => format!("the cluster never became healthy: {}", why.in_words()),
            Self::InterruptedBeforeHealthy => "the run was interrupted before the cluster was healthy".to_owned(),
            Self::NotRecorded => "the history could not be recorded".to_owned(),
            Self::StepFailed { step, detail } => format!("{} failed: {detail}", step.in_words()),
            Self::FaultAborted { detail } => format!("a fault could not be completed: {detail}"),
            Self::ForeignProcess { member, pid } => format!(
                "process {pid} listens on the socket of {}, but ticketcd did not start it for this member, so faults would not reach \
                 it; pass --etcd either etcd itself or a script that starts etcd as its child",
                member.name()
            ),
            Self::ContainerRemoved { member, container } => format!(
                "the container of {} disappeared during the run: something other than ticketcd removed {container}; repeat the run, and \
                 exclude containers with the label ticketcd.owner from any cleanup",
                member.name()
            ),
            Self::ProgramIdle { key } if key.is_empty() => "the program sent no requests (KV, watch, lease or lock) through \
                 the proxy: make sure that it connects to the endpoints in ETCDCTL_ENDPOINTS or {endpoints} within program.start_timeout"
                .to_owned(),
            Self::ProgramIdle { key } => {
                format!(
                    "the program did not put a key with the prefix {key:?} (program.begins_with_key) before it exited or \
                     program.start_timeout expired"
                )
            }
            Self::ProgramOfOtherUser => "the proxy closed the program's connections, because the program and ticketcd run as \
                 different users: run both as the same user"
                .to_owned(),
            Self::TooFewOperations { completed, minimum } => format!(
                "the run was too short: the load had completed only {} when it had to end, and load.operations_min demands {}; \
                 give the run more time or a less busy machine",
                counted(*completed, "operation"),
                count(*minimum)
            ),
            Self::PodLost { role, detail } => format!("the pod of {role} was lost during the run: {detail}"),
            Self::FaultWithoutEffect { fault, kind } => format!(
                "fault {}, {}, affected nothing while it was active: make the fault longer or the load heavier",
                fault + 1,
                kind.replace('_', " ")
            ),
        }
    }
}

impl Explain for NeverHealthy {
    fn in_words(&self) -> String {
        match self {
            Self::Exited { member, exit, reason } => {
                let (member, exit) = (member.name(), exit.in_words());
                match reason {
                    Some(reason) => format!("{member} exited ({exit}): {reason} (members/{member}.log)"),
                    None => format!("{member} exited ({exit}): see its log members/{member}.log"),
                }
            }
            Self::Unhealthy { member, waited, reason } => {
                let member = member.name();
                let reason = reason.as_ref().map(|reason| format!(": {reason} (members/{member}.log)")).unwrap_or_default();
                format!("{member} did not report itself healthy within {}{reason}", duration(*waited))
            }
            Self::Gaps { missing, waited } => format!("after {}: {}", duration(*waited), all_missing(missing)),
            Self::NotAsked { detail } => detail.clone(),
        }
    }
}

impl Explain for RunStep {
    fn in_words(&self) -> String {
        match self {
            Self::Start => "starting the testbed",
            Self::Grow => "adding members to the first one",
            Self::Connect => "connecting to the members",
            Self::Describe => "writing run.json",
            Self::Seed => "writing the dataset",
            Self::PrepareStock => "preparing the stock",
            Self::Calibrate => "measuring the closed-loop rate",
            Self::ReadSnapshot => "reading the keys of the snapshot",
            Self::OpenSale => "opening the sale",
            Self::StartProgram => "starting the program",
            Self::Load => "the load",
            Self::Restart => "restarting the members",
        }
        .to_owned()
    }
}
