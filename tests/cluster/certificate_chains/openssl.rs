//! Chains of certificates, made by `openssl` from descriptions.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

const CONFIGURATION: &str = "\
[ca]
default_ca = own
[own]
database = index
new_certs_dir = .
rand_serial = yes
unique_subject = no
policy = names
[names]
commonName = supplied
[directory]
CN = someone
";

/// What the description of a certificate says, in parts between semicolons. A part with `=` is an extension as `openssl` writes it, and
/// replaces the usual one of its name; the others are the fields of this type.
#[derive(Default)]
struct Description<'a> {
    extensions: Vec<&'a str>,
    /// `without NAME`: a usual extension that it lacks.
    without: Vec<&'a str>,
    /// `key ALGORITHM`, as for `-newkey`.
    key: Option<&'a str>,
    /// `signed ARGUMENTS` of `openssl ca`.
    signed: &'a str,
    /// `serial NUMBER`
    serial: Option<&'a str>,
    /// `twin`: it has the name, the key and the issuer of the one before it.
    is_twin: bool,
    /// `trusted` or `untrusted`: otherwise only the root is in `--cacert`.
    is_trusted: Option<bool>,
    /// `sent` or `unsent`: otherwise the server sends all but the root.
    is_sent: Option<bool>,
}

impl<'a> Description<'a> {
    fn parse(text: &'a str) -> Self {
        let mut description = Self::default();
        for part in text.split("; ").filter(|part| !part.is_empty()) {
            match part.split_once(' ').unwrap_or((part, "")) {
                ("without", name) => description.without.push(name),
                ("key", key) => description.key = Some(key),
                ("signed", arguments) => description.signed = arguments,
                ("serial", number) => description.serial = Some(number),
                ("twin", _) => description.is_twin = true,
                (word @ ("trusted" | "untrusted"), _) => description.is_trusted = Some(word == "trusted"),
                (word @ ("sent" | "unsent"), _) => description.is_sent = Some(word == "sent"),
                _ => description.extensions.push(part),
            }
        }
        description
    }

    fn extensions(&self, is_server: bool) -> String {
        let usual = match is_server {
            true => ["subjectAltName=DNS:localhost,IP:127.0.0.1", "extendedKeyUsage=serverAuth"],
            false => ["basicConstraints=critical,CA:TRUE", "keyUsage=critical,keyCertSign"],
        };
        let name = |extension: &'a str| extension.split('=').next().unwrap();
        let is_kept = |usual: &&'a str| !self.without.contains(&name(usual)) && self.extensions.iter().all(|own| name(own) != name(usual));
        let all: Vec<&str> = usual.into_iter().filter(is_kept).chain(self.extensions.iter().copied()).collect();
        all.join("\n")
    }
}

/// The files of a chain.
pub struct Files {
    /// The server's key, its certificate, and the others that it sends.
    pub server: PathBuf,
    pub trusted: PathBuf,
}

/// Makes a chain in an empty directory. The first certificate is self-signed, each issues the next, and the last is the server's.
pub fn make(directory: &Path, descriptions: &[&str]) -> Files {
    let read = |name: String| fs::read_to_string(directory.join(name)).unwrap();
    fs::write(directory.join("index"), "").unwrap();
    let mut trusted = String::new();
    let mut sent = String::new();
    let mut level = 0;
    for (index, text) in descriptions.iter().enumerate() {
        let description = Description::parse(text);
        let is_server = index + 1 == descriptions.len();
        level += usize::from(!description.is_twin);
        issue(directory, level, &description, is_server);
        if description.is_trusted.unwrap_or(level == 1) {
            trusted.push_str(&read(format!("{level}.pem")));
        }
        if description.is_sent.unwrap_or(level > 1 || is_server) {
            sent.insert_str(0, &read(format!("{level}.pem")));
        }
    }
    let files = Files { server: directory.join("server.pem"), trusted: directory.join("trusted.pem") };
    fs::write(&files.server, read(format!("{level}.key")) + &sent).unwrap();
    fs::write(&files.trusted, trusted).unwrap();
    files
}

/// Writes `LEVEL.key` and `LEVEL.pem`. The root is level 1.
fn issue(directory: &Path, level: usize, description: &Description<'_>, is_server: bool) {
    let configuration = format!("{CONFIGURATION}[extensions]\n{}\n", description.extensions(is_server));
    fs::write(directory.join("configuration"), configuration).unwrap();
    if !description.is_twin {
        let key = description.key.unwrap_or("ec -pkeyopt ec_paramgen_curve:P-256");
        let name = if is_server { "localhost".to_owned() } else { format!("ca{level}") };
        openssl(directory, &format!("req -new -nodes -newkey {key} -keyout {level}.key -subj /CN={name} -out {level}.csr"));
    }
    let common = format!("-in {level}.csr -out {level}.pem -days 30 -extfile configuration -extensions extensions");
    let above = level - 1;
    let command = match (description.serial, level) {
        (Some(serial), _) => format!("x509 -req {common} -CA {above}.pem -CAkey {above}.key -set_serial {serial}"),
        (None, 1) => format!("ca -batch -notext -config configuration -md sha256 {common} -selfsign -keyfile 1.key"),
        (None, _) => format!("ca -batch -notext -config configuration -md sha256 {common} -cert {above}.pem -keyfile {above}.key"),
    };
    openssl(directory, &format!("{command} {}", description.signed));
}

pub fn openssl(directory: &Path, arguments: &str) {
    let output = Command::new("openssl").args(arguments.split_whitespace()).current_dir(directory).output().unwrap();
    assert!(output.status.success(), "openssl {arguments}: {}", String::from_utf8_lossy(&output.stderr));
}
