//! Whom a server trusts: whoever has a certificate of its authorities, by whatever name.
//!
//! Redis and Valkey use this rule, also between nodes, whose addresses change. webpki verifies the
//! certificates, but refuses those of version 1. Many Redis installations have them, because
//! OpenSSL made them by default. They are verified here, with intermediates that have no name
//! constraints.
//!
//! A peer may also show a self-signed certificate that is itself among the authorities. Like every
//! peer, it must then sign the handshake with the key of that certificate.

use crate::authorities::{Authorities, CHAIN_MAX};
use crate::certificate::{Certificate, signed_part};
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::client::verify_server_cert_signed_by_trust_anchor;
use rustls::crypto::{
    CryptoProvider, WebPkiSupportedAlgorithms, verify_tls12_signature, verify_tls13_signature,
};
use rustls::pki_types::{CertificateDer, ServerName, TrustAnchor, UnixTime};
use rustls::server::danger::{ClientCertVerified, ClientCertVerifier};
use rustls::server::{ParsedCertificate, WebPkiClientVerifier};
use rustls::{
    CertificateError, DigitallySignedStruct, DistinguishedName, Error, OtherError, RootCertStore,
    SignatureScheme,
};
use std::sync::Arc;
use x509_cert::der::asn1::{AnyRef, BitStringRef, ObjectIdentifier};
use x509_cert::der::oid::db::rfc5280::{ID_KP_CLIENT_AUTH, ID_KP_SERVER_AUTH};
use x509_cert::der::{Decode, Reader, SliceReader};

/// Verifies the certificates of clients and of servers.
#[derive(Debug)]
pub(crate) struct Verifier {
    authorities: Arc<Authorities>,
    provider: Arc<CryptoProvider>,
    algorithms: WebPkiSupportedAlgorithms,
    is_mandatory: bool,
}

impl Verifier {
    /// Trusts these authorities. `is_mandatory`: a client without a certificate is refused.
    pub(crate) fn new(authorities: Arc<Authorities>, is_mandatory: bool) -> Verifier {
        let provider = Arc::new(crate::provider());
        let algorithms = provider.signature_verification_algorithms;
        Verifier { authorities, provider, algorithms, is_mandatory }
    }

    /// Verifies a peer's certificate. `webpki` judges it by the issuers that count now, unless it
    /// is a configured self-signed one, or of version 1.
    fn verify(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        purpose: ObjectIdentifier,
        now: UnixTime,
        webpki: impl FnOnce(Arc<RootCertStore>) -> Result<(), Error>,
    ) -> Result<(), Error> {
        if chain.iter().chain([certificate]).any(|one| self.authorities.rejects(one, purpose)) {
            return Err(CertificateError::InvalidPurpose.into());
        }
        if let Some(configured) = self.authorities.self_signed(certificate) {
            return match configured.is_for(purpose) {
                true => check_validity(configured, now),
                false => Err(CertificateError::InvalidPurpose.into()),
            };
        }
        let issuers = Arc::new(self.authorities.issuers(purpose, now));
        webpki(Arc::clone(&issuers)).or_else(|error| match Certificate::read(certificate) {
            Ok(old) if old.is_of_version_1() => {
                self.verify_old((old, certificate), chain, &issuers, purpose, now)
            }
            _ => Err(explained(error)),
        })
    }

    /// Verifies a certificate of version 1: it walks up the chain until an authority has signed.
    fn verify_old<'a>(
        &self,
        mut lowest: (Certificate, &'a CertificateDer<'a>),
        chain: &'a [CertificateDer<'a>],
        issuers: &RootCertStore,
        purpose: ObjectIdentifier,
        now: UnixTime,
    ) -> Result<(), Error> {
        check_validity(&lowest.0, now)?;
        // Each is used once, which bounds the number of signatures to verify.
        let read = |bytes| Some((Certificate::read(bytes).ok()?, bytes));
        let mut left: Vec<_> = chain.iter().take(CHAIN_MAX).filter_map(read).collect();
        for below in 0.. {
            let issuer = lowest.0.issuer().map_err(|_| CertificateError::BadEncoding)?;
            // An authority for some names only has none to judge here.
            let is_authority = |one: &TrustAnchor<'_>| {
                one.subject.as_ref() == issuer
                    && one.name_constraints.is_none()
                    && authority_key(one).is_some_and(|key| self.has_signed(key, &lowest))
            };
            if issuers.roots.iter().any(is_authority) {
                return Ok(());
            }
            let is_next = |(one, _): &(Certificate, _)| {
                one.is_issuer_of(&lowest.0)
                    && one.is_plain_intermediate(below)
                    && one.is_for(purpose)
                    && check_validity(one, now).is_ok()
                    && one
                        .key_algorithm()
                        .is_ok_and(|of| self.has_signed((&of, one.key()), &lowest))
            };
            let Some(at) = left.iter().position(is_next) else { break };
            lowest = left.remove(at);
        }
        Err(CertificateError::UnknownIssuer.into())
    }

    /// Whether a key, given by its algorithm and its bytes, has signed a certificate.
    fn has_signed(
        &self,
        (key_algorithm, key): (&[u8], &[u8]),
        (certificate, bytes): &(Certificate, &CertificateDer<'_>),
    ) -> bool {
        let (Ok(algorithm), Ok(signed)) = (certificate.signature_algorithm(), signed_part(bytes))
        else {
            return false;
        };
        self.algorithms.all.iter().any(|one| {
            one.signature_alg_id().as_ref() == algorithm
                && one.public_key_alg_id().as_ref() == key_algorithm
                && one.verify_signature(key, signed, certificate.signature()).is_ok()
        })
    }

    /// Verifies what the owner of a certificate of version 1 has signed in the handshake.
    fn verify_signature_of_old(
        &self,
        error: Error,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
        schemes: impl Fn(SignatureScheme) -> bool,
    ) -> Result<HandshakeSignatureValid, Error> {
        let Ok(old) = Certificate::read(certificate) else { return Err(error) };
        let Ok(key_algorithm) = old.key_algorithm() else { return Err(error) };
        if !old.is_of_version_1() || !schemes(signed.scheme) {
            return Err(error);
        }
        let mut known = self.algorithms.mapping.iter();
        let known = known.find(|(scheme, _)| *scheme == signed.scheme);
        let is_good = known.is_some_and(|(_, algorithms)| {
            algorithms.iter().any(|one| {
                one.public_key_alg_id().as_ref() == key_algorithm
                    && one.verify_signature(old.key(), message, signed.signature()).is_ok()
            })
        });
        match is_good {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        verify_tls12_signature(message, certificate, signed, &self.algorithms).or_else(|error| {
            self.verify_signature_of_old(error, message, certificate, signed, |_| true)
        })
    }

    fn tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        // RFC 8446, section 4.2.3: RSASSA-PKCS1-v1_5 signs certificates only.
        let may_sign = |scheme| {
            !matches!(
                scheme,
                SignatureScheme::RSA_PKCS1_SHA1
                    | SignatureScheme::RSA_PKCS1_SHA256
                    | SignatureScheme::RSA_PKCS1_SHA384
                    | SignatureScheme::RSA_PKCS1_SHA512
            )
        };
        verify_tls13_signature(message, certificate, signed, &self.algorithms).or_else(|error| {
            self.verify_signature_of_old(error, message, certificate, signed, may_sign)
        })
    }
}

/// Why a certificate is refused that OpenSSL may take. rustls shows it by `Debug`.
#[derive(thiserror::Error)]
#[error("{0}")]
struct Unsupported(&'static str);

impl std::fmt::Debug for Unsupported {
    fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        formatter.write_str(self.0)
    }
}

/// Puts the cause in the place of a name of webpki's, which rustls does not export.
fn explained(error: Error) -> Error {
    const CAUSES: [(&str, &str); 3] = [
        ("CaUsedAsEndEntity", "the peer's own certificate has CA:TRUE. Issue it with CA:FALSE"),
        (
            "NameConstraintViolation",
            "name constraints of an authority are violated, or are by dirName or URI, which is not \
             supported",
        ),
        (
            "UnsupportedSignatureAlgorithm",
            "an authority signs in an unsupported way, such as with SHA-1 or an RSA-PSS key",
        ),
    ];
    let name = format!("{error:?}");
    CAUSES.iter().find(|(known, _)| name.contains(known)).map_or(error, |&(_, cause)| {
        CertificateError::Other(OtherError(Arc::new(Unsupported(cause)))).into()
    })
}

fn check_validity(certificate: &Certificate, now: UnixTime) -> Result<(), Error> {
    let validity = certificate.validity();
    if now.as_secs() < *validity.start() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now.as_secs() > *validity.end() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

/// An authority's public key: its algorithm, and the key itself.
fn authority_key<'a>(authority: &'a TrustAnchor<'_>) -> Option<(&'a [u8], &'a [u8])> {
    let mut parts = SliceReader::new(authority.subject_public_key_info.as_ref()).ok()?;
    let algorithm = AnyRef::from_der(parts.tlv_bytes().ok()?).ok()?;
    let key = BitStringRef::from_der(parts.tlv_bytes().ok()?).ok()?;
    Some((algorithm.value(), key.raw_bytes()))
}

impl ClientCertVerifier for Verifier {
    fn client_auth_mandatory(&self) -> bool {
        self.is_mandatory
    }

    fn root_hint_subjects(&self) -> &[DistinguishedName] {
        // Clients do not get the authorities' names, as elsewhere: some would then keep a
        // certificate to themselves whose chain they do not have.
        &[]
    }

    fn verify_client_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        now: UnixTime,
    ) -> Result<ClientCertVerified, Error> {
        self.verify(certificate, chain, ID_KP_CLIENT_AUTH, now, |issuers| {
            let provider = Arc::clone(&self.provider);
            let webpki = WebPkiClientVerifier::builder_with_provider(issuers, provider).build();
            // Building fails only if there are no issuers.
            let webpki = webpki.map_err(|_| CertificateError::UnknownIssuer)?;
            webpki.verify_client_cert(certificate, chain, now).map(|_| ())
        })?;
        Ok(ClientCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        certificate: &CertificateDer<'_>,
        chain: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        self.verify(certificate, chain, ID_KP_SERVER_AUTH, now, |issuers| {
            let (parsed, all) = (ParsedCertificate::try_from(certificate)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(&parsed, &issuers, chain, now, all)
        })?;
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls12_signature(message, certificate, signed)
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        certificate: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        self.tls13_signature(message, certificate, signed)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}
