//! Recognises credentials in the environment and in commands.

use std::path::Path;

use super::forms::is_distinctive;
use super::{HANDED_OVER, Secret};

/// A variable or an option whose name ends in one of these holds a credential.
const CREDENTIAL_NAMES: [&str; 11] =
    ["PASSWORD", "PASSWD", "PASSPHRASE", "SECRET", "TOKEN", "CREDENTIALS", "APIKEY", "API_KEY", "ACCESS_KEY", "SECRET_KEY", "PRIVATE_KEY"];

/// These flags of etcd only sound like credentials.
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
                secrets.extend(by_name(&name, &value));
                // curl accepts a proxy without a scheme.
                let is_bare_proxy = name.to_uppercase().ends_with("_PROXY") && !value.contains("://");
                let urls = if is_bare_proxy { format!("://{value}") } else { value };
                secrets.extend(in_urls(&name, &urls));
            }
        }
    }
    secrets
}

/// A word may be a whole line for a shell.
pub(super) fn in_command<'word>(words: impl IntoIterator<Item = &'word str>) -> Vec<Secret> {
    let words: Vec<&str> = words.into_iter().flat_map(str::split_whitespace).map(unquoted).collect();
    let mut secrets = Vec::new();
    for (position, word) in words.iter().enumerate() {
        secrets.extend(in_urls("URL", word));
        let next = words.get(position + 1).filter(|next| word.starts_with("--") && !next.starts_with('-'));
        if let Some((name, value)) = word.split_once('=').or(next.map(|next| (*word, *next))) {
            let name = name.trim_start_matches('-').replace('-', "_").to_uppercase();
            let is_setting = ETCD_SETTINGS.iter().any(|setting| format!("{name}={value}").starts_with(setting));
            if is_variable_name(&name) && !is_setting {
                secrets.extend(by_name(&name, unquoted(value).trim_end_matches([';', '"', '\''])));
            }
        }
    }
    // These stand for a secret that is somewhere else.
    secrets.retain(|secret| !secret.value.starts_with(['$', '`', '{']) && !secret.value.contains(":$") && !secret.value.contains(":{"));
    secrets
}

fn unquoted(word: &str) -> &str {
    word.trim_matches(['"', '\''])
}

fn secret(name: &str, value: &str) -> Secret {
    Secret { name: name.to_owned(), value: value.to_owned() }
}

/// A name is only a hint, so the value must look like a credential too, unlike `true` or the path of the file that holds one.
fn by_name(name: &str, value: &str) -> Option<Secret> {
    let upper = name.to_uppercase();
    let is_credential = CREDENTIAL_NAMES.iter().any(|ending| upper.ends_with(ending)) || upper.ends_with("_PASS");
    (is_credential && is_distinctive(value) && !Path::new(value).exists()).then(|| secret(name, value))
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
        let forms = [password.to_owned(), percent_decoded(password)].into_iter().filter(|form| is_distinctive(form));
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

fn percent_decoded(text: &str) -> String {
    let mut parts = text.split('%');
    let mut bytes = parts.next().unwrap_or_default().as_bytes().to_vec();
    for part in parts {
        match part.get(..2).and_then(|digits| u8::from_str_radix(digits, 16).ok()) {
            Some(byte) => bytes.extend([byte].iter().chain(&part.as_bytes()[2..])),
            None => bytes.extend(b"%".iter().chain(part.as_bytes())),
        }
    }
    String::from_utf8_lossy(&bytes).into_owned()
}
