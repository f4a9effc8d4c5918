//! Certificates and private keys from files in PEM.

use pkcs8::{EncryptedPrivateKeyInfoRef, PrivateKeyInfoRef};
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::CertifiedKey;
use x509_cert::der::{Reader, SliceReader};

use crate::certificate::Certificate;
use crate::pem::{PemError, sections};

const CERTIFICATES: [&str; 3] = ["CERTIFICATE", "X509 CERTIFICATE", "TRUSTED CERTIFICATE"];
const ENCRYPTED: &str = "ENCRYPTED PRIVATE KEY";
const RSA: &str = "RSA PRIVATE KEY";
const EC: &str = "EC PRIVATE KEY";

/// Why a file of certificates or keys cannot be used.
#[derive(Debug, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum FileError {
    #[error(transparent)]
    Io(#[from] std::io::Error),
    #[error(transparent)]
    Pem(#[from] PemError),
    #[error(transparent)]
    Der(#[from] x509_cert::der::Error),
    #[error("it holds no certificate in PEM")]
    NoCertificate,
    #[error("no file in it holds a certificate in PEM")]
    NoCertificateInDirectory,
    #[error("certificate {number} of it cannot be read: {error}")]
    BadCertificate { number: usize, error: x509_cert::der::Error },
    #[error("it holds no private key in PEM")]
    NoKey,
    #[error("it is encrypted, and no password is given")]
    NoPassword,
    #[error("its encryption is unknown. 'openssl pkcs8 -topk8 -in OLD -out NEW' changes that")]
    UnknownEncryption,
    #[error("the password does not open it, or its encryption is unknown")]
    WrongPassword,
    #[error("{0} cannot be used. Take RSA of 2048 to 8192 bits, P-256, P-384, P-521 or Ed25519")]
    UnusableKey(&'static str),
    #[error("it is not the key of the certificate")]
    OtherKey,
    /// All of its authorities were left out, with these warnings.
    #[error("{}", .0.join(". "))]
    NoUsableAuthority(Vec<String>),
}

/// All certificates of a file, each with the bytes behind it: OpenSSL's settings of trust.
///
/// # Errors
/// Why there is none.
pub(crate) fn with_trust(
    text: &[u8],
) -> Result<Vec<(CertificateDer<'static>, Vec<u8>)>, FileError> {
    let found = sections(text, &CERTIFICATES)?;
    if found.is_empty() {
        return Err(FileError::NoCertificate);
    }
    let split = |(_, mut bytes): (_, Vec<u8>)| {
        let first = SliceReader::new(&bytes).and_then(|mut reader| reader.tlv_bytes());
        let trust = bytes.split_off(first.map_or(bytes.len(), <[u8]>::len));
        (bytes.into(), trust)
    };
    Ok(found.into_iter().map(split).collect())
}

/// All certificates of a file.
///
/// # Errors
/// Why there is none, or why one cannot be read.
pub(crate) fn certificates(text: &[u8]) -> Result<Vec<CertificateDer<'static>>, FileError> {
    let found: Vec<_> = with_trust(text)?.into_iter().map(|(bytes, _)| bytes).collect();
    for (at, one) in found.iter().enumerate() {
        Certificate::read(one)
            .map_err(|error| FileError::BadCertificate { number: at + 1, error })?;
    }
    Ok(found)
}

/// The private key of a file.
///
/// # Errors
/// Why there is none, or why it stays encrypted.
pub(crate) fn private_key(
    text: &[u8],
    password: Option<&[u8]>,
) -> Result<PrivateKeyDer<'static>, FileError> {
    let first = sections(text, &["PRIVATE KEY", ENCRYPTED, RSA, EC])?.into_iter().next();
    let (label, bytes) = first.ok_or(FileError::NoKey)?;
    Ok(match label {
        ENCRYPTED => PrivateKeyDer::Pkcs8(decrypt(&bytes, password)?.into()),
        RSA => PrivateKeyDer::Pkcs1(bytes.into()),
        EC => PrivateKeyDer::Sec1(bytes.into()),
        _ => PrivateKeyDer::Pkcs8(bytes.into()),
    })
}

fn decrypt(bytes: &[u8], password: Option<&[u8]>) -> Result<Vec<u8>, FileError> {
    let password = password.ok_or(FileError::NoPassword)?;
    let encrypted =
        EncryptedPrivateKeyInfoRef::try_from(bytes).map_err(|_| FileError::UnknownEncryption)?;
    let key = encrypted.encryption_algorithm.decrypt(password, encrypted.encrypted_data.as_bytes());
    let key = key.map_err(|_| FileError::WrongPassword)?;
    // One wrong password in 256 gives bytes that look decrypted.
    PrivateKeyInfoRef::try_from(key.as_slice()).map_err(|_| FileError::WrongPassword)?;
    Ok(key)
}

/// A chain of certificates with the private key of the first.
///
/// # Errors
/// Why the key is of no use with it.
pub(crate) fn certified(
    chain: Vec<CertificateDer<'static>>,
    key: PrivateKeyDer<'static>,
) -> Result<CertifiedKey, FileError> {
    let first = Certificate::read(&chain[0])?;
    let key = crate::provider().key_provider.load_private_key(key).map_err(|_| {
        let kind = if first.has_pss_key() { "an RSA-PSS key" } else { "its kind of key" };
        FileError::UnusableKey(kind)
    })?;
    let certificate = first.key_info()?;
    // rustls compares them too, but only for certificates of version 3.
    if key.public_key().is_some_and(|own| own.as_ref() != certificate.as_slice()) {
        return Err(FileError::OtherKey);
    }
    Ok(CertifiedKey::new(chain, key))
}
