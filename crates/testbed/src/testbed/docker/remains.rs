//! Removes what a run left in the engine: containers with their volumes, networks and images.
//!
//! A run removes everything itself. One that is killed cannot, so a process of ours waits at a pipe, as the cleaner of a local
//! testbed does, and removes it when the pipe closes. What is left even so, after a power failure for example, the next run removes.

use std::collections::HashMap;
use std::pin::Pin;

use testcontainers::bollard::Docker;
use testcontainers::bollard::query_parameters::{
    ListContainersOptionsBuilder, ListImagesOptionsBuilder, ListNetworksOptionsBuilder, RemoveContainerOptionsBuilder,
    RemoveImageOptionsBuilder,
};
use ticketcd_base::platform;

use super::{EngineError, failed};

/// The label of everything that this program makes. Its value is the owner's.
pub(super) const OWNER: &str = "ticketcd.owner";

/// The label with the name of the run.
pub(super) const RUN: &str = "ticketcd.run";

/// The owner of everything that this process makes: the system's boot and the name space in which its id makes sense, the id, and when it
/// was started, because another process may get its id.
pub(super) fn owner() -> String {
    let pid = std::process::id();
    format!("{}/{pid}/{}", platform::current().pid_namespace(), started(pid).unwrap_or_default())
}

/// Whether an owner has certainly ended. Of one in another name space nothing is known.
fn has_ended(owner: &str) -> bool {
    let mut parts = owner.rsplitn(3, '/');
    let (start, pid) = (parts.next(), parts.next().and_then(|pid| pid.parse().ok()));
    parts.next() == Some(&platform::current().pid_namespace()) && pid.and_then(started) != start.and_then(|start| start.parse().ok())
}

fn started(pid: u32) -> Option<u64> {
    platform::current().process(pid).map(|process| process.started)
}

/// The labels of everything that a run makes.
pub(super) fn labels(run: &str) -> HashMap<String, String> {
    HashMap::from([(OWNER.to_owned(), owner()), (RUN.to_owned(), run.to_owned())])
}

/// Removes everything of a run, once that has ended.
///
/// The future is boxed because the caller's package would otherwise compile its own copy of the Docker client.
pub fn remove_run(run: &str) -> Pin<Box<dyn Future<Output = Result<(), EngineError>> + '_>> {
    Box::pin(async move {
        let docker = super::connect().await?;
        remove(&docker, |labels| labels.get(RUN).is_some_and(|of| of == run)).await
    })
}

/// Removes what earlier runs left.
pub(super) async fn sweep(docker: &Docker) -> Result<(), EngineError> {
    remove(docker, |labels| labels.get(OWNER).is_some_and(|owner| has_ended(owner))).await
}

/// Removes everything with labels that are wanted. Someone else may remove it at the same time.
async fn remove(docker: &Docker, is_wanted: impl Fn(&HashMap<String, String>) -> bool) -> Result<(), EngineError> {
    let filters = HashMap::from([("label", vec![OWNER])]);
    let options = ListContainersOptionsBuilder::new().all(true).filters(&filters).build();
    let containers = docker.list_containers(Some(options)).await.map_err(failed("list its containers"))?;
    for container in containers {
        if let (Some(id), true) = (&container.id, container.labels.as_ref().is_some_and(&is_wanted)) {
            let options = RemoveContainerOptionsBuilder::new().force(true).v(true).build();
            ignore_gone(docker.remove_container(id, Some(options)).await, "container");
        }
    }
    let options = ListNetworksOptionsBuilder::new().filters(&filters).build();
    for network in docker.list_networks(Some(options)).await.map_err(failed("list its networks"))? {
        if let (Some(id), true) = (&network.id, network.labels.as_ref().is_some_and(&is_wanted)) {
            ignore_gone(docker.remove_network(id).await, "network");
        }
    }
    let options = ListImagesOptionsBuilder::new().filters(&filters).build();
    for image in docker.list_images(Some(options)).await.map_err(failed("list its images"))? {
        if is_wanted(&image.labels) {
            let options = RemoveImageOptionsBuilder::new().force(true).build();
            ignore_gone(docker.remove_image(&image.id, Some(options), None).await, "image");
        }
    }
    Ok(())
}

fn ignore_gone<T>(removed: Result<T, testcontainers::bollard::errors::Error>, what: &str) {
    if let Err(error) = removed {
        tracing::debug!("cannot remove a {what}: {error}");
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_has_ended_when_its_process_is_gone() {
        let this = owner();
        assert!(!has_ended(&this));
        let (rest, start) = this.rsplit_once('/').unwrap();
        let (place, pid) = rest.rsplit_once('/').unwrap();
        assert!(has_ended(&format!("{place}/{pid}/{start}0")), "another process got its id");
        assert!(has_ended(&format!("{place}/{}/{start}", u32::MAX)));
        assert!(!has_ended(&format!("elsewhere/{pid}/{start}")));
        assert!(!has_ended("someone"));
    }
}
