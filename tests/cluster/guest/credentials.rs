//! The certificates and users of a cluster with TLS and authentication.

use std::fs;
use std::path::{Path, PathBuf};

use etcd_client::{Client, Permission};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DistinguishedName, DnType, IsCa, KeyPair};
use ticketcd_client::etcd::Security;

use crate::certificates::server_flags;

pub const PASSWORD: &str = "password";
pub const ROOT: &str = "root";
pub const RESTRICTED_USER: &str = "guest";

/// Each file but the CA's contains a certificate and its key.
pub struct Certificates {
    pub ca: PathBuf,
    /// It has no common name, so it gives ticketcd no rights beyond those of its user.
    pub guest: PathBuf,
    /// etcd takes its common name for the user `root`. Unlike a token, that works on a learner and survives every restart.
    owner: PathBuf,
    server: PathBuf,
}

impl Certificates {
    pub fn issue(directory: &Path) -> Self {
        let named = |kind: DnType, name: &str| {
            let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).unwrap();
            params.distinguished_name = DistinguishedName::new();
            params.distinguished_name.push(kind, name);
            params
        };
        let mut params = named(DnType::CommonName, "authority");
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap();
        let ca = directory.join("ca.pem");
        fs::write(&ca, authority.pem()).unwrap();

        let issue = |kind: DnType, name: &str| {
            let key = KeyPair::generate().unwrap();
            let certificate = named(kind, name).signed_by(&key, &authority).unwrap();
            let file = directory.join(format!("{name}.pem"));
            fs::write(&file, certificate.pem() + &key.serialize_pem()).unwrap();
            file
        };
        Self {
            ca,
            guest: issue(DnType::OrganizationalUnitName, "guest"),
            owner: issue(DnType::CommonName, ROOT),
            server: issue(DnType::OrganizationalUnitName, "server"),
        }
    }

    pub fn member_flags(&self) -> Vec<String> {
        let mut flags = server_flags(&self.server, &self.server);
        flags.push(format!("--trusted-ca-file={}", self.ca.display()));
        flags.push("--client-cert-auth=true".to_owned());
        flags.push("--bcrypt-cost=4".to_owned());
        flags
    }

    pub fn of_owner(&self) -> Security {
        Security {
            ca_certificate: Some(self.ca.clone()),
            certificate: Some(self.owner.clone()),
            key: Some(self.owner.clone()),
            ..Security::default()
        }
    }
}

/// Adds `root` and a user with rights only on the prefix, and turns authentication on.
pub async fn enable_authentication(client: &mut Client, prefix: &str) {
    for name in [ROOT, RESTRICTED_USER] {
        client.role_add(name).await.unwrap();
        client.user_add(name, PASSWORD, None).await.unwrap();
        client.user_grant_role(name, name).await.unwrap();
    }
    client.role_grant_permission(RESTRICTED_USER, Permission::read_write(prefix).with_prefix()).await.unwrap();
    client.auth_enable().await.unwrap();
}
