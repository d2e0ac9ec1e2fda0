//! What the scenario of someone else's run may do only with the user's consent.

use itertools::Itertools as _;
use ticketcd_base::printable::shell;
use ticketcd_testbed::testbed::Backend;

use super::references;
use crate::scenario::Scenario;
use crate::scenario::types::Strategy;

/// Everything by which a scenario executes code of its choice, or acts with the user's permissions beyond the run. Each entry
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
    if let Some(mut external) = cluster.external.clone() {
        actions.extend(references::hooks(&mut external).map(|hook| format!("run the hook: {hook}")));
        let target = cluster.selector().map_or_else(|| external.endpoints.join(", "), |selector| format!("the pods {selector}"));
        if let Some(user) = &external.user {
            let source = external.password_file.as_ref().map_or("ETCDCTL_PASSWORD".to_owned(), |file| file.display().to_string());
            actions.push(format!("log in to {target} as {user}, with the password in {source}"));
        }
        actions.extend(external.key.iter().map(|key| format!("connect to {target} with the private key {}", key.display())));
        if !external.allow.is_empty() {
            actions.push(format!("perform maintenance that affects every client of {target}"));
        }
    }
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
            (&format!("{existing}allow = ['compact']"), "maintenance"),
        ] {
            assert!(actions(text).contains(shown), "{text}: {}", actions(text));
        }
        assert_eq!([actions("cluster.flags = ['--snapshot-count=10']"), actions(existing)], ["", ""]);
    }
}
