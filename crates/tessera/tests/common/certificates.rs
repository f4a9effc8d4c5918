//! Certificates for tests of TLS: an authority, those whom it has signed, and clients with them.

use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair, SanType};
use rustls::client::WantsClientCert;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::{ClientConfig, ConfigBuilder, RootCertStore};

use tessera_testkit::Wire;

/// The start of a client configuration that trusts this authority. A certificate may be added.
pub(crate) fn trusting(
    authority: CertificateDer<'static>,
) -> ConfigBuilder<ClientConfig, WantsClientCert> {
    let mut authorities = RootCertStore::empty();
    authorities.add(authority).expect("it is one");
    let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
    ClientConfig::builder_with_provider(provider)
        .with_safe_default_protocol_versions()
        .expect("they are there")
        .with_root_certificates(authorities)
}

/// Connects to a TLS port of this machine as a client that has no more than the certificate of the
/// authority, in this file.
pub(crate) fn connect_trusting(port: u16, authority: &Path) -> io::Result<Wire> {
    let authority = CertificateDer::from_pem_file(authority).expect("it is there");
    Wire::connect_encrypted(port, Arc::new(trusting(authority).with_no_client_auth()))
}

/// An authority, with its certificate in `ca.crt` and a node's in `node.crt`.
pub(crate) struct Certificates {
    dir: PathBuf,
    authority: CertifiedIssuer<'static, KeyPair>,
}

impl Certificates {
    /// Makes a new authority, whose files are in this directory.
    pub(crate) fn new(dir: &Path) -> Certificates {
        let mut params = CertificateParams::default();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "the authority");
        let key = KeyPair::generate().expect("a key");
        let authority = CertifiedIssuer::self_signed(params, key).expect("a certificate");
        std::fs::write(dir.join("ca.crt"), authority.pem()).expect("writable");
        let certificates = Certificates { dir: dir.to_owned(), authority };
        certificates.sign("node", "a node", &[]);
        certificates
    }

    /// Makes the files `name.crt` and `name.key`.
    pub(crate) fn sign(&self, name: &str, common: &str, uris: &[&str]) {
        let mut params = CertificateParams::new(["127.0.0.1".to_owned()]).expect("an address");
        params.distinguished_name.push(DnType::CommonName, common);
        let uris = uris.iter().map(|&uri| SanType::URI(uri.try_into().expect("ASCII")));
        params.subject_alt_names.extend(uris);
        let key = KeyPair::generate().expect("a key");
        let certificate = params.signed_by(&key, &self.authority).expect("a certificate");
        std::fs::write(self.path(name, "crt"), certificate.pem()).expect("writable");
        std::fs::write(self.path(name, "key"), key.serialize_pem()).expect("writable");
    }

    /// The authority's private key, for other programs that sign.
    pub(crate) fn authority_key(&self) -> String {
        self.authority.key().serialize_pem()
    }

    /// The path of one of the files.
    pub(crate) fn path(&self, name: &str, ending: &str) -> String {
        self.dir.join(format!("{name}.{ending}")).display().to_string()
    }

    /// The directives of a server that has the node's certificate.
    pub(crate) fn options(&self) -> Vec<String> {
        let (certificate, key) = (self.path("node", "crt"), self.path("node", "key"));
        let authority = self.path("ca", "crt");
        let options = [
            ("--tls-cert-file", certificate),
            ("--tls-key-file", key),
            ("--tls-ca-cert-file", authority),
        ];
        options.into_iter().flat_map(|(name, value)| [name.to_owned(), value]).collect()
    }

    /// The options that redis-cli needs to connect with the certificate of this name.
    pub(crate) fn cli_options(&self, name: &str) -> [String; 7] {
        let [authority, certificate, key] =
            [("ca", "crt"), (name, "crt"), (name, "key")].map(|(name, end)| self.path(name, end));
        ["--tls", "--cacert", &authority, "--cert", &certificate, "--key", &key].map(str::to_owned)
    }

    /// Connects to a TLS port of this machine, with the certificate of this name or none.
    pub(crate) fn connect(&self, port: u16, name: Option<&str>) -> io::Result<Wire> {
        let config = trusting(self.authority.der().clone());
        let config = match name {
            None => config.with_no_client_auth(),
            Some(name) => {
                let chain = CertificateDer::from_pem_file(self.path(name, "crt")).expect("there");
                let key = PrivateKeyDer::from_pem_file(self.path(name, "key")).expect("there");
                config.with_client_auth_cert(vec![chain], key).expect("they belong together")
            }
        };
        Wire::connect_encrypted(port, Arc::new(config))
    }
}
