//! The pods of an existing cluster, as the user's command checks them before it creates anything.

use ticketcd_base::settings::limits;
use ticketcd_testbed::fault::{Plan, PlannedFault};
use ticketcd_testbed::testbed::kubernetes::{self, DeletionGuard, Kubectl, Pod};
use ticketcd_testbed::testbed::{Capabilities, Capability};

use crate::run::RunError;
use crate::run::planned::PlannedRun;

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
    pub(super) fn find(kubectl: &Kubectl, run: &PlannedRun) -> Result<Self, RunError> {
        let PlannedRun { options, plan } = run;
        let cluster = &options.scenario.cluster;
        let pods = cluster.selector().map(|selector| running_members(kubectl, selector)).transpose()?.unwrap_or_default();
        let Some(selector) = cluster.selector().filter(|_| cluster.deletes_pods()) else {
            return Ok(Self { pods, guard: None, survives_quorum_loss: true });
        };
        let guard = DeletionGuard::new(kubectl.clone(), selector, &pods);
        let survey = guard.survey()?;
        let survives_quorum_loss = survey.survives_quorum_loss();
        // A fault that is not skipped is rejected here, where the cause is known.
        let injected =
            kubernetes::capabilities(cluster).with(Capability::LoseQuorum, survives_quorum_loss || !options.skip_unavailable_faults);
        survey.check_plan(most_down_at_once(plan, &injected, pods.len()))?;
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
