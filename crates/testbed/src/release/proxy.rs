//! The proxy variables, as curl and Go read them.
//!
//! `ureq` would prefer `ALL_PROXY`, send HTTPS to `HTTP_PROXY` and take a domain in `NO_PROXY` for one host, so `hyper_util` matches the
//! hosts.

use hyper_util::client::proxy::matcher::Matcher;
use itertools::Itertools as _;
use ureq::http::Uri;
use ureq::{Proxy, ProxyProtocol};

use super::error::FetchError;

/// The first one that is set counts.
const PROXY_VARIABLES: [&str; 4] = ["https_proxy", "HTTPS_PROXY", "all_proxy", "ALL_PROXY"];
const NO_PROXY_VARIABLES: [&str; 2] = ["no_proxy", "NO_PROXY"];

#[derive(Clone)]
pub(super) struct ProxySettings {
    pub(super) variable: &'static str,
    /// It may contain a password: it is never printed.
    pub(super) url: String,
    pub(super) no_proxy: String,
}

impl ProxySettings {
    pub(super) fn of_process() -> Option<Self> {
        let first_set = |names: &[&'static str]| {
            names.iter().find_map(|name| Some((*name, std::env::var(name).ok().filter(|value| !value.trim().is_empty())?)))
        };
        let (variable, url) = first_set(&PROXY_VARIABLES)?;
        Some(Self { variable, url, no_proxy: first_set(&NO_PROXY_VARIABLES).unwrap_or_default().1 })
    }

    /// The proxy for one request, unless its host is exempt. A request without encryption stays on this machine, and has none.
    pub(super) fn proxy_for(&self, url: &Uri) -> Result<Option<Proxy>, FetchError> {
        if !self.applies_to(url) {
            return Ok(None);
        }
        match Proxy::new(self.url.trim()) {
            Ok(proxy) if matches!(proxy.protocol(), ProxyProtocol::Http | ProxyProtocol::Https) => Ok(Some(proxy)),
            _ => Err(FetchError::UnusableProxy { variable: self.variable }),
        }
    }

    fn applies_to(&self, url: &Uri) -> bool {
        // The matcher lacks two forms that Go has: `*.domain`, and `host:port`.
        let with_port = format!("{}:{}", url.host().unwrap_or_default(), url.port_u16().unwrap_or(443));
        let entries = self.no_proxy.split([',', ' ']).map(|entry| entry.strip_prefix("*.").unwrap_or(entry));
        let exempt = entries.map(|entry| if entry.eq_ignore_ascii_case(&with_port) { "*" } else { entry }).join(",");
        // It would take an unusable URL for no proxy at all, so it gets a placeholder.
        Matcher::builder().https("proxy.invalid").no(exempt).build_lossy().intercept(url).is_some()
    }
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
            ("*", "https://192.0.2.1", true),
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
            let proxy = proxy_for("proxy.example:3128", no_proxy, &source).unwrap();
            assert_eq!(proxy.is_none(), is_exempt, "{source} with {no_proxy:?}");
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
