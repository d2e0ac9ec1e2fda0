//! A run on Kubernetes, in two processes.
//!
//! The user's command (`launcher`) creates the pods and starts the `coordinator` in one of them with `kubectl exec`. The coordinator
//! conducts an ordinary run there. Over that one stream (`protocol`) it copies the growing run directory to the user's machine (`mirror`),
//! where it is checked, and has the command do what needs the API server (`api`). No request of the load leaves the cluster.

mod api;
mod coordinator;
mod launcher;
mod mirror;
mod protocol;

pub(super) use coordinator::InPod;
pub use coordinator::{coordinate, hold};
pub use launcher::manifests;
pub(super) use launcher::{describe, launch};
