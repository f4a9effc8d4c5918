//! TLS at the server's sockets: the present certificates and keys, and the blocking side.
//!
//! A connection keeps the contexts with which it began. So certificates can be exchanged without
//! anybody losing a connection: by CONFIG SET, by SIGHUP, or every `tls-auto-reload-interval`.
//!
//! Not here: the protocol (`tessera-tls`), clients' sockets (`socket.rs`), the cluster bus
//! (`bus/link.rs`).

mod blocking;

use crate::system::logging::limited;
use arc_swap::ArcSwapOption;
use std::cell::RefCell;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use tessera_config::Config;
use tessera_tls::{Contexts, Files, Session, SetupError};

pub(crate) use blocking::Link;

/// The TLS configuration for new connections.
#[derive(Default)]
pub(crate) struct Encryption {
    /// `None`: no directive asks for TLS.
    contexts: ArcSwapOption<Contexts>,
    /// The current value of [`Prepared::files`]. The thread that changes the configuration writes
    /// it.
    files: AtomicU64,
}

/// A TLS configuration that is ready but not yet in use.
pub(crate) struct Prepared {
    contexts: Contexts,
    /// A hash of the files that were read for it.
    files: u64,
}

impl Encryption {
    /// New connections begin with these.
    pub(crate) fn set(&self, prepared: Prepared) {
        prepared.contexts.warnings().iter().for_each(|warning| tracing::warn!("{warning}"));
        self.files.store(prepared.files, Relaxed);
        self.contexts.store(Some(Arc::new(prepared.contexts)));
    }

    /// Reads certificates and keys again. If the files have changed, new connections begin with the
    /// new ones. To be called by the thread that changes the configuration.
    pub(crate) fn renew(&self, config: &Config) {
        match prepare(config) {
            Ok(Some(prepared)) if prepared.files != self.files.load(Relaxed) => {
                self.set(prepared);
                tracing::info!("TLS certificates were read again, since their files have changed");
            }
            Ok(_) => {}
            Err(error) => limited!(warn, "The TLS certificates stay as they are: {error}"),
        }
    }

    /// The current TLS contexts for new connections.
    pub(crate) fn contexts(&self) -> Option<Arc<Contexts>> {
        self.contexts.load_full()
    }

    /// For a client that has connected.
    pub(crate) fn session_with_client(&self) -> Option<Session> {
        let session = Session::with_client(self.contexts()?.as_ref());
        session.inspect_err(|fault| limited!(warn, "No TLS session for a client: {fault}")).ok()
    }

    /// For a connection to another server.
    ///
    /// # Errors
    /// If no authority is configured by which that could be trusted.
    pub(crate) fn session_with_server(&self) -> io::Result<Session> {
        let contexts = self.contexts();
        let session = contexts.as_deref().and_then(Session::with_server);
        session.ok_or_else(|| io::Error::other("TLS is not configured"))?.map_err(io::Error::other)
    }
}

/// The TLS configuration that these directives ask for; `None`: no TLS anywhere.
///
/// # Errors
/// The file or directive that cannot be used, and why.
pub(crate) fn prepare(config: &Config) -> Result<Option<Prepared>, SetupError> {
    let tls = &config.tls;
    if tls.port == 0 && config.proxy.tls_port == 0 && !tls.replication && !tls.cluster {
        return Ok(None);
    }
    let disk = Disk::default();
    let contexts = Contexts::new(tls, &disk)?;
    Ok(Some(Prepared { contexts, files: disk.read.into_inner().finish() }))
}

/// The file system.
#[derive(Default)]
struct Disk {
    /// The hash of all files that were read.
    read: RefCell<DefaultHasher>,
}

impl Files for Disk {
    fn read(&self, path: &str) -> io::Result<Vec<u8>> {
        let bytes = crate::system::sources::read_text(path)?;
        bytes.hash(&mut *self.read.borrow_mut());
        Ok(bytes)
    }

    fn list(&self, directory: &str) -> io::Result<Vec<String>> {
        let paths = std::fs::read_dir(directory)?.map(|entry| {
            let path = entry?.path();
            Ok(path.to_string_lossy().into_owned())
        });
        paths.collect()
    }
}
