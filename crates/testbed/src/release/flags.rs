//! Flags of etcd as each release calls them.
//!
//! Until 3.5 many flags began with `experimental-`. From 3.6 on they do not, and those that switch a feature became feature gates; 3.6 still
//! accepts the old names, and 3.7 does not.

use std::process::Command;
use std::time::Duration;

use itertools::Itertools as _;

use super::process::run;
use super::{EtcdBinary, ReleaseError, Version};

/// The first release with the new names.
pub(crate) const RENAMED_IN: Version = Version::new(3, 6, 0);
const PREFIX: &str = "experimental-";
const GATES: &str = "feature-gates";
/// Reading flags takes no time; a busy machine is given some.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Flags that only lost their prefix.
const RENAMED: [&str; 17] = [
    "bootstrap-defrag-threshold-megabytes",
    "compact-hash-check-time",
    "compaction-batch-limit",
    "compaction-sleep-interval",
    "corrupt-check-time",
    "distributed-tracing-address",
    "distributed-tracing-instance-id",
    "distributed-tracing-sampling-rate",
    "distributed-tracing-service-name",
    "downgrade-check-time",
    "enable-distributed-tracing",
    "memory-mlock",
    "peer-skip-client-san-verification",
    "snapshot-catchup-entries",
    "warning-apply-duration",
    "warning-unary-request-duration",
    "watch-progress-notify-interval",
];

/// Flags that became feature gates, without their prefix, and the gates.
const BECAME_GATES: [(&str, &str); 6] = [
    ("compact-hash-check-enabled", "CompactHashCheck"),
    ("enable-lease-checkpoint", "LeaseCheckpoint"),
    ("enable-lease-checkpoint-persist", "LeaseCheckpointPersist"),
    ("initial-corrupt-check", "InitialCorruptCheck"),
    ("stop-grpc-service-on-defrag", "StopGRPCServiceOnDefrag"),
    ("txn-mode-write-with-shared-buffer", "TxnModeWriteWithSharedBuffer"),
];

/// The same flags as a release calls them. A flag that has no other name stays as it is, whether the release has it or not.
pub fn translate(flags: &[String], release: &Version) -> Vec<String> {
    let is_new = *release >= RENAMED_IN;
    let prefix = if is_new { "" } else { PREFIX };
    let mut translated = Vec::with_capacity(flags.len());
    let mut gates = Vec::new();
    for flag in flags {
        let bare = flag.trim_start_matches('-');
        let (name, value) = bare.split_once('=').map_or((bare, None), |(name, value)| (name, Some(value)));
        let plain = name.strip_prefix(PREFIX).unwrap_or(name);
        let became = BECAME_GATES.iter().find(|(old, _)| name.strip_prefix(PREFIX) == Some(*old));
        match became {
            Some((_, gate)) if is_new => gates.push(format!("{gate}={}", value.unwrap_or("true"))),
            // Several of these flags do not add up in every release, so that they become one.
            _ if name == GATES => gates.extend(value.unwrap_or_default().split(',').map(|gate| with_value(gate.trim()))),
            _ if RENAMED.contains(&plain) => translated.push(format!("--{prefix}{}", bare.strip_prefix(PREFIX).unwrap_or(bare))),
            _ => translated.push(flag.clone()),
        }
    }
    if !is_new {
        gates.retain(|gate| {
            let (name, value) = gate.split_once('=').unwrap_or((gate, "true"));
            let old = BECAME_GATES.iter().find(|(_, gate)| *gate == name);
            translated.extend(old.map(|(old, _)| format!("--{PREFIX}{old}={value}")));
            old.is_none()
        });
    }
    if !gates.is_empty() {
        translated.push(format!("--{GATES}={}", gates.join(",")));
    }
    translated
}

/// etcd demands a value for each gate.
fn with_value(gate: &str) -> String {
    if gate.contains('=') { gate.to_owned() } else { format!("{gate}=true") }
}

/// The feature gates in the help of a release, each with its default. Until 3.5 they are flags.
fn gates_in(help: &str) -> Vec<(String, bool)> {
    let gate = |line: &str| {
        let name = match line.split_once("=true|false (") {
            Some((name, _)) => name,
            None => BECAME_GATES.iter().find(|(old, _)| line.split(' ').next() == Some(&format!("--{PREFIX}{old}")))?.1,
        };
        Some((name.to_owned(), line.ends_with("default=true)") || line.ends_with("'true'")))
    };
    // `AllAlpha` and `AllBeta` only switch the others.
    help.lines()
        .map(str::trim)
        .filter_map(gate)
        .filter(|(name, _)| !name.starts_with("All"))
        .sorted()
        .dedup_by(|one, other| one.0 == other.0)
        .collect()
}

impl EtcdBinary {
    /// The feature gates that the binary lists in its help, each with its default.
    pub fn feature_gates(&self) -> Vec<(String, bool)> {
        let output = run(Command::new(&self.path).arg("--help").env_clear(), TIMEOUT, &mut |_| true);
        output.map(|output| gates_in(&(output.stdout + &output.stderr))).unwrap_or_default()
    }

    /// Has the binary read flags, in its own names for them, without starting a server.
    ///
    /// # Errors
    /// When it refuses one.
    pub fn check_flags(&self, flags: &[String]) -> Result<(), ReleaseError> {
        if flags.is_empty() {
            return Ok(());
        }
        let mut command = Command::new(&self.path);
        // After the flags were read, this one ends it.
        command.args(translate(flags, &self.version)).arg("--version").env_clear();
        let refused = |reason: String| ReleaseError::Flags { version: self.version.clone(), reason };
        let output = run(&mut command, TIMEOUT, &mut |_| true).map_err(|error| refused(error.to_string()))?;
        if output.status.success() { Ok(()) } else { Err(refused(reason(&output.stderr))) }
    }
}

/// What Go's reader of flags reports: `flag provided but not defined: -name`, or `invalid value "x" for flag -name: why`.
fn reason(stderr: &str) -> String {
    let first = stderr.lines().next().unwrap_or_default().trim();
    match first.strip_prefix("flag provided but not defined: -") {
        Some(name) => format!("it has no flag --{}", name.trim_start_matches('-')),
        None => first.replace(" for flag -", " for flag --"),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn translated(flags: &[&str], release: &str) -> Vec<String> {
        translate(&flags.iter().map(|flag| (*flag).to_owned()).collect::<Vec<_>>(), &release.parse().unwrap())
    }

    #[test]
    fn gates_are_read_from_the_help_of_old_and_new_releases() {
        let gates = |help| gates_in(help).into_iter().map(|(name, is_on)| format!("{name}={is_on}")).collect_vec();
        let new =
            "  AllAlpha=true|false (ALPHA - default=false)\n  B=true|false (BETA - default=true)\n  A=true|false (ALPHA - default=false)";
        assert_eq!(gates(new), ["A=false", "B=true"]);
        let old = "  --experimental-enable-lease-checkpoint-persist 'false'\n  --experimental-txn-mode-write-with-shared-buffer 'true'";
        assert_eq!(gates(old), ["LeaseCheckpointPersist=false", "TxnModeWriteWithSharedBuffer=true"]);
    }

    #[test]
    fn renamed_flags_are_called_as_the_release_calls_them() {
        let (old, new) = ("--experimental-compaction-batch-limit=100", "--compaction-batch-limit=100");
        for flag in [old, new] {
            assert_eq!(translated(&[flag, "--snapshot-count=10"], "3.5.30"), [old, "--snapshot-count=10"]);
            assert_eq!(translated(&["--snapshot-count=10", flag], "3.6.0"), ["--snapshot-count=10", new]);
            assert_eq!(translated(&[flag], "3.7.4"), [new]);
        }
        assert_eq!(translated(&["--experimental-memory-mlock"], "3.7.4"), ["--memory-mlock"]);
    }

    #[test]
    fn features_are_switched_by_gates_from_3_6_on() {
        let old = ["--experimental-initial-corrupt-check", "--experimental-enable-lease-checkpoint=false"];
        let new = "--feature-gates=InitialCorruptCheck=true,LeaseCheckpoint=false";
        assert_eq!(translated(&old, "3.7.4"), [new]);
        assert_eq!(translated(&[new], "3.6.17"), [new]);
        assert_eq!(translated(&[new], "3.5.30"), ["--experimental-initial-corrupt-check=true", old[1]]);
        assert_eq!(translated(&["--feature-gates=InitialCorruptCheck"], "3.7.4"), ["--feature-gates=InitialCorruptCheck=true"]);
        let unknown = "--feature-gates=PriorityRequest=true";
        assert_eq!(translated(&[unknown], "3.5.30"), [unknown], "the release refuses it by that name");
    }

    #[test]
    fn a_refusal_names_the_flag() {
        assert_eq!(reason("flag provided but not defined: -enable-v2\nUsage:\n"), "it has no flag --enable-v2");
        let invalid = "invalid value \"x\" for flag -snapshot-count: parse error\nUsage:\n";
        assert_eq!(reason(invalid), "invalid value \"x\" for flag --snapshot-count: parse error");
    }
}
