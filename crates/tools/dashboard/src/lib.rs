//! The dashboard: a web server that shows a cluster in a browser. `page/api.d.ts` has its routes.
//!
//! `listener` speaks HTTP, `guard` refuses requests of other sites, and `routes` replies to the
//! rest on a thread that may block. `access` finds the user of a request. Each user has a
//! `monitor`, which polls the nodes with that user's password, so no user sees what another's
//! rights fetched. `closer` asks the nodes on demand, and `actions` runs the operations of
//! [`tessera_admin::ops`]. `link` decides which addresses may get a password, and connects through
//! [`tessera_client::cluster`].
//!
//! Deliberately not here: argument parsing, users and rights of its own, and any state on disk.

mod access;
mod actions;
mod closer;
mod failure;
mod guard;
mod link;
mod listener;
mod monitor;
pub mod parsers;
mod routes;
mod text;

use std::io;
use std::net::TcpListener;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::{SystemTime, UNIX_EPOCH};

use tessera_client::ConnectOptions;

pub use link::{Credentials, Place};

/// How a dashboard runs.
#[derive(Debug)]
pub struct Settings {
    /// A node of the cluster.
    pub seed: Place,
    /// How to connect to nodes.
    pub connect_options: ConnectOptions,
    /// The user whose history is recorded from the start. Nobody gets in by these credentials.
    pub credentials: Option<Credentials>,
    /// With this, browsers connect by TLS.
    pub tls: Option<Arc<rustls::ServerConfig>>,
    /// The names under which browsers may reach it, besides its address and those of loopback.
    pub allowed_hosts: Vec<String>,
    /// `None`: actions are off.
    pub actions: Option<ActionSettings>,
}

/// How actions are carried out.
#[derive(Clone, Debug)]
pub struct ActionSettings {
    /// The absolute path under which backups go; `None`: there are none.
    pub backup_dir: Option<PathBuf>,
    /// A warning for each plan that adds or removes a node.
    pub members_warning: Option<String>,
}

/// Why a dashboard does not start.
#[derive(Debug, thiserror::Error)]
pub enum StartError {
    /// The first node does not reply, or refuses the credentials.
    #[error("{0}")]
    Cluster(String),
    /// The system refuses a resource.
    #[error("{0}")]
    Io(#[from] io::Error),
}

/// A dashboard that has reached its cluster.
pub struct Dashboard {
    state: Arc<routes::State>,
    runtime: tokio::runtime::Runtime,
    listener: tokio::net::TcpListener,
    tls: Option<Arc<rustls::ServerConfig>>,
    url: String,
}

impl Dashboard {
    /// Connects to the cluster, and begins to record its history. It raises the process's limit of
    /// open files.
    pub fn new(settings: Settings, listener: TcpListener) -> Result<Dashboard, StartError> {
        let Settings { seed, connect_options, credentials, tls, allowed_hosts, actions } = settings;
        let address = listener.local_addr()?;
        let access = access::Access::start(link::Gateway::new(seed, connect_options), credentials)
            .map_err(|failure| StartError::Cluster(failure.to_string()))?;
        let guard = guard::Guard::new(allowed_hosts, address.port(), tls.is_some());
        let state =
            Arc::new(routes::State { guard, access, actions: actions::Actions::new(actions) });
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        listener.set_nonblocking(true)?;
        let listener = runtime.block_on(async { tokio::net::TcpListener::from_std(listener) })?;
        let scheme = if tls.is_some() { "https" } else { "http" };
        let url = match address.ip().is_unspecified() {
            true => format!("{scheme}://localhost:{}/", address.port()),
            false => format!("{scheme}://{address}/"),
        };
        Ok(Dashboard { state, runtime, listener, tls, url })
    }

    /// Its address for a browser on this machine.
    pub fn url(&self) -> &str {
        &self.url
    }

    /// Serves browsers until the process ends.
    pub fn serve(self) {
        self.runtime.block_on(listener::serve(self.listener, self.tls, self.state));
    }
}

/// Milliseconds since 1970.
fn now_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64
}

/// A name that nobody can guess: 256 random bits in hexadecimal.
fn random_token() -> String {
    let mut bytes = [0; 32];
    getrandom::fill(&mut bytes).expect("the kernel gives random bytes");
    text::hex(&bytes)
}
