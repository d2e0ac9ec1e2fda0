//! How much load there was in the measurement window, and what became of it.

use itertools::Itertools as _;
use ticketcd_base::settings::metric::Metric;
use ticketcd_base::settings::period::Period;
use ticketcd_base::settings::types::Pinning;
use ticketcd_judge::etcd::leases::lateness::LeaseExpiry;
use ticketcd_judge::shop::ledger::ACKNOWLEDGED;

use super::Facts;
use crate::deciding::statement::{most_often, web_shop};
use crate::measuring::attempts::AttemptsResult;
use crate::measuring::background::BackgroundResult;
use crate::measuring::connections::ConnectionsResult;
use crate::measuring::deletions::DeletionsResult;
use crate::measuring::failure_causes::{FailureCause, FailureGroup};
use crate::measuring::in_flight::InFlight;
use crate::measuring::latency::grants_per_second;
use crate::measuring::orders::OrderCounts;
use crate::measuring::statistics::{FairnessResult, RejectedOrders, StartLateness, WarmUpResult};
use crate::measuring::watchers::WatchersResult;
use crate::measuring::windows::FaultResult;

/// From this share of the operations on, failures that no fault explains need a cause of their own.
const UNEXPLAINED_SHARE: f64 = 0.05;

/// Conflicts have spoilt a sale if this share of its orders gave up. Some do in any sale with contention.
const GAVE_UP_SHARE: f64 = 0.25;

/// Pinned buyers have spoilt a sale if they cost this share of its orders.
const PINNED_SHARE: f64 = 0.1;

/// What became of the load. The parts of each variant add up to all that was due.
pub(crate) enum Outcomes {
    Orders {
        orders: OrderCounts,
        /// Operations of any kind that were never sent.
        shed: u64,
    },
    Operations {
        succeeded: u64,
        abandoned: u64,
        failed: u64,
        unfinished: u64,
        shed: u64,
    },
}

/// The load that went on after the last sale.
pub(crate) struct Afterwards {
    pub(crate) seconds: f64,
    pub(crate) orders: OrderCounts,
    pub(crate) other_failures: u64,
    pub(crate) shed: u64,
}

/// The operations that failed. The counts, the share and the cause all cover the same part of the load.
pub(crate) struct Failures {
    pub(crate) failed: u64,
    pub(crate) ended: u64,
    pub(crate) shed: u64,
    /// None if no operation ended.
    pub(crate) share: Option<f64>,
    /// How that part differs from the whole load, if it does.
    pub(crate) scope: Option<&'static str>,
    /// How many of the failed operations were orders, if the load had both orders and other operations.
    pub(crate) orders: Option<u64>,
    /// The most common error, as what follows a count.
    pub(crate) cause: String,
    /// The operations that failed after that part.
    pub(crate) later: u64,
    /// The failed operations of the whole load that were not orders.
    pub(crate) other_operations: u64,
    /// Whether the faults explain nearly all failures.
    pub(crate) is_due_to_faults: bool,
}

/// The rate, and the count that it is computed from.
pub(crate) struct Throughput {
    pub(crate) metric: Metric,
    pub(crate) per_second: f64,
    pub(crate) in_time: u64,
    /// What ended too long after the measurement window to count.
    pub(crate) late: u64,
    pub(crate) seconds: f64,
}

pub(crate) enum Concurrency {
    /// One buyer placed all orders, one after the other.
    OneBuyer,
    Several {
        buyers: u64,
        script_copies: Option<u32>,
        peak: InFlight,
    },
}

/// Failures at members that a fault had hit, where the buyers could not leave those members.
pub(crate) struct Pinned {
    pub(crate) failed: u64,
    /// How many of them failed while the member was down. A client with failover leaves such a member, but not one that only hangs.
    pub(crate) while_down: u64,
}

/// The whole measurement window in totals.
pub(crate) struct Offer {
    pub(crate) from_seconds: f64,
    pub(crate) until_seconds: f64,
    pub(crate) offered: u64,
    pub(crate) completed: u64,
    pub(crate) orders: u64,
    pub(crate) shed: u64,
    pub(crate) succeeded_in_time: u64,
    pub(crate) succeeded_late: u64,
    /// The successes behind `operations_per_second`, and how they differ from all.
    pub(crate) rated: Option<(u64, &'static str)>,
    /// None in a staged sale.
    pub(crate) operations_per_second: Option<f64>,
    pub(crate) calibrated_per_second: Option<f64>,
}

/// Further measurements of the load, each of which stands by itself.
pub(crate) struct Details<'run> {
    pub(crate) keys_per_second: Option<f64>,
    pub(crate) grants_per_second: Option<f64>,
    /// None if no compare failed.
    pub(crate) attempts: Option<AttemptsResult>,
    /// None unless many deletions found no key.
    pub(crate) deletions: Option<DeletionsResult>,
    pub(crate) background: Option<BackgroundResult>,
    pub(crate) pinning: Option<Pinning>,
    pub(crate) connections: Option<ConnectionsResult>,
    /// Whether the load had more connections than the usual one for each member.
    pub(crate) has_many_connections: bool,
    pub(crate) rejections: &'run [RejectedOrders],
    /// The orders that count as failed, although the shop did not refuse them.
    pub(crate) unknown_orders: u64,
    pub(crate) start_lateness: Option<&'run StartLateness>,
    pub(crate) warm_up: &'run WarmUpResult,
    /// None for a crowd, in which each fan buys at most once.
    pub(crate) fairness: Option<&'run FairnessResult>,
    pub(crate) watchers: Option<&'run WatchersResult>,
    pub(crate) lease_expiry: Option<LeaseExpiry>,
}

impl Failures {
    /// The share of the operations that failed or were never sent, if any were never sent. The error rate alone would hide those.
    pub(crate) fn unserved_share(&self) -> Option<f64> {
        (self.shed > 0).then(|| (self.failed as f64 + self.shed as f64) / (self.ended as f64 + self.shed as f64))
    }
}

impl<'run> Facts<'run> {
    /// Whether any operation was due in the measurement window. Without one, the facts in this file are empty.
    pub(crate) fn has_load(self) -> bool {
        self.result.load.offered > 0 || self.result.load.achieved > 0
    }

    /// If ticketcd's own clients were stopped before the measurement window, how many orders were acknowledged by then. Without the
    /// evidence of a ledger, that is 0.
    pub(crate) fn stopped_before_load(self) -> Option<u64> {
        (!self.has_load() && self.result.sources().has_orders).then(|| ACKNOWLEDGED.count_in(&self.result.checks).unwrap_or(0))
    }

    /// Whether the buyers ordered from a web shop.
    pub(crate) fn has_orders_over_http(self) -> bool {
        self.result.sources().api.is_some()
    }

    pub(crate) fn outcomes(self) -> Outcomes {
        let load = &self.result.load;
        if !self.is_sale() {
            return Outcomes::Operations {
                succeeded: load.succeeded(),
                abandoned: load.outcomes.abandoned,
                failed: load.failed_operations,
                unfinished: load.outcomes.unfinished,
                shed: load.shed,
            };
        }
        Outcomes::Orders { orders: load.order_counts(), shed: load.shed }
    }

    /// None if the load ended with the sale.
    pub(crate) fn afterwards(self) -> Option<Afterwards> {
        let load = &self.result.load;
        let sale = load.sale?;
        let orders = load.order_counts().without(&sale.orders);
        let failed = load.failed_operations.saturating_sub(sale.counts.outcomes.failed());
        let after = Afterwards {
            seconds: load.seconds_after_sale(),
            orders,
            other_failures: failed.saturating_sub(orders.all_failed()),
            shed: load.shed.saturating_sub(sale.counts.outcomes.shed),
        };
        (after.seconds > 0.0 && orders.total() + after.other_failures + after.shed > 0).then_some(after)
    }

    /// What became of the orders that a web shop accepted without deciding.
    pub(crate) fn accepted_orders(self) -> Option<String> {
        web_shop::accepted_orders(self.result)
    }

    pub(crate) fn failures(self) -> Failures {
        let load = &self.result.load;
        let (failed, ended) = load.failed_of_ended();
        let orders = load.sale.map_or(load.order_counts(), |sale| sale.orders);
        let has_others = load.orders() > 0 && load.achieved > load.orders();
        Failures {
            failed,
            ended,
            shed: load.sale.map_or(load.shed, |sale| sale.counts.outcomes.shed),
            share: load.failed_share,
            scope: load.left_out_of_shares(),
            orders: has_others.then_some(orders.all_failed()),
            cause: most_often(&load.failure_tally),
            later: load.failed_operations.saturating_sub(failed),
            other_operations: load.failed_operations.saturating_sub(load.order_counts().all_failed()),
            is_due_to_faults: (self.result.unexplained_failures() as f64) < UNEXPLAINED_SHARE * ended as f64,
        }
    }

    /// The failures of the whole load by member, cause and fault, each with its number of operations. The most frequent come first.
    pub(crate) fn failure_groups(self) -> impl Iterator<Item = (u64, String)> {
        self.result.load.failures.iter().map(move |group| (group.operations, group.phrase(&self.result.faults)))
    }

    /// None in a staged sale, and if it is not known when a web shop sold the orders that it only accepted.
    pub(crate) fn throughput(self) -> Option<Throughput> {
        let load = &self.result.load;
        let seconds = load.rate_seconds();
        if self.is_staged() || load.accepted() > 0 {
            None
        } else if self.is_sale() {
            let per_second = load.purchases_per_second;
            Some(Throughput { metric: Metric::PurchasesPerSecond, per_second, in_time: load.sold_in_time(), late: load.sold_late, seconds })
        } else {
            let per_second = load.operations_per_second;
            let in_time = load.succeeded_in_time();
            Some(Throughput { metric: Metric::OperationsPerSecond, per_second, in_time, late: load.succeeded_late, seconds })
        }
    }

    /// The transactions that were sent again after they got no response. A user's script decides for itself what it resends, so this is
    /// only known of the built-in strategies.
    pub(crate) fn resent_transactions(self) -> Option<u64> {
        let resent = self.result.load.resent_transactions;
        (resent > 0 && self.tests_etcd()).then_some(resent)
    }

    pub(crate) fn concurrency(self) -> Option<Concurrency> {
        let load = &self.result.load;
        if load.has_one_buyer() {
            return Some(Concurrency::OneBuyer);
        }
        Some(Concurrency::Several { buyers: load.fairness.buyers_tried, script_copies: load.script_copies, peak: load.in_flight_peak? })
    }

    /// Whether a cause has cost at least a share of the orders that were not answered "sold out".
    fn has_spoilt_sale(self, lost: u64, share_min: f64) -> bool {
        let orders = self.result.load.order_counts();
        let share = lost as f64 / orders.total().saturating_sub(orders.sold_out).max(1) as f64;
        self.is_sale() && share >= share_min
    }

    /// How many orders gave up after conflicts, if that has spoilt the sale.
    pub(crate) fn orders_lost_to_conflicts(self) -> Option<u64> {
        Some(self.result.load.order_counts().gave_up).filter(|gave_up| self.has_spoilt_sale(*gave_up, GAVE_UP_SHARE))
    }

    /// None unless pinning the buyers to their members has spoilt the sale.
    pub(crate) fn lost_to_pinning(self) -> Option<Pinned> {
        let result = self.result;
        if result.load.members != Some(Pinning::Pinned) {
            return None;
        }
        let is_at_hit_member = |group: &&FailureGroup| {
            let fault = group.fault.and_then(|number| result.faults.get(number.checked_sub(1)?));
            let (Some(fault), Some(member)) = (fault, &group.member) else { return false };
            // Without a quorum, no other member could have served them either.
            let hit = result.faults.iter().filter(|other| overlap(fault, other)).flat_map(|other| &other.members);
            fault.members.contains(member) && 2 * hit.unique().count() < result.members.len()
        };
        let groups = || result.load.failures.iter().filter(is_at_hit_member);
        let failed = groups().map(|group| group.operations).sum();
        let while_down = groups().filter(|group| group.cause == FailureCause::Down).map(|group| group.operations).sum();
        self.has_spoilt_sale(failed, PINNED_SHARE).then_some(Pinned { failed, while_down })
    }

    pub(crate) fn offer(self) -> Offer {
        let load = &self.result.load;
        Offer {
            from_seconds: load.began_seconds,
            until_seconds: load.began_seconds + load.seconds,
            offered: load.offered,
            completed: load.achieved,
            orders: load.orders(),
            shed: load.shed,
            succeeded_in_time: load.succeeded_in_time(),
            succeeded_late: load.succeeded_late,
            rated: load.left_out_of_shares().map(|scope| (load.rated_successes(), scope)),
            operations_per_second: (!self.is_staged()).then_some(load.operations_per_second),
            calibrated_per_second: load.calibrated_per_second,
        }
    }

    pub(crate) fn details(self) -> Details<'run> {
        let result = self.result;
        let load = &result.load;
        Details {
            keys_per_second: load.keys_per_second,
            grants_per_second: grants_per_second(&result.latency, &Period::Steady),
            attempts: load.attempts.filter(|attempts| attempts.failed_compares > 0),
            deletions: load.missed_deletions().filter(|_| !self.is_sale()),
            background: load.background,
            pinning: load.members,
            connections: load.connections,
            has_many_connections: load.connections.is_some_and(|connections| connections.requested > result.members.len() as u64),
            rejections: &load.rejected_by,
            unknown_orders: load.unknown,
            start_lateness: load.start_lateness.as_ref(),
            warm_up: &load.warm_up,
            fairness: (!self.has_crowd()).then_some(&load.fairness),
            watchers: result.watchers.as_ref(),
            lease_expiry: result.lease_expiry,
        }
    }
}

fn overlap(one: &FaultResult, other: &FaultResult) -> bool {
    let began_before_end =
        |fault: &FaultResult, of: &FaultResult| fault.start_seconds.is_some_and(|start| of.end_seconds.is_none_or(|end| start <= end));
    began_before_end(one, other) && began_before_end(other, one)
}
