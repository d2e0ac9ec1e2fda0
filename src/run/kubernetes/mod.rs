//! A run on Kubernetes, in two processes.
//!
//! The user's command (`command`) creates the pods and starts the `coordinator` in one of them with `kubectl exec`. The coordinator
//! conducts an ordinary run there. Over that one stream (`protocol`) it copies the growing run directory to the user's machine (`mirror`),
//! where it is checked, and has the command do what needs the API server (`api`). No request of the load leaves the cluster.

mod api;
mod command;
mod coordinator;
mod existing;
mod inbox;
mod loss;
mod mirror;
mod protocol;

pub use command::clean;
pub(super) use command::{describe, launch, manifests};
pub(super) use coordinator::InPod;
pub use coordinator::{coordinate, hold};
pub use loss::clean_command;
