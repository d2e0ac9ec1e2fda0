//! The chains, from the root to the server's certificate, as `openssl.rs` reads them. An empty description is an ordinary certificate.

use Expected::{Accepted, Rejected, Unsupported};

/// The texts are parts of the message of ticketcd.
#[derive(Clone, Copy, Debug)]
pub enum Expected {
    Accepted,
    Rejected(&'static str),
    /// A documented limit: only `etcdctl` accepts it.
    Unsupported(&'static str),
}

pub type Case = (&'static [&'static str], Expected);

const EXPIRED: &str = "signed -startdate 20200101000000Z -enddate 20240229000000Z";
const EXPIRED_TWIN: &str = "twin; signed -startdate 20200101000000Z -enddate 20240229000000Z";
const FUTURE: &str = "signed -startdate 21000101000000Z -enddate 21010101000000Z";
const FOR_CLIENTS: &str = "extendedKeyUsage=clientAuth";
const NO_CA: &str = "basicConstraints=CA:FALSE";
const LAST_CA: &str = "basicConstraints=critical,CA:TRUE,pathlen:0";
const NOT_SIGNING: &str = "keyUsage=digitalSignature";
const CRITICAL: &str = "1.2.3.4=critical,DER:05:00";
const ELSEWHERE: &str = "nameConstraints=critical,permitted;DNS:example.com";
const LOCAL: &str = "nameConstraints=critical,permitted;DNS:localhost,permitted;IP:127.0.0.0/255.0.0.0";
const REQUIRING: &str = "certificatePolicies=1.2.3; policyConstraints=critical,requireExplicitPolicy:0";
const MAPPING: &str = "certificatePolicies=1.2.3; policyMappings=critical,1.2.3:1.2.4; policyConstraints=requireExplicitPolicy:0";

pub const TRUST: &[Case] = &[
    (&["", ""], Accepted),
    (&["", "", ""], Accepted),
    (&["", "", "", "", "", "", "", "", "", ""], Accepted),
    (&["sent", "", ""], Accepted),
    (&[""], Accepted),
    (&["", "basicConstraints=CA:TRUE"], Accepted),
    (&["untrusted", "trusted", ""], Accepted),
    (&["untrusted", "trusted"], Accepted),
    (&["", "unsent", ""], Rejected("was not issued by the CA in")),
    (&[EXPIRED], Rejected("certificate expired on 2024-02-29")),
    (&["", EXPIRED], Rejected("certificate expired on 2024-02-29")),
    (&["", EXPIRED, ""], Rejected("\"CN=ca2\", which expired on 2024-02-29")),
    (&[EXPIRED, ""], Rejected("\"CN=ca1\", which expired on 2024-02-29 00:00 UTC. Renew the CA's")),
    (&[EXPIRED, "basicConstraints=CA:TRUE"], Rejected("which expired")),
    (&["", FUTURE], Rejected("certificate is not valid before 2100")),
    (&["", FUTURE, ""], Rejected("which is not valid before 2100")),
    (&[FUTURE, ""], Rejected("which is not valid before 2100")),
    (&["signed -startdate 19600101000000Z -enddate 99991231235959Z", ""], Accepted),
    (&[EXPIRED, "twin", ""], Accepted),
    (&["", "", EXPIRED_TWIN, ""], Accepted),
    (&[EXPIRED, "twin; untrusted; sent", ""], Rejected("which expired")),
    (&[EXPIRED, "trusted", ""], Accepted),
];

pub const PURPOSES: &[Case] = &[
    (&["", FOR_CLIENTS], Rejected("certificate is not for servers")),
    (&["", FOR_CLIENTS, ""], Rejected("which is not for servers")),
    (&[FOR_CLIENTS, ""], Rejected("which is not for servers")),
    (&[FOR_CLIENTS], Rejected("certificate is not for servers")),
    (&["", "extendedKeyUsage=msSGC"], Rejected("is not for servers")),
    (&["", "without extendedKeyUsage"], Accepted),
    (&["", "extendedKeyUsage=DER:30:00"], Accepted),
    (&["extendedKeyUsage=anyExtendedKeyUsage", "extendedKeyUsage=critical,anyExtendedKeyUsage"], Accepted),
    (&["", "keyUsage=critical,cRLSign"], Accepted),
    (&["", NO_CA, ""], Rejected("\"CN=ca2\", which is not a CA")),
    (&[NO_CA, ""], Rejected("\"CN=ca1\", which is not a CA")),
    (&["", "without basicConstraints", ""], Rejected("which is not a CA")),
    (&["without basicConstraints", ""], Rejected("which is not a CA")),
    (&["", NOT_SIGNING, ""], Rejected("which may not sign certificates")),
    (&[NOT_SIGNING, ""], Rejected("which may not sign certificates")),
    (&["without keyUsage", "without keyUsage", ""], Accepted),
    (&[LAST_CA, ""], Accepted),
    (&["basicConstraints=CA:TRUE,pathlen:1", LAST_CA, ""], Accepted),
    (&["basicConstraints=CA:TRUE,pathlen:1000", "", ""], Accepted),
    (&[LAST_CA, "", ""], Rejected("path length of 0")),
    (&["", LAST_CA, "", ""], Rejected("path length of 0")),
    (&["basicConstraints=CA:TRUE,pathlen:1", "", "", ""], Rejected("path length of 1")),
];

pub const ENCODINGS: &[Case] = &[
    (&["", CRITICAL], Rejected("certificate has the critical extension 1.2.3.4")),
    (&["", CRITICAL, ""], Rejected("which has the critical extension 1.2.3.4")),
    (&[CRITICAL, ""], Rejected("which has the critical extension 1.2.3.4")),
    (&["", "nsCertType=critical,sslCA", ""], Rejected("critical extension")),
    (&["", "subjectAltName=critical,RID:1.2.3", ""], Rejected("critical extension 2.5.29.17")),
    (&["", "2.25.329800735698586629295641978511506172918=DER:05:00", ""], Rejected("is malformed")),
    (&["", "1.2.3.4=DER:05:00; issuerAltName=DER:05:00"], Accepted),
    (&["", "crlDistributionPoints=critical,URI:http://localhost/crl; authorityInfoAccess=OCSP;URI:http://localhost/"], Accepted),
    (&["", "subjectKeyIdentifier=critical,hash", ""], Rejected("extension 2.5.29.14 is invalid")),
    (&["subjectKeyIdentifier=critical,hash", ""], Rejected("certificate 1 in")),
    (&["", "authorityKeyIdentifier=critical,keyid", ""], Rejected("extension 2.5.29.35 is invalid")),
    (&["", "authorityInfoAccess=critical,OCSP;URI:http://localhost/", ""], Rejected("is invalid")),
    (&["", "extendedKeyUsage=DER:05:00", ""], Rejected("extension 2.5.29.37 is invalid")),
    (&["", "nameConstraints=DER:30:00", ""], Rejected("extension 2.5.29.30 is invalid")),
    (&["", "nameConstraints=excluded;IP:10.0.0.0/255.0.255.0", ""], Rejected("extension 2.5.29.30 is invalid")),
    (&["", "nameConstraints=excluded;DNS:example.com.", ""], Rejected("extension 2.5.29.30 is invalid")),
    (&["", "subjectAltName=DNS:bücher.example", ""], Rejected("extension 2.5.29.17 is invalid")),
    (&["", "subjectAltName=URI:spiffe://a..b/c", ""], Rejected("extension 2.5.29.17 is invalid")),
    (&["", "certificatePolicies=1.2.3,1.2.3", ""], Rejected("extension 2.5.29.32 is invalid")),
    (&["", "extendedKeyUsage=serverAuth,1.2.2147483648", ""], Rejected("extension 2.5.29.37 is invalid")),
    (&["", "extendedKeyUsage=serverAuth,1.3.6.1.4.1.311.21.8.2147483647.2147483647.2147483647.2147483647.2147483647.2147483647"], Accepted),
    (&["", "serial -5", ""], Rejected("serial number is negative")),
    (&["", "serial 0"], Accepted),
    (&["", "serial 0x112233445566778899aabbccddeeff00112233445566778899"], Accepted),
];

pub const ALGORITHMS: &[Case] = &[
    (&["", "signed -md sha1"], Rejected("certificate is signed with an insecure")),
    (&["", "signed -md sha1", ""], Rejected("\"CN=ca2\", which is signed with an insecure")),
    (&["signed -md sha1", ""], Accepted),
    (&["key rsa:2048", "signed -md sha512"], Accepted),
    (&["key rsa:2048", "signed -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:digest"], Accepted),
    (&["key rsa:2048", "signed -sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen:20"], Rejected("unsupported algorithm")),
    (&["key ec -pkeyopt ec_paramgen_curve:secp256k1", ""], Rejected("which has a key of an unsupported kind")),
    (&["", "key rsa:1024"], Unsupported("certificate has an RSA key of 1024 bits. Use RSA with 2048")),
    (&["key rsa:1024", ""], Unsupported("which has an RSA key of 1024 bits")),
    (&["key ec -pkeyopt ec_paramgen_curve:P-224", ""], Unsupported("which has a key of an unsupported kind")),
];

pub const NAMES: &[Case] = &[
    (&["", "without subjectAltName"], Rejected("is for no host name or address, not for localhost")),
    (&["", "subjectAltName=IP:127.0.0.1,DNS:other"], Rejected("is for 127.0.0.1, other, not for localhost")),
    (&["", "subjectAltName=DNS:*"], Rejected("not for localhost")),
    (&["", "subjectAltName=DNS:localhost."], Rejected("not for localhost")),
    (&["", "subjectAltName=DNS:not a name,DNS:LocalHost,URI:urn:etcd,email:nobody"], Accepted),
    (&[LOCAL, LOCAL, ""], Accepted),
    (&[LOCAL, "basicConstraints=CA:TRUE"], Accepted),
    (&[LOCAL, "subjectAltName=DNS:localhost,DNS:*.m1.LOCALHOST,URI:spiffe://example.com/etcd,email:a@example.com"], Accepted),
    (&[ELSEWHERE, ""], Rejected("\"CN=ca1\", which has name constraints that forbid localhost")),
    (&["", ELSEWHERE, ""], Rejected("\"CN=ca2\", which has name constraints that forbid localhost")),
    (&[LOCAL, "subjectAltName=DNS:localhost,DNS:notlocalhost"], Rejected("forbid notlocalhost")),
    (&[LOCAL, "subjectAltName=DNS:localhost,DNS:a..localhost"], Rejected("forbid a..localhost")),
    (&[LOCAL, "subjectAltName=DNS:localhost,IP:10.0.0.1"], Rejected("forbid 10.0.0.1")),
    (&[LOCAL, "subjectAltName=DNS:localhost,IP:::1"], Rejected("forbid ::1")),
    (&[LOCAL, "subjectAltName=DNS:localhost,URI:urn:etcd"], Rejected("forbid urn:etcd")),
    (&[LOCAL, "subjectAltName=DNS:localhost,email:nobody"], Rejected("forbid nobody")),
    (&[LOCAL, "subjectAltName=DNS:example.com", ""], Rejected("forbid example.com")),
    (&["nameConstraints=permitted;DNS:.localhost", ""], Rejected("forbid localhost")),
    (&["nameConstraints=excluded;DNS:.localhost", ""], Accepted),
    (&["nameConstraints=excluded;IP:127.0.0.0/255.0.0.0", ""], Rejected("forbid 127.0.0.1")),
    (&["nameConstraints=excluded;DNS:a.example.com", "subjectAltName=DNS:localhost,DNS:*.example.com"], Rejected("forbid *.example.com")),
    (&["nameConstraints=permitted;URI:example.com", "subjectAltName=DNS:localhost,URI:spiffe://a.example.com:1/b"], Accepted),
    (&["nameConstraints=permitted;URI:example.com", "subjectAltName=DNS:localhost,URI:spiffe://other/b"], Rejected("forbid spiffe")),
    (&["nameConstraints=permitted;email:a@example.com", "subjectAltName=DNS:localhost,email:a@EXAMPLE.com"], Accepted),
    (&["nameConstraints=permitted;email:a@example.com", "subjectAltName=DNS:localhost,email:b@example.com"], Rejected("forbid b@")),
    (&["nameConstraints=permitted;dirName:directory", ""], Accepted),
    (&["nameConstraints=critical,permitted;dirName:directory", ""], Rejected("critical extension 2.5.29.30")),
];

pub const POLICIES: &[Case] = &[
    (&["", "certificatePolicies=critical,1.2.3", "certificatePolicies=critical,1.2.4"], Accepted),
    (&["", REQUIRING, "certificatePolicies=1.2.3"], Accepted),
    (&["", REQUIRING, "certificatePolicies=anyPolicy"], Accepted),
    (&["", REQUIRING, ""], Rejected("policy constraints")),
    (&["", REQUIRING, "certificatePolicies=1.2.4"], Rejected("policy constraints")),
    (&[REQUIRING, ""], Accepted),
    (&["", "policyConstraints=requireExplicitPolicy:0"], Rejected("policy constraints")),
    (&["", "policyConstraints=requireExplicitPolicy:1"], Accepted),
    (&["", "policyConstraints=requireExplicitPolicy:1", ""], Rejected("policy constraints")),
    (&["", "policyConstraints=requireExplicitPolicy:2", ""], Accepted),
    (&["", "certificatePolicies=1.2.3; inhibitAnyPolicy=0", REQUIRING, "certificatePolicies=anyPolicy"], Rejected("policy constraints")),
    (&["", MAPPING, "certificatePolicies=1.2.4"], Accepted),
    (&["", MAPPING, "certificatePolicies=1.2.3"], Rejected("policy constraints")),
    (
        &["", "certificatePolicies=1.2.3; policyConstraints=inhibitPolicyMapping:0", MAPPING, "certificatePolicies=1.2.4"],
        Rejected("policy constraints"),
    ),
];
