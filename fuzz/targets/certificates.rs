//! The certificate chain of a member: parsing, the search for a trusted chain, and the constraints along it.
//!
//! The parts of an input are the host that is dialled, its certificate, those that it sends along, and last the trusted one. A part that
//! begins with `T` has only the fields that an issuer signs, and is signed here with the Ed25519 key of the seeds. Otherwise every
//! mutation would end at an invalid signature.
#![no_main]

use std::sync::LazyLock;

use libfuzzer_sys::fuzz_target;
use ring::signature::Ed25519KeyPair;
use ticketcd_base::printable::is_always_escaped;
use ticketcd_client::etcd::CertificateFault;
use ticketcd_fuzz::split;
use tokio_rustls::rustls::pki_types::{CertificateDer, ServerName};

const SEPARATOR: &[u8] = b"\n--part ";
const CERTIFICATES_MAX: usize = 8;
/// 2030-01-01, when the seeds are valid.
const NOW: u64 = 1_893_456_000;

const SEQUENCE: u8 = 0x30;
const BIT_STRING: u8 = 0x03;
const ED25519: &[u8] = &[SEQUENCE, 5, 0x06, 3, 0x2b, 0x65, 0x70];

static KEY: LazyLock<Ed25519KeyPair> = LazyLock::new(|| Ed25519KeyPair::from_seed_unchecked(&[1; 32]).expect("a seed of 32 bytes"));

fuzz_target!(|input: &[u8]| {
    let [host, parts @ ..] = &split(input, SEPARATOR)[..] else { return };
    let Ok(name) = ServerName::try_from(*host) else { return };
    let chain: Vec<_> = parts.iter().take(CERTIFICATES_MAX).map(|part| certificate(part)).collect();
    let [server, sent @ .., trusted] = chain.as_slice() else { return };
    match CertificateFault::check_chain(vec![trusted.clone()], server, sent, &name, NOW) {
        Ok(()) => {
            let without_trust = CertificateFault::check_chain(Vec::new(), server, &chain[1..], &name, NOW);
            assert!(without_trust.is_err(), "a chain was accepted although nothing is trusted");
        }
        Err(fault) => assert!(!fault.to_string().chars().any(is_always_escaped), "{fault:?}"),
    }
});

fn certificate(part: &[u8]) -> CertificateDer<'static> {
    let [b'T', fields @ ..] = part else { return part.to_vec().into() };
    let signed = element(SEQUENCE, fields);
    let signature = element(BIT_STRING, &[&[0], KEY.sign(&signed).as_ref()].concat());
    element(SEQUENCE, &[&signed, ED25519, &signature].concat()).into()
}

/// A tag, a length and the content, in DER.
fn element(tag: u8, content: &[u8]) -> Vec<u8> {
    let digits: Vec<u8> = content.len().to_be_bytes().into_iter().skip_while(|digit| *digit == 0).collect();
    let length = if content.len() < 0x80 { vec![content.len() as u8] } else { [vec![0x80 | digits.len() as u8], digits].concat() };
    [&[tag], length.as_slice(), content].concat()
}
