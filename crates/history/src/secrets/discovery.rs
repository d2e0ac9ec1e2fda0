//! Recognises credentials in the environment and in commands.

use std::ops::Range;
use std::path::Path;

use itertools::Itertools as _;
use percent_encoding::percent_decode_str;

use super::forms::is_distinctive;
use super::{HANDED_OVER, Secret};

/// A variable or an option whose name ends in one of these holds a credential.
const CREDENTIAL_NAMES: [&str; 14] = [
    "PASSWORD",
    "PASSWD",
    "PASSPHRASE",
    "_PASS",
    "_PWD",
    "SECRET",
    "TOKEN",
    "CREDENTIALS",
    "APIKEY",
    "API_KEY",
    "ACCESS_KEY",
    "SECRET_KEY",
    "SECRET_KEY_BASE",
    "PRIVATE_KEY",
];

const QUOTES: [char; 2] = ['"', '\''];

/// The values of a switch such as `--use-token`.
const SWITCHES: [&str; 8] = ["true", "false", "yes", "no", "on", "off", "1", "0"];

/// These settings of etcd only sound like credentials.
const ETCD_SETTINGS: [&str; 3] = ["AUTH_TOKEN=jwt", "AUTH_TOKEN=simple", "INITIAL_CLUSTER_TOKEN="];

/// Part of the name of a secret that consists of the `user:password@` of a URL.
pub(super) const OF_URL: &str = "_USER_AND_PASSWORD";

pub(super) fn is_variable_name(name: &str) -> bool {
    !name.is_empty() && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || byte == b'_')
}

pub(super) fn in_environment(variables: impl Iterator<Item = (String, String)>) -> Vec<Secret> {
    let mut secrets = Vec::new();
    for (name, value) in variables.filter(|(name, _)| is_variable_name(name)) {
        match name.as_str() {
            HANDED_OVER => secrets.extend(value.lines().map(|line| secret(&name, line))),
            "ETCDCTL_PASSWORD" => secrets.push(secret(&name, &value)),
            "ETCDCTL_USER" => {
                let password = value.trim().trim_matches(['"', '\'']).split_once(':');
                secrets.extend(password.map(|(_, password)| secret("ETCDCTL_PASSWORD", password)));
            }
            _ => {
                // Any program may have set the variable, so its name alone is too weak a hint.
                let is_service_key = name.ends_with("_KEY") && !value.contains('/');
                if (is_service_key || is_credential(&name, &value)) && is_distinctive(&value) {
                    secrets.push(secret(&name, &value));
                }
                // A URL or a connection string may have one among its parameters.
                secrets.extend(named_secrets(&[&value]).filter(|secret| is_distinctive(&secret.value)));
                // curl accepts a proxy without a scheme.
                let is_bare_proxy = name.to_uppercase().ends_with("_PROXY") && !value.contains("://");
                let urls = if is_bare_proxy { format!("://{value}") } else { value };
                secrets.extend(in_urls(&name, &urls));
            }
        }
    }
    secrets
}

/// Errors quote ticketcd's arguments, and `--set` may give a command as an array of TOML.
pub(super) fn in_own_arguments(arguments: impl Iterator<Item = String>) -> Vec<Secret> {
    // `--secret` takes the name of a Secret on Kubernetes.
    let arguments = arguments.filter(|argument| !argument.starts_with("--secret="));
    let in_argument = |argument: String| {
        let is_array = argument.contains("['") || argument.contains("[\"");
        if !is_array {
            return in_command(&[&argument]);
        }
        let words = argument.split(QUOTES).skip(1).step_by(2).collect_vec();
        in_command(&words)
    };
    arguments.flat_map(in_argument).filter(|secret| is_distinctive(&secret.value)).collect()
}

/// A word may be a whole line for a shell.
pub(super) fn in_command(words: &[&str]) -> Vec<Secret> {
    let in_urls = words.iter().flat_map(|word| in_urls("URL", word));
    in_urls
        .filter(|secret| !is_reference(&secret.value) && !secret.value.split(':').any(is_reference))
        .chain(named_secrets(words))
        .collect()
}

/// Whether a value only stands for a secret that is somewhere else.
fn is_reference(value: &str) -> bool {
    value.starts_with(['$', '`', '{'])
}

fn named_secrets(words: &[&str]) -> impl Iterator<Item = Secret> {
    named_values(words).into_iter().map(|value| secret(&value.name, &words[value.word][value.range]))
}

/// A credential in a command that is recognised by the name before it.
pub(super) struct NamedValue {
    name: String,
    pub(super) word: usize,
    pub(super) range: Range<usize>,
}

/// Finds `--token VALUE`, `--token=VALUE`, `TOKEN=VALUE`, `?token=VALUE`, `X-Api-Key: VALUE`, `Bearer VALUE`, `Basic VALUE` and
/// `--user NAME:VALUE`.
pub(super) fn named_values(words: &[&str]) -> Vec<NamedValue> {
    let mut found = Vec::new();
    for (position, word) in words.iter().enumerate() {
        let separators = word.match_indices([' ', '\t', '\n', '"', '\'', '?', '&', ';']).map(|(at, _)| at + 1);
        for start in std::iter::once(0).chain(separators) {
            let rest = &word[start..];
            let (name, after) =
                rest.split_at(rest.find(|letter: char| !letter.is_ascii_alphanumeric() && !"-_".contains(letter)).unwrap_or(rest.len()));
            let is_option = name.starts_with('-');
            let (word, range) = match after.strip_prefix('=') {
                Some(value) if start == 0 && is_option => (position, word.len() - value.len()..word.len()),
                Some(value) => (position, shell_word(word, word.len() - value.len())),
                None if after.starts_with(": ") => (position, shell_word(word, word.len() - after[1..].trim_start().len())),
                None if after.starts_with(' ') && (is_option || name == "Bearer" || name == "Basic") => {
                    (position, shell_word(word, word.len() - after.trim_start().len()))
                }
                None if after.is_empty() && start == 0 && is_option && position + 1 < words.len() => {
                    (position + 1, 0..words[position + 1].len())
                }
                None => continue,
            };
            found.extend(named_value(name, word, range, words[word]));
        }
    }
    found
}

fn named_value(name: &str, word: usize, range: Range<usize>, text: &str) -> Option<NamedValue> {
    let name = name.trim_start_matches('-').replace('-', "_").to_uppercase();
    let (name, range) = match name.as_str() {
        "BEARER" => ("BEARER_TOKEN".to_owned(), range),
        "BASIC" if is_distinctive(&text[range.clone()]) => ("BASIC_CREDENTIALS".to_owned(), range),
        "USER" | "U" => {
            let password = range.start + text[range.clone()].find(':')? + 1..range.end;
            // Docker's `--user` takes a user and a group.
            is_distinctive(&text[password.clone()]).then(|| ("PASSWORD".to_owned(), password))?
        }
        _ => (name, range),
    };
    let value = &text[range.clone()];
    let is_value = !value.is_empty() && !value.starts_with('-') && !is_reference(value) && !SWITCHES.contains(&value);
    (is_value && is_credential(&name, value)).then_some(NamedValue { name, word, range })
}

/// The word that begins at a position of a line, without its quotes.
fn shell_word(line: &str, start: usize) -> Range<usize> {
    let rest = &line[start..];
    if let Some(quote) = rest.chars().next().filter(|letter| QUOTES.contains(letter)) {
        return start + 1..rest[1..].find(quote).map_or(line.len(), |length| start + 1 + length);
    }
    start..rest.find(|letter: char| letter.is_whitespace() || "\"';&|)".contains(letter)).map_or(line.len(), |length| start + length)
}

fn secret(name: &str, value: &str) -> Secret {
    Secret { name: name.to_owned(), value: value.to_owned() }
}

/// The path of the file that holds a credential is not one itself.
fn is_credential(name: &str, value: &str) -> bool {
    let name = name.to_uppercase();
    let has_ending = CREDENTIAL_NAMES.iter().any(|ending| name.ends_with(ending));
    let is_setting = || ETCD_SETTINGS.iter().any(|setting| format!("{}={value}", name.trim_start_matches("ETCD_")).starts_with(setting));
    has_ending && !is_setting() && !Path::new(value).exists()
}

/// The credentials of each URL in a text: together, which covers a weak password too, and the password or token alone.
fn in_urls(name: &str, text: &str) -> Vec<Secret> {
    let mut secrets = Vec::new();
    for credentials in text.split("://").skip(1).filter_map(credentials_of) {
        let bare = credentials.trim_end_matches('@');
        let password = bare.split_once(':').map(|(_, password)| password);
        if password.is_some() {
            secrets.push(secret(&format!("{name}{OF_URL}"), credentials));
        }
        let password = password.unwrap_or(bare);
        let forms = [password.to_owned(), percent_decode_str(password).decode_utf8_lossy().into_owned()]
            .into_iter()
            .filter(|form| is_distinctive(form));
        secrets.extend(forms.map(|form| secret(&format!("{name}_PASSWORD"), &form)));
    }
    secrets
}

/// What follows the scheme of a URL, up to and including its `@`.
fn credentials_of(url: &str) -> Option<&str> {
    let url = url.split_whitespace().next()?;
    let authority = url.split('/').next()?;
    // A slash in a password should be encoded, but often is not. Then the colon before it is not followed by a port.
    let is_port = |text: &str| text.bytes().all(|byte| byte.is_ascii_digit());
    let is_cut = !authority.contains(['@', '[']) && authority.split_once(':').is_some_and(|(_, rest)| !is_port(rest));
    let at = if is_cut { url.find('@') } else { authority.rfind('@') }?;
    Some(&url[..=at])
}

#[cfg(test)]
mod tests {
    use super::*;

    fn values(secrets: Vec<Secret>) -> Vec<String> {
        secrets.into_iter().map(|secret| secret.value).collect()
    }

    #[test]
    fn headers_and_connection_strings_have_credentials_too() {
        let words =
            ["buy", "-H", "X-Api-Key: header-1", "-H", "Authorization: Basic YWRhOnB3MQ==", "-H", "Accept: text/plain", "Basic usage"];
        assert_eq!(values(in_command(&words)), ["header-1", "YWRhOnB3MQ=="]);
        let variables =
            [("STRIPE_KEY", "sk_live_1"), ("DB_PWD", "letmein-2"), ("DSN", "host=db password=letmein-3"), ("TLS_KEY", "/no/key.pem")];
        let found = in_environment(variables.into_iter().map(|(name, value)| (name.to_owned(), value.to_owned())));
        assert_eq!(values(found), ["sk_live_1", "letmein-2", "letmein-3"]);
    }
}
