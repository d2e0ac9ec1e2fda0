//! What the scenario of someone else's run may do only with the user's consent.

use itertools::Itertools as _;
use ticketcd_base::printable::shell;
use ticketcd_history::quantity::counted;
use ticketcd_history::secrets;
use ticketcd_testbed::testbed::{Backend, External, Maintenance};

use super::references;
use crate::scenario::Scenario;
use crate::scenario::types::Strategy;

/// Everything by which a scenario executes code of its choice, touches an existing cluster, or acts with the user's permissions beyond the run. Each entry
/// continues the sentence "it would…". The etcd binaries are left to `find_etcd`.
pub(super) fn actions(scenario: &Scenario) -> Vec<String> {
    let mut actions = Vec::new();
    let cluster = &scenario.cluster;
    if let Strategy::Command(command) = &scenario.load.strategy {
        actions.push(format!("run the purchase script: {}", command.run.iter().map(|word| shell::word(word)).join(" ")));
    }
    let ticketcd_image = cluster.kubernetes.as_ref().and_then(|kubernetes| kubernetes.ticketcd_image.as_ref());
    actions.extend(cluster.image.iter().chain(ticketcd_image).map(|image| format!("run the image {image}")));
    if cluster.backend == Backend::Kubernetes {
        actions.push("create pods with your Kubernetes credentials".to_owned());
    }
    // A flag such as --log-outputs writes to any file.
    actions.extend(cluster.flags.iter().filter(|flag| flag.contains('/')).map(|flag| format!("pass etcd a path: {flag}")));
    let mut commands = scenario.clone();
    let hidden =
        references::commands(&mut commands).into_iter().flat_map(|command| secrets::hidden_in(command).map(str::to_owned).collect_vec());
    actions.extend(hidden.map(|name| format!("put your secret {name} in place of {{secret.{name}}}")));
    if cluster.exists() {
        let mut external = cluster.external.clone().unwrap_or_default();
        let target = cluster.selector().map_or_else(|| external.endpoints.join(", "), |selector| format!("the pods {selector}"));
        actions.extend(use_of_cluster(scenario, &external, &target));
        actions.extend(references::hooks(&mut external).map(|hook| format!("run the hook: {hook}")));
        if let Some(user) = &external.user {
            let source = external.password_file.as_ref().map_or("ETCDCTL_PASSWORD".to_owned(), |file| file.display().to_string());
            actions.push(format!("log in to {target} as {user}, with the password in {source}"));
        }
        actions.extend(external.key.iter().map(|key| format!("connect to {target} with the private key {}", key.display())));
        let allowed = Maintenance::ALL.iter().filter(|(_, step)| external.allow.contains(step)).map(|(name, _)| name).join(", ");
        if !allowed.is_empty() {
            actions.push(format!("allow maintenance that affects every client of {target}: {allowed}"));
        }
    }
    actions
}

/// The address that the run recorded may belong to quite another cluster on this machine.
fn use_of_cluster(scenario: &Scenario, external: &External, target: &str) -> Vec<String> {
    let keys = match external.prefix.as_deref() {
        None => "under a new prefix below ticketcd/".to_owned(),
        Some("") => "without a prefix, among its own keys".to_owned(),
        Some(prefix) => format!("under the prefix {}", shell::word(prefix)),
    };
    let stays = external.keep_data || external.prefix.as_deref() == Some("");
    let afterwards = if stays { "leave them there" } else { "remove them afterwards" };
    let mut actions = vec![format!("write keys to the existing cluster at {target}, {keys}, and {afterwards}")];
    actions.extend(external.quota.map(|quota| format!("assume that this cluster has a quota of {quota}")));
    // The settings are shown as they are written, so that none can be left out.
    let settings: toml::Table = scenario.to_short_toml().parse().unwrap_or_default();
    let load = &scenario.load;
    actions.push(format!(
        "send it the {} workload from {} for {}",
        load.workload.name(),
        counted(load.clients().into(), "client"),
        load.duration
    ));
    for (name, what) in [("time_scale", "multiply its times by"), ("load", "use the load"), ("dataset", "use the dataset")] {
        actions.extend(settings.get(name).map(|value| format!("{what} {value}")));
    }
    let faults = settings.get("fault").and_then(toml::Value::as_array);
    actions.extend(faults.into_iter().flatten().map(|fault| format!("inject the fault {fault}")));
    actions.extend(settings.get("random_faults").map(|faults| format!("inject the random faults {faults}")));
    actions
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn whatever_executes_code_or_uses_credentials_needs_consent() {
        let existing = "cluster.backend = 'external'\ncluster.members = 1\n[cluster.external]\nendpoints = ['https://127.0.0.1:1']\n";
        let actions = |text: &str| actions(&crate::scenario::parse("test", &format!("name = 'test'\n{text}")).unwrap()).join("\n");
        for (text, shown) in [
            ("load.strategy.command.run = ['sh', '-c', 'a b']", "sh -c 'a b'"),
            ("cluster = { backend = 'docker', image = 'theirs:1' }", "image theirs:1"),
            ("cluster = { backend = 'kubernetes', image = 'etcd', kubernetes.ticketcd_image = 'theirs:2' }", "image theirs:2"),
            ("cluster.flags = ['--log-outputs=../profile']", "--log-outputs=../profile"),
            (&format!("{existing}hooks = {{ pause = 'a', resume = 'b' }}"), "hook: a\nrun the hook: b"),
            (&format!("{existing}user = 'ann'\npassword_file = '/mine'"), "127.0.0.1:1 as ann, with the password in /mine"),
            (&format!("{existing}cert = '/cert'\nkey = '/key'"), "private key /key"),
            (&format!("{existing}allow = ['compact']"), "127.0.0.1:1: compact"),
            (existing, "existing cluster at https://127.0.0.1:1, under a new prefix below ticketcd/, and remove them"),
            (&format!("{existing}prefix = 'app/'\nkeep_data = true"), "under the prefix app/, and leave them there"),
            (&format!("load.buyers = 77\n{existing}"), "from 77 clients"),
            ("cluster.flags = ['--cors={secret.MINE}']", "your secret MINE"),
        ] {
            assert!(actions(text).contains(shown), "{text}: {}", actions(text));
        }
        assert_eq!(actions("cluster.flags = ['--snapshot-count=10']"), "");
    }
}
