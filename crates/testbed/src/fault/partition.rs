//! `partition`: peer links drop traffic.

use std::collections::BTreeSet;
use std::time::Duration;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use ticketcd_base::settings::problem::{Checked, Problem};
use ticketcd_base::settings::units::{Span, Target};
use ticketcd_client::etcd::isolation::{Health, ask_until};
use ticketcd_history::MemberIndex;
use ticketcd_history::fault::{FaultEffect, LinkChange};
use tokio_util::sync::CancellationToken;

use super::link_faults::shape;
use super::{Aim, Direction, Facts, Fault, FaultExecutor, Injected, Injection, Pair, Pending, ResolvedTarget, Scope};
use crate::net::{Flow, LinkState};
use crate::testbed::{Access, Capability, Route};

/// The default timeout of a probe in Kubernetes.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Drops traffic between members. Set exactly one of `isolate`, `split`, `between` and `one_way`.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct Partition {
    /// Cut these members off from all others.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isolate: Option<Target>,
    /// Split the members into groups that cannot reach each other. Any members that you do not list form one more group.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub split: Option<Vec<Vec<Target>>>,
    /// Break only the link between these two targets, in both directions.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub between: Option<Pair>,
    /// Drop traffic in one direction only.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub one_way: Option<Direction>,
    /// How long the fault lasts.
    #[serde(rename = "for")]
    pub lasts: Span,
}

impl Fault for Partition {
    fn check(&self, scope: &Scope<'_>) -> Checked {
        scope.has_peers(scope.path)?;
        match (&self.isolate, &self.split, self.between, &self.one_way) {
            (Some(isolate), None, None, None) if *isolate == Target::All || isolate.named().into_iter().eq(0..scope.members) => {
                Err(Problem::new(scope.at("isolate"), "all members against no others cuts nothing")
                    .help("to cut every link, give each member a group: split = [[\"m1\"], [\"m2\"], …]"))
            }
            (Some(isolate), None, None, None) => scope.target("isolate", *isolate),
            (None, Some(groups), None, None) => check_groups(scope, groups),
            (None, None, Some(pair), None) => pair.check(scope, "between"),
            (None, None, None, Some(direction)) => direction.check(scope, "one_way"),
            _ => Err(Problem::new(scope.path, "exactly one of `isolate`, `split`, `between` and `one_way` is wanted")),
        }?;
        scope.lasts(self.lasts)
    }

    fn facts(&self) -> Facts<'_> {
        let aim = match (&self.isolate, &self.split, self.between, &self.one_way) {
            (Some(isolated), ..) => Aim::Isolate(*isolated),
            (None, _, Some(pair), _) => pair.aim(),
            (None, _, None, Some(direction)) => direction.aim(),
            // Validation requires groups when nothing else is given; without any there is no link to cut.
            (None, groups, None, None) => Aim::Split(groups.as_deref().unwrap_or_default()),
        };
        Facts { aim, lasts: self.lasts.0, needs: &[Capability::ShapePeerLinks], footprint: None }
    }

    fn inject(&self, executor: FaultExecutor, target: ResolvedTarget) -> Pending<'_, Injected> {
        Box::pin(async move {
            let injection = shape(executor.clone(), target, LinkState::of(Flow::Lost), LinkChange::Dropping).await?;
            Ok(match injection.members[..] {
                [member] if self.isolate.is_some() && executor.cluster.check_availability => with_probes(injection, &executor, member),
                _ => injection,
            })
        })
    }

    fn is_proved_by(&self, effect: &FaultEffect) -> bool {
        matches!(effect, FaultEffect::TrafficStopped { .. })
    }
}

/// Asks an isolated member for its health, and stops before the links are restored.
fn with_probes(injection: Injection, executor: &FaultExecutor, member: MemberIndex) -> Injection {
    let Ok(Access { endpoint, security }) = executor.testbed.access(member, Route::Harness) else { return injection };
    let (over, patience) = (CancellationToken::new(), executor.stretched(PROBE_TIMEOUT));
    let at_end = over.clone().drop_guard();
    let asking = tokio::spawn(async move { ask_until(&over, &endpoint, &security, patience).await });
    let restore_links = injection.heal;
    let heal = Box::pin(async move {
        drop(at_end);
        let health = asking.await.ok().flatten();
        let mut healing = restore_links.await;
        healing.effects.extend(health.map(|Health { is_live, is_ready }| FaultEffect::ProbedInIsolation { member, is_live, is_ready }));
        healing
    });
    Injection { heal, ..injection }
}

fn check_groups(scope: &Scope<'_>, groups: &[Vec<Target>]) -> Checked {
    let mut named = BTreeSet::new();
    for (group_index, group) in groups.iter().enumerate() {
        if group.is_empty() {
            return Err(Problem::new(scope.at(&format!("split.{group_index}")), "this group is empty"));
        }
        for (index, entry) in group.iter().enumerate() {
            let key = format!("split.{group_index}.{index}");
            scope.target(&key, *entry)?;
            if *entry == Target::All {
                return Err(Problem::new(scope.at(&key), "a group of all members leaves no other group"));
            }
            if let Target::Listed(_) = entry {
                return Err(Problem::new(scope.at(&key), "a group is a list already; remove the inner brackets"));
            }
            if !named.insert(*entry) {
                return Err(Problem::new(scope.at(&key), format!("{entry} is named twice")));
            }
        }
    }
    // Members that are named nowhere are one more group.
    let all_named = (0..scope.members).all(|index| named.contains(&Target::Member(index)));
    if groups.is_empty() || (groups.len() == 1 && all_named) {
        return Err(Problem::new(scope.at("split"), "one group of all members cuts nothing"));
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use ticketcd_history::fault::NoTarget;

    use super::*;
    use crate::fault::links;
    use crate::fault::target::MemberHealth;
    use crate::fault::target::tests::{M1, M2, M3, cluster};
    use crate::net::Link;

    fn partition(isolate: Option<Target>, split: Option<Vec<Vec<Target>>>, one_way: Option<Direction>) -> Partition {
        Partition { isolate, split, between: None, one_way, lasts: Span::seconds(1) }
    }

    #[test]
    fn a_partition_hits_links_also_of_members_that_are_down() {
        let state = cluster(&[MemberHealth::Down, MemberHealth::Up, MemberHealth::Up], Some(M2));
        let isolated = partition(Some(Target::Member(0)), None, None).aim().resolve(&state).unwrap();
        assert_eq!((isolated.members, isolated.links.len()), (vec![M1], 4));
    }

    #[test]
    fn a_split_separates_its_groups_and_hits_everyone() {
        let split = partition(None, Some(vec![vec![Target::Leader], vec![Target::Member(0), Target::Any]]), None);
        let resolved = split.aim().resolve(&cluster(&[MemberHealth::Up; 3], Some(M2))).unwrap();
        assert_eq!(resolved.members, [M1, M2, M3]);
        assert_eq!(resolved.links, links::isolating(&[M2], 3));
    }

    #[test]
    fn a_direction_has_only_links_that_way() {
        let one_way = partition(None, None, Some(Direction { from: Target::Leader, to: Target::All }));
        let resolved = one_way.aim().resolve(&cluster(&[MemberHealth::Up; 3], Some(M2))).unwrap();
        assert_eq!(resolved.links, [Link::Peer { from: M2, to: M1 }, Link::Peer { from: M2, to: M3 }]);
    }

    #[test]
    fn one_link_is_broken_in_both_directions() {
        let between = |ends| Partition { between: Some(Pair(ends)), ..partition(None, None, None) };
        let resolved = between([Target::Leader, Target::Member(2)]).aim().resolve(&cluster(&[MemberHealth::Up; 3], Some(M2))).unwrap();
        assert_eq!(resolved.links, [Link::Peer { from: M2, to: M3 }, Link::Peer { from: M3, to: M2 }]);
        let scope = Scope { path: "fault.0.inject.partition", members: 3 };
        assert!(between([Target::Follower; 2]).check(&scope).is_ok());
        assert_eq!(between([Target::Leader; 2]).check(&scope).unwrap_err().path, "fault.0.inject.partition.between.1");
    }

    #[test]
    fn what_hits_nothing_is_refused() {
        let everyone = partition(Some(Target::All), None, None);
        let state = cluster(&[MemberHealth::Up; 3], Some(M2));
        assert_eq!(everyone.aim().resolve(&state), Err(NoTarget::NoSuchLink));
        assert_eq!(partition(None, None, None).aim().resolve(&state), Err(NoTarget::NoSuchLink));
        assert!(partition(None, None, None).check(&Scope { path: "fault.0.inject.partition", members: 3 }).is_err());
    }
}
