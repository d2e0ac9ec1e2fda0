//! `--etcd-config`, for every command that takes `--etcd-flag`.

use clap::ValueHint;
use ticketcd_base::terminal::announce_once;

use crate::scenario::{EtcdConfig, Override};

/// The flags that a scenario has keys for, because it plans its faults and its advice with them. Both are in milliseconds.
const TIMEOUTS: [&str; 2] = ["election-timeout", "heartbeat-interval"];

#[derive(Default, clap::Args)]
pub(super) struct EtcdConfigFlag {
    /// Take the tuning settings from this etcd configuration file. Its paths, URLs, TLS and logging are ignored, and --etcd-flag overrides it
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, value_parser = EtcdConfig::read)]
    etcd_config: Option<EtcdConfig>,
}

impl EtcdConfigFlag {
    pub(super) fn is_given(&self) -> bool {
        self.etcd_config.is_some()
    }

    /// Every tuning setting as a flag of etcd.
    pub(super) fn flags(&self) -> Vec<String> {
        self.settings().map(flag).collect()
    }

    /// The tuning settings that a scenario has keys for.
    pub(super) fn overrides(&self) -> Vec<Override> {
        let key = |(name, value): (&str, &str)| {
            Override::new(format!("cluster.{}", name.replace('-', "_")), format!("{value}ms")).typed_as("--etcd-config".to_owned())
        };
        self.settings().filter(|(name, _)| TIMEOUTS.contains(name)).map(key).collect()
    }

    /// The tuning settings that are not among the [overrides](Self::overrides), as flags.
    pub(super) fn remaining_flags(&self) -> Vec<String> {
        self.settings().filter(|(name, _)| !TIMEOUTS.contains(name)).map(flag).collect()
    }

    /// The first use also tells the user what is taken from the file.
    fn settings(&self) -> impl Iterator<Item = (&str, &str)> {
        self.etcd_config.iter().flat_map(EtcdConfig::notes).for_each(|note| announce_once(&format!("note: {note}")));
        self.etcd_config.iter().flat_map(|config| &config.tuning).map(|(name, value)| (name.as_str(), value.as_str()))
    }
}

fn flag((name, value): (&str, &str)) -> String {
    format!("--{name}={value}")
}
