//! TLS for tools: clients that may have no certificate of their own.

use crate::SetupError;
use crate::contexts::{Files, authorities, basis, identity};
use crate::verify::Verifier;
use rustls::client::danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::sign::SingleCertAndKey;
use rustls::{ClientConfig, DigitallySignedStruct, Error, SignatureScheme};
use std::sync::Arc;
use tessera_config::table::tls::Tls;

/// The TLS configuration for a tool's connections. It uses only the directives for the certificate,
/// its key, the authorities, the protocols and the ciphers. `trusts_all`: any server is trusted.
///
/// # Errors
/// The file or choice that cannot be used, and why.
pub fn tool_config(
    tls: &Tls,
    trusts_all: bool,
    files: &dyn Files,
) -> Result<ClientConfig, SetupError> {
    let trusted = match trusts_all {
        true => authorities(tls, files).unwrap_or_default().map(Arc::new),
        false => Some(Arc::new(authorities(tls, files)?.ok_or(SetupError::NoAuthority)?)),
    };
    let verifier: Arc<dyn ServerCertVerifier> = match trusted.clone().filter(|_| !trusts_all) {
        Some(trusted) => Arc::new(Verifier::new(trusted, true)),
        None => Arc::new(Anybody),
    };
    let basis = basis(tls)?;
    let builder = ClientConfig::builder_with_provider(basis.provider)
        .with_protocol_versions(&basis.protocols)
        .map_err(SetupError::Unusable)?
        .dangerous()
        .with_custom_certificate_verifier(verifier);
    if tls.cert_file.is_empty() && tls.key_file.is_empty() {
        return Ok(builder.with_no_client_auth());
    }
    let mut own = identity(files, &tls.cert_file, &tls.key_file, &tls.key_file_pass)?;
    trusted.iter().for_each(|trusted| trusted.complete(&mut own.cert));
    let own = SingleCertAndKey::from(own);
    Ok(builder.with_client_cert_resolver(Arc::new(own)))
}

/// Trusts every server. So its signatures prove nothing, and are not looked at.
#[derive(Debug)]
struct Anybody;

impl ServerCertVerifier for Anybody {
    fn verify_server_cert(
        &self,
        _: &CertificateDer<'_>,
        _: &[CertificateDer<'_>],
        _: &ServerName<'_>,
        _: &[u8],
        _: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn verify_tls13_signature(
        &self,
        _: &[u8],
        _: &CertificateDer<'_>,
        _: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        Ok(HandshakeSignatureValid::assertion())
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        crate::provider().signature_verification_algorithms.supported_schemes()
    }
}
