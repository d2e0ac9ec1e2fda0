//! The run over time: its series, and the role of each member at each moment.

use itertools::Itertools as _;
use ticketcd_judge::core::verdict::EventStock;

use super::Facts;
use crate::measuring::availability::LoadAvailability;
use crate::measuring::member_figures::MemberFigures;
use crate::measuring::member_outages::{MemberOutage, OutageState};
use crate::measuring::series::SecondResult;

/// The measurement window in intervals.
#[derive(Clone, Copy)]
pub(crate) struct Series<'run> {
    pub(crate) from_seconds: f64,
    /// The length of the whole window.
    pub(crate) seconds: f64,
    /// The time that each of the `intervals` covers.
    pub(crate) interval_seconds: u64,
    pub(crate) intervals: &'run [SecondResult],
    /// The requests, in intervals that are short enough to show an election.
    pub(crate) requests: Option<&'run LoadAvailability>,
    pub(crate) members: &'run [MemberFigures],
    /// The stock of the events that sold most.
    pub(crate) stock: &'run [EventStock],
    pub(crate) has_several_types: bool,
    /// Whether the stock counters and the purchase records ever disagreed about the revenue.
    pub(crate) has_residual: bool,
    /// Whether the successes leave out sold-out responses, which come so fast that they would flatten every other line.
    pub(crate) leaves_out_refusals: bool,
    /// Whether the intervals may be shown as rates and latencies, which those of a staged sale may not.
    pub(crate) has_timings: bool,
    /// Whether any operation failed or was shed.
    pub(crate) has_unserved: bool,
}

/// What a member was at some moment.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Role {
    Leader {
        term: u64,
    },
    Follower,
    /// It was running, but the cluster had no leader.
    Leaderless,
    /// It was running, and the record says nothing about leaders.
    Running,
    Out(OutageState),
}

/// A time in which a member had one role.
#[derive(Debug, PartialEq)]
pub(crate) struct RolePeriod {
    pub(crate) role: Role,
    pub(crate) from_seconds: f64,
    pub(crate) until_seconds: f64,
}

impl<'run> Facts<'run> {
    pub(crate) fn series(self) -> Series<'run> {
        let result = self.result;
        let load = &result.load;
        Series {
            from_seconds: load.began_seconds,
            seconds: load.seconds,
            interval_seconds: result.interval_seconds(),
            intervals: &result.series,
            requests: result.availability.as_ref(),
            members: &result.member_figures,
            stock: &result.stock,
            has_several_types: result.tickets.as_ref().is_none_or(|tickets| tickets.types > 1),
            has_residual: result.stock.iter().flat_map(|stock| &stock.seconds).any(|second| second.residual_cents != 0),
            leaves_out_refusals: load.sale.is_some() && load.order_counts().sold_out > 0,
            has_timings: !self.is_staged(),
            has_unserved: load.failed_operations + load.shed > 0,
        }
    }

    /// Whether the members' own figures over time are what a reader came for.
    pub(crate) fn is_about_members(self) -> bool {
        let result = self.result;
        !result.is_sale() && (result.sources().has_orders || self.members().has_trouble()) || result.drift.is_some()
    }

    /// The roles of each member throughout the measurement window. Empty if a long run does not list them all.
    pub(crate) fn roles(self) -> Vec<(&'run str, Vec<RolePeriod>)> {
        let omitted = &self.result.omitted;
        if omitted.leadership > 0 || omitted.member_outages > 0 {
            return Vec::new();
        }
        self.result.members.iter().map(|member| (member.name.as_str(), self.roles_of(&member.name))).collect()
    }

    fn roles_of(self, member: &str) -> Vec<RolePeriod> {
        let result = self.result;
        let outages: Vec<&MemberOutage> = result.member_outages.iter().filter(|outage| outage.member == member).collect();
        let leaders = &result.leadership;
        let role_at = |at: f64| {
            let outage = outages.get(outages.partition_point(|outage| outage.until_seconds <= at));
            let leader = leaders.get(leaders.partition_point(|leader| leader.until_seconds <= at));
            match (outage.filter(|outage| outage.from_seconds <= at), leader.filter(|leader| leader.from_seconds <= at)) {
                (Some(outage), _) => Role::Out(outage.state),
                (None, Some(leader)) if leader.member == member => Role::Leader { term: leader.term },
                (None, Some(_)) => Role::Follower,
                (None, None) if leaders.is_empty() => Role::Running,
                (None, None) => Role::Leaderless,
            }
        };
        let of_outages = outages.iter().flat_map(|outage| [outage.from_seconds, outage.until_seconds]);
        let of_leaders = leaders.iter().flat_map(|leader| [leader.from_seconds, leader.until_seconds]);
        let began = result.load.began_seconds;
        let end = result.load.seconds.max(0.0);
        let borders = of_outages.chain(of_leaders).chain([0.0, end]).map(|at| at.clamp(0.0, end)).sorted_by(f64::total_cmp).dedup();
        let periods = borders.tuple_windows().map(|(from, until)| RolePeriod {
            role: role_at(from),
            from_seconds: began + from,
            until_seconds: began + until,
        });
        let join = |one: RolePeriod, next: RolePeriod| {
            if one.role == next.role { Ok(RolePeriod { until_seconds: next.until_seconds, ..one }) } else { Err((one, next)) }
        };
        periods.coalesce(join).collect()
    }

    /// The last moment at which anything but a sale happened.
    pub(crate) fn last_incident(self) -> f64 {
        let result = self.result;
        let load = &result.load;
        let omitted = &result.omitted;
        let is_incomplete = omitted.faults > 0 || omitted.leadership > 0 || omitted.member_outages > 0;
        // These can show something at any time.
        if is_incomplete || !self.tests_etcd() || result.drift.is_some() || self.members().has_trouble() {
            return load.began_seconds + load.seconds;
        }
        let injected = result.faults.iter().filter(|fault| fault.start_seconds.is_some());
        let faults = injected.map(|fault| fault.end_seconds.unwrap_or(f64::MAX));
        let outages = result.member_outages.iter().map(|outage| outage.until_seconds);
        let leader_changes = result.leadership.iter().flat_map(|leader| [leader.from_seconds, leader.until_seconds]);
        let leader_changes = leader_changes.filter(|at| *at < load.seconds);
        let troubled = result.series.iter().filter(|second| second.failed + second.shed > 0);
        let failures = troubled.map(|second| (second.second + result.interval_seconds()) as f64);
        let write_outage = result.availability.as_ref().and_then(|availability| availability.whole.write_outage);
        let stall = write_outage.map(|outage| outage.start_seconds + outage.seconds);
        let groups = result.checks.iter().flat_map(|finding| &finding.anomalies);
        let anomalies = groups.filter_map(|group| group.first.at_seconds).map(|at| at - load.began_seconds);
        let last = faults.chain(outages).chain(leader_changes).chain(failures).chain(stall).chain(anomalies).fold(0.0, f64::max);
        load.began_seconds + last.min(load.seconds)
    }
}
