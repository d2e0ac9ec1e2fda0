//! What a reader should know about a run, although it changes no verdict.

use std::fmt;

use itertools::Itertools as _;
use ticketcd_history::event::LoadStopped;
use ticketcd_history::known_bugs::KEYS_WITHOUT_LEASES;
use ticketcd_history::run_info::{Gateway, RequestKind, Restored, Skipped, WorkloadKind};
use ticketcd_history::version::ReleaseLine;
use ticketcd_judge::core::check::CheckInfo;

use crate::deciding::result::DEVELOPMENT_BUILD;
use crate::measuring::list_sizes::Lists;
use crate::measuring::upgrade::{UpgradeChange, UpgradeStepResult};
use crate::numbers::{MIB, count, counted, list, mebibytes, seconds, size};
use crate::table::capitalized;

const BLOCKERS_UNSEEN: &str = "A snapshot cannot show the known blockers of an upgrade from 3.5 to 3.6 (v2 content, stale members, lost \
    promotions), because it contains no v2 store or WAL, and restoring it replaces the membership. To test for them, pass a copy of each \
    member's data directory, including member/wal, to --snapshot. You can also find v2 content with `etcdutl check v2store` (3.5.32 or \
    later).";
const NO_BLOCKERS: &str = "None of the known blockers (v2 content, stale members, lost promotions) prevents upgrading this data directory \
    from 3.5 to 3.6. The other members' data directories may differ, so test them too.";
const SPACE_ALARM: &str = "The NOSPACE alarm was active in the snapshot, and was disarmed for this run. The source cluster rejects writes \
    until you free up space and run `etcdctl alarm disarm`.";
const CORRUPTION_ALARM: &str = "The CORRUPT alarm was active in the snapshot, and was disarmed for this run. The source cluster's members \
    hold different data, and this run cannot tell which member is right.";
const USER_ADDED: &str = "The snapshot has authentication enabled. The run added its own user with the root role to its copy of the data. \
    The snapshot's users were kept, but not tested.";

pub(crate) enum Note<'run> {
    /// A check that is not possible, because others used the cluster too.
    LeftOut(&'run CheckInfo),
    /// The members were not compared, because they were behind this gateway.
    NotCompared(Gateway),
    Lists(Lists),
    StoppedEarly(&'run LoadStopped),
    /// The seconds of the measurement that passed before a purchase script sent its first request.
    ScriptStartUp(f64),
    SoldOut,
    TotalReached(u64),
    StoppedAtFailure,
    TotalMissed {
        offered: u64,
        total: u64,
    },
    /// Parts of the scenario that were skipped for the same reason.
    Skipped {
        parts: Vec<&'run Skipped>,
        reason: &'run str,
    },
    TokensRenewed(u64),
    /// This many reads of keys only were accepted without their leases.
    LeasesOmitted(u64),
    ScenarioModified,
    DevelopmentBuild,
}

impl Note<'_> {
    /// One note for each reason for which something was skipped.
    pub(crate) fn of_skipped(skipped: &[Skipped]) -> impl Iterator<Item = Note<'_>> {
        let reasons = skipped.iter().map(|part| part.reason.as_str()).unique();
        reasons.map(|reason| Note::Skipped { parts: skipped.iter().filter(|part| part.reason == reason).collect(), reason })
    }
}

/// The notes of a run whose members began with a snapshot or a data directory. Only a WAL can show the known blockers of 3.6.
pub(crate) fn of_restored(restored: Restored, first_version: &str, upgrade: &[UpgradeStepResult]) -> Vec<String> {
    let is_3_6 = |version: &str| ReleaseLine::of_version(version) == Some(ReleaseLine::new(3, 6));
    let reaches_3_6 = |change: &UpgradeChange| matches!(change, UpgradeChange::Member { to: Some(to), .. } if is_3_6(to));
    let began_before = matches!(ReleaseLine::of_version(first_version), Some(ReleaseLine { major: 3, minor: 4 | 5 }));
    let leaves_3_5 = began_before && upgrade.iter().any(|step| reaches_3_6(&step.change));
    let blockers = (leaves_3_5, if restored.has_wal { NO_BLOCKERS } else { BLOCKERS_UNSEEN });
    let alarms = [(restored.had_space_alarm, SPACE_ALARM), (restored.had_corruption_alarm, CORRUPTION_ALARM)];
    let notes = [blockers].into_iter().chain(alarms).chain([(restored.has_authentication, USER_ADDED)]);
    notes.filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned()).collect()
}

impl fmt::Display for Note<'_> {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::LeftOut(check) => {
                let (name, why) = (check.name.replace('_', " "), check.if_shared.why());
                write!(out, "The check `{name}` is not possible on an existing cluster: {why}.")
            }
            Self::NotCompared(Gateway::Balancer) => out.write_str(
                "Several members responded at one address, so they were not compared (check: replicas), and their metrics were not read.",
            ),
            Self::NotCompared(Gateway::Proxy) => out.write_str(
                "A grpc-proxy responded for the cluster, so the members were not compared (check: replicas), and their metrics were not \
                 read. Serializable reads may come from the proxy's cache, so they were not compared with earlier reads (check: \
                 serializable).",
            ),
            Self::ScriptStartUp(took) => write!(
                out,
                "Your script sent nothing for the first {}, which distorts the figures. If it is slow to start, raise load.warm_up.",
                seconds(*took)
            ),
            Self::SoldOut => out.write_str("The load was set to end soon after every ticket was sold (load.ends_sold_out)."),
            Self::TotalReached(total) => write!(out, "The load ended when it reached {} (load.total).", counted(*total, "operation")),
            Self::StoppedAtFailure => out.write_str("The load was stopped early, after a violation or a missed objective."),
            Self::TotalMissed { offered, total } => {
                write!(out, "The load ended after only {} of {} (load.total).", count(*offered), counted(*total, "operation"))
            }
            Self::Skipped { parts, reason } => {
                let name = |part: &&Skipped| match part.kind {
                    RequestKind::Fault => match parts.iter().filter(|other| other.name == part.name).count() {
                        1 => format!("the {} fault", part.name),
                        faults => format!("{faults} {} faults", part.name),
                    },
                    RequestKind::Objective => format!("the objective {}", part.name),
                    RequestKind::Load => part.name.clone(),
                };
                write!(out, "The run skipped {}, because {}.", list(parts.iter().map(name).unique(), "and"), reason.trim_end_matches('.'))
            }
            Self::Lists(lists) => write_lists(lists, out),
            Self::StoppedEarly(LoadStopped::NearQuota { member, database_bytes, quota_bytes, name }) => {
                let [database, quota] = [*database_bytes, *quota_bytes].map(|bytes| mebibytes(bytes as f64 / MIB));
                let name = match member {
                    Some(member) => member.name(),
                    None => ticketcd_base::printable::cell(name.as_deref().unwrap_or("a member")),
                };
                write!(
                    out,
                    "The load was stopped early to leave room for the clean-up, when {name}'s database had reached {database} of its \
                     {quota} quota."
                )
            }
            Self::StoppedEarly(LoadStopped::Shortage(shortage)) => {
                write!(out, "The load was stopped early, because {shortage}. The checks cover the load until then.")
            }
            Self::StoppedEarly(LoadStopped::Stalled { waited }) => {
                write!(
                    out,
                    "The load was stopped early, after {} without progress in the sale.",
                    seconds(ticketcd_history::seconds(*waited))
                )
            }
            Self::TokensRenewed(tokens) => {
                let tokens = counted(*tokens, "auth token");
                write!(out, "{tokens} had to be renewed during the run, because members rejected tokens that had expired or been revoked.")
            }
            Self::LeasesOmitted(reads) => write!(
                out,
                "{} with `keys_only` returned leased keys without their leases. etcd does so from 3.7.0 on ({KEYS_WITHOUT_LEASES}), so that \
                 is accepted unless every member is known to run an earlier release.",
                counted(*reads, "read")
            ),
            Self::ScenarioModified => {
                out.write_str("scenario.toml was modified after the run (its hash differs); its current objectives and waivers are used.")
            }
            Self::DevelopmentBuild => write!(out, "{}.", capitalized(DEVELOPMENT_BUILD)),
        }
    }
}

fn write_lists(lists: &Lists, out: &mut fmt::Formatter<'_>) -> fmt::Result {
    let is_kv = lists.workload == WorkloadKind::Kv;
    let (noun, (keys, bytes)) = (if is_kv { "key" } else { "object" }, lists.largest_response);
    let (scope, advice) = match (is_kv, lists.is_of_all_namespaces) {
        (true, _) => ("the whole key range", ""),
        (false, true) => ("all namespaces", ""),
        (false, false) => (
            "one namespace",
            " There is a namespace for every four clients, so more clients make each list smaller. To list all objects, set \
             load.workload.kubernetes.list_all_namespaces.",
        ),
    };
    write!(out, "Each list read {scope}: {}", counted(lists.mean, noun))?;
    if lists.largest != lists.mean {
        write!(out, " on average, and at most {}", count(lists.largest))?;
    }
    write!(out, ". The largest response had {} ({}).{advice}", counted(keys, noun), size(bytes as f64 / MIB))
}
