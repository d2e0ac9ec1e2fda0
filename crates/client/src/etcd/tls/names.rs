//! The names in a certificate: which hosts they match, and whether the name constraints of a CA allow them.

use std::net::IpAddr;

use itertools::Itertools as _;
use tokio_rustls::rustls::pki_types::ServerName;
use x509_parser::extensions::{GeneralName, GeneralSubtree, NameConstraints};

/// The subject alternative names of a certificate. As in Go, the common name does not count.
pub(super) struct Names<'a>(pub(super) &'a [GeneralName<'a>]);

impl Names<'_> {
    pub(super) fn include(&self, server: &ServerName<'_>) -> bool {
        self.0.iter().any(|name| match (name, server) {
            (GeneralName::DNSName(pattern), ServerName::DnsName(host)) => matches_host(pattern, host.as_ref()),
            (GeneralName::IPAddress(bytes), ServerName::IpAddress(wanted)) => address(bytes) == Some(IpAddr::from(*wanted).to_canonical()),
            _ => false,
        })
    }

    /// The host names and addresses, for people.
    pub(super) fn hosts(&self) -> Vec<String> {
        self.0.iter().filter(|name| matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_))).map(shown).collect()
    }

    /// The first that the constraints forbid. They apply to every name, not only to the one that is dialled.
    pub(super) fn forbidden_by(&self, constraints: &NameConstraints<'_>) -> Option<String> {
        self.0.iter().find(|name| is_understood(name) && !is_allowed(name, constraints)).map(shown)
    }
}

/// Go ignores the other kinds of names.
pub(super) fn is_understood(name: &GeneralName<'_>) -> bool {
    matches!(name, GeneralName::DNSName(_) | GeneralName::IPAddress(_) | GeneralName::RFC822Name(_) | GeneralName::URI(_))
}

/// Whether Go parses a certificate with this name.
pub(super) fn is_well_formed(name: &GeneralName<'_>) -> bool {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) => text.is_ascii(),
        GeneralName::URI(uri) => uri.is_ascii() && !uri.contains(char::is_control) && authority(uri).is_none_or(is_domain),
        GeneralName::IPAddress(bytes) => address(bytes).is_some(),
        // Text that is not even UTF-8.
        GeneralName::Invalid(tag, _) => ![1, 2, 6].contains(&tag.0),
        _ => true,
    }
}

/// Whether Go parses a certificate with these constraints.
pub(super) fn are_well_formed(constraints: &NameConstraints<'_>) -> bool {
    let is_subtree = |domain: &str| domain != "." && is_domain(domain.strip_prefix('.').unwrap_or(domain));
    let is_constraint = |constraint: &GeneralName<'_>| match constraint {
        GeneralName::RFC822Name(text) if text.contains('@') => mailbox(text).is_some(),
        GeneralName::DNSName(domain) | GeneralName::RFC822Name(domain) => is_subtree(domain),
        GeneralName::URI(domain) => is_subtree(domain) && domain.parse::<IpAddr>().is_err(),
        GeneralName::IPAddress(range) => matches!(range.len(), 8 | 32) && is_prefix_mask(&range[range.len() / 2..]),
        other => is_well_formed(other),
    };
    subtrees(constraints).next().is_some() && subtrees(constraints).all(is_constraint)
}

/// What is permitted and what is excluded.
pub(super) fn subtrees<'a>(constraints: &'a NameConstraints<'a>) -> impl Iterator<Item = &'a GeneralName<'a>> {
    bases(constraints.permitted_subtrees.as_deref()).chain(bases(constraints.excluded_subtrees.as_deref()))
}

fn bases<'a>(subtrees: Option<&'a [GeneralSubtree<'a>]>) -> impl Iterator<Item = &'a GeneralName<'a>> {
    subtrees.into_iter().flatten().map(|subtree| &subtree.base)
}

fn is_allowed(name: &GeneralName<'_>, constraints: &NameConstraints<'_>) -> bool {
    let is_comparable = match name {
        GeneralName::DNSName(domain) => is_domain(domain),
        GeneralName::RFC822Name(text) => mailbox(text).is_some(),
        GeneralName::URI(uri) => host_of_uri(uri).is_some(),
        _ => true,
    };
    let permitted = bases(constraints.permitted_subtrees.as_deref()).filter_map(|subtree| is_within(name, subtree)).collect_vec();
    let excludes = |subtree| is_within(name, subtree) == Some(true) || may_stand_for(name, subtree);
    is_comparable && (permitted.is_empty() || permitted.contains(&true)) && !bases(constraints.excluded_subtrees.as_deref()).any(excludes)
}

/// `None` for a subtree of another kind of names.
fn is_within(name: &GeneralName<'_>, subtree: &GeneralName<'_>) -> Option<bool> {
    Some(match (name, subtree) {
        (GeneralName::DNSName(domain), GeneralName::DNSName(parent)) => is_subdomain(domain, parent),
        (GeneralName::URI(uri), GeneralName::URI(parent)) => is_subdomain(host_of_uri(uri)?, parent),
        (GeneralName::RFC822Name(text), GeneralName::RFC822Name(constraint)) => {
            let (user, domain) = mailbox(text)?;
            let is_same = |(only_user, only_domain)| user == only_user && domain.eq_ignore_ascii_case(only_domain);
            mailbox(constraint).map_or_else(|| is_subdomain(domain, constraint), is_same)
        }
        (GeneralName::IPAddress(bytes), GeneralName::IPAddress(range)) => {
            let (network, mask) = range.split_at(range.len() / 2);
            bytes.len() == network.len() && itertools::izip!(*bytes, network, mask).all(|(own, network, mask)| own & mask == network & mask)
        }
        _ => return None,
    })
}

/// `*.example.com` is not within `a.example.com`, but a CA that excludes the latter must not issue it.
fn may_stand_for(name: &GeneralName<'_>, subtree: &GeneralName<'_>) -> bool {
    let (GeneralName::DNSName(pattern), GeneralName::DNSName(host)) = (name, subtree) else { return false };
    pattern.starts_with('*') && parent(pattern).zip(parent(host)).is_some_and(|(left, right)| left.eq_ignore_ascii_case(right))
}

fn parent(domain: &str) -> Option<&str> {
    domain.split_once('.').map(|(_, parent)| parent)
}

/// A parent that begins with a dot requires a further label; an empty one is the parent of all.
fn is_subdomain(domain: &str, parent: &str) -> bool {
    let domain = domain.to_ascii_lowercase();
    let Some(rest) = domain.strip_suffix(&parent.to_ascii_lowercase()) else { return false };
    parent.is_empty() || parent.starts_with('.') || rest.is_empty() || rest.ends_with('.')
}

/// A wildcard is the whole first label, and stands for one label.
fn matches_host(pattern: &str, host: &str) -> bool {
    let relative = host.strip_suffix('.').unwrap_or(host);
    match pattern.strip_prefix("*.") {
        Some(domain) => parent(relative).is_some_and(|parent| parent.eq_ignore_ascii_case(domain)),
        None => pattern.eq_ignore_ascii_case(relative) || pattern.eq_ignore_ascii_case(host),
    }
}

fn is_domain(text: &str) -> bool {
    text.is_empty() || text.split('.').all(|label| !label.is_empty() && label.bytes().all(|byte| byte.is_ascii_graphic()))
}

/// User and domain.
fn mailbox(text: &str) -> Option<(&str, &str)> {
    text.rsplit_once('@').filter(|(user, domain)| !user.is_empty() && is_domain(user) && is_domain(domain))
}

/// Host and port.
fn authority(uri: &str) -> Option<&str> {
    let (_, rest) = uri.split_once(':')?;
    rest.strip_prefix("//")?.split(['/', '?', '#']).next()?.rsplit('@').next()
}

/// `None` where it is an address, or missing.
fn host_of_uri(uri: &str) -> Option<&str> {
    let host = authority(uri)?.split(':').next()?;
    (!host.is_empty() && !host.starts_with('[') && host.parse::<IpAddr>().is_err() && is_domain(host)).then_some(host)
}

fn address(bytes: &[u8]) -> Option<IpAddr> {
    let version_4 = <[u8; 4]>::try_from(bytes).map(IpAddr::from);
    Some(version_4.or_else(|_| <[u8; 16]>::try_from(bytes).map(IpAddr::from)).ok()?.to_canonical())
}

/// Ones, and then only zeros.
fn is_prefix_mask(mask: &[u8]) -> bool {
    mask.iter().flat_map(|byte| (0..8).rev().map(move |bit| byte >> bit & 1 == 0)).is_sorted()
}

fn shown(name: &GeneralName<'_>) -> String {
    match name {
        GeneralName::DNSName(text) | GeneralName::RFC822Name(text) | GeneralName::URI(text) => (*text).to_owned(),
        GeneralName::IPAddress(bytes) => address(bytes).map(|address| address.to_string()).unwrap_or_default(),
        other => other.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// An etcd that was built with Go 1.26 or earlier serves such a certificate. Go 1.27 cannot load it, so the test against `etcdctl`
    /// cannot have this case.
    #[test]
    fn an_ipv4_address_may_be_written_as_ipv6() {
        let address = std::net::Ipv4Addr::LOCALHOST.to_ipv6_mapped().octets();
        let names = [GeneralName::IPAddress(&address)];
        let includes = |host: &str| Names(&names).include(&ServerName::try_from(host).unwrap());
        assert_eq!(["127.0.0.1", "127.0.0.2"].map(includes), [true, false]);
    }

    /// `etcdctl` takes the name from the endpoint, so the test against it can use no host but `localhost`.
    #[test]
    fn a_wildcard_stands_for_one_whole_label() {
        for host in ["m1.etcd.example", "M1.Etcd.Example", "m1.etcd.example."] {
            assert!(matches_host("*.etcd.example", host) && matches_host("m1.etcd.example", host), "{host}");
        }
        for pattern in ["*", "*.example", "m*.etcd.example", "m1.*.example", "*.m1.etcd.example", "*.etcd.example.", "etcd.example", ""] {
            assert!(!matches_host(pattern, "m1.etcd.example"), "{pattern}");
        }
    }
}
