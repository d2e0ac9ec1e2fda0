//! The tuning settings in one of etcd's own configuration files (`etcd --config-file`).
//!
//! The file usually belongs to a production member, so members never get the file itself, and only the settings that are listed here are
//! taken from it. They become flags in the scenario, which lets a run be repeated without the file. The keys and their units are those
//! of `embed.Config` in etcd 3.5 to 3.7.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, Read as _};

use itertools::Itertools as _;
use saphyr_parser::{Event, Parser, ScanError};
use ticketcd_base::settings::nearest;
use ticketcd_history::io_reason;
use ticketcd_testbed::release::Version;
use ticketcd_testbed::release::flags::translate;

const FILE_BYTES_MAX: u64 = 1 << 20;
const ALIAS_BYTES_MAX: usize = 256;

/// The tuning settings, without the prefix `experimental-` that some have in older releases.
const TUNING: [(Kind, &[&str]); 5] = [
    (Kind::Milliseconds, &["election-timeout", "heartbeat-interval"]),
    (
        Kind::Integer,
        &[
            "auth-token-ttl",
            "backend-batch-limit",
            "bcrypt-cost",
            "bootstrap-defrag-threshold-megabytes",
            "compaction-batch-limit",
            "max-concurrent-streams",
            "max-learners",
            "max-request-bytes",
            "max-snapshots",
            "max-txn-ops",
            "max-wals",
            "quota-backend-bytes",
            "snapshot-catchup-entries",
            "snapshot-count",
        ],
    ),
    (
        Kind::Duration,
        &[
            "backend-batch-interval",
            "compact-hash-check-time",
            "compaction-sleep-interval",
            "corrupt-check-time",
            "downgrade-check-time",
            "grpc-keepalive-interval",
            "grpc-keepalive-min-time",
            "grpc-keepalive-timeout",
            "warning-apply-duration",
            "warning-unary-request-duration",
            "watch-progress-notify-interval",
        ],
    ),
    (
        Kind::Switch,
        &[
            "compact-hash-check-enabled",
            "enable-lease-checkpoint",
            "enable-lease-checkpoint-persist",
            "initial-corrupt-check",
            "initial-election-tick-advance",
            "memory-mlock",
            "pre-vote",
            "stop-grpc-service-on-defrag",
            "strict-reconfig-check",
            "txn-mode-write-with-shared-buffer",
            "unsafe-no-fsync",
        ],
    ),
    (Kind::Text, &["auto-compaction-mode", "auto-compaction-retention", "backend-bbolt-freelist-type", "feature-gates"]),
];

/// A file with no tuning setting is recognised as etcd's by one of these.
const TYPICAL_KEYS: [&str; 4] = ["data-dir", "listen-client-urls", "advertise-client-urls", "initial-cluster"];

#[derive(Debug, thiserror::Error)]
pub enum EtcdConfigError {
    #[error("cannot read it: {}", io_reason(.0))]
    Unreadable(#[from] io::Error),
    #[error("it is larger than 1 MiB, so it is not an etcd configuration file")]
    TooLarge,
    #[error("line {} is not valid YAML: {}", .0.marker().line(), .0.info())]
    Syntax(#[from] ScanError),
    #[error("line {line}: `{key}` must be {expected}")]
    Value { line: usize, key: String, expected: &'static str },
    #[error(
        "it has no etcd settings at its top level. It must be a YAML file for `etcd --config-file`, with lines such as \
         `snapshot-count: 10000`. Pass the settings from a manifest or an environment file with --etcd-flag"
    )]
    NotEtcd,
}

#[derive(Clone, Copy)]
enum Kind {
    Integer,
    Milliseconds,
    /// The file has a number of nanoseconds, whereas the flag needs a unit.
    Duration,
    Switch,
    Text,
}

impl Kind {
    fn of(name: &str) -> Option<Self> {
        let name = name.strip_prefix("experimental-").unwrap_or(name);
        TUNING.iter().find(|(_, names)| names.contains(&name)).map(|(kind, _)| *kind)
    }

    /// A value of the file as its flag takes it.
    fn flag_value(self, text: &str) -> Option<String> {
        match (self, integer(text)) {
            (Self::Integer | Self::Milliseconds, number) => Some(number?.to_string()),
            (Self::Duration, Some(nanos)) if nanos % 1_000_000 == 0 => Some(format!("{}ms", nanos / 1_000_000)),
            (Self::Duration, Some(nanos)) => Some(format!("{nanos}ns")),
            (Self::Duration, None) => (text.starts_with(char::is_numeric) && text.ends_with(['s', 'm', 'h'])).then(|| text.to_owned()),
            (Self::Switch, _) => match text.to_lowercase().as_str() {
                "true" | "yes" | "y" | "on" => Some(true.to_string()),
                "false" | "no" | "n" | "off" => Some(false.to_string()),
                _ => None,
            },
            (Self::Text, _) => Some(text.to_owned()),
        }
    }

    fn in_words(self) -> &'static str {
        match self {
            Self::Integer => "a whole number without a unit",
            Self::Milliseconds => "a number of milliseconds, such as 1000",
            Self::Duration => "a number of nanoseconds, or a time such as 5s",
            Self::Switch => "true or false",
            Self::Text => "a single value",
        }
    }
}

/// A whole number as etcd reads it, which is by the rules of YAML 1.1: `10_000`, `0x10`, `8e9`, and `010` for eight.
fn integer(text: &str) -> Option<i64> {
    let digits = text.replace('_', "");
    let in_radix = |(prefix, radix)| i64::from_str_radix(digits.strip_prefix(prefix)?, radix).ok();
    let whole = || digits.parse::<f64>().ok().filter(|number| number.fract() == 0.0 && number.abs() < 1e18).map(|number| number as i64);
    [("0x", 16), ("0o", 8), ("0", 8), ("", 10)].into_iter().find_map(in_radix).or_else(whole)
}

/// What is taken from a configuration file, and what is not.
#[derive(Clone, Debug, Default)]
pub struct EtcdConfig {
    /// The values of the tuning settings, by the names of their flags.
    pub tuning: BTreeMap<String, String>,
    /// The other keys that have a value. Their values are not kept, because they may be secret.
    ignored: Vec<String>,
}

impl EtcdConfig {
    /// # Errors
    /// When the file cannot be read, is not a configuration of etcd, or has a tuning setting of the wrong type.
    pub fn read(path: &str) -> Result<Self, EtcdConfigError> {
        let mut bytes = Vec::new();
        if File::open(path)?.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes)? as u64 > FILE_BYTES_MAX {
            return Err(EtcdConfigError::TooLarge);
        }
        // This follows a byte order mark.
        Self::parse(&encoding_rs::UTF_8.decode(&bytes).0)
    }

    fn parse(text: &str) -> Result<Self, EtcdConfigError> {
        let mut config = Self::default();
        for (Node { line, text: key }, Node { text: value, .. }) in top_level(text)?.into_iter().tuples() {
            let key = key.ok_or(EtcdConfigError::NotEtcd)?;
            // One key is spelt differently from its flag.
            let name = key.to_lowercase().replace("catch-up", "catchup");
            match (Kind::of(&name), value.as_deref().map(str::trim)) {
                _ if key == "<<" => {
                    return Err(EtcdConfigError::Value { line, key, expected: "replaced with the settings that it merges" });
                }
                (_, Some("" | "~" | "null" | "Null" | "NULL")) => {}
                (Some(kind), value) => {
                    let value = value.and_then(|value| kind.flag_value(value));
                    config.tuning.insert(name, value.ok_or(EtcdConfigError::Value { line, key, expected: kind.in_words() })?);
                }
                (None, _) => config.ignored.push(key),
            }
        }
        let is_of_etcd = !config.tuning.is_empty() || config.ignored.iter().any(|key| TYPICAL_KEYS.contains(&key.as_str()));
        is_of_etcd.then_some(config).ok_or(EtcdConfigError::NotEtcd)
    }

    /// What is used and what is ignored, a sentence each.
    pub fn notes(&self) -> impl Iterator<Item = String> {
        let used = match self.tuning.iter().map(|(name, value)| format!("{name}={value}")).join(", ") {
            none if none.is_empty() => "the etcd configuration file has no tuning settings".to_owned(),
            settings => format!("taken from the etcd configuration file: {settings}"),
        };
        let with_hint = |key: &String| {
            // `auth-token` is not a misspelt `auth-token-ttl`.
            let names = TUNING.iter().flat_map(|(_, names)| *names).copied().filter(|name| name.len().abs_diff(key.len()) <= 1);
            nearest(key, names).map_or_else(|| key.clone(), |name| format!("{key} (did you mean {name}?)"))
        };
        let ignored = self.ignored.iter().map(with_hint).join(", ");
        let ignored = (!ignored.is_empty()).then(|| format!("ignored, because only tuning settings are taken: {ignored}"));
        // etcd 3.6 reads both the old and the new names.
        let renamed = [
            self.note_on_renamed(&Version::new(3, 5, 0), "3.5 and earlier"),
            self.note_on_renamed(&Version::new(3, 7, 0), "3.7 and later"),
        ];
        [Some(used), ignored].into_iter().chain(renamed).flatten()
    }

    /// etcd skips the keys that it does not know without a warning (`configFromFile`), whereas we translate them. The note does not depend
    /// on the release under test, because the file may belong to a member that runs another one.
    fn note_on_renamed(&self, release: &Version, releases: &str) -> Option<String> {
        let is_renamed = |(name, value): &(&String, &String)| {
            let flag = format!("--{name}=");
            translate(&[format!("{flag}{value}")], release).iter().any(|translated| !translated.starts_with(&flag))
        };
        let names = self.tuning.iter().filter(is_renamed).map(|(name, _)| name).join(", ");
        (!names.is_empty())
            .then(|| format!("etcd {releases} would ignore these keys of the file, but ticketcd translates and applies them: {names}"))
    }
}

/// A key or a value. A list or a mapping has no text.
struct Node {
    line: usize,
    text: Option<String>,
}

/// The keys and values of the first document, alternating. No tuning setting is nested, so nothing below them is built.
fn top_level(text: &str) -> Result<Vec<Node>, EtcdConfigError> {
    let (mut nodes, mut anchors, mut depth) = (Vec::new(), BTreeMap::new(), 0);
    for parsed in Parser::new_from_str(text) {
        let (event, span) = parsed?;
        let (is_top_level, mut text) = (depth == 1, None);
        match event {
            Event::Scalar(scalar, _, anchor, _) => {
                // Aliases of a long text could fill the memory.
                anchors.extend((scalar.len() <= ALIAS_BYTES_MAX).then(|| (anchor, scalar.to_string())));
                text = Some(scalar.into_owned());
            }
            Event::Alias(anchor) => text = anchors.get(&anchor).cloned(),
            Event::SequenceStart(..) if depth == 0 => return Err(EtcdConfigError::NotEtcd),
            Event::MappingStart(..) | Event::SequenceStart(..) => depth += 1,
            Event::MappingEnd | Event::SequenceEnd => {
                depth -= 1;
                continue;
            }
            Event::DocumentEnd => break,
            _ => continue,
        }
        nodes.extend(is_top_level.then_some(Node { line: span.start.line(), text }));
    }
    Ok(nodes)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_get_the_names_and_units_of_their_flags() {
        for (text, flag) in [
            ("quota-backend-bytes: 8e9 # 8 GB", "quota-backend-bytes=8000000000"),
            ("Snapshot-Count: 10_000\r\nmax-wals:\r\n", "snapshot-count=10000"),
            ("max-wals: 1\nmax-wals: 010", "max-wals=8"),
            ("backend-batch-interval: 10000000", "backend-batch-interval=10ms"),
            ("backend-batch-interval: 100", "backend-batch-interval=100ns"),
            ("grpc-keepalive-interval: 2h", "grpc-keepalive-interval=2h"),
            ("experimental-snapshot-catch-up-entries: 9", "experimental-snapshot-catchup-entries=9"),
            ("other: { max-wals: 3, a: [&b off] }\npre-vote: *b", "pre-vote=false"),
            (r#"{"auto-compaction-retention": "1", "wal-dir": "/w", "force-new-cluster": true}"#, "auto-compaction-retention=1"),
            ("data-dir: /var/lib/etcd", ""),
        ] {
            let tuning = EtcdConfig::parse(text).unwrap().tuning;
            assert_eq!(tuning.iter().map(|(name, value)| format!("{name}={value}")).join(" "), flag, "{text}");
        }
    }

    #[test]
    fn a_mistake_is_reported_with_its_line() {
        for (text, error) in [
            ("name: a\nquota-backend-bytes: 8GB", "line 2: `quota-backend-bytes` must be a whole number"),
            ("election-timeout: 1s", "milliseconds"),
            ("feature-gates: [a]", "a single value"),
            ("a: &a { max-wals: 1 }\n<<: *a", "line 2: `<<`"),
            ("name: a\nb: c: d", "line 2 is not valid YAML"),
            ("ETCD_NAME=a\nETCD_MAX_WALS=1", "--etcd-flag"),
            ("kind: Pod\nspec: { max-wals: 1 }", "no etcd settings"),
            ("- max-wals\n- 1", "no etcd settings"),
            ("", "no etcd settings"),
        ] {
            let found = EtcdConfig::parse(text).unwrap_err().to_string();
            assert!(found.contains(error), "{text}: {found}");
        }
    }

    #[test]
    fn keys_that_a_release_would_ignore_are_pointed_out() {
        let notes = |text: &str| EtcdConfig::parse(&format!("max-wals: 3\n{text}")).unwrap().notes().skip(1).collect_vec();
        assert!(notes("").is_empty());
        for (key, value, release) in [
            ("experimental-compaction-batch-limit", "5", "etcd 3.7"),
            ("experimental-initial-corrupt-check", "true", "etcd 3.7"),
            ("compaction-batch-limit", "5", "etcd 3.5"),
            ("feature-gates", "InitialCorruptCheck=true", "etcd 3.5"),
        ] {
            let notes = notes(&format!("{key}: {value}"));
            assert!(matches!(&notes[..], [note] if note.starts_with(release) && note.ends_with(&format!(": {key}"))), "{notes:?}");
        }
    }
}
