//! Faults: their actions, their effects, and how they ended.

use itertools::Itertools;

use super::quantity::{count, counted, duration};
use super::{Explain, all_missing, list};
use ticketcd_history::fault::{
    ActionFailure, ActionOutcome, ActionResult, DiskChange, FaultAction, FaultEffect, FaultTarget, InstanceOperation, InstanceRole,
    Leadership, Link, LinkChange, MaintenanceStep, MembershipChange, NoTarget, NotInjected, NotRecovered, ProcessAction, ProcessOperation,
    RaftMessage, RecoveryStep, TargetRole,
};
use ticketcd_history::program::Instance;
use ticketcd_history::quantity::size;
use ticketcd_history::{MemberIndex, Nanos, seconds};

/// A fault as a noun: `kill of m2 (leader)`, `partition of m1, m2, m3`.
pub fn fault_name(kind: &str, members: &[MemberIndex], actions: &[FaultAction], leader: Option<Leadership>) -> String {
    let kind = kind.replace('_', " ");
    let instances = actions.iter().filter_map(FaultAction::instance).map(Instance::name).join(", ");
    if !instances.is_empty() {
        return format!("{kind} ({instances})");
    }
    if let Some(FaultAction::CrashPoint { member, operation, step, .. }) = actions.first() {
        return format!("crash of {} before {step} in {operation}", member.name());
    }
    if members.is_empty() {
        return kind;
    }
    let is_leader = |member: &MemberIndex| leader.is_some_and(|leader| leader.member == *member);
    let name = |member: &MemberIndex| format!("{}{}", member.name(), if is_leader(member) { " (leader)" } else { "" });
    let is_of_client = |link: &Link| !matches!(link, Link::Peer { .. });
    let is_on_client_links = matches!(actions, [FaultAction::Links { links, .. }] if !links.is_empty() && links.iter().all(is_of_client));
    let place = if is_on_client_links { " on the client links" } else { "" };
    format!("{kind}{place} of {}", members.iter().map(name).join(", "))
}

/// What an injection did, and whether it hit the leader.
pub fn applied(actions: &[FaultAction], members: &[MemberIndex], leader: Option<Leadership>) -> String {
    let actions = all_in_words(actions).join("; ");
    match leader.filter(|leader| members.contains(&leader.member)) {
        Some(Leadership { member, term }) => format!("{actions}; {} was the leader in term {term}", member.name()),
        None => actions,
    }
}

pub fn healed(actions: &[FaultAction], after: Nanos) -> String {
    followed(actions, format!("recovered after {:.1} s", seconds(after)))
}

/// How a fault was healed without a recovery.
pub fn not_recovered(actions: &[FaultAction], reason: &NotRecovered) -> String {
    followed(actions, reason.in_words())
}

/// Actions, and what came of them.
fn followed(actions: &[FaultAction], end: String) -> String {
    all_in_words(actions).into_iter().chain([end]).join("; ")
}

/// What was done to several instances is said once.
fn all_in_words(actions: &[FaultAction]) -> Vec<String> {
    let further = |actions: &[FaultAction]| {
        actions.iter().filter_map(FaultAction::instance).map(|instance| format!(", {}", instance.name())).join("")
    };
    let groups = actions.chunk_by(|one, next| one.instance().is_some() && next.instance().is_some());
    groups.map(|group| group[0].in_words() + &further(&group[1..])).collect()
}

impl Explain for TargetRole {
    fn in_words(&self) -> String {
        match self {
            Self::Leader => "leader".to_owned(),
            Self::FormerLeader => "former leader".to_owned(),
            Self::Follower => "follower".to_owned(),
            Self::Any => "any".to_owned(),
            Self::Minority => "minority".to_owned(),
            Self::Majority => "majority".to_owned(),
            Self::All => "all".to_owned(),
            Self::Member(member) => member.name(),
            Self::Listed(members) => members.to_string(),
        }
    }
}

impl Explain for FaultTarget {
    fn in_words(&self) -> String {
        match self {
            Self::Members(role) => role.in_words(),
            Self::Isolate(role) => format!("{} isolated", role.in_words()),
            Self::Split(groups) => groups.iter().map(|group| list(group, "+")).join(" | "),
            Self::OneWay { from, to } => format!("{}→{}", from.in_words(), to.in_words()),
            Self::Between { one, other } => format!("{}↔{}", one.in_words(), other.in_words()),
            Self::PeersOf(role) => format!("peers of {}", role.in_words()),
            Self::ClientsOf(role) => format!("clients of {}", role.in_words()),
            Self::Instances(role) => role.in_words(),
            Self::Buyers => "to buyers".to_owned(),
            Self::Survivor(role) => format!("from {}", role.in_words()),
        }
    }
}

impl Explain for InstanceRole {
    fn in_words(&self) -> String {
        match self {
            Self::Holder => "holder".to_owned(),
            Self::Any => "any".to_owned(),
            Self::All => "all".to_owned(),
            Self::Instance(instance) => instance.name(),
        }
    }
}

impl Explain for Link {
    fn in_words(&self) -> String {
        match self {
            Self::Peer { from, to } => format!("{}→{}", from.name(), to.name()),
            Self::ToMember(member) => format!("clients→{}", member.name()),
            Self::FromMember(member) => format!("{}→clients", member.name()),
        }
    }
}

impl Explain for FaultAction {
    fn in_words(&self) -> String {
        match self {
            Self::Process(action) => action.in_words(),
            Self::Instance { instance, operation } => {
                let done = match operation {
                    InstanceOperation::Pause => "paused",
                    InstanceOperation::Kill => "killed",
                    InstanceOperation::CutOff => "holding the traffic of",
                    InstanceOperation::LoseResponses => "dropping responses to the writes of",
                    InstanceOperation::BreakWatches => "disconnected",
                    InstanceOperation::Restore => "restored",
                };
                format!("{done} {}", instance.name())
            }
            Self::LoseResponses { is_on: true } => "dropping some of the buyers' requests and responses".to_owned(),
            Self::LoseResponses { is_on: false } => "the buyers get every response again".to_owned(),
            Self::Maintenance(MaintenanceStep::Compact) => "compacting the history".to_owned(),
            Self::Maintenance(MaintenanceStep::Defragment) => "defragmenting".to_owned(),
            Self::Maintenance(MaintenanceStep::RecoverNospace) => "etcd raised the NOSPACE alarm".to_owned(),
            Self::MaintenanceFailed { step, detail } => {
                let verb = match step {
                    MaintenanceStep::Compact => "compact",
                    MaintenanceStep::Defragment => "defragment",
                    MaintenanceStep::RecoverNospace => "recover from NOSPACE",
                };
                format!("could not {verb}: {detail}")
            }
            Self::Recovery { member, step, result } => {
                let (verb, past, rest) = match step {
                    RecoveryStep::SaveSnapshot => ("save a snapshot of", "saved a snapshot of", ""),
                    RecoveryStep::RestoreSnapshot => ("restore", "restored", " from the snapshot"),
                    RecoveryStep::ForceNewCluster => ("run", "ran", " with --force-new-cluster"),
                };
                match result {
                    ActionResult::Succeeded(_) => format!("{past} {}{rest}", member.name()),
                    ActionResult::Failed(failure) => format!("could not {verb} {}{rest}: {}", member.name(), failure.in_words()),
                }
            }
            Self::CrashPoint { member, operation, step, .. } => format!("stopped {} before {step} in {operation}", member.name()),
            Self::ClusterVersion { to } => format!("bringing the cluster to version {to}"),
            Self::Links { links, change } => {
                let links = list(links, ", ");
                match change {
                    LinkChange::Dropping => format!("dropping traffic {links}"),
                    LinkChange::Holding => format!("holding traffic {links}"),
                    LinkChange::Delaying { delay, jitter: 0 } => format!("delaying traffic {links} by {}", duration(*delay)),
                    LinkChange::Delaying { delay, jitter } => {
                        format!("delaying traffic {links} by {}, with up to {} of jitter", duration(*delay), duration(*jitter))
                    }
                    LinkChange::Reset => format!("reset connections {links}"),
                    LinkChange::Restored => "links restored".to_owned(),
                    LinkChange::Congested { loss_percent, bytes_per_second } => {
                        let loss = (*loss_percent > 0).then(|| format!("losing {loss_percent}% of the packets"));
                        let limit = bytes_per_second.map(|limit| format!("delivering at most {} per second", counted(limit, "byte")));
                        format!("{} {links}", loss.into_iter().chain(limit).join(" and "))
                    }
                    LinkChange::HoldingMessages { types, .. } if types.len() == RaftMessage::ALL.len() => {
                        format!("holding Raft messages {links}")
                    }
                    LinkChange::HoldingMessages { types, .. } => {
                        format!("holding {} {links}", types.iter().map(|kind| plural(*kind)).join(", "))
                    }
                }
            }
            Self::Disk { member, change } => {
                let member = member.name();
                match change {
                    DiskChange::Slow { delay } => format!("delaying each sync of {member}'s disk by {}", duration(*delay)),
                    DiskChange::SlowDatabase { delay } => format!("delaying each sync of {member}'s database by {}", duration(*delay)),
                    DiskChange::NearlyFull => format!("no space for a second copy of {member}'s database"),
                    DiskChange::Corrupted => format!("altering a value in {member}'s database"),
                    DiskChange::Full => format!("no space left on the disk of {member}"),
                    DiskChange::Failing => format!("I/O errors on the disk of {member}"),
                    DiskChange::LostUnsynced => format!("dropped the unsynced writes of {member}"),
                    DiskChange::PoweredOff => format!("switched off the disk of {member}"),
                    DiskChange::Restored => format!("disk of {member} restored"),
                }
            }
            Self::Membership { member, change, result } => {
                let member = member.name();
                let (verb, past, rest) = match change {
                    MembershipChange::Remove => ("remove", "removed", " from the cluster"),
                    MembershipChange::AddLearner => ("add", "added", " as a learner"),
                    MembershipChange::AddVoter => ("add", "added", " as a voting member"),
                    MembershipChange::Promote => ("give", "gave", " a vote"),
                    MembershipChange::Lead => ("move the leadership to", "moved the leadership to", ""),
                    MembershipChange::Readdress => ("update", "updated", "'s address"),
                };
                match result {
                    ActionResult::Succeeded(_) => format!("{past} {member}{rest}"),
                    ActionResult::Failed(failure) => format!("could not {verb} {member}{rest}: {}", failure.in_words()),
                }
            }
        }
    }
}

fn plural(message: RaftMessage) -> &'static str {
    match message {
        RaftMessage::Append => "appends",
        RaftMessage::AppendResponse => "responses to appends",
        RaftMessage::Vote => "requests for votes",
        RaftMessage::VoteResponse => "votes",
        RaftMessage::Heartbeat => "heartbeats",
        RaftMessage::HeartbeatResponse => "responses to heartbeats",
        RaftMessage::ReadIndex => "requests for a read index",
        RaftMessage::ReadIndexResponse => "read indexes",
        RaftMessage::Proposal => "proposals",
    }
}

impl Explain for ProcessAction {
    fn in_words(&self) -> String {
        let mut who = self.member.name();
        who.extend(self.pid.map(|pid| format!(" (pid {pid})")));
        who.extend(self.etcd.as_ref().map(|etcd| format!(" by {etcd}")));
        let (verb, past) = match self.operation {
            ProcessOperation::Kill => ("kill", "killed"),
            ProcessOperation::Terminate => ("terminate", "terminated"),
            ProcessOperation::Pause => ("pause", "paused"),
            ProcessOperation::Resume => ("resume", "resumed"),
            ProcessOperation::Start => ("start", "started"),
            ProcessOperation::Disconnect => ("disconnect", "disconnected"),
            ProcessOperation::Reconnect => ("reconnect", "reconnected"),
            ProcessOperation::Replace => ("replace the etcd of", "replaced the etcd of"),
            ProcessOperation::StartEmpty => ("start a new", "started a new"),
        };
        match &self.result {
            ActionResult::Succeeded(ActionOutcome::Done) => format!("{past} {who}"),
            ActionResult::Succeeded(ActionOutcome::KilledAfter { grace }) => {
                format!("{past} {who}, and killed it because it had not exited after {}", duration(*grace))
            }
            ActionResult::Succeeded(ActionOutcome::AlreadyRunning) => format!("{who} was already running"),
            ActionResult::Succeeded(ActionOutcome::LeftToRecovery) => format!("{who} is left to the recovery that is in progress"),
            ActionResult::Succeeded(ActionOutcome::StillPaused) => format!("{who} stays paused by another fault"),
            ActionResult::Succeeded(ActionOutcome::ProcessEnded) => format!("the paused process of {who} had exited"),
            ActionResult::Failed(failure) => format!("could not {verb} {who}: {}", failure.in_words()),
        }
    }
}

impl Explain for ActionFailure {
    fn in_words(&self) -> String {
        match self {
            Self::NoSuchMember => "there is no such member".to_owned(),
            Self::NotRunning => "it is not running".to_owned(),
            Self::AlreadyRunning => "it is already running".to_owned(),
            Self::Refused { detail } => detail.clone(),
            Self::WithoutEffect { pid } => format!("the signal was sent, but etcd (process {pid}) still ran"),
        }
    }
}

impl Explain for FaultEffect {
    fn in_words(&self) -> String {
        match self {
            Self::ProcessEnded { member, times: 1 } => format!("{} exited", member.name()),
            Self::ProcessEnded { member, times } => format!("{} exited {} times", member.name(), count(u64::from(*times))),
            Self::Paused { member, times: 1, total } => format!("{} was paused for {}", member.name(), duration(*total)),
            Self::Paused { member, times, total } => {
                format!("{} was paused {} times, for {} in all", member.name(), count(u64::from(*times)), duration(*total))
            }
            Self::StoppedResponding { member } => format!("{} stopped responding", member.name()),
            Self::RespondsAgain { member } => format!("{} responds again", member.name()),
            Self::LeaderLost => "no majority reports a leader".to_owned(),
            Self::LeaderElected(leader) => format!("{} became the leader in term {}", leader.member.name(), leader.term),
            Self::LeaderReturned(leader) => format!("{} leads again in term {}", leader.member.name(), leader.term),
            Self::ConnectionsCut { connections } => format!("{} cut", counted(*connections, "connection")),
            Self::TrafficStopped { bytes } => format!("{} not delivered on these links", counted(*bytes, "byte")),
            Self::TrafficDelivered { bytes } => format!("{} delivered on these links", counted(*bytes, "byte")),
            Self::TrafficDelayed { bytes } => format!("{} delayed on these links", counted(*bytes, "byte")),
            Self::Unreachable { member } => format!("{} could not be reached", member.name()),
            Self::LeaderMoved { from, to } => format!("{} handed over to {}", from.name(), to.name()),
            Self::VersionReached => "every member reports the new cluster version".to_owned(),
            Self::InstancePaused { instance } => format!("{} stopped running", instance.name()),
            Self::InstanceEnded { instance } => format!("{} exited", instance.name()),
            Self::WatchesBroken { streams } => format!("{} broken", counted(*streams, "watch stream")),
            Self::SyncsDelayed { member, syncs } => format!("{} waited for {}", member.name(), counted(*syncs, "slow sync")),
            Self::WritesRefused { member, writes } => format!("the disk of {} rejected {}", member.name(), counted(*writes, "write")),
            Self::UnsyncedLost { member, bytes } => format!("{} lost {} that it had not synced", member.name(), counted(*bytes, "byte")),
            Self::NameChangesLost { member, changes } => {
                format!("{} lost {} that it had not synced", member.name(), counted(*changes, "directory change"))
            }
            Self::MessagesHeld { messages } => format!("{} held on these links", counted(*messages, "message")),
            Self::TrafficStalled { stalls } => format!("{} on these links", counted(*stalls, "stall")),
            Self::MemberReplaced { member, id } => format!("{} joined with the new id {id:x}", member.name()),
            Self::ResponsesLost { responses } => format!("{} lost", counted(*responses, "response")),
            Self::RequestsLost { reads, writes } => {
                format!("{} and {} never reached etcd", counted(*reads, "read"), counted(*writes, "write"))
            }
            Self::SaleReached { sold, stock, held } => {
                let held = if *held > 0 { format!(", and purchases waited up to {} for it", duration(*held)) } else { String::new() };
                format!("it began with {} of {} sold{held}", count(*sold), counted(*stock, "ticket"))
            }
            Self::HeldInVain { held } => format!("purchases waited up to {} for it", duration(*held)),
            Self::Compacted { revision } => format!("compacted at revision {revision}"),
            Self::HistoryCompacted { revision, took, bytes_before, bytes_after } => {
                let (took, before, after) = (duration(*took), size(*bytes_before), size(*bytes_after));
                format!("compacted at revision {revision} in {took}; the space in use went from {before} to {after}")
            }
            Self::NothingToCompact => "no revision was old enough to compact".to_owned(),
            Self::Defragmented { member, took, bytes_before, bytes_after } => {
                let (took, before, after) = (duration(*took), size(*bytes_before), size(*bytes_after));
                format!("defragmented {} in {took}; its database went from {before} to {after}", member.name())
            }
            Self::AlarmDisarmed { .. } => "disarmed the NOSPACE alarm".to_owned(),
            Self::SnapshotSaved { revision, bytes, .. } => {
                format!("the snapshot is at revision {} and has {}", count(revision.unsigned_abs()), size(*bytes))
            }
            Self::Restored(restore) => {
                let [kept, resumed] = [restore.kept, restore.resumed].map(|revision| count(revision.unsigned_abs()));
                let bump = if restore.is_bumped() { format!(", which is bumped to {resumed}") } else { String::new() };
                format!("the cluster continues from revision {kept}{bump}")
            }
            Self::HashCompared { member, other, revision, is_equal } => {
                let hashes = if *is_equal { "the same hash" } else { "different hashes" };
                format!("{} and {} have {hashes} at revision {revision}", member.name(), other.name())
            }
            Self::AddedAsVoter { member } => format!("{} counted towards the quorum before it had started", member.name()),
            Self::AddedBeyondQuorum { member } => format!("another voter was added before {} had started", member.name()),
            Self::RefusedBeyondQuorum { member } => format!("another voter was refused before {} had started", member.name()),
            Self::ProbedInIsolation { member, is_live, is_ready } => {
                let [live, ready] = [is_live, is_ready].map(|is_so| if *is_so { "" } else { "not " });
                format!("while it was isolated, {} was {live}live and {ready}ready", member.name())
            }
            Self::CorruptionNoticed { member, after } => {
                format!("the CORRUPT alarm was raised within {} of {}'s start", duration(*after), member.name())
            }
            Self::CorruptionUnnoticed { member, waited } => {
                format!("{}'s hash differed from the leader's for {} without an alarm", member.name(), duration(*waited))
            }
            Self::PromotedUnstarted { member } => format!("{} was promoted before it had started", member.name()),
            Self::VoteWithoutPromotion { member } => format!("{} was listed as a voter although nobody had promoted it", member.name()),
        }
    }
}

impl Explain for NotInjected {
    fn in_words(&self) -> String {
        match self {
            Self::Interrupted => "the run was stopped before the fault could begin".to_owned(),
            Self::NotTriggered { occurred: 0, .. } => "the event that it waited for did not occur before the load ended".to_owned(),
            Self::NotTriggered { occurred, needed } => {
                format!("it waited for {needed} events, and {occurred} occurred before the load ended")
            }
            Self::NoTarget { reason, waited } => format!("{} (waited {})", reason.in_words(), duration(*waited)),
            Self::SaleTooSlow { sold, needed } => {
                format!("it waited for ticket {}, but only {} had been sold when the load ended", count(*needed), count(*sold))
            }
            Self::NoAlarm { database_bytes } => format!(
                "etcd raised no NOSPACE alarm before the load ended, because the database grew only to {} (set a lower \
                 --quota-backend-bytes in cluster.flags, or write more)",
                size(*database_bytes)
            ),
            Self::Failed { actions } => list(actions, "; "),
            Self::PreviousFailed => "it had to follow a fault that was not injected, or from which the cluster did not recover".to_owned(),
            Self::LoadOver => "the load ended before the fault could begin".to_owned(),
            Self::QuorumAtRisk(risk) => risk.to_string(),
        }
    }
}

impl Explain for NoTarget {
    fn in_words(&self) -> String {
        match self {
            Self::NoLeader => "the cluster has no leader".to_owned(),
            Self::NoSuchMember(member) => format!("there is no member {}", member.name()),
            Self::NamedTwice(member) => format!("{} is named twice", member.name()),
            Self::Down(member) => format!("{} is down", member.name()),
            Self::NoneLeft => "every member is down".to_owned(),
            Self::TooSmall { role, size } => format!("a cluster of {size} has no {}", role.in_words()),
            Self::TooFewUp { role, needed, up } => format!("{} needs {needed} healthy members, and {up} are left", role.in_words()),
            Self::NoFormerLeader => "there is no former leader, because the leader has not changed".to_owned(),
            Self::NoSuchLink => "a cluster of this size has no such link".to_owned(),
        }
    }
}

impl Explain for NotRecovered {
    fn in_words(&self) -> String {
        match self {
            Self::HealingFailed => "it could not be healed".to_owned(),
            Self::Unhealthy { missing, waited } => format!("after {}: {}", duration(*waited), all_missing(missing)),
            Self::NotSampled => "the members' health was no longer sampled".to_owned(),
            Self::ClusterVersion { missing, waited } => format!("after {}: {missing}", duration(*waited)),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const M1: MemberIndex = MemberIndex(0);
    const M2: MemberIndex = MemberIndex(1);

    fn on(member: MemberIndex, operation: ProcessOperation) -> FaultAction {
        FaultAction::Process(ProcessAction {
            member,
            pid: Some(4711),
            operation,
            result: ActionResult::Succeeded(ActionOutcome::Done),
            etcd: None,
        })
    }

    #[test]
    fn an_injection_describes_what_was_done_and_whether_it_hit_the_leader() {
        let leader = Some(Leadership { member: M2, term: 3 });
        let killed = applied(&[on(M2, ProcessOperation::Kill)], &[M2], leader);
        assert_eq!(killed, "killed m2 (pid 4711); m2 was the leader in term 3");
        assert_eq!(fault_name("kill", &[M2], &[], leader), "kill of m2 (leader)");
        let links = vec![Link::Peer { from: M1, to: M2 }, Link::FromMember(M1)];
        let delayed = FaultAction::Links { links, change: LinkChange::Delaying { delay: 40_000_000, jitter: 20_000_000 } };
        assert_eq!(applied(&[delayed], &[M1], leader), "delaying traffic m1→m2, m1→clients by 40 ms, with up to 20 ms of jitter");
        assert_eq!(fault_name("black_hole", &[M1], &[], leader), "black hole of m1");
        let reset = |link| fault_name("reset", &[M1], &[FaultAction::Links { links: vec![link], change: LinkChange::Reset }], leader);
        assert_eq!([Link::ToMember(M1), Link::Peer { from: M1, to: M2 }].map(reset), ["reset on the client links of m1", "reset of m1"]);
    }

    #[test]
    fn healing_describes_what_was_done_and_how_long_recovery_took() {
        assert_eq!(healed(&[on(M1, ProcessOperation::Start)], 400_000_000), "started m1 (pid 4711); recovered after 0.4 s");
        assert_eq!(healed(&[], 0), "recovered after 0.0 s");
    }

    #[test]
    fn failures_name_the_member_and_the_reason() {
        let failed = ProcessAction {
            member: M1,
            pid: None,
            operation: ProcessOperation::Resume,
            result: ActionResult::Failed(ActionFailure::NotRunning),
            etcd: None,
        };
        assert_eq!(failed.in_words(), "could not resume m1: it is not running");
        let none =
            NotInjected::NoTarget { reason: NoTarget::TooFewUp { role: TargetRole::Majority, needed: 2, up: 1 }, waited: 10_000_000_000 };
        assert_eq!(none.in_words(), "majority needs 2 healthy members, and 1 are left (waited 10 s)");
    }

    #[test]
    fn targets_are_named_as_in_the_scenario() {
        let split = FaultTarget::Split(vec![vec![TargetRole::Leader, TargetRole::Member(M2)], vec![TargetRole::Any]]);
        assert_eq!(split.in_words(), "leader+m2 | any");
        assert_eq!(FaultTarget::OneWay { from: TargetRole::Leader, to: TargetRole::All }.in_words(), "leader→all");
    }
}
