//! An authority, and files in memory.

use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::{Encode as _, pem};
use pkcs8::pkcs5::{EncryptionScheme, pbes2};
use pkcs8::{EncryptedPrivateKeyInfo, LineEnding};
use rcgen::{
    BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, PublicKeyData,
    SigningKey,
};
use std::collections::BTreeMap;
use std::io::{Error, ErrorKind};
use std::ops::RangeInclusive;
use std::str::FromStr;
use std::time::Duration;
use tessera_tls::Files;
use x509_cert::certificate::{CertificateInner, Rfc5280, TbsCertificateInner, Version};
use x509_cert::der::asn1::{BitString, UtcTime};
use x509_cert::der::{Decode, Encode};
use x509_cert::name::Name;
use x509_cert::serial_number::SerialNumber;
use x509_cert::spki::{AlgorithmIdentifierOwned, SubjectPublicKeyInfoOwned};
use x509_cert::time::{Time, Validity};

/// Files by their paths.
#[derive(Default, Debug)]
pub(crate) struct InMemory(BTreeMap<String, Vec<u8>>);

impl InMemory {
    pub(crate) fn insert(&mut self, path: &str, text: impl Into<Vec<u8>>) {
        self.0.insert(path.to_owned(), text.into());
    }

    pub(crate) fn remove(&mut self, path: &str) -> Option<Vec<u8>> {
        self.0.remove(path)
    }

    pub(crate) fn extend(&mut self, other: InMemory) {
        self.0.extend(other.0);
    }
}

impl Files for InMemory {
    fn read(&self, path: &str) -> std::io::Result<Vec<u8>> {
        self.0.get(path).cloned().ok_or_else(|| Error::from(ErrorKind::NotFound))
    }

    fn list(&self, directory: &str) -> std::io::Result<Vec<String>> {
        let is_in = |path: &&String| path.starts_with(&format!("{directory}/"));
        Ok(self.0.keys().filter(is_in).cloned().collect())
    }
}

/// An authority.
pub(crate) struct Authority(CertifiedIssuer<'static, KeyPair>);

impl Authority {
    /// A new one, with its certificate in `ca.crt`.
    pub(crate) fn new() -> (Authority, InMemory) {
        Authority::with(|_| {})
    }

    /// The same with a change to its certificate. Its key is in `ca.key`.
    pub(crate) fn with(change: impl FnOnce(&mut CertificateParams)) -> (Authority, InMemory) {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name = rcgen::DistinguishedName::new();
        params.distinguished_name.push(DnType::CommonName, "the authority");
        change(&mut params);
        let key = KeyPair::generate().expect("a key");
        let authority = CertifiedIssuer::self_signed(params, key).expect("a certificate");
        let mut files = InMemory::default();
        files.insert("ca.crt", authority.pem());
        files.insert("ca.key", authority.key().serialize_pem());
        (Authority(authority), files)
    }

    /// Makes `name.crt` and `name.key`.
    pub(crate) fn sign(&self, name: &str, files: &mut InMemory) {
        let mut params = CertificateParams::default();
        params.distinguished_name.push(DnType::CommonName, name);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.0).expect("a certificate");
        files.insert(&format!("{name}.crt"), certificate.pem());
        files.insert(&format!("{name}.key"), key.serialize_pem());
    }

    /// The same without extensions, as `openssl x509 -req` makes them: a certificate of version 1.
    /// It holds between these times, in seconds since 1970.
    pub(crate) fn sign_by_hand(
        &self,
        name: &str,
        validity: RangeInclusive<u64>,
        files: &mut InMemory,
    ) {
        let key = KeyPair::generate().expect("a key");
        // ECDSA with SHA-384 (RFC 5758, section 3.2), by which the authority's key signs.
        let oid = "1.2.840.10045.4.3.3".parse().expect("an identifier");
        let algorithm = AlgorithmIdentifierOwned { oid, parameters: None };
        let time = |seconds: u64| {
            // The last second that this form can say is in 2049.
            let seconds = Duration::from_secs(seconds.min(2_524_607_999));
            Time::UtcTime(UtcTime::from_unix_duration(seconds).expect("before 2050"))
        };
        let own = CertificateInner::<Rfc5280>::from_der(self.0.der()).expect("a certificate");
        let tbs = TbsCertificateInner {
            version: Version::V1,
            serial_number: SerialNumber::from(7u8),
            signature: algorithm.clone(),
            issuer: own.tbs_certificate.subject,
            validity: Validity {
                not_before: time(*validity.start()),
                not_after: time(*validity.end()),
            },
            subject: Name::from_str(&format!("CN={name}")).expect("a name"),
            subject_public_key_info: SubjectPublicKeyInfoOwned::from_der(
                &key.subject_public_key_info(),
            )
            .expect("a key"),
            issuer_unique_id: None,
            subject_unique_id: None,
            extensions: None,
        };
        let signature = self.0.key().sign(&tbs.to_der().expect("it has a form")).expect("signed");
        let certificate = CertificateInner::<Rfc5280> {
            tbs_certificate: tbs,
            signature_algorithm: algorithm,
            signature: BitString::from_bytes(&signature).expect("whole bytes"),
        };
        let bytes = certificate.to_der().expect("it has a form");
        let text = pem::encode_string("CERTIFICATE", LineEnding::LF, &bytes);
        files.insert(&format!("{name}.crt"), text.expect("it has a form"));
        files.insert(&format!("{name}.key"), key.serialize_pem());
    }

    /// Writes `ca.crt` anew as a certificate of version 1 that names this issuer.
    pub(crate) fn make_version_1(&self, issuer: &str, files: &mut InMemory) {
        let mut own = CertificateInner::<Rfc5280>::from_der(self.0.der()).expect("a certificate");
        let tbs = &mut own.tbs_certificate;
        (tbs.version, tbs.extensions) = (Version::V1, None);
        tbs.issuer = Name::from_str(issuer).expect("a name");
        let signature = self.0.key().sign(&tbs.to_der().expect("it has a form")).expect("signed");
        own.signature = BitString::from_bytes(&signature).expect("whole bytes");
        let bytes = own.to_der().expect("it has a form");
        let text = pem::encode_string("CERTIFICATE", LineEnding::LF, &bytes);
        files.insert("ca.crt", text.expect("it has a form"));
    }

    /// Encrypts `name.key` as `openssl pkcs8 -topk8` does.
    pub(crate) fn lock(&self, name: &str, password: &str, files: &mut InMemory) {
        let path = format!("{name}.key");
        let text = String::from_utf8(files.remove(&path).expect("it is there")).expect("text");
        let key = KeyPair::from_pem(&text).expect("a key").serialize_der();
        let scheme = pbes2::Parameters::generate_pbkdf2_sha256_aes256cbc(2048, &[5; 8], [6; 16]);
        let scheme = EncryptionScheme::from(scheme.expect("good numbers"));
        let data = scheme.encrypt(password, &key).expect("encrypted");
        let encrypted_data = OctetStringRef::new(&data).expect("it is short");
        let locked = EncryptedPrivateKeyInfo { encryption_algorithm: scheme, encrypted_data };
        let bytes = locked.to_der().expect("it has a form");
        let text = pem::encode_string("ENCRYPTED PRIVATE KEY", LineEnding::LF, &bytes);
        files.insert(&path, text.expect("it has a form"));
    }
}
