//! The look at an existing cluster before a run: what is there, what the run will do to it, and whether there is room for that.

use itertools::Itertools;
use ticketcd_base::printable;
use ticketcd_base::settings::types::Arrivals;
use ticketcd_base::settings::units::Rate;
use ticketcd_base::terminal::{Screen, Table};
use ticketcd_history::nanos;
use ticketcd_history::run_info::Gateway;
use ticketcd_judge::explain;
use ticketcd_load::settings::Load;
use ticketcd_load::workload::Footprint;
use ticketcd_model::Keyspace;
use ticketcd_report::numbers::{counted, duration};
use ticketcd_testbed::testbed::Prepared;
use ticketcd_testbed::testbed::external::{FoundMember, Notice};

use super::planned::PlannedRun;
use super::quota_brake::{NO_QUOTA, limit, quota_of, size};
use super::setup::RunError;
use crate::scenario::Scenario;

/// The share of the free space that the keys before the load may fill.
const SPACE_SHARE_MAX: f64 = 0.5;

/// What a run on an existing cluster finds there, and what it is going to do.
#[derive(Clone, Debug)]
pub struct Preflight {
    members: Vec<FoundMember>,
    /// What is worth knowing besides, each under its heading.
    lines: Vec<(&'static str, String)>,
}

/// What the load of a scenario writes with a number of operations.
fn footprint(scenario: &Scenario, seed: u64, keys: &Keyspace, operations: f64) -> Result<Footprint, RunError> {
    let footprint = scenario.load.workload_settings().footprint(&scenario.workload_plan(seed, keys), operations);
    footprint.map_err(|error| RunError::Refused(error.to_string()))
}

/// Operations a second that a load offers at most; infinite where only the cluster limits them.
fn offered_rate(load: &Load) -> f64 {
    let per_second = |rate: &Rate| match rate {
        Rate::PerSecond(rate) => *rate,
        Rate::Share(_) => f64::INFINITY,
    };
    match &load.arrivals {
        Arrivals::Search(_) => f64::INFINITY,
        Arrivals::Closed(closed) => f64::from(load.buyers) / closed.think.0.as_secs_f64(),
        Arrivals::Constant(constant) | Arrivals::Poisson(constant) => per_second(&constant.rate),
        Arrivals::Ramp(ramp) => f64::midpoint(per_second(&ramp.from), per_second(&ramp.to)),
        Arrivals::Spike(spike) => {
            let share = (spike.lasts.0.as_secs_f64() / load.duration.0.as_secs_f64()).min(1.0);
            per_second(&spike.base) * (1.0 - share) + per_second(&spike.peak) * share
        }
    }
}

impl Preflight {
    /// Looks at the cluster of a run; `None` for one that the run starts for itself. Nothing is changed.
    ///
    /// # Errors
    /// When the run may not use its prefix, or its keys would fill more than half of the free space.
    pub(super) async fn inspect(run: &PlannedRun, prepared: &Prepared, keys: &Keyspace) -> Result<Option<Self>, RunError> {
        if prepared.found().is_empty() {
            return Ok(None);
        }
        let (scenario, seed) = (&run.options.scenario, run.options.seed);
        let leftovers = prepared.leftovers().await;
        if let Err(error) = prepared.check_keys(keys).await {
            // They may be the keys that are in the way.
            leftovers.iter().for_each(|leftover| tracing::warn!("{leftover}"));
            return Err(error.into());
        }
        let (members, buyers) = (prepared.found(), scenario.load.buyers);
        // Nothing is measured on a cluster that has no room for the keys.
        check_space(members, footprint(scenario, seed, keys, 0.0)?.bytes)?;
        let load = scenario.load.warm_up.0 + scenario.load.duration.0;
        let rate = offered_rate(&scenario.load).min(prepared.write_rate(keys, buyers).await?);
        let planned = footprint(scenario, seed, keys, rate * load.as_secs_f64())?;

        let afterwards = if prepared.removes_keys() { "removed at the end" } else { "kept" };
        let written =
            format!("under {:?}, {afterwards}; {} ({}) before the load", keys.prefix(), counted(planned.keys, "key"), size(planned.bytes));
        let (buyers, load) = (counted(buyers.into(), "client"), duration(nanos(load)));
        let faults: Vec<String> = run.plan.names().iter().map(|name| name.replace('_', " ")).collect();
        let mut lines: Vec<(&str, String)> = prepared.notices().iter().map(|notice| ("address   ", sentence(notice))).collect();
        lines.extend(explain::store(&prepared.etcd()).into_iter().map(|sentence| ("store     ", sentence)));
        lines.extend([
            ("keys      ", written),
            ("load      ", format!("{buyers} for {load}, warm-up included; the database grows by about {}", size(planned.load_bytes))),
            ("faults    ", if faults.is_empty() { "none".to_owned() } else { faults.join(", ") }),
        ]);
        lines.extend(leftovers.iter().map(|leftover| ("left over ", leftover.to_string())));
        let comes_near_quota = |member: &FoundMember| {
            let afterwards = member.database_bytes + planned.bytes + planned.load_bytes;
            quota_of(member).is_some_and(|quota| afterwards >= limit(quota))
        };
        if members.iter().any(comes_near_quota) {
            lines.push(("quota     ", "the load may stop early: it ends before the database of a member reaches its quota".to_owned()));
        }
        if members.iter().any(|member| member.quota_bytes.is_none()) {
            lines.push((
                "quota     ",
                "not reported by every member: if it is not etcd's default of 2 GiB, pass it with --quota".to_owned(),
            ));
        }
        Ok(Some(Self { members: members.to_vec(), lines }))
    }

    pub fn render(&self, screen: Screen) -> String {
        let mut table = Table::new(&["MEMBER", "NAME", "ENDPOINT", "ETCD", "ROLE", "#RESPONSE", "#DATABASE", "#QUOTA"]);
        for member in &self.members {
            table.row([
                member.index.name(),
                member.name.clone(),
                member.endpoint.to_string(),
                member.version.clone(),
                role(member).to_owned(),
                duration(nanos(member.response_time)),
                size(member.database_bytes),
                match member.quota_bytes {
                    Some(NO_QUOTA) => "none".to_owned(),
                    Some(quota) => size(quota),
                    None => "unknown".to_owned(),
                },
            ]);
        }
        let described: String = self.lines.iter().map(|(lead, text)| screen.wrapped(lead, text)).collect();
        format!("{}{described}", table.render(screen))
    }
}

/// Whether the keys before the load leave enough room in the fullest member, until the load is stopped.
fn check_space(members: &[FoundMember], planned: u64) -> Result<(), RunError> {
    let free = |quota: u64, member: &FoundMember| limit(quota).saturating_sub(member.database_bytes);
    match members.iter().filter_map(|member| Some(free(quota_of(member)?, member))).min() {
        Some(free) if planned as f64 > free as f64 * SPACE_SHARE_MAX => Err(RunError::Refused(format!(
            "the run writes {} before the load begins, and there is room for {} until the cluster's quota comes near; the keys may \
             fill half of that. Make the dataset smaller (dataset.events, dataset.users, or the keys of the workload)",
            size(planned),
            size(free)
        ))),
        _ => Ok(()),
    }
}

fn role(member: &FoundMember) -> &'static str {
    match member.gateway {
        Some(_) => "several",
        None if member.is_leader => "leader",
        // Only a store without Raft has no member ids.
        None if member.id == 0 => "server",
        None => "follower",
    }
}

/// What is worth knowing about an address.
fn sentence(notice: &Notice) -> String {
    match notice {
        Notice::SameMember { first, other } => format!("{first} and {other} are the same member, which is used once"),
        Notice::Listed(endpoints) => format!("found in the cluster's list of members, and used too: {}", endpoints.iter().join(", ")),
        Notice::Replaced(endpoint) => format!("{endpoint} leads to several members, which are used directly instead"),
        Notice::Gateway(endpoint, Gateway::Balancer) => format!(
            "{endpoint} leads to several members, which cannot be reached one by one from here: every request goes through it, and the \
             members are not compared with each other"
        ),
        Notice::Gateway(endpoint, Gateway::Proxy) => format!(
            "{endpoint} is a grpc-proxy, and the members behind it are not known: every request goes through it, the members are not \
             compared with each other, and serializable reads may come from its cache"
        ),
        Notice::Learner { name } if name.is_empty() => "a learner that has not started yet is skipped".to_owned(),
        Notice::Learner { name } => format!("{} is a learner: it gets no requests, and its data is not checked", printable::cell(name)),
        Notice::LeftOut { name, urls } => {
            let name = if name.is_empty() { "a member without a name" } else { name };
            match urls.as_slice() {
                [] => format!("{} advertises no address, and is skipped", printable::cell(name)),
                urls => format!("{} does not respond at {}, and is skipped", printable::cell(name), printable::cell(&urls.join(", "))),
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use ticketcd_load::table::{KvSettings, Workload};

    use super::*;

    #[test]
    fn a_key_space_takes_room_before_the_load_only_if_it_is_read() {
        let planned_keys = |range| {
            let mut scenario = Scenario::new("large");
            scenario.load.workload = Workload::Kv(KvSettings { range, key_space_size: 10_000_000, ..KvSettings::default() });
            footprint(&scenario, 1, &Keyspace::new(""), 0.0).unwrap().keys
        };
        assert_eq!([0, 1].map(planned_keys), [0, 10_000_000]);
    }
}
