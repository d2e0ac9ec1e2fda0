//! The only code that deletes a member's pod. It runs on the user's machine, and blocks.

use std::collections::HashMap;
use std::net::IpAddr;
use std::time::{Duration, Instant};

use parking_lot::Mutex;

use super::super::{Kubectl, KubernetesError, Pod};
use super::survey::Survey;

/// How long a StatefulSet may take to replace a pod, and the replacement to become ready.
pub const REPLACEMENT_TIMEOUT: Duration = Duration::from_secs(120);

const POLL_INTERVAL: Duration = Duration::from_millis(500);

/// The shortest grace period. None at all would let two pods use one volume at the same time.
const ABRUPT_SECONDS: u32 = 1;

/// Deletes pods of an existing cluster, each only after a new [`Survey`] has shown that it will come back.
#[derive(Debug)]
pub struct DeletionGuard {
    kubectl: Kubectl,
    selector: String,
    members: Vec<String>,
    /// By the pod's name, until its replacement is ready.
    deleted: Mutex<HashMap<String, Deletion>>,
}

#[derive(Debug)]
struct Deletion {
    uid: String,
    is_replaced: bool,
}

impl DeletionGuard {
    /// `members` are the pods that the selector matches when the run begins.
    pub fn new(kubectl: Kubectl, selector: &str, members: &[Pod]) -> Self {
        let members = members.iter().map(|pod| pod.name().to_owned()).collect();
        Self { kubectl, selector: selector.to_owned(), members, deleted: Mutex::default() }
    }

    pub fn survey(&self) -> Result<Survey, KubernetesError> {
        let mut objects = self.kubectl.objects(&["statefulsets,persistentvolumeclaims,poddisruptionbudgets,services"])?;
        let pods = self.kubectl.member_pods(&self.selector)?;
        let nodes: Vec<&str> = ["nodes"].into_iter().chain(pods.iter().map(Pod::node).filter(|node| !node.is_empty())).collect();
        // A Role cannot grant access to nodes.
        objects.extend(self.kubectl.objects(&nodes).unwrap_or_default());
        Ok(Survey { members: self.members.clone(), pods, objects })
    }

    /// Requests the deletion of a pod, with its own grace period or the shortest. The members in `silent` do not respond.
    pub fn delete(&self, name: &str, is_graceful: bool, silent: &[String]) -> Result<(), KubernetesError> {
        // Held throughout, so that overlapping deletions count each other.
        let mut deleted = self.deleted.lock();
        let survey = self.survey()?;
        let names: Vec<&str> = deleted.keys().map(String::as_str).collect();
        let uid = survey.check_deletion(name, &names, silent)?.uid().to_owned();
        // A request that fails may still have been executed.
        deleted.insert(name.to_owned(), Deletion { uid, is_replaced: false });
        self.kubectl.delete("pod", name, (!is_graceful).then_some(ABRUPT_SECONDS))
    }

    /// Waits until the pod that replaces a deleted one runs, and returns its address.
    pub fn await_replacement(&self, name: &str) -> Result<IpAddr, KubernetesError> {
        let address = self.await_pod(name, "running", Instant::now(), Pod::address)?;
        if let Some(deletion) = self.deleted.lock().get_mut(name) {
            deletion.is_replaced = true;
        }
        Ok(address)
    }

    /// Waits until all replacements are ready, so that the next fault finds a whole cluster. While another member is yet to be
    /// replaced it returns at once: the wait would keep clients from that member.
    pub fn await_readiness(&self) -> Result<(), KubernetesError> {
        let replaced = |(name, deletion): (&String, &Deletion)| deletion.is_replaced.then(|| name.clone());
        let names: Option<Vec<String>> = self.deleted.lock().iter().map(replaced).collect();
        let began = Instant::now();
        for name in names.unwrap_or_default() {
            self.await_pod(&name, "ready", began, |pod| pod.is_ready().then_some(()))?;
            self.deleted.lock().retain(|other, deletion| *other != name || !deletion.is_replaced);
        }
        Ok(())
    }

    /// Polls until `reached` returns something for the replacement of a pod. The API server may be unavailable meanwhile.
    fn await_pod<T>(
        &self,
        name: &str,
        state: &'static str,
        began: Instant,
        reached: impl Fn(&Pod) -> Option<T>,
    ) -> Result<T, KubernetesError> {
        let old_uid = self.deleted.lock().get(name).map(|deletion| deletion.uid.clone()).unwrap_or_default();
        loop {
            let pods = self.kubectl.member_pods(&self.selector);
            if let Some(found) = pods.iter().flatten().find(|pod| pod.name() == name && pod.uid() != old_uid).and_then(&reached) {
                return Ok(found);
            }
            if began.elapsed() >= REPLACEMENT_TIMEOUT {
                return Err(pods.err().unwrap_or_else(|| KubernetesError::NotReplaced {
                    pod: name.to_owned(),
                    state,
                    waited: REPLACEMENT_TIMEOUT,
                }));
            }
            std::thread::sleep(POLL_INTERVAL);
        }
    }
}
