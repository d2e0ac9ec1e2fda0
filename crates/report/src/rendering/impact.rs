//! What a run did to an existing cluster: how it was slowed down, what it removed, and what is left.

use ticketcd_base::printable;
use ticketcd_history::impact::{ForeignKeys, Impact, Obstacle};
use ticketcd_history::left_out::{LeftOutMember, LeftOutReason};
use ticketcd_history::quantity::keys_and_leases;

use crate::deciding::statement::left_out::label;
use crate::measuring::bottleneck::Slowdown;
use crate::numbers::{MIB, counted, list, size};
use crate::rendering::document::Block;

/// The lines about the impact of a run, with each command on a line of its own.
pub(crate) fn blocks(impact: &Impact, left_out: &[LeftOutMember]) -> Vec<Block> {
    let mut blocks = vec![Block::Gap];
    blocks.extend(slowed(impact).map(|sentence| Block::Labelled("Slowed", sentence)));
    blocks.extend(remains(impact));
    blocks.extend(database(impact, left_out));
    blocks.extend(impact.unfinished_defragmentation.iter().map(|member| {
        let advice = "Wait until it serves reads again before you defragment another member";
        Block::Labelled("Blocked", format!("The defragmentation of {member} got no response, and may still be running. {advice}."))
    }));
    blocks
}

fn slowed(impact: &Impact) -> Option<String> {
    let held_back = counted(impact.held_back.total(), "operation");
    Slowdown::of(impact).map(|reason| format!("ticketcd held back {held_back}, counting the warm-up, {reason}."))
}

/// What the clean-up removed and what it left, with the command that removes the rest.
pub(crate) fn remains(impact: &Impact) -> Vec<Block> {
    let mut blocks = own_remains(impact);
    blocks.extend(impact.foreign_keys.iter().flat_map(foreign_keys));
    blocks
}

/// The keys that a clean-up left alone, and how to delete them all the same.
pub(crate) fn foreign_keys(foreign: &ForeignKeys) -> Vec<Block> {
    let mut sentences = Vec::new();
    if foreign.leases > 0 {
        let leases = counted(foreign.leases, "lease");
        sentences.push(format!("Left {leases} to expire, because a revocation would also have deleted a key of another client."));
    }
    let mut command = None;
    if foreign.count > 0 {
        let keys = counted(foreign.count, "key");
        let examples: Vec<_> = foreign.examples.iter().map(|key| printable::text(key)).collect();
        let more = if foreign.count > examples.len() as u64 { ", …" } else { "." };
        sentences.push(format!("Left {keys} under the prefix that ticketcd did not recognise as its own: {}{more}", examples.join(", ")));
        sentences.push("Such keys may belong to another application.".to_owned());
        command = foreign.delete_command.as_ref().map(|command| Block::Command(printable::text(command).into_owned()));
    }
    if command.is_some() {
        sentences.push("If you are sure that nobody needs them, this command deletes every key that begins with the prefix:".to_owned());
    }
    [Block::Labelled("Not ours", sentences.join(" "))].into_iter().chain(command).collect()
}

fn own_remains(impact: &Impact) -> Vec<Block> {
    let removed = match keys_and_leases(impact.keys_removed, impact.leases_revoked) {
        Some(removed) => format!("Removed {removed}."),
        None => "Nothing was removed.".to_owned(),
    };
    if impact.is_clean() {
        return vec![Block::Labelled("Clean-up", format!("{removed} No key or lease of this run is left."))];
    }
    // The clean-up command would spare these leases too, so it is of no use.
    let spared_leases = impact.foreign_keys.as_ref().map_or(0, |foreign| foreign.leases);
    if impact.keys_left == Some(0) && impact.leases_left.is_some_and(|left| left <= spared_leases) {
        return vec![Block::Labelled("Clean-up", format!("{removed} No key of this run is left."))];
    }
    let cause = match &impact.obstacle {
        None => String::new(),
        Some(Obstacle::Kept) => ", as you asked".to_owned(),
        Some(Obstacle::NearQuota) => ", because further deletions could have raised the NOSPACE alarm".to_owned(),
        Some(Obstacle::Failed { error }) => format!(", because the clean-up failed ({error})"),
    };
    let mut sentences = vec![removed];
    let left = keys_and_leases(impact.keys_left.unwrap_or(0), impact.leases_left.unwrap_or(0));
    sentences.extend(left.as_ref().map(|left| format!("Left {left} in the cluster{cause}.")));
    match (impact.keys_left, impact.leases_left, &impact.obstacle) {
        (Some(0), None, None) => {
            // The command would not find them either.
            sentences.push(
                "No key of this run is left. The cluster did not list its leases, so one without a key may remain until it expires."
                    .to_owned(),
            );
            return vec![Block::Labelled("Clean-up", sentences.join(" "))];
        }
        (None, ..) => sentences.push(format!("Keys and leases of this run may be left{}.", if left.is_some() { "" } else { &cause })),
        (_, None, _) => sentences.push("The cluster did not list its leases, so some may be left.".to_owned()),
        _ => {}
    }
    let first =
        if impact.obstacle == Some(Obstacle::NearQuota) { "Compact the history or raise the quota, and then remove" } else { "Remove" };
    sentences.extend(impact.clean_command.as_ref().map(|_| format!("{first} them with:")));
    [Block::Labelled("Clean-up", sentences.join(" "))].into_iter().chain(impact.clean_command.clone().map(Block::Command)).collect()
}

fn database(impact: &Impact, left_out: &[LeftOutMember]) -> Vec<Block> {
    let line = |text: String| Block::Labelled("Database", text);
    let mebibytes = |bytes: u64| size(bytes as f64 / MIB);
    let Some(after) = impact.database_bytes_after else {
        return vec![line("Not every member reported its size after the run, so the growth is not known.".to_owned())];
    };
    if after <= impact.database_bytes_before {
        return vec![line(format!("The largest member's database has {}, and is no larger than before the run.", mebibytes(after)))];
    }
    let [before, growth, after] = [impact.database_bytes_before, after - impact.database_bytes_before, after].map(mebibytes);
    let change = if before == after { format!("by {growth}") } else { format!("from {before}") };
    let grew = format!("It grew {change} to {after} during the run.");
    let Some(etcdctl) = &impact.etcdctl else {
        return vec![line(format!("{grew} The space comes back when the cluster is compacted and defragmented."))];
    };
    let advice = "To get the space back, compact and defragment. With authentication, that takes the root role. It discards every \
                  client's old revisions, and blocks each member in turn:";
    let mut blocks = vec![
        line(format!("{grew} {advice}")),
        Block::Command(format!("{etcdctl} compact --physical {}", impact.revision)),
        Block::Command(format!("{etcdctl} defrag")),
    ];
    blocks.extend(not_defragmented(left_out).map(|text| Block::Labelled("Left out", text)));
    blocks
}

/// A compaction reaches every member through Raft, but `etcdctl defrag` reaches only its endpoints.
///
/// Tested by `quorum::every_member_that_was_left_out_is_named_under_the_verdict` in `tests/cluster`.
fn not_defragmented(left_out: &[LeftOutMember]) -> Option<String> {
    if left_out.is_empty() {
        return None;
    }
    let has_reason = |reason| left_out.iter().any(|member| member.reason == reason);
    let names = list(left_out.iter().map(label), "and");
    let reach = if has_reason(LeftOutReason::BehindGateway) { "may not" } else { "does not" };
    let mut text = format!("That `defrag` command {reach} reach {names}. A member keeps its large file until it is defragmented too.");
    if has_reason(LeftOutReason::Learner) {
        text.push_str(" A learner rejects the request, so promote it first, or stop it and run `etcdutl defrag`.");
    }
    if has_reason(LeftOutReason::Unreachable) {
        text.push_str(" If a voter is down, bring it back first, because blocking another member may then stop the cluster.");
    }
    Some(text)
}

#[cfg(test)]
mod tests {
    use itertools::Itertools as _;
    use ticketcd_base::terminal::Screen;

    use super::*;
    use crate::rendering::document;

    fn text(impact: &Impact) -> String {
        document::terminal(remains(impact), Screen::none(), 13).split_whitespace().join(" ")
    }

    #[test]
    fn nothing_is_said_to_be_gone_unless_it_was_counted() {
        let clean_command = Some("ticketcd dataset clean".to_owned());
        let clean = Impact { keys_removed: 1_200, keys_left: Some(0), leases_left: Some(0), clean_command, ..Impact::default() };
        assert_eq!(text(&clean), "Clean-up Removed 1,200 keys. No key or lease of this run is left.");
        let full = Impact { keys_left: Some(7), leases_left: Some(1), obstacle: Some(Obstacle::NearQuota), ..clean.clone() };
        assert!(text(&full).contains("Left 7 keys and 1 lease in the cluster, because further deletions"), "{}", text(&full));
        assert!(text(&full).ends_with("then remove them with: ticketcd dataset clean"));
        let unlisted = Impact { leases_left: None, ..clean.clone() };
        assert!(text(&unlisted).contains("one without a key may remain"));
        let down = Impact { keys_left: None, obstacle: Some(Obstacle::Failed { error: "timeout".to_owned() }), ..unlisted };
        assert!(text(&down).ends_with("may be left, because the clean-up failed (timeout). Remove them with: ticketcd dataset clean"));
    }

    #[test]
    fn a_growth_that_rounding_would_hide_is_given_by_itself() {
        let grown_by = |bytes: u64| {
            let impact = Impact { database_bytes_before: 24 << 20, database_bytes_after: Some((24 << 20) + bytes), ..Impact::default() };
            document::terminal(database(&impact, &[]), Screen::none(), 13).split_whitespace().join(" ")
        };
        assert!(grown_by(6 << 20).contains("It grew from 24 MiB to 30 MiB during the run."), "{}", grown_by(6 << 20));
        assert!(grown_by(48 << 10).contains("It grew by 48 KiB to 24 MiB during the run."), "{}", grown_by(48 << 10));
    }
}
