//! Where a member is reached, and with what credentials.

use std::fmt;
use std::path::PathBuf;

use super::known_members::KnownMembers;

/// Where clients reach a member.
#[derive(Clone, Debug, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Endpoint {
    /// A Unix socket: a member of our own, past the link proxy.
    Unix(PathBuf),
    /// `http://host:port` or `https://host:port`.
    Url(String),
}

/// A text that names no endpoint.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum EndpointError {
    #[error("there is no endpoint: write host:port")]
    Empty,
    /// The reason includes what to write.
    #[error("cannot read the endpoint {text:?}: {reason}")]
    Unreadable { text: String, reason: &'static str },
}

impl Endpoint {
    /// The endpoints in some texts, each of which may name several, separated by commas. Shells, Compose files and environment files leave
    /// quotes, spaces and a final comma: none of them is part of an endpoint.
    ///
    /// # Errors
    /// When there is none, or one cannot be read.
    pub fn list<T: AsRef<str>>(texts: &[T], with_tls: bool) -> Result<Vec<Self>, EndpointError> {
        let texts = texts.iter().flat_map(|text| text.as_ref().split(',')).filter(|text| !bare(text).is_empty());
        let endpoints: Vec<Self> = texts.map(|text| Self::parse(text, with_tls)).collect::<Result<_, _>>()?;
        if endpoints.is_empty() { Err(EndpointError::Empty) } else { Ok(endpoints) }
    }

    /// An endpoint as `etcdctl` reads it: without a scheme it is plain HTTP, or TLS when there are certificates.
    ///
    /// # Errors
    /// When it is empty, or no URL of a member.
    pub fn parse(text: &str, with_tls: bool) -> Result<Self, EndpointError> {
        let bare = bare(text);
        if bare.is_empty() {
            return Err(EndpointError::Empty);
        }
        let unreadable = |reason| EndpointError::Unreadable { text: text.to_owned(), reason };
        if bare.chars().any(|letter| letter.is_whitespace() || letter.is_control() || "\"'\\<>;|".contains(letter)) {
            return Err(unreadable("separate endpoints with commas only"));
        }
        let lower = bare.to_ascii_lowercase();
        if let Some(scheme) = ["unixs://", "unix://", "unixs:", "unix:"].into_iter().find(|scheme| lower.starts_with(scheme)) {
            return Ok(Self::Unix(bare[scheme.len()..].into()));
        }
        let (scheme, rest) = match lower.split_once("://") {
            Some((scheme @ ("http" | "https"), _)) => (scheme, &bare[scheme.len() + 3..]),
            Some(_) => return Err(unreadable("use host:port, http://, https:// or unix:")),
            None if bare.trim_end_matches('/').contains('/') => return Err(unreadable("use host:port, http:// or https://")),
            None if with_tls => ("https", bare),
            None => ("http", bare),
        };
        // What follows the port names a page, and gRPC has none.
        let authority = rest.split(['/', '?', '#']).next().unwrap_or_default();
        if authority.contains('@') {
            // It may contain a password.
            return Err(EndpointError::Unreadable { text: "…@…".to_owned(), reason: "pass the user with --user, not in the URL" });
        }
        let (host, port) = split_port(authority);
        if host.is_empty() {
            return Err(unreadable("it has no host; write host:port"));
        }
        if host.contains(':') && !host.starts_with('[') {
            return Err(unreadable("write an IPv6 address in brackets: [::1]:2379"));
        }
        if port.is_some_and(|port| !port.parse::<u16>().is_ok_and(|port| port > 0)) {
            return Err(unreadable("its port is not a number from 1 to 65535"));
        }
        Ok(Self::Url(format!("{scheme}://{authority}")))
    }

    /// The scheme, host and port of a URL; `None` for a Unix socket and for what is no URL.
    pub fn parts(&self) -> Option<UrlParts<'_>> {
        let Self::Url(url) = self else { return None };
        let (scheme, rest) = url.split_once("://")?;
        let authority = rest.split('/').next().unwrap_or(rest);
        let (host, port) = split_port(authority);
        let with_tls = scheme == "https";
        let port = port.unwrap_or(if with_tls { "443" } else { "80" }).parse().ok()?;
        Some(UrlParts { with_tls, host: host.trim_start_matches('[').trim_end_matches(']'), port })
    }
}

/// A text without the spaces and quotes around it.
fn bare(text: &str) -> &str {
    text.trim_matches(|letter: char| letter.is_whitespace() || "\"'\u{feff}\u{201c}\u{201d}".contains(letter))
}

/// The host, with the brackets of an IPv6 address, and the port.
fn split_port(authority: &str) -> (&str, Option<&str>) {
    match authority.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (authority, None),
    }
}

/// The parts of an endpoint's URL.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct UrlParts<'url> {
    pub with_tls: bool,
    /// The host, an IPv6 address without its brackets.
    pub host: &'url str,
    pub port: u16,
}

impl fmt::Display for Endpoint {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Unix(path) => write!(formatter, "unix:{}", path.display()),
            Self::Url(url) => formatter.write_str(url),
        }
    }
}

/// Credentials for a cluster we did not start, and what its members are recognised by. Files are PEM.
#[derive(Clone, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub struct Security {
    pub ca_certificate: Option<PathBuf>,
    pub certificate: Option<PathBuf>,
    pub key: Option<PathBuf>,
    /// Whether a member's certificate is accepted whoever issued it, and for whatever name.
    pub skip_verification: bool,
    /// The name that members' certificates are checked against; the host of the endpoint when it is not given.
    pub server_name: Option<String>,
    /// User name and password.
    pub user: Option<(String, String)>,
    /// A key that the user may read, whether it exists or not.
    pub readable: String,
    /// A response from another member than the one that is known at its address counts as no response.
    pub known_members: KnownMembers,
}

impl Security {
    /// Whether an endpoint without a scheme is reached with TLS, as with `etcdctl`: when there is a file that only TLS needs.
    pub fn uses_tls(&self) -> bool {
        self.ca_certificate.is_some() || self.certificate.is_some() || self.key.is_some()
    }
}

/// Without the password.
impl fmt::Debug for Security {
    fn fmt(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.debug_struct("Security").field("ca_certificate", &self.ca_certificate).finish_non_exhaustive()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn endpoints_are_read_as_etcdctl_reads_them() {
        let read = |text, tls| Endpoint::parse(text, tls).unwrap().to_string();
        assert_eq!(read("127.0.0.1:2379", false), "http://127.0.0.1:2379");
        assert_eq!(read("etcd.example:2379", true), "https://etcd.example:2379");
        assert_eq!(read("http://a:1", true), "http://a:1");
        assert_eq!(read("unix:///tmp/s", false), "unix:/tmp/s");
        assert_eq!(read("HTTPS://Etcd.example:2379/", false), "https://Etcd.example:2379");
        assert_eq!(read(" \"http://a:1/\" ", false), "http://a:1");
        assert_eq!(read("[::1]:2379", false), "http://[::1]:2379");
        assert_eq!(read("https://[127.0.0.1]:2379", false), "https://[127.0.0.1]:2379");
        assert_eq!(read("unixs:///tmp/s", false), "unix:/tmp/s");
    }

    #[test]
    fn a_list_may_have_quotes_spaces_and_a_final_comma() {
        let read = |texts: &[&str]| Endpoint::list(texts, false).map(|list| list.iter().map(ToString::to_string).collect::<Vec<_>>());
        let both = vec!["http://a:1".to_owned(), "http://b:2".to_owned()];
        for texts in [&["http://a:1,http://b:2,"][..], &["\"http://a:1", "b:2\"", ""], &[" 'a:1' , HTTP://b:2/ "], &["a:1", "b:2\r\n"]] {
            assert_eq!(read(texts).unwrap(), both, "{texts:?}");
        }
        for texts in [&[""][..], &["\"\""], &[",", " "], &[]] {
            assert_eq!(read(texts), Err(EndpointError::Empty), "{texts:?}");
        }
    }

    #[test]
    fn what_cannot_be_read_is_quoted_with_the_reason() {
        for (text, reason) in [
            ("ftp://a:1", "use host:port"),
            ("http//a:1", "use host:port"),
            ("http://", "no host"),
            (":2379", "no host"),
            ("::1:2379", "in brackets"),
            ("a:70000", "from 1 to 65535"),
            ("http://a:1 http://b:2", "separate endpoints with commas"),
            ("http://a:1;http://b:2", "separate endpoints with commas"),
        ] {
            let error = Endpoint::parse(text, false).unwrap_err().to_string();
            assert!(error.contains(&format!("{text:?}")) && error.contains(reason), "{error}");
        }
        let error = Endpoint::parse("http://root:secret@a:1", false).unwrap_err().to_string();
        assert!(error.contains("--user") && !error.contains("secret"), "{error}");
    }

    #[test]
    fn a_url_has_a_host_and_a_port() {
        let parts = |url: &str| Endpoint::Url(url.to_owned()).parts().map(|parts| (parts.with_tls, parts.host.to_owned(), parts.port));
        assert_eq!(parts("https://etcd.example:2379/"), Some((true, "etcd.example".to_owned(), 2379)));
        assert_eq!(parts("http://[::1]:7"), Some((false, "::1".to_owned(), 7)));
        assert_eq!(parts("https://[::1]"), Some((true, "::1".to_owned(), 443)));
        assert_eq!(parts("http://a:port"), None);
    }
}
