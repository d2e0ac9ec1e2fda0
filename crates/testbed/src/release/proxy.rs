//! The proxy variables, as curl and Go read them.
//!
//! The HTTP client's own reading differs: it prefers `ALL_PROXY`, sends HTTPS to `HTTP_PROXY`, and takes a domain in `NO_PROXY` for one host.

use std::net::IpAddr;

use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

use super::error::FetchError;

/// The first one that is set counts.
const PROXY_VARIABLES: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const NO_PROXY_VARIABLES: [&str; 2] = ["no_proxy", "NO_PROXY"];

pub(super) struct ProxySettings {
    variable: &'static str,
    /// It may contain a password: it is never printed.
    url: String,
    no_proxy: String,
}

impl ProxySettings {
    pub(super) fn of_process() -> Option<Self> {
        let first_set = |names: &[&'static str]| {
            names.iter().find_map(|name| Some((*name, std::env::var(name).ok().filter(|value| !value.trim().is_empty())?)))
        };
        let (variable, url) = first_set(&PROXY_VARIABLES)?;
        Some(Self { variable, url, no_proxy: first_set(&NO_PROXY_VARIABLES).unwrap_or_default().1 })
    }

    /// The proxy for a download that begins at `source`, with the hosts that bypass it: a redirection may lead to any of them. None if it is
    /// unusable and `source` does not need it.
    pub(super) fn proxy_for(&self, source: &Uri) -> Result<Option<Proxy>, FetchError> {
        let named = Proxy::new(self.url.trim()).ok().filter(|proxy| matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https));
        let mut builder = match &named {
            Some(named) => Proxy::builder(named.protocol()).host(named.host()).port(named.port()),
            None => Proxy::builder(ProxyProtocol::Http),
        };
        if let Some(user) = named.as_ref().and_then(Proxy::username) {
            builder = builder.username(user).password(named.as_ref().and_then(Proxy::password).unwrap_or_default());
        }
        let proxy = self.exempt_hosts(source).iter().fold(builder, |builder, host| builder.no_proxy(host)).build()?;
        match named {
            Some(_) => Ok(Some(proxy)),
            None if proxy.is_no_proxy(source) => Ok(None),
            None => Err(FetchError::UnusableProxy { variable: self.variable }),
        }
    }

    /// `NO_PROXY` in the client's terms: exact hosts, and suffixes that begin with a dot.
    fn exempt_hosts(&self, source: &Uri) -> Vec<String> {
        let host = source.host().unwrap_or_default();
        let is_encrypted = source.scheme_str() == Some("https");
        let with_port = format!("{host}:{}", source.port_u16().unwrap_or(443));
        // Without encryption nobody may be in between.
        let mut hosts = Vec::from_iter((!is_encrypted).then(|| host.to_owned()));
        for entry in self.no_proxy.split([',', ' ']).filter(|entry| !entry.is_empty()) {
            if entry == "*" {
                return vec![entry.to_owned()];
            }
            if entry.eq_ignore_ascii_case(&with_port) || is_in_network(host, entry) == Some(true) {
                hosts.push(host.to_owned());
            }
            let domain = entry.trim_start_matches('*').trim_matches('.');
            hosts.extend([domain.to_owned(), format!(".{domain}")]);
        }
        hosts
    }
}

/// Whether a host is in a network such as `10.0.0.0/8` or `::1`; `None` unless both are addresses of one family.
fn is_in_network(host: &str, network: &str) -> Option<bool> {
    let (first, length) = network.split_once('/').unwrap_or((network, "128"));
    let common_bits = match (host.trim_matches(['[', ']']).parse().ok()?, first.parse().ok()?) {
        (IpAddr::V4(host), IpAddr::V4(first)) => (host.to_bits() ^ first.to_bits()).leading_zeros(),
        (IpAddr::V6(host), IpAddr::V6(first)) => (host.to_bits() ^ first.to_bits()).leading_zeros(),
        _ => return None,
    };
    Some(common_bits >= length.parse().ok()?)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn proxy_for(url: &str, no_proxy: &str, source: &Uri) -> Result<Option<Proxy>, FetchError> {
        ProxySettings { variable: "ALL_PROXY", url: url.to_owned(), no_proxy: no_proxy.to_owned() }.proxy_for(source)
    }

    #[test]
    fn no_proxy_names_domains_ports_and_networks() {
        for (no_proxy, source, is_exempt) in [
            ("", "https://mirror.corp.example", false),
            ("*", "https://mirror.corp.example", true),
            ("localhost, Corp.example", "https://mirror.corp.example", true),
            (".corp.example", "https://corp.example", true),
            ("*.corp.example", "https://mirror.corp.example", true),
            ("corp.example", "https://notcorp.example", false),
            ("corp.example:8443", "https://corp.example:8443", true),
            ("corp.example:8443", "https://corp.example", false),
            ("192.0.2.0/25", "https://192.0.2.127", true),
            ("192.0.2.0/25", "https://192.0.2.128", false),
            ("192.0.2.1", "https://192.0.2.1", true),
            ("::1", "https://[::1]:8443", true),
            ("", "http://127.0.0.1:8080", true),
        ] {
            let source = source.parse().unwrap();
            let proxy = proxy_for("proxy.example:3128", no_proxy, &source).unwrap().unwrap();
            assert_eq!(proxy.is_no_proxy(&source), is_exempt, "{source} with {no_proxy:?}");
        }
    }

    #[test]
    fn an_unusable_proxy_is_named_without_its_password_where_it_is_needed() {
        let source = "https://mirror.example".parse().unwrap();
        for url in ["socks5://me:secret@proxy.example", "http://me:secret@pro xy"] {
            let error = proxy_for(url, "", &source).unwrap_err().to_string();
            assert!(error.starts_with("ALL_PROXY is not the URL of an HTTP proxy") && !error.contains("secret"), "{error}");
            assert!(proxy_for(url, "mirror.example", &source).unwrap().is_none());
        }
    }
}
