//! Commands that are printed for the user to paste into a shell.

use std::fmt::Write as _;

use crate::printable;

/// A value as one word of a shell command, quoted where necessary.
pub fn word(value: &str) -> String {
    let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "_-./:,@%+".contains(letter);
    if !value.is_empty() && value.chars().all(is_plain) {
        return value.to_owned();
    }
    if !value.chars().any(printable::is_hidden) {
        return format!("'{}'", value.replace('\'', r"'\''"));
    }
    // Control characters are never printed as they are. Only dollar quotes can spell them out.
    let mut escaped = String::new();
    for byte in value.bytes() {
        if is_plain(byte.into()) {
            escaped.push(byte.into());
        } else {
            // Writing to a string cannot fail.
            let _ = write!(escaped, "\\{byte:03o}");
        }
    }
    format!("$'{escaped}'")
}

/// A long option with its value. A value that begins with a dash is attached, or it would be read as the next option.
pub fn option(name: &str, value: &str) -> String {
    format!("--{name}{}{}", if value.starts_with('-') { '=' } else { ' ' }, word(value))
}

#[cfg(test)]
mod tests {
    use std::process::Command;

    use super::*;

    #[test]
    fn a_shell_reads_each_word_back_unchanged() {
        let values = ["ticketcd/r1/", "", "it's \"so\" \\ ", "cafe\u{301}/ร้าน/", "$HOME `id` !x *", "~", "a\nb\u{200b}'é"];
        let words = values.map(word);
        assert_eq!(words[0], values[0]);
        assert!(!words.concat().chars().any(printable::is_hidden));
        let printed = Command::new("bash").arg("-c").arg(format!(r"printf '%s\0' {}", words.join(" "))).output().unwrap();
        assert_eq!(String::from_utf8(printed.stdout).unwrap(), values.join("\0") + "\0");
        assert_eq!(option("prefix", "-x/"), "--prefix=-x/");
    }
}
