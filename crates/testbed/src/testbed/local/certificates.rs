//! Certificates for a cluster with TLS, made on the spot: a certificate authority, the members' certificate and the clients'.

use std::fs;
use std::io;
use std::net::IpAddr;
use std::path::{Path, PathBuf};

use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa, KeyPair,
    KeyUsagePurpose,
};
use ticketcd_client::etcd::Security;

use crate::net::Side;

/// The names that the members are reached by on this machine.
const NAMES: [&str; 2] = ["localhost", "127.0.0.1"];

/// The files of a cluster's certificates.
pub(super) struct Certificates {
    authority: PathBuf,
    /// What a client needs to be let in.
    pub(super) client: Security,
}

impl Certificates {
    /// The flags of a member that accepts only TLS on one side, and demands a certificate there.
    pub(super) fn flags(&self, side: Side) -> [String; 4] {
        let prefix = if side == Side::Peers { "peer-" } else { "" };
        let (certificate, key) = member_identity(&self.authority);
        [
            format!("--{prefix}cert-file={}", certificate.display()),
            format!("--{prefix}key-file={}", key.display()),
            format!("--{prefix}trusted-ca-file={}", self.authority.display()),
            format!("--{prefix}client-cert-auth=true"),
        ]
    }
}

/// Makes them in a directory, for members that listen on this address.
///
/// # Errors
/// When a file cannot be written, or the machine has no random numbers.
pub(super) fn create(directory: &Path, listen: IpAddr) -> io::Result<Certificates> {
    fs::create_dir_all(directory)?;
    let mut authority = params((DnType::CommonName, "ticketcd CA"), &[])?;
    authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    authority.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate().map_err(io::Error::other)?).map_err(io::Error::other)?;
    let write = |name: &str, text: String| {
        let path = directory.join(name);
        fs::write(&path, text).map(|()| path)
    };
    let issue = |name: &str, names: &[&str], purposes: &[ExtendedKeyUsagePurpose]| -> io::Result<(PathBuf, PathBuf)> {
        // With authentication on, etcd takes a client's common name as its user, and the JSON gateway rejects a client that has one.
        let mut params = params((DnType::OrganizationalUnitName, name), names)?;
        params.extended_key_usages = purposes.to_vec();
        let key = KeyPair::generate().map_err(io::Error::other)?;
        let certificate = params.signed_by(&key, &authority).map_err(io::Error::other)?;
        Ok((write(&format!("{name}.pem"), certificate.pem())?, write(&format!("{name}-key.pem"), key.serialize_pem())?))
    };
    let ca = write("ca.pem", authority.pem())?;
    // A member is also a client: of its peers, and of itself in its JSON gateway.
    let purposes = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    issue("member", &[&NAMES[..], &[&listen.to_string()]].concat(), &purposes)?;
    let (certificate, key) = issue("client", &[], &[ExtendedKeyUsagePurpose::ClientAuth])?;
    let client = Security { ca_certificate: Some(ca.clone()), certificate: Some(certificate), key: Some(key), ..Security::default() };
    Ok(Certificates { authority: ca, client })
}

/// The members' certificate and its key, by the certificate of the authority that issued them.
pub fn member_identity(authority: &Path) -> (PathBuf, PathBuf) {
    (authority.with_file_name("member.pem"), authority.with_file_name("member-key.pem"))
}

fn params((attribute, value): (DnType, &str), names: &[&str]) -> io::Result<CertificateParams> {
    let names: Vec<String> = names.iter().map(|&name| name.to_owned()).collect();
    let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
    // The default subject has a common name.
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(attribute, value);
    Ok(params)
}
