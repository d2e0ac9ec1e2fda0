//! What a reader must know about a run on a user's own data: what was changed in the copy, and what the run cannot show.

use ticketcd_history::run_info::Restored;

use crate::deciding::result::RunResult;
use crate::measuring::upgrade::UpgradeChange;

/// The notes of a run whose members began with a snapshot or a data directory.
pub(crate) fn notes(restored: Restored, result: &RunResult) -> impl Iterator<Item = String> + use<> {
    let reaches_3_6 = |change: &UpgradeChange| matches!(change, UpgradeChange::Member { to: Some(to), .. } if to.starts_with("3.6."));
    let began_before = ["3.4.", "3.5."].iter().any(|line| result.etcd.version.starts_with(line));
    let leaves_3_5 = began_before && result.upgrade.iter().any(|step| reaches_3_6(&step.change));
    let notes = [
        (
            leaves_3_5 && !restored.has_wal,
            "A snapshot cannot show the known blockers of 3.5 → 3.6 (v2 content, stale members, lost promotions): it has no v2 store and no \
             WAL, and a restore replaces the membership. Pass a copy of each member's data directory, with member/wal, to --snapshot. \
             `etcdutl check v2store` of 3.5.32 or later finds the v2 content, too.",
        ),
        (
            leaves_3_5 && restored.has_wal,
            "None of the known blockers of 3.5 → 3.6 (v2 content, stale members, lost promotions) stops an upgrade of this data \
             directory. Those of the other members may differ.",
        ),
        (
            restored.had_space_alarm,
            "The snapshot has the alarm NOSPACE, which was disarmed for this run. The source cluster rejects writes until it has room and \
             `etcdctl alarm disarm` is run.",
        ),
        (
            restored.had_corruption_alarm,
            "The snapshot has the alarm CORRUPT, which was disarmed for this run. Members of the source cluster differ, and this run shows \
             nothing about which of them is right.",
        ),
        (
            restored.has_authentication,
            "The snapshot has authentication enabled. The run added a user with the role root to its copy; the snapshot's own users were \
             kept and not tried.",
        ),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned())
}
