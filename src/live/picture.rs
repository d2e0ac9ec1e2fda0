//! What the page shows of a run, by its events.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use itertools::Itertools as _;
use rustc_hash::FxHashMap;
use serde::Serialize;
use ticketcd_base::printable;
use ticketcd_base::settings::metric::Clock;
use ticketcd_base::settings::units::Share;
use ticketcd_history::annotation::OrderOutcome;
use ticketcd_history::event::{Event, FaultStage};
use ticketcd_history::fault::{FaultAction, Link, LinkChange};
use ticketcd_history::names::FaultKind;
use ticketcd_history::{Blob, MemberIndex, Nanos, OrderKey, nanos, seconds};
use ticketcd_judge::explain::{Explain, fault_name};
use ticketcd_report::member_outages::is_partitioned;
use ticketcd_report::operations::{Operations, Sample};
use ticketcd_shop::dataset::Catalogue;
use ticketcd_testbed::fault::Plan;

use super::state::{MemberState, Orders, State};

/// How many seconds of the load are drawn.
const SECONDS_SHOWN: usize = 600;
/// How many of the latest news are shown.
const NEWS_SHOWN: usize = 4;
/// How many kinds of tickets are shown: the ones that are sold out first.
const TICKETS_SHOWN: usize = 5;
/// How many faults are shown: those in force, and then the next ones.
const FAULTS_SHOWN: usize = 20;
/// How many of the latest faults a lesson's chart can mark.
const SPANS_MAX: usize = 100;

/// What the page shows.
#[derive(Debug, Default, Serialize)]
pub(super) struct Picture {
    /// Seconds since the run began.
    pub(super) at: f64,
    pub(super) activity: &'static str,
    pub(super) members: Vec<MemberState>,
    /// Pairs of members, by their index, with a fault on a link between them.
    pub(super) disturbed: Vec<(usize, usize)>,
    /// The members, by their index, that faults have cut off from a quorum.
    partitioned: Vec<usize>,
    pub(super) orders: Orders,
    pub(super) tickets: Vec<OnSale>,
    pub(super) load: Vec<Second>,
    /// Those that are due or in force.
    pub(super) faults: Vec<FaultPicture>,
    /// The latest faults that were injected, including those that are over.
    fault_spans: Vec<FaultSpan>,
    pub(super) news: VecDeque<News>,
}

/// The time in which a fault was in force, in seconds since the run began.
#[derive(Clone, Debug, Serialize)]
struct FaultSpan {
    kind: String,
    members: Vec<String>,
    from: f64,
    /// None until it has been undone.
    until: Option<f64>,
}

/// How the load went in a second of the run.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize)]
pub(super) struct Second {
    /// Seconds since the run began.
    at: u64,
    #[serde(rename = "answered")]
    pub(super) responded: u64,
    pub(super) failed: u64,
    /// Response times, in milliseconds. Operations that timed out or were shed count with their lower bounds.
    pub(super) median: f64,
    pub(super) tail: f64,
}

/// A fault that is due or in force.
#[derive(Debug, Serialize)]
pub(super) struct FaultPicture {
    name: String,
    pub(super) in_force: bool,
    /// Seconds until it is injected, or healed.
    left: f64,
    /// The share of the tickets that it waits for, if any.
    at_sold: Option<Share>,
}

/// Something that happened.
#[derive(Clone, Debug, Serialize)]
pub(super) struct News {
    at: f64,
    text: String,
}

/// A kind of ticket that is on sale.
#[derive(Clone, Debug, Serialize)]
pub(super) struct OnSale {
    #[serde(skip)]
    ticket: (Blob, Blob),
    name: String,
    sold: i64,
    total: i64,
}

impl OnSale {
    pub(super) fn all_of(catalogue: &Catalogue) -> Vec<Self> {
        let kinds = (1..).zip(&catalogue.events).flat_map(|(number, event)| event.kinds.iter().map(move |kind| (number, event, kind)));
        let on_sale = kinds.map(|(number, event, kind)| {
            let ticket = (event.id.as_str().into(), kind.kind.as_str().into());
            let event = event.listed_name.clone().unwrap_or_else(|| format!("Event {number}"));
            Self { ticket, name: format!("{event}, {}", kind.kind), sold: 0, total: kind.total }
        });
        on_sale.collect()
    }
}

/// An order that was placed and has not ended.
struct OpenOrder {
    event: Blob,
    items: Vec<(Blob, i64)>,
    is_cancellation: bool,
}

/// A fault that is due or in force.
struct LiveFault {
    kind: String,
    name: String,
    /// From the start of the steady phase.
    due: Nanos,
    injected: Option<Nanos>,
    /// What was done to inject it.
    actions: Vec<FaultAction>,
}

/// Draws the picture of a run.
#[derive(Default)]
pub(super) struct Painter {
    pub(super) state: State,
    open: FxHashMap<OrderKey, OpenOrder>,
    /// Tickets that are certainly sold: an order without a response does not count, and one that is being cancelled no longer does.
    sold: FxHashMap<(Blob, Blob), i64>,
    operations: Operations,
    second: Second,
    response_times: Vec<Nanos>,
    load: VecDeque<Second>,
    faults: BTreeMap<u32, LiveFault>,
    fault_spans: BTreeMap<u32, FaultSpan>,
    sale_points: BTreeMap<u32, Share>,
    news: VecDeque<News>,
}

impl Painter {
    pub(super) fn new(plan: &Plan) -> Self {
        Self { sale_points: plan.sale_points().collect(), ..Self::default() }
    }

    pub(super) fn observe(&mut self, event: &Event) {
        let ended = self.operations.observe(event);
        if let Some((at, text)) = self.state.observe(event, ended.as_ref()) {
            self.news.push_front(News { at: seconds(at), text: printable::text(&text).into_owned() });
            self.news.truncate(NEWS_SHOWN);
        }
        if let Some(ended) = ended.filter(|ended| ended.sample.is_load()) {
            self.count_operation(&ended.sample);
        }
        match event {
            Event::OrderPlaced(placed) => {
                let (event, items) = (placed.event.clone(), placed.items.clone());
                self.open.insert(placed.order, OpenOrder { event, items, is_cancellation: false });
            }
            Event::CancelPlaced(placed) => {
                // Somebody else may buy them before we hear that they came back.
                self.count_sold(&placed.event, &placed.items, 1);
                let (event, items) = (placed.event.clone(), placed.items.clone());
                self.open.insert(placed.order, OpenOrder { event, items, is_cancellation: true });
            }
            Event::OrderClosed(closed) => {
                let Some(order) = self.open.remove(&closed.order) else { return };
                let is_sold = matches!(closed.outcome, OrderOutcome::Sold { .. });
                let is_known = closed.outcome != OrderOutcome::Unknown;
                match order.is_cancellation {
                    false if is_sold => self.count_sold(&order.event, &order.items, 1),
                    // It was not applied after all.
                    true if is_known && !is_sold => self.count_sold(&order.event, &order.items, -1),
                    _ => {}
                }
            }
            Event::Load(_) => self.operations.take_shed().iter().filter(|shed| shed.is_load()).for_each(|shed| self.count_operation(shed)),
            Event::Fault(fault) => self.observe_fault(fault.fault, fault.at, &fault.stage),
            _ => {}
        }
    }

    fn count_sold(&mut self, event: &Blob, items: &[(Blob, i64)], sign: i64) {
        for (kind, quantity) in items {
            *self.sold.entry((event.clone(), kind.clone())).or_default() += sign * quantity;
        }
    }

    fn count_operation(&mut self, sample: &Sample) {
        self.begin_second(sample.done() / nanos(Duration::from_secs(1)));
        self.second.responded += u64::from(sample.outcome.is_success());
        self.second.failed += u64::from(sample.outcome.is_failure());
        self.response_times.extend(sample.microseconds(Clock::Response).map(|microseconds| microseconds * 1_000));
    }

    /// Completes every second before this one.
    fn begin_second(&mut self, at: u64) {
        // The first second of the load is not the first one of the run.
        if self.load.is_empty() && self.second == Second::default() {
            self.second.at = at;
        }
        while self.second.at < at {
            let times: Vec<Nanos> = self.response_times.drain(..).sorted_unstable().collect();
            let quantile = |percent: usize| times.get(times.len() * percent / 100).map_or(0.0, |time| seconds(*time) * 1e3);
            self.load.push_back(Second { median: quantile(50), tail: quantile(99), ..self.second });
            self.second = Second { at: self.second.at + 1, ..Second::default() };
            if self.load.len() > SECONDS_SHOWN {
                self.load.pop_front();
            }
        }
    }

    fn observe_fault(&mut self, number: u32, at: Nanos, stage: &FaultStage) {
        match stage {
            FaultStage::Planned { kind, target, due, .. } => {
                let name = format!("{} ({})", kind.in_words(), target.in_words());
                self.faults.insert(number, LiveFault { kind: kind.to_string(), name, due: *due, injected: None, actions: Vec::new() });
            }
            FaultStage::Injected { members, actions, leader } => {
                if let Some(fault) = self.faults.get_mut(&number) {
                    fault.name = fault_name(&fault.kind, members, actions, *leader);
                    fault.injected = Some(at);
                    fault.actions.clone_from(actions);
                    // A single broken link has two ends, but cuts nobody off.
                    let all = self.state.members().count();
                    let is_hit = |member: &&MemberIndex| {
                        fault.kind != FaultKind::Partition.as_str() || is_partitioned(**member, all, actions.iter())
                    };
                    let members = members.iter().filter(is_hit).map(|member| member.name()).collect();
                    self.fault_spans.insert(number, FaultSpan { kind: fault.kind.clone(), members, from: seconds(at), until: None });
                    if self.fault_spans.len() > SPANS_MAX {
                        self.fault_spans.pop_first();
                    }
                }
            }
            FaultStage::Effect(_) => {}
            // It has been undone, although the cluster may still have to recover from it.
            FaultStage::Assessed(_) => {
                if let Some(fault) = self.faults.get_mut(&number) {
                    fault.actions.clear();
                }
                self.end_span(number, at);
            }
            FaultStage::NotInjected(_) | FaultStage::Healed { .. } | FaultStage::NotRecovered { .. } => {
                self.faults.remove(&number);
                self.end_span(number, at);
            }
        }
    }

    fn end_span(&mut self, number: u32, at: Nanos) {
        if let Some(span) = self.fault_spans.get_mut(&number) {
            span.until.get_or_insert(seconds(at));
        }
    }

    /// The picture at this time of the run, with what is on sale and how long each fault lasts.
    pub(super) fn picture(&mut self, now: Duration, on_sale: &[OnSale], lasts: &BTreeMap<u32, Duration>) -> Picture {
        if !self.load.is_empty() || self.second != Second::default() {
            // Even when there are no responses: that is what an outage looks like.
            self.begin_second(now.as_secs());
        }
        let left = |until: Nanos| seconds(until) - now.as_secs_f64();
        let faults = self.faults.iter().filter_map(|(number, fault)| {
            let until = match fault.injected {
                Some(injected) => injected + lasts.get(number).map_or(0, |lasts| nanos(*lasts)),
                None => self.state.counted_from? + fault.due,
            };
            Some(FaultPicture {
                name: fault.name.clone(),
                in_force: fault.injected.is_some(),
                left: left(until).max(0.0),
                at_sold: self.sale_points.get(number).copied(),
            })
        });
        let members: Vec<MemberState> = self.state.members().collect();
        let actions = || self.faults.values().flat_map(|fault| &fault.actions);
        let indexes = (0..=u8::MAX).map(MemberIndex).take(members.len());
        Picture {
            at: now.as_secs_f64(),
            activity: self.state.activity(),
            partitioned: indexes.filter(|member| is_partitioned(*member, members.len(), actions())).map(MemberIndex::index).collect(),
            members,
            disturbed: self.faults.values().flat_map(|fault| disturbed(&fault.actions)).collect(),
            orders: self.state.orders(),
            tickets: self.tickets(on_sale),
            load: self.load.iter().copied().collect(),
            faults: faults.sorted_by_key(|fault| !fault.in_force).take(FAULTS_SHOWN).collect(),
            fault_spans: self.fault_spans.values().cloned().collect(),
            news: self.news.clone(),
        }
    }

    /// The kinds of tickets of which the largest part is sold.
    fn tickets(&self, on_sale: &[OnSale]) -> Vec<OnSale> {
        let sold = |ticket: &OnSale| self.sold.get(&ticket.ticket).copied().unwrap_or_default();
        let shares = on_sale.iter().map(|ticket| (sold(ticket) as f64 / ticket.total.max(1) as f64, ticket));
        let shown = shares.sorted_by(|(one, _), (other, _)| other.total_cmp(one)).take(TICKETS_SHOWN);
        shown.map(|(_, ticket)| OnSale { sold: sold(ticket), ..ticket.clone() }).collect()
    }
}

/// The pairs of members with a fault on a link between them.
fn disturbed(actions: &[FaultAction]) -> Vec<(usize, usize)> {
    let links = actions.iter().filter_map(|action| match action {
        FaultAction::Links { links, change } if !matches!(change, LinkChange::Reset | LinkChange::Restored) => Some(links),
        _ => None,
    });
    let pairs = links.flatten().filter_map(|link| match link {
        Link::Peer { from, to } => Some((from.index().min(to.index()), from.index().max(to.index()))),
        Link::ToMember(_) | Link::FromMember(_) => None,
    });
    pairs.collect()
}
