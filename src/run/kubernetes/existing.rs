//! The pods of an existing cluster, as the user's command checks them before it creates anything.

use std::collections::BTreeMap;

use ticketcd_base::settings::limits;
use ticketcd_testbed::fault::{Plan, PlannedFault};
use ticketcd_testbed::testbed::kubernetes::{self, DeletionGuard, Kubectl, Pod};
use ticketcd_testbed::testbed::{Capabilities, Capability, Domain};

use crate::run::RunError;
use crate::run::plan::Draft;

pub(super) struct ExistingPods {
    /// None without a selector.
    pub(super) pods: Vec<Pod>,
    /// Set where faults may delete them.
    pub(super) guard: Option<DeletionGuard>,
    /// True also where no pod is deleted.
    pub(super) survives_quorum_loss: bool,
}

impl ExistingPods {
    /// # Errors
    /// When they are no cluster, or might not come back after the deletions that the run plans.
    pub(super) fn find(kubectl: &Kubectl, draft: &Draft) -> Result<Self, RunError> {
        let cluster = &draft.scenario().cluster;
        let pods = cluster.selector().map(|selector| running_members(kubectl, selector)).transpose()?.unwrap_or_default();
        if let Some(domain) = cluster.kubernetes.as_ref().and_then(|settings| settings.one_member_per).filter(|_| !pods.is_empty()) {
            check_spread(kubectl, &pods, domain)?;
        }
        let Some(selector) = cluster.selector().filter(|_| cluster.deletes_pods()) else {
            return Ok(Self { pods, guard: None, survives_quorum_loss: true });
        };
        let guard = DeletionGuard::new(kubectl.clone(), selector, &pods);
        let survey = guard.survey()?;
        let survives_quorum_loss = survey.survives_quorum_loss();
        // A fault that is not skipped is rejected here, where the cause is known.
        let injected = kubernetes::capabilities(cluster)
            .with(Capability::LoseQuorum, survives_quorum_loss || !draft.options().skip_unavailable_faults);
        survey.check_plan(most_down_at_once(draft.faults(), &injected, pods.len()))?;
        Ok(Self { pods, guard: Some(guard), survives_quorum_loss })
    }
}

fn running_members(kubectl: &Kubectl, selector: &str) -> Result<Vec<Pod>, RunError> {
    let pods = kubectl.member_pods(selector)?;
    if !u8::try_from(pods.len()).is_ok_and(|count| limits::MEMBERS.contains(&count)) {
        return Err(RunError::Refused(format!(
            "{selector} matches {} pods in the namespace {}, and an etcd cluster has 1 to {} members: check --selector and --namespace",
            pods.len(),
            kubectl.namespace,
            limits::MEMBERS.end()
        )));
    }
    if let Some(pod) = pods.iter().find(|pod| pod.address().is_none()) {
        return Err(RunError::NotCarriedOut(format!("the pod {} is not running: a run needs every member that it selects", pod.name())));
    }
    Ok(pods)
}

/// Refuses members that don't each have a node or a zone of their own.
fn check_spread(kubectl: &Kubectl, pods: &[Pod], domain: Domain) -> Result<(), RunError> {
    let zones = if domain == Domain::Zone { kubectl.zones(pods.iter()) } else { BTreeMap::new() };
    let refused = |why: String| RunError::Refused(format!("cluster.kubernetes.one_member_per is \"{}\", but {why}", domain.name()));
    let mut occupied = BTreeMap::new();
    for pod in pods {
        let place = if domain == Domain::Zone { zones.get(pod.node()).map(String::as_str) } else { Some(pod.node()) };
        let Some(place) = place else {
            let advice = "label the node, or grant the ClusterRole in deploy/kubernetes/read-nodes.yaml";
            return Err(refused(format!("the zone of {} is not known: {advice}", pod.node())));
        };
        if let Some(other) = occupied.insert(place, pod.name()) {
            return Err(refused(format!("{other} and {} share {place}: move one of them, or remove the setting", pod.name())));
        }
    }
    Ok(())
}

/// The most members that a plan has down at once, if each comes back on time. The guard catches those that are late.
fn most_down_at_once(plan: &Plan, capabilities: &Capabilities, members: usize) -> usize {
    let faults = plan.faults.iter().filter(|fault| fault.inject.available(capabilities).is_ok());
    let down = |fault: &PlannedFault| fault.inject.aim().members_down(members);
    // The time of a fault that follows another is not known in advance.
    let timed = faults.clone().filter(|fault| fault.follows.is_none());
    let overlapping = timed.clone().map(|fault| {
        timed.clone().filter(|other| other.due == fault.due || (other.due..other.heal_due()).contains(&fault.due)).map(down).sum::<usize>()
    });
    faults.map(down).chain(overlapping).max().unwrap_or(0).min(members)
}

#[cfg(test)]
mod tests {
    use ticketcd_testbed::testbed::local;

    use super::*;
    use crate::scenario;

    #[test]
    fn overlapping_faults_add_up_and_skipped_ones_do_not_count() {
        let most = |faults: &[(&str, &str)], capabilities: Capabilities| {
            let entry = |(when, target): &(&str, &str)| {
                format!("[[fault]]\n{when}\ninject.kill = {{ target = '{target}', restart_after = '2s' }}\n")
            };
            let text = format!("name = 'test'\nload.duration = '60s'\n{}", faults.iter().map(entry).collect::<String>());
            most_down_at_once(&scenario::parse("test", &text).unwrap().fault_plan(1), &capabilities, 3)
        };
        let all = local::CAPABILITIES;
        assert_eq!(most(&[("at = '1s'", "leader"), ("at = '3s'", "any")], all), 1);
        assert_eq!(most(&[("at = '1s'", "leader"), ("at = '2s'", "any")], all), 2);
        assert_eq!(most(&[("at = '1s'", "any"), ("at = '0s'\nafter_previous = true", "majority")], all), 2);
        assert_eq!(most(&[("at = '1s'", "any"), ("at = '9s'", "all")], all.with(Capability::LoseQuorum, false)), 1);
    }
}
