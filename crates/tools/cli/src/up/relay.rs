//! `up --listen`: one address for the whole cluster, such as the port that a container publishes.
//!
//! A node's own proxy port would be lost with that node. So `up` listens itself, and relays each
//! connection to the proxy port of a node that replies. The nodes stay on loopback, with their bus
//! and metrics ports.
//!
//! The relay copies bytes without reading them, so TLS ends at the node. A connection closes when
//! its node does, and the client's next one reaches another node.

use std::io::{self, Write as _};
use std::net::{Ipv4Addr, Shutdown, SocketAddr, TcpListener, TcpStream};
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use rustls::ClientConfig;
use tessera_client::{Client, ClientError, ConnectOptions, Reply};

use super::certificates::Certificates;
use super::directory::{Visited, plan_for};
use super::form::Formation;
use super::login::Login;
use super::{Options, RunningCluster, UpError, WAIT_TIMEOUT, proxy};

/// The most clients at a time. Each takes two threads and two descriptors.
const CLIENTS_MAX: u64 = 4000;

/// The descriptors that clients must leave for watching the nodes.
const RESERVED_FILES: u64 = 256;

/// How long a node may take to reply before the next one is tried.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// How long the last replies may take to reach their clients when `up` ends.
const DRAIN_TIMEOUT: Duration = Duration::from_secs(2);

/// The pause after a failed `accept`, and between two looks at the open connections.
const PAUSE: Duration = Duration::from_millis(10);

const TOO_MANY_CLIENTS: &str = "-ERR max number of clients reached\r\n";
const NO_NODE: &str = "-CLUSTERDOWN No node of the cluster answers\r\n";
const NO_PASSWORD: &str =
    "-DENIED The cluster has no password, so only local clients may connect\r\n";

/// Binds the address before anything is started or removed. Clients that connect early wait in the
/// backlog until the cluster is up. `sets_password`: the options give a new cluster a password.
pub(super) fn bind(
    address: SocketAddr,
    options: &Options,
    sets_password: bool,
) -> Result<TcpListener, UpError> {
    if !is_local(address) {
        if plan_for(options)?.is_none() {
            // A resumed cluster keeps the password that it has, whatever the options say.
            let found = Visited::open(options)?;
            if Login::of(&found.node(found.plan.port)).password.is_none() {
                return Err(UpError::HoldsOpenCluster(found.root));
            }
        } else if !sets_password {
            return Err(UpError::NeedsPassword(address));
        }
    }
    TcpListener::bind(address).map_err(|source| UpError::Listen { address, source })
}

fn is_local(address: SocketAddr) -> bool {
    address.ip().to_canonical().is_loopback()
}

/// A relay that runs on threads of this process, and ends with it.
pub(super) struct Relay {
    /// The address that it listens on.
    pub(super) address: SocketAddr,
    shared: Arc<Shared>,
}

/// The state of all of the relay's threads.
struct Shared {
    /// The proxy ports of the nodes.
    ports: Vec<u16>,
    /// The index of the port that replied last. Clients stay together on one node, because CLIENT
    /// commands see only that node's connections, and a node that has restarted may be loading.
    current: AtomicUsize,
    /// The number of open connections.
    clients: AtomicUsize,
    encryption: Option<Arc<ClientConfig>>,
}

impl Relay {
    /// Starts to accept clients for a cluster that is up.
    pub(super) fn start(
        listener: &TcpListener,
        cluster: &mut RunningCluster,
        interrupted: &dyn Fn() -> bool,
    ) -> Result<Relay, UpError> {
        let certificates = cluster.nodes[0].files.certificates.as_ref();
        let trusted =
            |files: &Certificates| files.trusted().map_err(UpError::file(&files.authority));
        let shared = Arc::new(Shared {
            encryption: certificates.map(trusted).transpose()?,
            ports: proxy_ports(cluster, interrupted)?,
            current: AtomicUsize::new(0),
            clients: AtomicUsize::new(0),
        });
        let spawn = || {
            let address = listener.local_addr()?;
            let (listener, theirs) = (listener.try_clone()?, Arc::clone(&shared));
            thread::Builder::new()
                .name("relay".to_owned())
                .spawn(move || theirs.accept(&listener))?;
            Ok(Relay { address, shared })
        };
        spawn().map_err(UpError::file("--listen"))
    }

    /// Waits until the last replies of the stopped nodes have been passed on.
    pub(super) fn drain(self) {
        let deadline = Instant::now() + DRAIN_TIMEOUT;
        while self.shared.clients.load(Relaxed) > 0 && Instant::now() < deadline {
            thread::sleep(PAUSE);
        }
    }
}

/// Asks the nodes themselves. A node's usual proxy port may belong to another program, which must
/// not receive the clients' passwords.
fn proxy_ports(
    cluster: &mut RunningCluster,
    interrupted: &dyn Fn() -> bool,
) -> Result<Vec<u16>, UpError> {
    let mut ports = Vec::new();
    Formation::new(&mut cluster.nodes, WAIT_TIMEOUT, interrupted).until(
        "the node answers",
        |node| {
            let directive = proxy::directive(&node.files);
            let port =
                node.ask(&["CONFIG", "GET", directive])?.field(directive).and_then(Reply::text);
            ports.extend(port.and_then(|port| port.parse::<u16>().ok()).filter(|port| *port != 0));
            Ok(None)
        },
    )?;
    if ports.is_empty() { Err(UpError::NoProxyPort) } else { Ok(ports) }
}

/// Raises the limit of open files if it can, and returns the number of clients that fit.
fn make_room_for_clients() -> usize {
    let files = tessera_admin::raise_descriptor_limit() as u64;
    (files.saturating_sub(RESERVED_FILES) / 2).clamp(1, CLIENTS_MAX) as usize
}

impl Shared {
    fn accept(self: Arc<Self>, listener: &TcpListener) {
        let clients_max = make_room_for_clients();
        loop {
            let Ok((client, peer)) = listener.accept() else {
                thread::sleep(PAUSE);
                continue;
            };
            if self.clients.load(Relaxed) >= clients_max {
                self.refuse(&client, TOO_MANY_CLIENTS);
                continue;
            }
            self.clients.fetch_add(1, Relaxed);
            let shared = Arc::clone(&self);
            let spawned = thread::Builder::new().spawn(move || {
                match shared.connect(peer) {
                    // An error ends this connection only, and its client sees that.
                    Ok(node) => drop(copy_both_ways(&client, &node)),
                    Err(reply) => shared.refuse(&client, reply),
                }
                shared.clients.fetch_sub(1, Relaxed);
            });
            if spawned.is_err() {
                self.clients.fetch_sub(1, Relaxed);
            }
        }
    }

    fn refuse(&self, mut client: &TcpStream, reply: &str) {
        // A TLS client could not read plain text.
        if self.encryption.is_none() {
            let _ = client.write_all(reply.as_bytes());
        }
    }

    /// Connects to a node for this client. The error is the client's reply.
    fn connect(&self, peer: SocketAddr) -> Result<TcpStream, &'static str> {
        let first = self.current.load(Relaxed);
        let mut refusal = NO_NODE;
        for index in (first..self.ports.len()).chain(0..first) {
            let address = SocketAddr::from((Ipv4Addr::LOCALHOST, self.ports[index]));
            let Some(wants_password) = self.probe(address) else { continue };
            // To a node every relayed client is local, so its protected mode would admit them all
            // once the password is removed.
            if !wants_password && !is_local(peer) {
                refusal = NO_PASSWORD;
            } else if let Ok(node) = TcpStream::connect_timeout(&address, PROBE_TIMEOUT) {
                self.current.store(index, Relaxed);
                return Ok(node);
            }
        }
        Err(refusal)
    }

    /// Whether the node asks for a password; `None` if it does not serve. A successful `connect`
    /// would not show that, since the kernel accepts connections for a halted process.
    fn probe(&self, address: SocketAddr) -> Option<bool> {
        let tls = self.encryption.clone().map(|config| (config, None));
        let options = ConnectOptions { tls, ..ConnectOptions::default() };
        let mut node =
            Client::connect_by(("127.0.0.1", address.port()), PROBE_TIMEOUT, options).ok()?;
        match node.command(&["PING"]) {
            Ok(_) => Some(false),
            Err(ClientError::Refused(why)) if why.starts_with("NOAUTH") => Some(true),
            Err(_) => None,
        }
    }
}

/// Copies until the node closes the connection, or the client cannot be reached.
fn copy_both_ways(mut client: &TcpStream, mut node: &TcpStream) -> io::Result<()> {
    client.set_nodelay(true)?;
    node.set_nodelay(true)?;
    // The node's own keepalive reaches only the relay, so it would never notice a vanished client.
    rustix::net::sockopt::set_socket_keepalive(client, true)?;
    thread::scope(|scope| {
        thread::Builder::new().spawn_scoped(scope, move || {
            // A client that has closed only its own side still gets its replies.
            let is_orderly = io::copy(&mut client, &mut node).is_ok();
            let _ = node.shutdown(if is_orderly { Shutdown::Write } else { Shutdown::Both });
        })?;
        let copied = io::copy(&mut node, &mut client);
        // These wake the other thread, whichever socket it waits for.
        let _ = client.shutdown(Shutdown::Both);
        let _ = node.shutdown(Shutdown::Both);
        copied.map(drop)
    })
}
