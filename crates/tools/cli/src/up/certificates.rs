//! The certificates of a cluster that speaks TLS.
//!
//! All nodes share one. It is signed by an authority of its own, whose certificate clients are
//! given. The authority's key is thrown away at once: nothing else can ever be signed with it, and
//! new certificates come with a new authority.

use std::fs::{self, File};
use std::io::{self, Write as _};
use std::os::unix::fs::OpenOptionsExt as _;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use rustls::ClientConfig;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use tessera_config::table::tls::Tls;
use tessera_tls::{Certificate, tool_config};

use super::UpError;
use super::directory::quoted;
use crate::console::session::Disk;
use crate::secret::{Authority, VALIDITY, YEAR, new_key};

/// The directory of the certificates, beside those of the nodes.
const FOLDER: &str = "tls";

/// For how long they must still hold when a cluster starts, which may then run for a while.
const LEFT_MIN: Duration = YEAR;

/// Where the certificates of a cluster are.
#[derive(Clone, Debug)]
pub struct Certificates {
    /// The directory of them all.
    pub(super) dir: PathBuf,
    /// The authority's certificate, which clients need.
    pub(super) authority: PathBuf,
    /// The nodes' certificate.
    pub(super) certificate: PathBuf,
    /// Its private key.
    pub(super) key: PathBuf,
}

impl Certificates {
    /// Where those of the cluster in this directory are, or would be.
    pub(super) fn in_directory(root: &Path) -> Certificates {
        let dir = root.join(FOLDER);
        let [authority, certificate, key] =
            ["ca.crt", "node.crt", "node.key"].map(|name| dir.join(name));
        Certificates { dir, authority, certificate, key }
    }

    /// The same if the cluster has some.
    pub(super) fn find(root: &Path) -> Option<Certificates> {
        Some(Certificates::in_directory(root)).filter(|files| files.authority.exists())
    }

    /// Makes new ones, which hold from this moment on.
    pub(super) fn make(&self, now: SystemTime) -> Result<(), UpError> {
        fs::create_dir_all(&self.dir).map_err(UpError::file(&self.dir))?;
        let (authority, certificate, key) = sign(now).map_err(UpError::file(&self.dir))?;
        // The authority's comes last: without it there are none.
        let files =
            [(&self.key, key), (&self.certificate, certificate), (&self.authority, authority)];
        files.into_iter().try_for_each(|(path, text)| write(path, &text))
    }

    /// Makes new ones if these run out within a year, or cannot be read. Whether it did so.
    pub(super) fn renew_if_due(&self, now: SystemTime) -> Result<bool, UpError> {
        let certificate = CertificateDer::from_pem_file(&self.certificate).ok();
        let certificate = certificate.and_then(|bytes| Certificate::read(&bytes).ok());
        let needed = now + LEFT_MIN;
        let needed = needed.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        if certificate.is_some_and(|certificate| certificate.validity().contains(&needed)) {
            return Ok(false);
        }
        self.make(now).map(|()| true)
    }

    /// The lines of redis.conf that make all connections of a node speak TLS. Clients need no
    /// certificate of their own.
    pub(super) fn directives(&self, port: u16) -> String {
        let [authority, certificate, key] =
            [&self.authority, &self.certificate, &self.key].map(|path| quoted(path));
        format!(
            "port 0\ntls-port {port}\ntls-cert-file {certificate}\ntls-key-file {key}\n\
             tls-ca-cert-file {authority}\ntls-auth-clients no\ntls-replication yes\n\
             tls-cluster yes\n"
        )
    }

    /// How a client connects that trusts them.
    pub(super) fn trusted(&self) -> io::Result<Arc<ClientConfig>> {
        let ca_cert_file = self.authority.display().to_string();
        let config = tool_config(&Tls { ca_cert_file, ..Tls::default() }, false, &Disk);
        config.map(Arc::new).map_err(io::Error::other)
    }
}

/// The authority's certificate, that of the nodes, and its key, all in PEM.
fn sign(now: SystemTime) -> io::Result<(String, String, String)> {
    let authority = Authority { name: "Authority of a cluster by up", key: new_key()? };
    let key = new_key()?;
    let certificate = authority.sign(&key, names(), now)?;
    Ok((authority.certificate(now, VALIDITY)?, certificate, key.serialize_pem()))
}

/// By what names clients may know the nodes.
fn names() -> Vec<String> {
    let mut names = ["localhost", "127.0.0.1", "::1"].map(str::to_owned).to_vec();
    let own = rustix::system::uname().nodename().to_string_lossy().into_owned();
    // A certificate takes no other names.
    if own.is_ascii() && !own.is_empty() && !names.contains(&own) {
        names.push(own);
    }
    names
}

/// Writes a file that only its owner can read, if it is a key.
fn write(path: &Path, text: &str) -> Result<(), UpError> {
    let is_key = path.extension().is_some_and(|ending| ending == "key");
    let mode = if is_key { 0o600 } else { 0o644 };
    // An old file would keep its rights.
    let written = match fs::remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => File::options().write(true).create_new(true).mode(mode).open(path),
    };
    let written = written.and_then(|mut file| file.write_all(text.as_bytes()));
    written.map_err(UpError::file(path))
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use super::*;

    const DAY: Duration = Duration::from_hours(24);

    #[test]
    fn certificates_are_renewed_before_they_run_out() {
        let temp = tempfile::tempdir().expect("a directory");
        assert!(Certificates::find(temp.path()).is_none());
        let files = Certificates::in_directory(temp.path());
        let now = SystemTime::now();
        files.make(now).expect("writable");
        assert!(Certificates::find(temp.path()).is_some());
        assert!(files.trusted().is_ok());
        let mode = |path: &Path| fs::metadata(path).expect("it is there").mode() & 0o777;
        assert_eq!((mode(&files.key), mode(&files.authority)), (0o600, 0o644));

        let text = || fs::read(&files.certificate).expect("it is there");
        let first = text();
        assert!(!files.renew_if_due(now + 300 * DAY).expect("writable"));
        assert_eq!(text(), first, "they hold for another year");
        assert!(files.renew_if_due(now + 400 * DAY).expect("writable"));
        assert_ne!(text(), first);
        fs::write(&files.certificate, "damaged").expect("writable");
        assert!(files.renew_if_due(now + 400 * DAY).expect("writable"));
        assert_eq!(mode(&files.key), 0o600);
    }
}
