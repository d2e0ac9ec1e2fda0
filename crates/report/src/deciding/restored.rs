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
            "A snapshot cannot show the known blockers of an upgrade from 3.5 to 3.6 (v2 content, stale members, lost promotions), \
             because it contains no v2 store or WAL, and restoring it replaces the membership. To test for them, pass a copy of each \
             member's data directory, including member/wal, to --snapshot. You can also find v2 content with `etcdutl check v2store` \
             (3.5.32 or later).",
        ),
        (
            leaves_3_5 && restored.has_wal,
            "None of the known blockers (v2 content, stale members, lost promotions) prevents upgrading this data directory from 3.5 \
             to 3.6. The other members' data directories may differ, so test them too.",
        ),
        (
            restored.had_space_alarm,
            "The alarm NOSPACE was active in the snapshot, and was disarmed for this run. The source cluster rejects writes until you \
             free up space and run `etcdctl alarm disarm`.",
        ),
        (
            restored.had_corruption_alarm,
            "The alarm CORRUPT was active in the snapshot, and was disarmed for this run. The source cluster's members hold different \
             data, and this run cannot tell which member is right.",
        ),
        (
            restored.has_authentication,
            "The snapshot has authentication enabled. The run added its own user with the root role to its copy of the data. The \
             snapshot's users were kept, but not tested.",
        ),
    ];
    notes.into_iter().filter(|(applies, _)| *applies).map(|(_, note)| note.to_owned())
}
