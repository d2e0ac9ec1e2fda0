//! Flags of the commands whose load may run elsewhere: in pods, or in several processes.

use clap::builder::PossibleValuesParser;

use super::run_flags::STARTED;
use crate::scenario::Override;

/// They follow the flags of the backend, whose choice they widen.
#[derive(Default, clap::Args)]
#[command(next_help_heading = "Kubernetes", mut_arg("backend", with_kubernetes), mut_arg("image", with_pods))]
pub(super) struct KubernetesFlags {
    /// Context of the kubeconfig [default: its current context]
    #[arg(long, value_name = "NAME")]
    context: Option<String>,
    /// Namespace of the pods [default: that of the context]
    #[arg(long, short, value_name = "NAME")]
    namespace: Option<String>,
    /// Image that contains this version of ticketcd [default: the variable TICKETCD_IMAGE]
    #[arg(long, value_name = "IMAGE")]
    ticketcd_image: Option<String>,
    /// Share the buyers among so many load generators: pods on Kubernetes, else processes on this machine
    #[arg(long, value_name = "N", help_heading = None)]
    drivers: Option<u8>,
}

fn with_kubernetes(backend: clap::Arg) -> clap::Arg {
    let names = STARTED.into_iter().chain(["kubernetes"]);
    backend.value_parser(PossibleValuesParser::new(names)).help("What the members are: processes, containers or pods [default: local]")
}

fn with_pods(image: clap::Arg) -> clap::Arg {
    image.help("Image that contains etcd, for containers and pods [default for containers: built from --etcd]")
}

impl KubernetesFlags {
    /// The changes that these flags make to a scenario.
    pub(super) fn overrides(&self) -> Vec<Override> {
        let settings = [("context", &self.context), ("namespace", &self.namespace), ("ticketcd_image", &self.ticketcd_image)];
        let named =
            settings.into_iter().filter_map(|(key, value)| Some(Override::new(format!("cluster.kubernetes.{key}"), value.as_deref()?)));
        named.chain(self.drivers.map(|drivers| Override::new("load.drivers", drivers))).collect()
    }
}
