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

/// The names that the members are reached by on this machine.
const NAMES: [&str; 2] = ["localhost", "127.0.0.1"];

/// Makes them in a directory, for members that listen on this address. Returns the flags of a member that serves clients with TLS only and
/// demands a certificate of them, and what a client needs to be let in.
///
/// # Errors
/// When a file cannot be written, or the machine has no random numbers.
pub(super) fn create(directory: &Path, listen: IpAddr) -> io::Result<(Vec<String>, Security)> {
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
    // A member's JSON gateway is its own client.
    let purposes = [ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    let (certificate, key) = issue("member", &[&NAMES[..], &[&listen.to_string()]].concat(), &purposes)?;
    let flags = vec![
        format!("--cert-file={}", certificate.display()),
        format!("--key-file={}", key.display()),
        format!("--trusted-ca-file={}", ca.display()),
        "--client-cert-auth=true".to_owned(),
    ];
    let (certificate, key) = issue("client", &[], &[ExtendedKeyUsagePurpose::ClientAuth])?;
    Ok((flags, Security { ca_certificate: Some(ca), certificate: Some(certificate), key: Some(key), ..Security::default() }))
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
