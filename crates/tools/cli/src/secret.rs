//! Generates secrets, and the certificates of a cluster's own authority.

use std::fs::File;
use std::io::{self, Read as _};
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose, date_time_ymd,
};

const DAY: Duration = Duration::from_hours(24);
pub(crate) const YEAR: Duration = DAY.saturating_mul(365);
/// How long a node's certificate holds. Some clients refuse more than 825 days.
pub(crate) const VALIDITY: Duration = YEAR.saturating_mul(2);
pub(crate) const RANDOM_DEVICE: &str = "/dev/urandom";

fn random_bytes() -> io::Result<[u8; 16]> {
    let mut bytes = [0; 16];
    File::open(RANDOM_DEVICE)?.read_exact(&mut bytes)?;
    Ok(bytes)
}

/// 128 random bits, as hexadecimal digits.
pub(crate) fn random_secret() -> io::Result<String> {
    Ok(random_bytes()?.iter().map(|byte| format!("{byte:02x}")).collect())
}

pub(crate) fn new_key() -> io::Result<KeyPair> {
    KeyPair::generate().map_err(io::Error::other)
}

/// A certificate authority. All certificates with its name and key stand for the same one.
pub(crate) struct Authority {
    pub(crate) name: &'static str,
    pub(crate) key: KeyPair,
}

impl Authority {
    /// A new certificate of its own, in PEM.
    pub(crate) fn certificate(&self, now: SystemTime, validity: Duration) -> io::Result<String> {
        let signed = authority_params(self.name, now, validity)?.self_signed(&self.key);
        Ok(signed.map_err(io::Error::other)?.pem())
    }

    /// A certificate in PEM for the nodes that have this key, and these names or addresses.
    pub(crate) fn sign(
        &self,
        key: &KeyPair,
        names: Vec<String>,
        now: SystemTime,
    ) -> io::Result<String> {
        let node = node_params(names, now, VALIDITY)?;
        let issuer = Issuer::new(authority_params(self.name, now, VALIDITY)?, &self.key);
        Ok(node.signed_by(key, &issuer).map_err(io::Error::other)?.pem())
    }
}

/// The contents of a CA's certificate.
pub(crate) fn authority_params(
    name: &str,
    now: SystemTime,
    validity: Duration,
) -> io::Result<CertificateParams> {
    let mut own = params(name, Vec::new(), now, validity)?;
    own.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
    own.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
    Ok(own)
}

/// The contents of a certificate for nodes with these names or addresses.
pub(crate) fn node_params(
    names: Vec<String>,
    now: SystemTime,
    validity: Duration,
) -> io::Result<CertificateParams> {
    let mut node = params("Tessera node", names, now, validity)?;
    node.use_authority_key_identifier_extension = true;
    node.key_usages = vec![KeyUsagePurpose::DigitalSignature];
    // Nodes are each other's clients.
    node.extended_key_usages =
        vec![ExtendedKeyUsagePurpose::ServerAuth, ExtendedKeyUsagePurpose::ClientAuth];
    Ok(node)
}

fn params(
    common_name: &str,
    names: Vec<String>,
    now: SystemTime,
    validity: Duration,
) -> io::Result<CertificateParams> {
    let since = now.duration_since(UNIX_EPOCH).unwrap_or_default();
    let mut params = CertificateParams::new(names).map_err(io::Error::other)?;
    params.distinguished_name = DistinguishedName::new();
    params.distinguished_name.push(DnType::CommonName, common_name);
    // The default derives from the key, which a renewal keeps.
    params.serial_number = Some(random_bytes()?.to_vec().into());
    // Containers and virtual machines may have a clock that is behind.
    params.not_before = date_time_ymd(1970, 1, 1) + since.saturating_sub(DAY);
    params.not_after = date_time_ymd(1970, 1, 1) + since + validity;
    Ok(params)
}

#[cfg(test)]
mod tests {
    use rustls::pki_types::CertificateDer;
    use rustls::pki_types::pem::PemObject as _;

    use super::*;

    #[test]
    fn the_certificates_of_init_and_up_are_short_enough_for_apple() {
        let authority = Authority { name: "CA", key: new_key().unwrap() };
        let signed = authority.sign(&new_key().unwrap(), vec!["a".to_owned()], SystemTime::now());
        let der = CertificateDer::from_pem_slice(signed.unwrap().as_bytes()).unwrap();
        let validity = tessera_tls::Certificate::read(&der).unwrap().validity();
        assert!(validity.end() - validity.start() < 825 * DAY.as_secs(), "{validity:?}");
    }
}
