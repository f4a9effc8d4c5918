//! The certificates of `tls-ca-cert-file` and `tls-ca-cert-dir`, and what each is trusted for.
//!
//! webpki keeps little more of an authority than its name and key. So its validity and its right to
//! sign certificates are checked here.

use crate::Certificate;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};
use std::collections::BTreeMap;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::oid::db::rfc5280::ANY_EXTENDED_KEY_USAGE;
use x509_cert::der::{self, Decode, Reader, SliceReader, TagMode, TagNumber};

/// The most certificates of a chain that is put together or walked here.
pub(crate) const CHAIN_MAX: usize = 6;

/// The configured certificates.
#[derive(Debug, Default)]
pub(crate) struct Authorities {
    /// The certificates, by their bytes.
    entries: BTreeMap<Vec<u8>, Entry>,
    /// The reasons why certificates were left out.
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug)]
struct Entry {
    certificate: Certificate,
    /// `None`: it may not sign other certificates.
    anchor: Option<TrustAnchor<'static>>,
    trust: Trust,
}

/// The purposes of a `TRUSTED CERTIFICATE`, as `openssl x509 -addtrust` and `-addreject` set them.
#[derive(Debug, Default)]
struct Trust {
    /// `None`: all that are not rejected.
    trusted: Option<Vec<ObjectIdentifier>>,
    rejected: Vec<ObjectIdentifier>,
}

impl Trust {
    /// Reads a sequence: the trusted purposes, the rejected ones under tag 0, and other things.
    fn read(bytes: &[u8]) -> der::Result<Trust> {
        if bytes.is_empty() {
            return Ok(Trust::default());
        }
        let mut fields = SliceReader::new(AnyRef::from_der(bytes)?.value())?;
        let trusted = fields.decode()?;
        let rejected = fields.context_specific(TagNumber(0), TagMode::Implicit)?;
        Ok(Trust { trusted, rejected: rejected.unwrap_or_default() })
    }

    fn allows(&self, purpose: ObjectIdentifier) -> bool {
        let has = |list: &Vec<_>| list.contains(&purpose) || list.contains(&ANY_EXTENDED_KEY_USAGE);
        !has(&self.rejected) && self.trusted.as_ref().is_none_or(has)
    }
}

/// Why an authority is of no use as an issuer.
fn obstacle(authority: &Certificate) -> Option<&'static str> {
    if !authority.may_issue() {
        Some("lacks CA:TRUE or keyCertSign")
    } else if authority.has_pss_key() {
        Some("has an RSA-PSS key, which is not supported")
    } else if authority.constrains_directory_names() {
        Some("has name constraints by dirName, which are not supported")
    } else {
        None
    }
}

impl Authorities {
    /// Adds a certificate with OpenSSL's settings of trust, unless it is there already. One odd
    /// certificate must not make a whole bundle useless, so that is only a warning.
    pub(crate) fn add(&mut self, bytes: CertificateDer<'static>, trust: &[u8]) {
        if self.entries.contains_key(bytes.as_ref()) {
            return;
        }
        let (certificate, trust) = match (Certificate::read(&bytes), Trust::read(trust)) {
            (Ok(certificate), Ok(trust)) => (certificate, trust),
            (Err(error), _) | (_, Err(error)) => {
                return self.warnings.push(format!("A CA certificate is ignored: {error}"));
            }
        };
        let mut store = RootCertStore::empty();
        if let Err(error) = store.add(bytes.clone()) {
            return self.warnings.push(format!("A CA certificate is ignored: {error}"));
        }
        if let Some(obstacle) = obstacle(&certificate) {
            let name = certificate.names().common.unwrap_or_default();
            self.warnings.push(format!(
                "The CA certificate '{}' {obstacle}. Certificates that it has signed for others \
                 are refused",
                name.escape_ascii()
            ));
        }
        let anchor = store.roots.pop().filter(|_| certificate.may_issue());
        self.entries.insert(bytes.to_vec(), Entry { certificate, anchor, trust });
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The authorities whose signatures count for this purpose at this time.
    pub(crate) fn issuers(&self, purpose: ObjectIdentifier, now: UnixTime) -> RootCertStore {
        let counts = |one: &&Entry| {
            one.certificate.validity().contains(&now.as_secs()) && one.trust.allows(purpose)
        };
        self.entries.values().filter(counts).filter_map(|one| one.anchor.clone()).collect()
    }

    /// Whether this certificate is configured, and not to be trusted for this purpose.
    pub(crate) fn rejects(&self, bytes: &CertificateDer<'_>, purpose: ObjectIdentifier) -> bool {
        self.entries.get(bytes.as_ref()).is_some_and(|one| !one.trust.allows(purpose))
    }

    /// The configured self-signed certificate that has exactly these bytes.
    pub(crate) fn self_signed(&self, bytes: &CertificateDer<'_>) -> Option<&Certificate> {
        let entry = self.entries.get(bytes.as_ref())?;
        entry.certificate.is_self_issued().then_some(&entry.certificate)
    }

    /// Appends the configured intermediates to a chain, as OpenSSL does. A peer that trusts only
    /// the root needs them.
    pub(crate) fn complete(&self, chain: &mut Vec<CertificateDer<'static>>) {
        while chain.len() < CHAIN_MAX
            && let Some(Ok(last)) = chain.last().map(Certificate::read)
        {
            let issuers = self.entries.iter().filter(|(_, Entry { certificate, .. })| {
                !certificate.is_self_issued() && certificate.is_issuer_of(&last)
            });
            let newest = issuers.max_by_key(|(_, one)| *one.certificate.validity().end());
            let Some((bytes, _)) = newest.filter(|_| !last.is_self_issued()) else { return };
            chain.push(bytes.clone().into());
        }
    }

    pub(crate) fn first_to_expire(&self) -> Option<Certificate> {
        let all = self.entries.values().map(|one| &one.certificate);
        all.min_by_key(|one| *one.validity().end()).cloned()
    }
}
