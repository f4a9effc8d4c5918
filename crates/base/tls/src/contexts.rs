//! The `tls-*` directives as connections begin with them.

use crate::authorities::Authorities;
use crate::verify::Verifier;
use crate::{Certificate, ChoiceError, FileError, choice, keys};
use rustls::client::Resumption;
use rustls::crypto::{CryptoProvider, GetRandomFailed};
use rustls::server::{NoClientAuth, NoServerSessionStorage, ProducesTickets};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::ticketer::TicketRotator;
use rustls::{ClientConfig, ServerConfig, SupportedProtocolVersion};
use std::sync::Arc;
use tessera_config::table::tls::{Tls, TlsAuthClients};
use tessera_config::text::shown;
use tessera_config::value::Secret;

/// Where certificates and keys are.
pub trait Files {
    /// The bytes of a file.
    ///
    /// # Errors
    /// The system's.
    fn read(&self, path: &str) -> std::io::Result<Vec<u8>>;

    /// The paths of the files in a directory.
    ///
    /// # Errors
    /// The system's.
    fn list(&self, directory: &str) -> std::io::Result<Vec<String>>;
}

/// Why the directives cannot be used.
#[derive(Debug, thiserror::Error)]
pub enum SetupError {
    /// A server shows a certificate, always.
    #[error("No tls-cert-file configured!")]
    NoCertificate,
    /// The certificate is of no use without its key.
    #[error("No tls-key-file configured!")]
    NoKey,
    /// Nobody's certificate could be trusted.
    #[error(
        "Either tls-ca-cert-file or tls-ca-cert-dir must be specified when tls-cluster, \
         tls-replication or tls-auth-clients are enabled!"
    )]
    NoAuthority,
    /// A file cannot be used.
    #[error("Failed to load {what}: {path}: {reason}")]
    File {
        /// `certificate`, `private key` or `CA certificate(s)`.
        what: &'static str,
        /// The file.
        path: String,
        /// The reason why it cannot be used.
        reason: FileError,
    },
    /// The value of a directive cannot be.
    #[error(transparent)]
    Choice(#[from] ChoiceError),
    /// rustls refuses what the directives ask for.
    #[error("These TLS directives cannot be used together: {0}")]
    Unusable(rustls::Error),
}

/// The TLS configurations for new connections.
#[derive(Debug)]
pub struct Contexts {
    /// For clients that connect.
    pub(crate) clients: Arc<ServerConfig>,
    /// For other nodes that connect to the cluster bus, and must show a certificate; `None`: there
    /// are no authorities.
    peers: Option<Arc<ServerConfig>>,
    /// For connections to other servers.
    pub(crate) outgoing: Option<Arc<ClientConfig>>,
    /// The server's certificate, that for connections to other servers, and the authority that
    /// holds for the shortest time.
    certificates: [Option<Certificate>; 3],
    warnings: Vec<String>,
}

impl Contexts {
    /// Builds the contexts that these directives ask for.
    ///
    /// # Errors
    /// The file or directive that cannot be used, and why.
    pub fn new(tls: &Tls, files: &dyn Files) -> Result<Contexts, SetupError> {
        let mut own = identity(files, &tls.cert_file, &tls.key_file, &tls.key_file_pass)?;
        let has_other = !tls.client_cert_file.is_empty() && !tls.client_key_file.is_empty();
        let other = has_other.then(|| {
            let password = &tls.client_key_file_pass;
            identity(files, &tls.client_cert_file, &tls.client_key_file, password)
        });
        let mut other = other.transpose()?;
        let authorities = authorities(tls, files)?;
        let needs_authority =
            tls.auth_clients != TlsAuthClients::No || tls.cluster || tls.replication;
        if needs_authority && authorities.is_none() {
            return Err(SetupError::NoAuthority);
        }
        if let Some(found) = &authorities {
            other.iter_mut().chain([&mut own]).for_each(|one| found.complete(&mut one.cert));
        }
        let basis = basis(tls)?;
        // Seeding the generator takes a tenth of a second. The first handshake must not do that.
        basis
            .provider
            .secure_random
            .fill(&mut [0])
            .map_err(|error| SetupError::Unusable(error.into()))?;

        let newest = authorities.as_ref().and_then(|found| found.first_to_expire());
        let mut warnings = basis.warnings.clone();
        warnings.extend(other.iter().chain([&own]).find_map(warning_of_ca));
        warnings.extend(authorities.iter().flat_map(|found| found.warnings.clone()));
        let authorities = authorities.map(Arc::new);
        let verifier = |must| authorities.clone().map(|all| Arc::new(Verifier::new(all, must)));
        let of_clients = match tls.auth_clients {
            TlsAuthClients::No => None,
            TlsAuthClients::Optional => verifier(false),
            TlsAuthClients::Yes => verifier(true),
        };
        let of_peers = verifier(true);
        let outgoing = other.as_ref().unwrap_or(&own);
        let certificate = |identity: &CertifiedKey| Certificate::read(&identity.cert[0]).ok();
        Ok(Contexts {
            clients: Arc::new(basis.server(tls, &own, of_clients)?),
            peers: match &of_peers {
                Some(verifier) => {
                    Some(Arc::new(basis.server(tls, &own, Some(Arc::clone(verifier)))?))
                }
                None => None,
            },
            outgoing: of_peers
                .map(|verifier| basis.client(outgoing, verifier))
                .transpose()?
                .map(Arc::new),
            certificates: [certificate(&own), certificate(outgoing), newest],
            warnings,
        })
    }

    /// For clients that connect.
    pub fn for_clients(&self) -> Arc<ServerConfig> {
        Arc::clone(&self.clients)
    }

    /// For nodes that connect to the cluster bus.
    pub fn for_peers(&self) -> Option<Arc<ServerConfig>> {
        self.peers.clone()
    }

    /// For connections to other nodes' cluster bus.
    pub fn to_peers(&self) -> Option<Arc<ClientConfig>> {
        self.outgoing.clone()
    }

    /// The server's certificate, that for connections to other servers, and the authority whose
    /// certificate ends first.
    pub fn certificates(&self) -> &[Option<Certificate>; 3] {
        &self.certificates
    }

    /// Warnings about settings that cannot be honored.
    pub fn warnings(&self) -> &[String] {
        &self.warnings
    }
}

/// A warning if the own certificate is one that other nodes refuse.
fn warning_of_ca(identity: &CertifiedKey) -> Option<String> {
    let own = Certificate::read(&identity.cert[0]).ok()?;
    let text = "This server's certificate has CA:TRUE, so Tessera's nodes and client refuse it. \
                Issue it with CA:FALSE";
    (own.is_ca() && !own.is_self_issued()).then(|| text.to_owned())
}

/// The settings that both sides of a connection have in common.
pub(crate) struct Basis {
    pub(crate) provider: Arc<CryptoProvider>,
    pub(crate) protocols: Vec<&'static SupportedProtocolVersion>,
    /// Warnings about choices that are not available.
    warnings: Vec<String>,
}

pub(crate) fn basis(tls: &Tls) -> Result<Basis, SetupError> {
    let (protocols, missing) = choice::protocols(&tls.protocols)?;
    let old = "is not safe and not available; clients need a newer one";
    let mut warnings: Vec<_> =
        missing.iter().map(|name| format!("tls-protocols: {name} {old}")).collect();
    warnings.extend(choice::unavailable(&tls.ciphers, &tls.ciphersuites));
    Ok(Basis { provider: Arc::new(chosen_provider(tls)?), protocols, warnings })
}

impl Basis {
    fn server(
        &self,
        tls: &Tls,
        identity: &CertifiedKey,
        verifier: Option<Arc<Verifier>>,
    ) -> Result<ServerConfig, SetupError> {
        let builder = ServerConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.protocols)
            .map_err(SetupError::Unusable)?;
        let builder = match verifier {
            Some(verifier) => builder.with_client_cert_verifier(verifier),
            None => builder.with_client_cert_verifier(Arc::new(NoClientAuth)),
        };
        let identity = SingleCertAndKey::from(CertifiedKey::clone(identity));
        let mut config = builder.with_cert_resolver(Arc::new(identity));
        config.ignore_client_order = tls.prefer_server_ciphers;
        // Tickets hold the session, so the server remembers none.
        config.session_storage = Arc::new(NoServerSessionStorage {});
        match tls.session_caching {
            true => {
                let lifetime = tls.session_cache_timeout.max(1);
                let tickets =
                    TicketRotator::new(lifetime, new_tickets).map_err(SetupError::Unusable)?;
                config.ticketer = Arc::new(tickets);
                config.send_tls13_tickets = 1;
            }
            false => config.send_tls13_tickets = 0,
        }
        Ok(config)
    }

    fn client(
        &self,
        identity: &CertifiedKey,
        verifier: Arc<Verifier>,
    ) -> Result<ClientConfig, SetupError> {
        let identity = SingleCertAndKey::from(CertifiedKey::clone(identity));
        let mut config = ClientConfig::builder_with_provider(Arc::clone(&self.provider))
            .with_protocol_versions(&self.protocols)
            .map_err(SetupError::Unusable)?
            .dangerous()
            .with_custom_certificate_verifier(verifier)
            .with_client_cert_resolver(Arc::new(identity));
        // Links last, and sessions would be remembered by a name that all nodes share.
        config.resumption = Resumption::disabled();
        config.enable_sni = false;
        Ok(config)
    }
}

/// A ticketer with a new key.
fn new_tickets() -> Result<Box<dyn ProducesTickets>, GetRandomFailed> {
    #[derive(Debug)]
    struct Tickets(Arc<dyn ProducesTickets>);

    impl ProducesTickets for Tickets {
        fn enabled(&self) -> bool {
            self.0.enabled()
        }

        fn lifetime(&self) -> u32 {
            self.0.lifetime()
        }

        fn encrypt(&self, plain: &[u8]) -> Option<Vec<u8>> {
            self.0.encrypt(plain)
        }

        fn decrypt(&self, cipher: &[u8]) -> Option<Vec<u8>> {
            self.0.decrypt(cipher)
        }
    }

    let tickets = rustls::crypto::aws_lc_rs::Ticketer::new().map_err(|_| GetRandomFailed)?;
    Ok(Box::new(Tickets(tickets)))
}

/// The cryptography, with the ciphers and key exchanges that the directives choose.
fn chosen_provider(tls: &Tls) -> Result<CryptoProvider, SetupError> {
    let ciphers = choice::ciphers(&tls.ciphers)?;
    let suites = choice::suites(&tls.ciphersuites)?;
    let mut provider = crate::provider();
    provider.kx_groups = choice::groups(&tls.groups)?;
    let all = std::mem::take(&mut provider.cipher_suites);
    let chosen = suites.into_iter().chain(ciphers);
    provider.cipher_suites =
        chosen.filter_map(|wanted| all.iter().find(|one| one.suite() == wanted).copied()).collect();
    Ok(provider)
}

pub(crate) fn identity(
    files: &dyn Files,
    certificate: &str,
    key: &str,
    password: &Secret,
) -> Result<CertifiedKey, SetupError> {
    if certificate.is_empty() {
        return Err(SetupError::NoCertificate);
    }
    if key.is_empty() {
        return Err(SetupError::NoKey);
    }
    let chain = load(files, "certificate", certificate, keys::certificates)?;
    load(files, "private key", key, |text| {
        let key = keys::private_key(text, password.reveal())?;
        keys::certified(chain, key)
    })
}

/// Reads a file and makes something of it.
fn load<T>(
    files: &dyn Files,
    what: &'static str,
    path: &str,
    read: impl FnOnce(&[u8]) -> Result<T, FileError>,
) -> Result<T, SetupError> {
    let text = files.read(path).map_err(FileError::Io);
    text.and_then(|text| read(&text)).map_err(|reason| SetupError::File {
        what,
        // The content of a key file may have been given in the place of its path.
        path: if path.contains("-----") {
            "(PEM, and no path)".to_owned()
        } else {
            shown(path.as_bytes())
        },
        reason,
    })
}

const AUTHORITIES: &str = "CA certificate(s)";

/// The authorities of `tls-ca-cert-file` and `tls-ca-cert-dir`; `None`: neither is given.
pub(crate) fn authorities(tls: &Tls, files: &dyn Files) -> Result<Option<Authorities>, SetupError> {
    let (file, directory) = (&tls.ca_cert_file, &tls.ca_cert_dir);
    if file.is_empty() && directory.is_empty() {
        return Ok(None);
    }
    let mut found = Authorities::default();
    if !file.is_empty() {
        load(files, AUTHORITIES, file, |text| {
            keys::with_trust(text)?.into_iter().for_each(|(one, trust)| found.add(one, &trust));
            if found.is_empty() {
                Err(FileError::NoUsableAuthority(found.warnings.clone()))
            } else {
                Ok(())
            }
        })?;
    }
    if !directory.is_empty() {
        let failed =
            |reason| SetupError::File { what: AUTHORITIES, path: directory.clone(), reason };
        let paths = files.list(directory).map_err(|error| failed(error.into()))?;
        // Other files may be there, too.
        for text in paths.iter().filter_map(|path| files.read(path).ok()) {
            let all = keys::with_trust(&text).unwrap_or_default();
            all.into_iter().for_each(|(one, trust)| found.add(one, &trust));
        }
        if found.is_empty() {
            return Err(failed(FileError::NoCertificateInDirectory));
        }
    }
    Ok(Some(found))
}
