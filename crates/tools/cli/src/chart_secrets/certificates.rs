//! Signs certificates with a release's CA, which Helm may have generated.

use std::error::Error;
use std::io;
use std::time::{Duration, SystemTime};

use rcgen::{CertificateParams, DistinguishedName, DnType, DnValue, Issuer, KeyIdMethod, KeyPair};
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use x509_cert::der::{Decode as _, Tag, Tagged as _};
use x509_cert::ext::pkix::SubjectKeyIdentifier;

use crate::secret::{YEAR, authority_params, new_key, node_params};

/// As in the chart's `secrets.yaml`.
const CA_LIFETIME: Duration = YEAR.saturating_mul(20);

/// A lifetime begins this long ago, for machines whose clocks are behind.
const BACKDATED: Duration = Duration::from_mins(5);

/// A certificate and its private key, in PEM.
pub(super) struct Identity {
    pub(super) certificate: String,
    pub(super) key: String,
}

impl Identity {
    pub(super) fn new_ca(name: &str, now: SystemTime) -> io::Result<Identity> {
        let key = new_key()?;
        let signed = authority_params(name, now, CA_LIFETIME)?.self_signed(&key);
        let certificate = signed.map_err(io::Error::other)?.pem();
        Ok(Identity { certificate, key: key.serialize_pem() })
    }

    /// A new key, and a certificate for it that this CA has signed.
    pub(super) fn issue(
        &self,
        hosts: Vec<String>,
        now: SystemTime,
        lifetime: Duration,
    ) -> io::Result<Identity> {
        let unusable = |error| io::Error::other(format!("the CA cannot sign: {error}"));
        let issuer = self.issuer().map_err(unusable)?;
        let mut params = node_params(hosts, now - BACKDATED, lifetime)?;
        // Apple's limit applies to the whole span, so it must not exceed the lifetime.
        params.not_before = params.not_after - lifetime;
        let key = new_key()?;
        let certificate = params.signed_by(&key, &issuer).map_err(io::Error::other)?.pem();
        Ok(Identity { certificate, key: key.serialize_pem() })
    }

    /// Peers find the CA by the bytes of its name and by its key identifier. Helm encodes both
    /// differently from rcgen, so they are copied from the certificate.
    fn issuer(&self) -> Result<Issuer<'static, KeyPair>, Box<dyn Error>> {
        let der = CertificateDer::from_pem_slice(self.certificate.as_bytes())?;
        let certificate = x509_cert::Certificate::from_der(&der)?;
        let ca = certificate.tbs_certificate();
        let mut params = CertificateParams::default();
        params.distinguished_name = DistinguishedName::new();
        for attribute in ca.subject().iter() {
            let text = str::from_utf8(attribute.value.value())?;
            let value = match attribute.value.tag() {
                Tag::PrintableString => DnValue::PrintableString(text.try_into()?),
                Tag::Ia5String => DnValue::Ia5String(text.try_into()?),
                Tag::Utf8String => text.into(),
                other => return Err(format!("its name has a {other}").into()),
            };
            let oid: Vec<u64> = attribute.oid.arcs().map(u64::from).collect();
            params.distinguished_name.push(DnType::from_oid(&oid), value);
        }
        if let Some((_, SubjectKeyIdentifier(id))) = ca.get_extension()? {
            params.key_identifier_method = KeyIdMethod::PreSpecified(id.into_bytes().into());
        }
        Ok(Issuer::new(params, KeyPair::from_pem(&self.key)?))
    }
}
