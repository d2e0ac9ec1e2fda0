//! Replaces the secrets in a command with placeholders, and puts them back. The command must come back exactly as it was, because it may
//! be the one that heals a member.

use itertools::Itertools as _;

use super::forms::{is_distinctive, json_escaped, percent_encoded};
use super::{Known, Secret, add, discovery};

const PLACEHOLDER: &str = "{secret.";

/// How a secret may be written in a command, and what follows its name in the placeholder then.
type Encoding = (&'static str, fn(&str) -> String);
const ENCODINGS: [Encoding; 3] = [("", str::to_owned), (":url", percent_encoded), (":json", json_escaped)];

/// A line for a shell with `{secret.NAME}` in place of each secret.
pub fn hide(command: &str) -> String {
    hide_words(&[command]).concat()
}

/// The same for a command that is given as words, where an option and its value may be apart.
pub fn hide_words(words: &[&str]) -> Vec<String> {
    hide_known(&Known::now(), words)
}

/// What a placeholder stands for. The `@` after a URL's credentials is only there to recognise them.
fn in_commands(secret: &Secret) -> &str {
    secret.value.strip_suffix('@').filter(|_| secret.name.contains(discovery::OF_URL)).unwrap_or(&secret.value)
}

struct Replacement {
    /// The text that must come next, of which `length` bytes are replaced.
    sought: String,
    length: usize,
    placeholder: String,
    is_distinctive: bool,
}

pub(super) fn hide_known(known: &Known, words: &[&str]) -> Vec<String> {
    let replacements = ENCODINGS.iter().cartesian_product(&known.secrets).map(|((suffix, encode), secret)| {
        let encoded = encode(in_commands(secret));
        Replacement {
            length: encoded.len(),
            sought: encoded + &secret.value[in_commands(secret).len()..],
            placeholder: format!("{PLACEHOLDER}{}{suffix}}}", secret.name),
            is_distinctive: is_distinctive(&secret.value),
        }
    });
    let replacements = replacements.filter(|one| one.length > 0).sorted_by_key(|one| std::cmp::Reverse(one.sought.len())).collect_vec();
    let named = discovery::named_values(words);
    let hide_word = |(position, word): (usize, &&str)| {
        let mut hidden = String::new();
        let mut done = 0;
        while let Some(letter) = word[done..].chars().next() {
            // The name of its option identifies even a weak secret.
            let is_named = |length: usize| named.iter().any(|value| value.word == position && value.range == (done..done + length));
            match replacements.iter().find(|one| word[done..].starts_with(&one.sought) && (one.is_distinctive || is_named(one.length))) {
                Some(replacement) => {
                    hidden.push_str(&replacement.placeholder);
                    done += replacement.length;
                }
                None => {
                    hidden.push(letter);
                    done += letter.len_utf8();
                }
            }
        }
        hidden
    };
    words.iter().enumerate().map(hide_word).collect()
}

/// The names of the secrets that [`hide`] has taken out of a command.
pub fn hidden_in(command: &str) -> impl Iterator<Item = &str> {
    let placeholders = command.split(PLACEHOLDER).skip(1).filter_map(|rest| Some(rest.split_once('}')?.0));
    placeholders.filter_map(|placeholder| placeholder.split(':').next()).filter(|name| discovery::is_variable_name(name)).unique()
}

#[derive(Debug, thiserror::Error)]
#[error("a command contained a secret, which was recorded as {PLACEHOLDER}{0}}}; put the secret into the environment variable {0}")]
pub struct MissingSecret(String);

/// Undoes [`hide`].
///
/// # Errors
/// When a secret is neither known nor in the environment.
pub fn reveal(command: &str) -> Result<String, MissingSecret> {
    let mut revealed = command.to_owned();
    for name in hidden_in(command) {
        let known = Known::now().secrets.iter().find(|secret| secret.name == name).map(|secret| in_commands(secret).to_owned());
        let value = known.or_else(|| std::env::var(name).ok()).filter(|value| !value.is_empty());
        let value = value.ok_or_else(|| MissingSecret(name.to_owned()))?;
        add(name, &value);
        for (suffix, encode) in ENCODINGS {
            revealed = revealed.replace(&format!("{PLACEHOLDER}{name}{suffix}}}"), &encode(&value));
        }
    }
    Ok(revealed)
}
