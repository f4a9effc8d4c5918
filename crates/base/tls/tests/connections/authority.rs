//! An authority, and files in memory.

use pkcs8::der::asn1::OctetStringRef;
use pkcs8::der::pem;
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
use x509_cert::Certificate;
use x509_cert::der::asn1::{Any, BitString, UtcTime};
use x509_cert::der::{Decode, Encode, Tag};
use x509_cert::name::Name;
use x509_cert::time::{Time, Validity};

fn der(value: &impl Encode) -> Vec<u8> {
    value.to_der().expect("it has a form")
}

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
        let time = |seconds: u64| {
            // The last second that this form can say is in 2049.
            let seconds = Duration::from_secs(seconds.min(2_524_607_999));
            Time::UtcTime(UtcTime::from_unix_duration(seconds).expect("before 2050"))
        };
        let validity: Validity = Validity::new(time(*validity.start()), time(*validity.end()));
        let text = self.sign_version_1(
            self.certificate().tbs_certificate().subject(),
            &validity,
            &Name::from_str(&format!("CN={name}")).expect("a name"),
            &key,
        );
        files.insert(&format!("{name}.crt"), text);
        files.insert(&format!("{name}.key"), key.serialize_pem());
    }

    /// Writes `ca.crt` again as a certificate of version 1 that names this issuer.
    pub(crate) fn make_version_1(&self, issuer: &str, files: &mut InMemory) {
        let (own, issuer) = (self.certificate(), Name::from_str(issuer).expect("a name"));
        let tbs = own.tbs_certificate();
        let text = self.sign_version_1(&issuer, tbs.validity(), tbs.subject(), self.0.key());
        files.insert("ca.crt", text);
    }

    fn certificate(&self) -> Certificate {
        Certificate::from_der(self.0.der()).expect("a certificate")
    }

    /// A certificate of version 1 as PEM, which x509-cert does not build (RFC 5280, section 4.1).
    fn sign_version_1(
        &self,
        issuer: &Name,
        validity: &Validity,
        subject: &Name,
        key: &KeyPair,
    ) -> String {
        let sequence = |fields: &[Vec<u8>]| der(&Any::new(Tag::Sequence, fields.concat()).unwrap());
        let algorithm = der(self.certificate().signature_algorithm());
        let tbs = sequence(&[
            der(&7u8),
            algorithm.clone(),
            der(issuer),
            der(validity),
            der(subject),
            key.subject_public_key_info(),
        ]);
        let signature = self.0.key().sign(&tbs).expect("signed");
        let signature = der(&BitString::from_bytes(&signature).expect("whole bytes"));
        let bytes = sequence(&[tbs, algorithm, signature]);
        pem::encode_string("CERTIFICATE", LineEnding::LF, &bytes).expect("it has a form")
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
