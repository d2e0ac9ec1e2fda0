//! The parts of a certificate that decide who issued it and what for, and the little of DER that they and keys are written in.

use tokio_rustls::rustls::pki_types::{CertificateDer, SignatureVerificationAlgorithm};

pub(super) struct Element<'der> {
    pub(super) tag: u8,
    /// With its tag and length.
    pub(super) whole: &'der [u8],
    pub(super) content: &'der [u8],
}

pub(super) const INTEGER: u8 = 0x02;
pub(super) const BIT_STRING: u8 = 0x03;
pub(super) const OCTET_STRING: u8 = 0x04;
pub(super) const SEQUENCE: u8 = 0x30;
/// `[0]`, constructed.
pub(super) const VERSION: u8 = 0xa0;
/// `[3]`, constructed.
pub(super) const EXTENSIONS: u8 = 0xa3;

/// The elements that follow each other in some bytes. It ends where the bytes end, or are no DER.
pub(super) struct Elements<'der>(pub(super) &'der [u8]);

impl<'der> Iterator for Elements<'der> {
    type Item = Element<'der>;

    fn next(&mut self) -> Option<Element<'der>> {
        let (&[tag, first], _) = self.0.split_first_chunk::<2>()?;
        let (header, length) = match usize::from(first) {
            short @ 0..=0x7f => (2, short),
            // Nothing that is read here has more than 4 GiB.
            long @ 0x81..=0x84 => {
                let bytes = self.0.get(2..2 + (long & 0x7f))?;
                (2 + bytes.len(), bytes.iter().fold(0, |length, &byte| (length << 8) | usize::from(byte)))
            }
            _ => return None,
        };
        let whole = self.0.get(..header.checked_add(length)?)?;
        self.0 = &self.0[whole.len()..];
        Some(Element { tag, whole, content: &whole[header..] })
    }
}

impl<'der> Elements<'der> {
    /// The content of the next element, if it has this tag.
    pub(super) fn content(&mut self, tag: u8) -> Option<&'der [u8]> {
        self.next().filter(|element| element.tag == tag).map(|element| element.content)
    }

    /// The bytes of the next element, if it is a bit string without unused bits.
    fn bits(&mut self) -> Option<&'der [u8]> {
        self.content(BIT_STRING)?.strip_prefix(&[0])
    }
}

/// Object identifiers with their tag and length.
const BASIC_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 0x13];
const NAME_CONSTRAINTS: &[u8] = &[6, 3, 0x55, 0x1d, 0x1e];
const EXTENDED_KEY_USAGE: &[u8] = &[6, 3, 0x55, 0x1d, 0x25];
const ANY_PURPOSE: &[u8] = &[6, 4, 0x55, 0x1d, 0x25, 0];
const SERVER_AUTHENTICATION: &[u8] = &[6, 8, 0x2b, 6, 1, 5, 5, 7, 3, 1];
const TRUE: &[u8] = &[1, 1, 0xff];

/// A certificate, read as far as that is needed.
pub(super) struct Certificate<'der> {
    /// What its issuer signed.
    signed: &'der [u8],
    signature_algorithm: &'der [u8],
    signature: &'der [u8],
    issuer: &'der [u8],
    subject: &'der [u8],
    /// Its public key with the algorithm.
    pub(super) key: &'der [u8],
    extensions: &'der [u8],
}

impl<'der> Certificate<'der> {
    /// `None` for what is no certificate.
    pub(super) fn read(der: &'der CertificateDer<'_>) -> Option<Self> {
        let mut certificate = Elements(Elements(der).content(SEQUENCE)?);
        let signed = certificate.next()?;
        let signature_algorithm = certificate.content(SEQUENCE)?;
        let signature = certificate.bits()?;
        let mut fields = Elements(signed.content);
        // The first version is not named.
        if fields.next()?.tag == VERSION {
            fields.content(INTEGER)?;
        }
        fields.content(SEQUENCE)?;
        let issuer = fields.content(SEQUENCE)?;
        fields.content(SEQUENCE)?;
        let subject = fields.content(SEQUENCE)?;
        let key = fields.next()?.whole;
        let extensions = fields.find(|field| field.tag == EXTENSIONS).and_then(|field| Elements(field.content).content(SEQUENCE));
        let extensions = extensions.unwrap_or_default();
        Some(Self { signed: signed.whole, signature_algorithm, signature, issuer, subject, key, extensions })
    }

    fn extension(&self, id: &[u8]) -> Option<&'der [u8]> {
        let extension = Elements(self.extensions).find(|extension| extension.content.starts_with(id))?;
        let value = Elements(extension.content).find(|field| field.tag == OCTET_STRING)?;
        Elements(value.content).content(SEQUENCE)
    }

    /// Whether a server may use it: it names that purpose, any, or none.
    pub(super) fn may_serve(&self) -> bool {
        let names = |purposes| Elements(purposes).any(|purpose| [ANY_PURPOSE, SERVER_AUTHENTICATION].contains(&purpose.whole));
        self.extension(EXTENDED_KEY_USAGE).is_none_or(names)
    }

    /// Whether it is that of a CA which may issue certificates for every name.
    pub(super) fn may_issue(&self) -> bool {
        let is_authority = self.extension(BASIC_CONSTRAINTS).is_some_and(|constraints| constraints.starts_with(TRUE));
        is_authority && self.extension(NAME_CONSTRAINTS).is_none()
    }

    /// Whether another certificate's key signed it.
    pub(super) fn is_signed_by(&self, issuer: &Certificate<'_>, algorithms: &[&dyn SignatureVerificationAlgorithm]) -> bool {
        let key = || {
            let mut key = Elements(Elements(issuer.key).content(SEQUENCE)?);
            Some((key.content(SEQUENCE)?, key.bits()?))
        };
        let Some((key_algorithm, key)) = key().filter(|_| self.issuer == issuer.subject) else { return false };
        algorithms.iter().any(|algorithm| {
            *algorithm.public_key_alg_id() == *key_algorithm
                && *algorithm.signature_alg_id() == *self.signature_algorithm
                && algorithm.verify_signature(key, self.signed, self.signature).is_ok()
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn elements_end_where_the_bytes_do() {
        let tags = |der: &[u8]| Elements(der).map(|element| (element.tag, element.content.len())).collect::<Vec<_>>();
        assert_eq!(tags(&[2, 1, 7, 4, 0]), [(2, 1), (4, 0)]);
        let long = [&[0x30, 0x82, 1, 0][..], &[0; 256]].concat();
        assert_eq!(tags(&long), [(0x30, 256)]);
        for cut_off in [&[][..], &[2], &[2, 1], &[2, 0x80, 0, 0], &[2, 0x82, 1], &[2, 0x84, 255, 255, 255, 255]] {
            assert!(tags(cut_off).is_empty(), "{cut_off:?}");
        }
    }
}
