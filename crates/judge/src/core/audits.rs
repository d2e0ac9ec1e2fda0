//! Tracks the audits, which read each member's content at the end of a run: which members were read completely, and how far each had got.

use std::collections::BTreeMap;

use ticketcd_history::audit::{AuditFacts, AuditFailure, AuditPage, AuditStage};
use ticketcd_history::event::Event;
use ticketcd_history::run_info::RunInfo;
use ticketcd_history::{Blob, MemberIndex, Revision};

/// A set of members, one bit each: member 0 has the lowest.
pub type MemberSet = u32;

/// Members beyond this are not distinguished: etcd advises against more than seven.
pub const MEMBERS_MAX: u8 = 32;

/// The set that contains only `member`. It is empty if the member's index is [`MEMBERS_MAX`] or more.
pub fn member_bit(member: MemberIndex) -> MemberSet {
    1u32.checked_shl(u32::from(member.0)).unwrap_or(0)
}

/// The members of a set, in order.
pub fn members_in(set: MemberSet) -> impl Iterator<Item = MemberIndex> {
    (0..MEMBERS_MAX).map(MemberIndex).filter(move |member| set & member_bit(*member) != 0)
}

/// The names of the members of a set, in order.
pub fn member_names(set: MemberSet) -> Vec<String> {
    members_in(set).map(MemberIndex::name).collect()
}

/// Completes a sentence such as "the member was read …".
pub fn stage_name(stage: AuditStage) -> &'static str {
    match stage {
        AuditStage::Healed => "after healing",
        AuditStage::Restarted => "after the restart of all members",
    }
}

#[derive(Debug, Default)]
pub struct Audits {
    audits: BTreeMap<(AuditStage, MemberIndex), Audit>,
}

#[derive(Debug, Default)]
struct Audit {
    revision: Revision,
    last_key: Option<Blob>,
    /// The pages are not consecutive: the audit was restarted, and the two readings cannot be separated.
    repeated: bool,
    outcome: Option<Result<AuditFacts, AuditFailure>>,
}

impl Audits {
    /// Processes a page or the end of an audit; other events are ignored.
    pub fn observe(&mut self, event: &Event) {
        match event {
            Event::AuditPage(page) => self.observe_page(page),
            Event::AuditClosed(closed) => {
                let audit = self.audits.entry((closed.stage, closed.member)).or_default();
                audit.repeated |= audit.outcome.is_some();
                audit.outcome = Some(closed.outcome.clone().map(|facts| *facts));
            }
            _ => {}
        }
    }

    /// Tracks how far an audit has got. A page that does not continue the previous one shows that the audit was restarted.
    fn observe_page(&mut self, page: &AuditPage) {
        let audit = self.audits.entry((page.stage, page.member)).or_default();
        let page_boundary = audit.last_key.as_ref().zip(page.kvs.first());
        let continues_previous_page = page_boundary.is_none_or(|(last, first)| first.key > *last && page.revision == audit.revision);
        audit.repeated |= !continues_previous_page || audit.outcome.is_some();
        audit.revision = page.revision;
        if let Some(last) = page.kvs.last() {
            audit.last_key = Some(last.key.clone());
        }
    }

    /// The members that have a usable audit: one that is complete, and was read while the member was idle or at a fixed revision.
    pub fn complete(&self, stage: AuditStage) -> MemberSet {
        self.facts(stage).fold(0, |set, (member, _)| set | member_bit(member))
    }

    /// The members with a usable audit that had got as far as any other. The remaining members may lack data merely because they lag.
    pub fn up_to_date(&self, stage: AuditStage) -> MemberSet {
        let newest = self.facts(stage).map(|(_, facts)| progress(facts)).max().unwrap_or_default();
        self.facts(stage).filter(|(_, facts)| progress(facts) == newest).fold(0, |set, (member, _)| set | member_bit(member))
    }

    /// The members whose last usable audit is of this stage.
    pub fn last_read_in(&self, stage: AuditStage) -> MemberSet {
        let read_again = if stage == AuditStage::Healed { self.complete(AuditStage::Restarted) } else { 0 };
        self.complete(stage) & !read_again
    }

    /// The lowest revision at which any of these members has a usable audit, or 0 if none has one.
    pub fn revision_of(&self, stage: AuditStage, members: MemberSet) -> Revision {
        let theirs = self.facts(stage).filter(|(member, _)| members & member_bit(*member) != 0);
        theirs.map(|(_, facts)| facts.content_revision()).min().unwrap_or(0)
    }

    /// The usable audits of a stage, each with its member.
    pub fn facts(&self, stage: AuditStage) -> impl Iterator<Item = (MemberIndex, &AuditFacts)> {
        self.audits.iter().filter(move |((audit_stage, _), _)| *audit_stage == stage).filter_map(|((_, member), audit)| {
            match &audit.outcome {
                Some(Ok(facts)) if audit.why_unusable(facts).is_none() && member_bit(*member) != 0 => Some((*member, facts)),
                _ => None,
            }
        })
    }

    /// Whether the member's content was read more than once, so that pages are repeated.
    pub fn repeated(&self, stage: AuditStage, member: MemberIndex) -> bool {
        self.audits.get(&(stage, member)).is_some_and(|audit| audit.repeated)
    }

    /// Whether any audit of this stage exists.
    pub fn any(&self, stage: AuditStage) -> bool {
        self.audits.keys().any(|(audit_stage, _)| *audit_stage == stage)
    }

    /// One sentence for each member that has no usable audit, which says why.
    pub fn missing(&self, stage: AuditStage, info: &RunInfo) -> Vec<String> {
        let members = (0..=u8::MAX).map(MemberIndex).take(info.members.len());
        // The run may have had no fault, and the member may be missing precisely because nobody healed it.
        let when = if stage == AuditStage::Healed { "after the load" } else { stage_name(stage) };
        let why = |member: MemberIndex| {
            let problem = match self.audits.get(&(stage, member)).map(|audit| (audit, &audit.outcome)) {
                None => format!("was not read {when}"),
                Some((_, None)) => format!("was not read to the end {when}"),
                Some((_, Some(Err(failure)))) => format!("could not be read {when}: {failure}"),
                Some((audit, Some(Ok(facts)))) => format!("{} {when}", audit.why_unusable(facts)?),
            };
            Some(format!("Member {} {problem}.", member.name()))
        };
        members.filter_map(why).collect()
    }
}

/// A value that orders audits by how much the member had applied: the revision if the audit read at a fixed one, and otherwise the Raft
/// applied index.
fn progress(facts: &AuditFacts) -> (Revision, u64) {
    facts.read_at.map_or((0, facts.after.applied_index), |revision| (revision, 0))
}

impl Audit {
    /// Why a finished audit is not evidence, as the rest of a sentence about its member. `None` if the audit is usable.
    fn why_unusable(&self, facts: &AuditFacts) -> Option<&'static str> {
        let pages_have_other_revision = self.last_key.is_some() && self.revision != facts.content_revision();
        if self.repeated {
            Some("was read twice, and the two readings cannot be separated,")
        } else if (facts.read_at.is_none() && facts.before != facts.after) || pages_have_other_revision {
            Some("was not quiescent while it was read")
        } else {
            None
        }
    }
}
