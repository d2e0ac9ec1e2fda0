//! Downloads as this machine is set up for them: through its proxy, and with the CAs that it trusts.

use std::net::IpAddr;
use std::path::Path;
use std::time::Duration;

use tokio_rustls::rustls::{self, CertificateError};
use ureq::http::Uri;
use ureq::tls::{Certificate, RootCerts, TlsConfig};
use ureq::{Agent, Body, Proxy};

use super::error::FetchError;
use super::proxy::ProxySettings;

/// Longest time for a download.
pub(super) const DOWNLOAD_TIMEOUT: Duration = Duration::from_secs(300);
/// Longest times to connect, and until a connected host responds.
const DIRECT_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(5));
/// The same through a proxy, which may scan a whole file before it responds.
const PROXY_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(10), Duration::from_secs(60));
/// Where Go and OpenSSL look for CAs unless `SSL_CERT_DIR` is set, also when `SSL_CERT_FILE` is.
const SYSTEM_CERTIFICATES: &str = "/etc/ssl/certs";

/// A server with release archives.
pub(super) struct Server {
    agent: Agent,
    /// The proxy in front of it, without credentials.
    proxy: Option<String>,
    /// Why a file of CAs was not read.
    unread_roots: Option<String>,
}

impl Server {
    /// Nothing is sent yet.
    pub(super) fn at(base_url: &str) -> Result<Self, FetchError> {
        let url: Uri = base_url.parse().map_err(|_| FetchError::NotUrl)?;
        let is_encrypted = url.scheme_str() == Some("https");
        if !is_encrypted && !is_on_this_machine(&url) {
            return Err(FetchError::Unencrypted);
        }
        let proxy = ProxySettings::of_process().map(|settings| settings.proxy_for(&url)).transpose()?.flatten();
        let used_proxy = proxy.as_ref().filter(|proxy| !proxy.is_no_proxy(&url)).map(address_of);
        let (connect_timeout, response_timeout) = if used_proxy.is_some() { PROXY_TIMEOUTS } else { DIRECT_TIMEOUTS };
        let (roots, unread_roots) = roots();
        let config = Agent::config_builder()
            .proxy(proxy)
            .tls_config(TlsConfig::builder().root_certs(roots).build())
            // A redirection must not drop the encryption.
            .https_only(is_encrypted)
            .timeout_resolve(Some(connect_timeout))
            .timeout_connect(Some(connect_timeout))
            .timeout_recv_response(Some(response_timeout))
            .timeout_global(Some(DOWNLOAD_TIMEOUT));
        Ok(Self { agent: config.build().into(), proxy: used_proxy, unread_roots })
    }

    pub(super) fn get(&self, url: &str) -> Result<Body, FetchError> {
        self.agent.get(url).call().map(ureq::http::Response::into_body).map_err(|error| self.classify(error))
    }

    fn classify(&self, error: ureq::Error) -> FetchError {
        match (certificate_error(&error), &self.proxy) {
            (Some(CertificateError::UnknownIssuer | CertificateError::BadSignature), _) => {
                FetchError::UntrustedCertificate { unread_roots: self.unread_roots.clone() }
            }
            (Some(other), _) => FetchError::RejectedCertificate(other.clone()),
            (None, _) if matches!(error, ureq::Error::StatusCode(404)) => FetchError::NoVersion,
            (None, Some(proxy)) => FetchError::HttpThroughProxy { proxy: proxy.clone(), error },
            (None, None) => FetchError::Http(error),
        }
    }
}

fn address_of(proxy: &Proxy) -> String {
    format!("{}:{}", proxy.host(), proxy.port())
}

fn certificate_error(error: &ureq::Error) -> Option<&CertificateError> {
    let tls = match error {
        ureq::Error::Rustls(error) => error,
        ureq::Error::Io(error) => error.get_ref()?.downcast_ref()?,
        _ => return None,
    };
    match tls {
        rustls::Error::InvalidCertificate(rejected) => Some(rejected),
        _ => None,
    }
}

/// The CAs of this machine, or Mozilla's where it has none; and why a file of them was not read.
fn roots() -> (RootCerts, Option<String>) {
    let is_set = |name| std::env::var_os(name).is_some_and(|value| !value.is_empty());
    let mut found = rustls_native_certs::load_native_certs();
    if !is_set("SSL_CERT_DIR") {
        found.certs.extend(rustls_native_certs::load_certs_from_paths(None, Some(Path::new(SYSTEM_CERTIFICATES))).certs);
    }
    let unread = found.errors.first().map(ToString::to_string);
    if found.certs.is_empty() {
        return (RootCerts::WebPki, unread);
    }
    (found.certs.iter().map(|root| Certificate::from_der(root).to_owned()).into(), unread)
}

/// Whether a URL without encryption leads to this machine, where nobody is in between.
fn is_on_this_machine(url: &Uri) -> bool {
    let host = url.host().unwrap_or_default();
    let address = host.trim_matches(['[', ']']).parse::<IpAddr>();
    host == "localhost" || address.is_ok_and(|address| address.is_loopback())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_this_machine_is_asked_without_encryption() {
        for url in ["http://127.0.0.1:80/x", "http://[::1]:1", "http://localhost/x"] {
            assert!(is_on_this_machine(&url.parse().unwrap()), "{url}");
        }
        for url in ["http://example.com", "http://127.0.0.1.example.com", "http://localhost@example.com", "http://127.1:1", "ftp://x"] {
            assert!(Server::at(url).is_err_and(|error| error.to_string().contains("without encryption")), "{url}");
        }
    }
}
