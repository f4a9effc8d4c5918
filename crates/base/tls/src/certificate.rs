//! The contents of a certificate: its subject, its expiry and its key.

use rustls::pki_types::CertificateDer;
use x509_cert::der::asn1::{AnyRef, ObjectIdentifier};
use x509_cert::der::oid::db::{rfc4519, rfc5280, rfc5912};
use x509_cert::der::{Decode, Encode, Error, Reader, SliceReader};
use x509_cert::ext::pkix::name::GeneralName;
use x509_cert::ext::pkix::{
    AuthorityKeyIdentifier, BasicConstraints, ExtendedKeyUsage, KeyUsage, NameConstraints,
    SubjectAltName, SubjectKeyIdentifier,
};
use x509_cert::{Version, certificate::CertificateInner};

/// A certificate that can be read.
#[derive(Clone, Debug)]
pub struct Certificate {
    inner: CertificateInner,
}

/// The names of a certificate's owner by which a user can be found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Names {
    /// The first common name of the subject.
    pub common: Option<Vec<u8>>,
    /// The URIs among the alternative names.
    pub uris: Vec<Vec<u8>>,
}

impl Certificate {
    /// Reads a certificate.
    ///
    /// # Errors
    /// If the bytes are none.
    pub fn read(bytes: &CertificateDer<'_>) -> Result<Certificate, Error> {
        CertificateInner::from_der(bytes).map(|inner| Certificate { inner })
    }

    /// The names of its owner.
    pub fn names(&self) -> Names {
        let tbs = self.inner.tbs_certificate();
        let mut attributes = tbs.subject().iter();
        let common = attributes.find(|attribute| attribute.oid == rfc4519::CN);
        let common = common.map(|attribute| attribute.value.value().to_vec());
        let mut uris = Vec::new();
        let extensions = tbs.extensions().into_iter().flatten();
        for extension in extensions.filter(|one| one.extn_id == rfc5280::ID_CE_SUBJECT_ALT_NAME) {
            let names = SubjectAltName::from_der(extension.extn_value.as_bytes());
            for name in names.map(|names| names.0).unwrap_or_default() {
                if let GeneralName::UniformResourceIdentifier(uri) = name {
                    uris.push(uri.as_bytes().to_vec());
                }
            }
        }
        Names { common, uris }
    }

    /// Its serial number, hexadecimal.
    pub fn serial(&self) -> String {
        let bytes = self.inner.tbs_certificate().serial_number().as_bytes();
        // A number that begins with a high bit has a zero before it.
        let bytes = bytes.strip_prefix(&[0]).filter(|rest| !rest.is_empty()).unwrap_or(bytes);
        bytes.iter().map(|byte| format!("{byte:02X}")).collect()
    }

    /// From when to when it holds, in seconds since 1970.
    pub fn validity(&self) -> std::ops::RangeInclusive<u64> {
        let validity = self.inner.tbs_certificate().validity();
        let seconds = |time: &x509_cert::time::Time| time.to_unix_duration().as_secs();
        seconds(&validity.not_before)..=seconds(&validity.not_after)
    }

    /// Whether it is of version 1, which has no extensions. Certificates made by hand with OpenSSL
    /// before 3.4 are.
    pub(crate) fn is_of_version_1(&self) -> bool {
        self.inner.tbs_certificate().version() == Version::V1
    }

    /// Whether it names its own subject as its issuer.
    pub(crate) fn is_self_issued(&self) -> bool {
        self.inner.tbs_certificate().issuer() == self.inner.tbs_certificate().subject()
    }

    /// Whether its key may sign certificates (RFC 5280, sections 4.2.1.3 and 4.2.1.9). Version 1
    /// cannot say so. There a root may, as in OpenSSL.
    pub(crate) fn may_issue(&self) -> bool {
        if self.is_of_version_1() {
            return self.is_self_issued();
        }
        let tbs = self.inner.tbs_certificate();
        let Ok(usage) = tbs.get_extension::<KeyUsage>() else { return false };
        let signs = usage.map(|(_, usage)| usage.key_cert_sign());
        match tbs.get_extension() {
            Ok(Some((_, BasicConstraints { ca, .. }))) => ca && signs != Some(false),
            // OpenSSL takes a root's key usage in the place of its constraints.
            Ok(None) => self.is_self_issued() && signs == Some(true),
            Err(_) => false,
        }
    }

    /// Whether `other` names it as its issuer. No signature is verified.
    pub(crate) fn is_issuer_of(&self, other: &Certificate) -> bool {
        let (own, other) = (self.inner.tbs_certificate(), other.inner.tbs_certificate());
        let own_key =
            own.get_extension::<SubjectKeyIdentifier>().ok().flatten().map(|(_, key)| key.0);
        let named = other.get_extension::<AuthorityKeyIdentifier>().ok().flatten();
        let named = named.and_then(|(_, key)| key.key_identifier);
        own.subject() == other.issuer()
            && own_key.zip(named).is_none_or(|(own, named)| own == named)
    }

    /// Whether it may stand in a chain above so many other intermediates, and has no constraint
    /// that would need more checks.
    pub(crate) fn is_plain_intermediate(&self, below: usize) -> bool {
        let tbs = self.inner.tbs_certificate();
        let Ok(Some((_, BasicConstraints { path_len_constraint, .. }))) = tbs.get_extension()
        else {
            return false;
        };
        let checked = [
            rfc5280::ID_CE_BASIC_CONSTRAINTS,
            rfc5280::ID_CE_KEY_USAGE,
            rfc5280::ID_CE_EXT_KEY_USAGE,
        ];
        self.may_issue()
            && path_len_constraint.is_none_or(|most| below <= usize::from(most))
            && tbs.extensions().into_iter().flatten().all(|one| {
                one.extn_id != rfc5280::ID_CE_NAME_CONSTRAINTS
                    && (!one.critical || checked.contains(&one.extn_id))
            })
    }

    /// Whether it has `CA:TRUE`.
    pub(crate) fn is_ca(&self) -> bool {
        matches!(
            self.inner.tbs_certificate().get_extension(),
            Ok(Some((_, BasicConstraints { ca: true, .. })))
        )
    }

    /// Whether its key is bound to RSA-PSS, which rustls does not take.
    pub(crate) fn has_pss_key(&self) -> bool {
        self.inner.tbs_certificate().subject_public_key_info().algorithm.oid
            == rfc5912::ID_RSASSA_PSS
    }

    /// Whether it has name constraints by dirName, under which webpki refuses every certificate.
    pub(crate) fn constrains_directory_names(&self) -> bool {
        let Ok(Some((_, all))) = self.inner.tbs_certificate().get_extension::<NameConstraints>()
        else {
            return false;
        };
        let mut subtrees = all.permitted_subtrees.iter().chain(&all.excluded_subtrees).flatten();
        subtrees.any(|subtree| matches!(subtree.base, GeneralName::DirectoryName(_)))
    }

    /// Whether it may be used for a purpose (RFC 5280, section 4.2.1.12).
    pub(crate) fn is_for(&self, purpose: ObjectIdentifier) -> bool {
        let usage = self.inner.tbs_certificate().get_extension::<ExtendedKeyUsage>();
        usage.is_ok_and(|usage| usage.is_none_or(|(_, usage)| usage.0.contains(&purpose)))
    }

    /// The issuer's name, as bytes: the sequence's content.
    pub(crate) fn issuer(&self) -> Result<Vec<u8>, Error> {
        let name = self.inner.tbs_certificate().issuer().to_der()?;
        Ok(AnyRef::from_der(&name)?.value().to_vec())
    }

    /// The algorithm of the authority's signature, as bytes: the sequence's content.
    pub(crate) fn signature_algorithm(&self) -> Result<Vec<u8>, Error> {
        content(self.inner.signature_algorithm())
    }

    /// The authority's signature.
    pub(crate) fn signature(&self) -> &[u8] {
        self.inner.signature().raw_bytes()
    }

    /// The public key with its algorithm, as bytes.
    pub(crate) fn key_info(&self) -> Result<Vec<u8>, Error> {
        self.inner.tbs_certificate().subject_public_key_info().to_der()
    }

    /// The algorithm of the public key, as bytes: the sequence's content.
    pub(crate) fn key_algorithm(&self) -> Result<Vec<u8>, Error> {
        content(&self.inner.tbs_certificate().subject_public_key_info().algorithm)
    }

    /// The public key alone.
    pub(crate) fn key(&self) -> &[u8] {
        self.inner.tbs_certificate().subject_public_key_info().subject_public_key.raw_bytes()
    }
}

/// The bytes of a sequence without its head.
fn content(sequence: &impl Encode) -> Result<Vec<u8>, Error> {
    let bytes = sequence.to_der()?;
    Ok(AnyRef::from_der(&bytes)?.value().to_vec())
}

/// The part of a certificate that its authority has signed.
pub(crate) fn signed_part<'a>(bytes: &'a CertificateDer<'_>) -> Result<&'a [u8], Error> {
    SliceReader::new(AnyRef::from_der(bytes)?.value())?.tlv_bytes()
}
