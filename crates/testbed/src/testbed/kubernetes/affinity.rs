//! Which nodes the pods of a run may share, as rules for Kubernetes' scheduler.

use serde_json::{Value, json};
use ticketcd_history::MemberIndex;

use super::manifests::{COMPONENT_LABEL, MEMBER, ROLE_LABEL, RUN_LABEL};
use crate::testbed::settings::{Domain, Kubernetes};

const REQUIRED: &str = "requiredDuringSchedulingIgnoredDuringExecution";
const PREFERRED: &str = "preferredDuringSchedulingIgnoredDuringExecution";

/// A label that all nodes of a run have with the same value.
const ANY_NODE: &str = "kubernetes.io/os";

/// Where the members of a run are.
#[derive(Clone, Copy)]
pub(super) enum Members<'run> {
    /// The run starts this many.
    Started(u8),
    /// They exist already, on these nodes as far as that is known.
    Existing(&'run [String]),
}

/// The `affinity` of the pods of a `component` in the run with this name.
pub(super) fn of(component: &str, run: &str, settings: &Kubernetes, members: Members<'_>) -> Value {
    let pods_with = |label: &str, value: &str| json!({ RUN_LABEL: run, label: value });
    let term = |labels: Value, topology: &str| json!({ "topologyKey": topology, "labelSelector": { "matchLabels": labels } });
    let avoid = |weight: u32, labels: Value| json!({ "weight": weight, "podAffinityTerm": term(labels, Domain::Node.label()) });
    // Above all, spread the pods that have the same role. If there are enough nodes, also avoid the run's other pods.
    let avoided = [avoid(100, pods_with(COMPONENT_LABEL, component)), avoid(10, json!({ RUN_LABEL: run }))];
    let mut affinity = json!({ "podAntiAffinity": { PREFERRED: avoided } });
    let beside_members = |domain: Domain| json!([term(pods_with(COMPONENT_LABEL, MEMBER), domain.label())]);
    match (members, settings.one_member_per) {
        (Members::Started(_), Some(domain)) if component == MEMBER => {
            affinity["podAntiAffinity"][REQUIRED] = beside_members(domain);
            // The rule above lets any number of members onto nodes that lack the label.
            let has_label = json!({ "matchExpressions": [{ "key": domain.label(), "operator": "Exists" }] });
            affinity["nodeAffinity"] = json!({ REQUIRED: { "nodeSelectorTerms": [has_label] } });
        }
        (Members::Started(count), _) if component != MEMBER && settings.separate_load => {
            affinity["podAntiAffinity"][REQUIRED] = beside_members(Domain::Node);
            // The load waits until the last member has a node. Otherwise it could take the only node that suits a member.
            let last = MemberIndex(count.saturating_sub(1)).name();
            affinity["podAffinity"] = json!({ REQUIRED: [term(pods_with(ROLE_LABEL, &last), ANY_NODE)] });
        }
        (Members::Existing(nodes @ [_, ..]), _) => {
            // Kubernetes takes only one name in each requirement.
            let is_other = |node: &String| json!({ "key": "metadata.name", "operator": "NotIn", "values": [node] });
            let elsewhere = json!({ "matchFields": nodes.iter().map(is_other).collect::<Vec<_>>() });
            affinity["nodeAffinity"] = match settings.separate_load {
                true => json!({ REQUIRED: { "nodeSelectorTerms": [elsewhere] } }),
                false => json!({ PREFERRED: [{ "weight": 100, "preference": elsewhere }] }),
            };
        }
        _ => {}
    }
    affinity
}
