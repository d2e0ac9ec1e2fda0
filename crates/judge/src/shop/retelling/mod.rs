//! Retells the anomalies of a sale in terms of buyers and seats, for the short explanation of a violation.
//!
//! The checks of etcd know nothing about the shop, so they explain an anomaly with keys, values and requests. This module takes a second
//! look at the history once the anomalies are known, and adds a `brief` to the first one of each kind. Where members differ, it also adds a
//! table of what each of them has. If the buyers are people, it shows their names in briefs and tables. It changes no verdict and no
//! count.

#[cfg(test)]
mod tests;
mod words;

use std::collections::BTreeMap;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use ticketcd_history::audit::AuditStage;
use ticketcd_history::event::Event;
use ticketcd_history::quantity::count;
use ticketcd_history::run_info::{RunInfo, WorkloadKind};
use ticketcd_history::watch::{WatchBatch, WatchBody, WatchEvent, WatchRole};
use ticketcd_history::{Blob, MemberIndex, Nanos, Revision, seconds};
use ticketcd_model::Keyspace;

use self::words::Words;
use super::ledger::UNREADABLE_VALUE;
use crate::checks::{check_infos, is_of_shop};
use crate::core::anomaly_table::{ActorHeading, AnomalyRow, AnomalyTable, StateHeading};
use crate::core::phrase::{Mention, Phrase};
use crate::core::verdict::{Anomaly, AnomalyGroup, Finding};
use crate::core::wrong_field::wrong_field;
use crate::etcd::{divergence, replicas};

/// The orders and keys that a brief lists. A batch or a range can have hundreds.
const SUBJECTS_MAX: usize = 3;

/// Pass it the whole history, then call [`Retelling::finish`].
pub struct Retelling {
    words: Words,
    /// By subscription.
    collectors: FxHashMap<u32, MemberIndex>,
    /// What the members delivered for the revisions that they disagree about.
    contents: BTreeMap<Revision, Vec<Content>>,
    /// What the audits found in the keys that differ between members.
    values: FxHashMap<Blob, BTreeMap<(AuditStage, String), Blob>>,
}

/// One version of a revision.
struct Content {
    /// When it was first delivered.
    at: Nanos,
    members: Vec<MemberIndex>,
    events: Vec<WatchEvent>,
}

impl Retelling {
    /// `None` if nothing was found, or if the run was not a sale with ticketcd's keys and order ids. Buyers who are not in
    /// `buyer_names` keep their numbers.
    pub fn new(info: &RunInfo, findings: &[Finding], buyer_names: BTreeMap<u32, String>) -> Option<Self> {
        let firsts = |check| findings.iter().filter(move |finding| finding.is(check)).flat_map(|finding| &finding.anomalies);
        let is_sale = info.workload == WorkloadKind::Shop && info.sources().has_order_ids;
        (is_sale && findings.iter().any(|finding| !finding.anomalies.is_empty())).then(|| Self {
            words: Words::new(Keyspace::new(info.prefix.as_str()), buyer_names),
            collectors: FxHashMap::default(),
            contents: firsts(&divergence::CHECK).filter_map(|group| Some((group.first.revision?, Vec::new()))).collect(),
            values: firsts(&replicas::CHECK).filter_map(|group| Some((group.first.keys.first()?.as_str().into(), [].into()))).collect(),
        })
    }

    pub fn observe(&mut self, event: &Event) {
        match event {
            // The cluster reuses revisions after a restore, so different contents no longer show a disagreement.
            _ if event.restore().is_some() => self.contents.clear(),
            Event::WatchOpened(opened) if opened.role == WatchRole::Collector => {
                self.collectors.insert(opened.subscription, opened.member);
            }
            Event::WatchBatch(WatchBatch { subscription, at, body: WatchBody::Events(events), .. }) => {
                let Some(&member) = self.collectors.get(subscription) else { return };
                events.iter().for_each(|event| self.words.learn(&event.kv));
                for events in events.chunk_by(|one, next| one.kv.mod_revision == next.kv.mod_revision) {
                    let Some(contents) = self.contents.get_mut(&events[0].kv.mod_revision) else { continue };
                    match contents.iter_mut().find(|content| content.events == events) {
                        Some(content) => content.members.push(member),
                        None => contents.push(Content { at: *at, members: vec![member], events: events.to_vec() }),
                    }
                }
            }
            Event::AuditPage(page) => {
                for kv in &page.kvs {
                    if let Some(values) = self.values.get_mut(&kv.key) {
                        values.insert((page.stage, page.member.name()), kv.value.clone());
                    }
                }
            }
            _ => {}
        }
    }

    pub fn finish(self, findings: &mut [Finding]) {
        for finding in findings {
            let (is_divergence, is_of_shop) = (finding.is(&divergence::CHECK), is_of_shop(&finding.name));
            let kinds = check_infos().into_iter().find(|check| finding.is(check)).map_or(&[][..], |check| check.kinds);
            // A table or a line of a log is short already, and an unreadable value has to be quoted.
            let is_long =
                |group: &&mut AnomalyGroup| group.first.table.is_none() && group.first.log_line.is_none() && !group.is(&UNREADABLE_VALUE);
            for group in finding.anomalies.iter_mut().filter(is_long) {
                let meaning = kinds.iter().find(|kind| group.is(kind)).map(|kind| kind.meaning.to_owned());
                let mut first = group.first.clone();
                first.table =
                    if is_divergence { self.table_of_revision(&first) } else { self.table_of_key(&first).filter(|_| !is_of_shop) };
                first.brief = match &first.table {
                    Some(table) => vec![table.caption.clone()],
                    None if is_of_shop => self.with_names(&first),
                    None => match self.circumstances(&first) {
                        Some(sentence) => meaning.into_iter().chain(first.clue.clone()).chain([sentence]).collect(),
                        None => Vec::new(),
                    },
                };
                // The worst case is shown only if it differs from the first.
                for same in [&mut group.worst, &mut group.last].into_iter().filter(|other| **other == group.first) {
                    same.clone_from(&first);
                }
                group.first = first;
            }
            for anomaly in finding.anomalies.iter_mut().flat_map(AnomalyGroup::shown_mut) {
                if let Some(table) = &mut anomaly.table {
                    self.name_buyers(table);
                }
            }
        }
    }

    fn name_buyers(&self, table: &mut AnomalyTable) {
        let shows_owner = matches!(table.state_heading, StateHeading::OwnerOfSeat(_));
        for row in &mut table.rows {
            let Some(name) = row.buyer_number.and_then(|number| self.words.name(&Mention::Buyer(number))) else { continue };
            // A buyer who does not just look at the seat buys it, and becomes its owner.
            if shows_owner && !row.is_read {
                row.state.clone_from(&name);
            }
            row.actor = name;
            row.buyer_number = None;
        }
    }

    /// What each member made of a revision.
    fn table_of_revision(&self, anomaly: &Anomaly) -> Option<AnomalyTable> {
        let revision = anomaly.revision?;
        let contents = self.contents.get(&revision).filter(|contents| contents.len() > 1)?;
        let row = |content: &Content| AnomalyRow {
            at_seconds: Some(seconds(content.at)),
            actor: content.members.iter().sorted().dedup().map(|member| member.name()).join(", "),
            action: self.words.revision(&content.events),
            ..AnomalyRow::default()
        };
        let rows = contents.iter().map(row).collect_vec();
        let orders: Option<Vec<_>> = contents.iter().map(|content| self.words.purchases(&content.events).next()?.id).collect();
        let what = match orders {
            Some(orders) if orders.len() == 2 && orders.iter().all_unique() => "was two different orders".to_owned(),
            _ if rows.iter().map(|row| &row.action).all_equal() => {
                let (more, fewer) = if contents[0].members.len() < contents[1].members.len() { (1, 0) } else { (0, 1) };
                let detail = first_detail_that_differs(&contents[more].events, &contents[fewer].events);
                format!("was stored with different details: on {}, {detail}", rows[fewer].actor)
            }
            _ => "had different contents".to_owned(),
        };
        let caption = format!("Revision {} {what}.", count(revision.unsigned_abs()));
        Some(AnomalyTable { caption, actor_heading: ActorHeading::Members, rows, ..AnomalyTable::default() })
    }

    /// What two members had in a key at the end, if a buyer could tell the difference.
    fn table_of_key(&self, anomaly: &Anomaly) -> Option<AnomalyTable> {
        let key = anomaly.keys.first()?;
        let (subject, values) = (self.words.key(key)?, self.values.get(&Blob::from(key.as_str()))?);
        let rows = |stage| {
            let row = |member: &String| {
                let action = self.words.value(key, values.get(&(stage, member.clone())))?;
                Some(AnomalyRow { actor: member.clone(), action, ..AnomalyRow::default() })
            };
            anomaly.members.iter().map(row).collect::<Option<Vec<_>>>()
        };
        let mut audits = [AuditStage::Healed, AuditStage::Restarted].into_iter().filter_map(rows);
        let rows = audits.find(|rows| !rows.iter().map(|row| &row.action).all_equal())?;
        let caption = format!("After the sale, the members disagreed about {subject}.");
        Some(AnomalyTable { caption, actor_heading: ActorHeading::Members, rows, ..AnomalyTable::default() })
    }

    /// When and where an anomaly of etcd happened, and to whom. `None` if it has nothing to do with the shop.
    fn circumstances(&self, anomaly: &Anomaly) -> Option<String> {
        let orders = anomaly.orders.iter().map(|order| format!("an order of {}", self.words.buyer(order)));
        let mut subjects = orders.chain(anomaly.keys.iter().filter_map(|key| self.words.key(key))).unique().collect_vec();
        if subjects.len() > SUBJECTS_MAX + 1 {
            let more = subjects.split_off(SUBJECTS_MAX).len();
            subjects.push(format!("{} more", count(more as u64)));
        }
        let when = anomaly.at_seconds.map(|at| format!(" at {at:.3} s")).unwrap_or_default();
        let place = if anomaly.members.is_empty() { String::new() } else { format!(" on {}", words::list(&anomaly.members)) };
        (!subjects.is_empty())
            .then(|| format!("It was first seen{when}{place}, and concerned {}. --verbose shows the details.", words::list(&subjects)))
    }

    /// A shop's check already speaks of orders and tickets, but it knows an event by its id. Empty if the anomaly mentions no event that
    /// has a better name, because its explanation is then just as easy to read.
    fn with_names(&self, anomaly: &Anomaly) -> Vec<String> {
        let is_named_event = |mention: &Mention| matches!(mention, Mention::Event(_)) && self.words.name(mention).is_some();
        if !anomaly.phrases.iter().flat_map(Phrase::mentions).any(is_named_event) {
            return Vec::new();
        }
        let named = anomaly.phrases.iter().map(|phrase| phrase.with_names(|mention| self.words.name(mention)));
        let added_later = anomaly.explanation.iter().skip(anomaly.phrases.len()).cloned();
        named.chain(added_later).collect()
    }
}

/// How the second content of a revision differs from the first, if they are the same to a buyer.
fn first_detail_that_differs(first: &[WatchEvent], second: &[WatchEvent]) -> String {
    match first.iter().zip(second).find(|(first, second)| first.kv != second.kv) {
        Some((first, second)) if first.kv.key == second.kv.key => format!("a key has {}", wrong_field(&second.kv, &first.kv)),
        _ => "it changes other keys".to_owned(),
    }
}
