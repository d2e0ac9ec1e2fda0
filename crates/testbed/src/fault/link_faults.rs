//! Faults of links: links that have another state for a while, and connections that are cut.

use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::limits;
use ticketcd_base::settings::problem::{Checked, Problem, between, span_or_none};
use ticketcd_base::settings::units::Span;
use ticketcd_history::fault::{FaultAction, FaultEffect, LinkChange, RaftMessage};
use ticketcd_history::nanos;

use super::{Facts, Fault, FaultExecutor, Healing, Injected, Injection, Interference, LinkSet, Pending, ResolvedTarget, Scope};
use crate::net::{Flow, Link, LinkState, LinkTable};

/// More is no congestion: a link that loses nearly everything is cut.
const LOSS_PERCENT_MAX: u32 = 90;

/// A member can still join a cluster over links with this delay, which is far below the time that etcd gives its peers to respond.
const HARMLESS_DELAY_MAX: Duration = Duration::from_millis(250);

/// Adds latency to links.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Latency {
    /// The links to affect.
    pub on: LinkSet,
    /// The latency to add.
    pub delay: Span,
    /// Maximum extra latency on top of `delay`, sampled uniformly.
    #[serde(default)]
    pub jitter: Span,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for Latency {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        self.on.check(scope)?;
        span_or_none(&scope.at("delay"), self.delay, limits::TIMEOUT_MAX)?;
        span_or_none(&scope.at("jitter"), self.jitter, limits::TIMEOUT_MAX)?;
        if self.delay.0.is_zero() && self.jitter.0.is_zero() {
            return Err(Problem::new(scope.at("delay"), "with neither delay nor jitter nothing is slow"));
        }
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        self.on.facts(self.lasts.0)
    }

    fn interference(&self) -> Interference {
        if self.delay.0 + self.jitter.0 <= HARMLESS_DELAY_MAX { Interference::None } else { Interference::of(self.aim()) }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let state = LinkState { delay: self.delay.0, jitter: self.jitter.0, ..LinkState::default() };
        let change = LinkChange::Delaying { delay: nanos(self.delay.0), jitter: nanos(self.jitter.0) };
        Box::pin(shape(executor, target, state, change))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::TrafficDelayed { .. })
    }
}

/// Holds all traffic on links while their connections stay open.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct BlackHole {
    /// The links to affect.
    pub on: LinkSet,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for BlackHole {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        self.on.check(scope)?;
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        self.on.facts(self.lasts.0)
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(shape(executor, target, LinkState::of(Flow::Held), LinkChange::Holding))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::TrafficStopped { .. })
    }
}

// etcd speaks TCP, so that it never misses what is lost: it waits until that is sent again, with everything behind it.
/// Makes links lose packets, or limits their bandwidth.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Congestion {
    /// The links to affect.
    pub on: LinkSet,
    /// Percentage of packets that are lost. TCP retransmits them, which takes 200 ms or more unless it notices the loss earlier.
    #[serde(default)]
    #[schemars(range(max = 90))]
    pub loss_percent: u8,
    /// Bandwidth limit for each link. By default there is no limit.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    #[schemars(range(min = 1))]
    pub kilobytes_per_second: Option<u32>,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for Congestion {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        self.on.check(scope)?;
        between(&scope.at("loss_percent"), self.loss_percent.into(), 0, LOSS_PERCENT_MAX)?;
        match (self.kilobytes_per_second, self.loss_percent) {
            (Some(0), _) => {
                Err(Problem::new(scope.at("kilobytes_per_second"), "carries nothing").range("at least 1").help("`black_hole` stops a link"))
            }
            (None, 0) => Err(Problem::new(scope.at("loss_percent"), "without loss and without a limit nothing is congested")),
            _ => scope.lasts(self.lasts),
        }
    }

    fn facts(&self) -> Facts<'_> {
        self.on.facts(self.lasts.0)
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let bytes_per_second = self.kilobytes_per_second.map(|kilobytes| u64::from(kilobytes) * 1_000);
        let state = LinkState { loss_percent: self.loss_percent, bytes_per_second, ..LinkState::default() };
        let change = LinkChange::Congested { loss_percent: self.loss_percent, bytes_per_second };
        Box::pin(shape(executor, target, state, change))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::TrafficStalled { .. })
    }
}

// Raft promises to survive messages in any order. A whole link that is held back delivers everything at once afterwards, and in order, so
// that many races between messages never come about.
/// Holds back Raft messages on links between members.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct HoldMessages {
    /// The peer links to affect.
    pub on: LinkSet,
    /// The message types to hold back. By default, all of the following are held.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub types: Vec<RaftMessage>,
    /// After the fault ends, each held message is released at a random moment within this time.
    #[serde(default)]
    pub released_within: Span,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for HoldMessages {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        if matches!(self.on, LinkSet::Clients(_)) {
            let problem = Problem::new(scope.at("on"), "clients send no Raft messages");
            return Err(problem.help("name links between members: `on.peers = \"leader\"`"));
        }
        self.on.check(scope)?;
        span_or_none(&scope.at("released_within"), self.released_within, limits::TIMEOUT_MAX)?;
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        self.on.facts(self.lasts.0)
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let types = if self.types.is_empty() { RaftMessage::ALL.to_vec() } else { self.types.clone() };
        let held = types.iter().copied().collect();
        let state = LinkState { held, released_within: self.released_within.0, ..LinkState::default() };
        let change = LinkChange::HoldingMessages { types, released_within: nanos(self.released_within.0) };
        Box::pin(shape(executor, target, state, change))
    }

    /// Appends have a stream of their own, which is held as a whole.
    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        let holds_appends = self.types.is_empty() || self.types.contains(&RaftMessage::Append);
        matches!(effect, FaultEffect::MessagesHeld { .. }) || holds_appends && matches!(effect, FaultEffect::TrafficStopped { .. })
    }
}

/// Closes the open connections on links once. New connections are allowed.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Reset {
    /// The links to affect.
    pub on: LinkSet,
}

impl Fault for Reset {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        self.on.check(scope)
    }

    fn facts(&self) -> Facts<'_> {
        self.on.facts(Duration::ZERO)
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        let connections = executor.testbed.links().reset(&target.links) as u64;
        let effects = (connections > 0).then_some(FaultEffect::ConnectionsCut { connections }).into_iter().collect();
        let actions = vec![FaultAction::Links { links: target.links, change: LinkChange::Reset }];
        Box::pin(std::future::ready(Ok(Injection::over(target.members, actions, effects))))
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::ConnectionsCut { .. })
    }
}

type Count = fn(&LinkTable, Link) -> u64;
type Effect = fn(u64) -> FaultEffect;

/// What is counted on a link, and the effect that it shows.
const COUNTED: [(Count, Effect); 5] = [
    (LinkTable::stopped_bytes, |bytes| FaultEffect::TrafficStopped { bytes }),
    (LinkTable::carried_bytes, |bytes| FaultEffect::TrafficDelivered { bytes }),
    (LinkTable::delayed_bytes, |bytes| FaultEffect::TrafficDelayed { bytes }),
    (LinkTable::stalls, |stalls| FaultEffect::TrafficStalled { stalls }),
    (LinkTable::held_messages, |messages| FaultEffect::MessagesHeld { messages }),
];

fn counts(executor: &FaultExecutor, links: &[Link]) -> [u64; COUNTED.len()] {
    COUNTED.map(|(count, _)| links.iter().map(|link| count(executor.testbed.links(), *link)).sum())
}

/// Demands a state of links; healing withdraws the demand.
pub(super) async fn shape(executor: FaultExecutor, target: ResolvedTarget, state: LinkState, change: LinkChange) -> Injected {
    let ResolvedTarget { members, links, .. } = target;
    let before = counts(&executor, &links);
    executor.links.demand(executor.fault, &links, state);
    let actions = vec![FaultAction::Links { links: links.clone(), change }];
    let heal = Box::pin(async move {
        let since = counts(&executor, &links).into_iter().zip(before).map(|(after, before)| after.saturating_sub(before));
        executor.links.withdraw(executor.fault);
        let effects = COUNTED.iter().zip(since).filter(|(_, count)| *count > 0).map(|((_, effect), count)| effect(count)).collect();
        Healing { actions: vec![FaultAction::Links { links, change: LinkChange::Restored }], effects }
    });
    Ok(Injection::new(members, actions, Vec::new(), heal))
}
