//! Flags of the commands whose load may run elsewhere: in pods, or in several processes.

use clap::builder::PossibleValuesParser;

use super::run_flags::STARTED;
use crate::scenario::Override;

/// They follow the flags of the backend, whose choice they widen.
#[derive(Default, clap::Args)]
#[command(next_help_heading = "Kubernetes", mut_arg("backend", with_kubernetes), mut_arg("image", with_pods))]
pub(super) struct KubernetesFlags {
    /// kubeconfig context [default: the current context]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Namespace for the pods [default: the context's namespace]
    #[arg(long, short, value_name = "NAME")]
    namespace: Option<String>,
    /// Image that contains this version of ticketcd [default: $TICKETCD_IMAGE]
    #[arg(long, value_name = "IMAGE")]
    ticketcd_image: Option<String>,
    /// Spread the clients over N load generators. These are pods on Kubernetes, and local processes otherwise
    #[arg(long, value_name = "N", help_heading = None)]
    drivers: Option<u8>,
}

fn with_kubernetes(backend: clap::Arg) -> clap::Arg {
    let names = STARTED.into_iter().chain(["kubernetes"]);
    backend.value_parser(PossibleValuesParser::new(names)).help("Run the members as processes, containers or pods [default: local]")
}

fn with_pods(image: clap::Arg) -> clap::Arg {
    image.help("etcd image for containers and pods [default for containers: built from --etcd]")
}

impl KubernetesFlags {
    /// The changes that these flags make to a scenario.
    pub(super) fn overrides(&self) -> Vec<Override> {
        let settings = [("context", &self.context), ("namespace", &self.namespace), ("ticketcd_image", &self.ticketcd_image)];
        let named =
            settings.into_iter().filter_map(|(key, value)| Some(Override::new(format!("cluster.kubernetes.{key}"), value.as_deref()?)));
        named.chain(self.drivers.map(|drivers| Override::new("load.drivers", drivers).typed_as(format!("--drivers {drivers}")))).collect()
    }
}
