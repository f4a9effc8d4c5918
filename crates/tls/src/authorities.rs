//! The certificates of `tls-ca-cert-file` and `tls-ca-cert-dir`, and what each is trusted for.
//!
//! webpki keeps little more of an authority than its name and key. So its validity and its right to
//! sign certificates are checked here.

use crate::Certificate;
use rustls::RootCertStore;
use rustls::pki_types::{CertificateDer, TrustAnchor, UnixTime};

/// The configured certificates.
#[derive(Debug, Default)]
pub(crate) struct Authorities {
    entries: Vec<Entry>,
    /// The reasons why certificates were left out.
    pub(crate) warnings: Vec<String>,
}

#[derive(Debug)]
struct Entry {
    bytes: CertificateDer<'static>,
    certificate: Certificate,
    /// `None`: it may not sign other certificates.
    anchor: Option<TrustAnchor<'static>>,
}

impl Authorities {
    /// Adds a certificate, unless it is there already.
    ///
    /// # Errors
    /// If the bytes are no certificate.
    pub(crate) fn add(&mut self, bytes: CertificateDer<'static>) -> Result<(), String> {
        if self.entries.iter().any(|one| one.bytes == bytes) {
            return Ok(());
        }
        let mut store = RootCertStore::empty();
        store.add(bytes.clone()).map_err(|error| error.to_string())?;
        match Certificate::read(&bytes) {
            Ok(certificate) => {
                let anchor = store.roots.pop().filter(|_| certificate.may_issue());
                if anchor.is_none() {
                    let name = certificate.names().common.unwrap_or_default();
                    self.warnings.push(format!(
                        "The CA certificate '{}' lacks CA:TRUE or keyCertSign. Certificates that \
                         it has signed for others are refused",
                        name.escape_ascii()
                    ));
                }
                self.entries.push(Entry { bytes, certificate, anchor });
            }
            // One odd certificate must not make a whole bundle useless.
            Err(error) => self.warnings.push(format!("A CA certificate is ignored: {error}")),
        }
        Ok(())
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The authorities whose signatures count at this time.
    pub(crate) fn issuers(&self, now: UnixTime) -> RootCertStore {
        let is_valid = |one: &&Entry| one.certificate.validity().contains(&now.as_secs());
        self.entries.iter().filter(is_valid).filter_map(|one| one.anchor.clone()).collect()
    }

    /// The configured self-signed certificate that has exactly these bytes.
    pub(crate) fn self_signed(&self, bytes: &CertificateDer<'_>) -> Option<&Certificate> {
        let entry = self.entries.iter().find(|one| one.bytes == *bytes)?;
        entry.certificate.is_self_issued().then_some(&entry.certificate)
    }

    pub(crate) fn first_to_expire(&self) -> Option<Certificate> {
        let all = self.entries.iter().map(|one| &one.certificate);
        all.min_by_key(|one| *one.validity().end()).cloned()
    }
}
