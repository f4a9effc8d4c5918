//! Listening sockets, and who may come in.

use crate::net::socket::ClientSocket;
use crate::server::Server;
use anyhow::{Context, Result};
use rustix::io::Errno;
use socket2::{Domain, SockAddr, Socket, Type};
use std::io::ErrorKind;
use std::net::{IpAddr, Ipv4Addr, Ipv6Addr, SocketAddr};
use std::os::unix::fs::{FileTypeExt, MetadataExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, Weak};
use tessera_config::Config;
use tessera_platform::poll::Pollable;

/// The error of a client beyond `maxclients`.
pub(crate) const TOO_MANY_CLIENTS: &str = "ERR max number of clients reached";

/// How many connections of clients there are, those on their way to their threads included.
#[derive(Default)]
pub(crate) struct Places(AtomicUsize);

impl Places {
    /// A place for one more connection, if there are fewer than `limit`.
    pub(crate) fn take(self: &Arc<Self>, limit: usize) -> Option<Place> {
        let more = |taken: usize| (taken < limit).then_some(taken + 1);
        self.0.try_update(Relaxed, Relaxed, more).ok()?;
        Some(Place { pool: Some(Arc::clone(self)), kind: PlaceKind::Client })
    }
}

/// A connection's place among the `maxclients`: from when it is accepted until it is closed.
pub(crate) struct Place {
    pool: Option<Arc<Places>>,
    pub(crate) kind: PlaceKind,
}

/// Whose a place is. All but the first are beyond `maxclients` (`io/places.rs`).
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum PlaceKind {
    Client,
    Node,
    /// The peer has not shown yet what it is.
    Applicant,
    /// It has been told that there are too many clients.
    Refused,
    Operator,
}

impl Place {
    /// The place of a node of the cluster. Their number has no limit.
    pub(crate) fn of_node() -> Place {
        Place { pool: None, kind: PlaceKind::Node }
    }

    pub(crate) fn of_kind(mut self, kind: PlaceKind) -> Place {
        self.kind = kind;
        self
    }

    /// Whether it is one of the few that are kept for nodes and operators.
    #[inline]
    pub(crate) fn is_reserved(&self) -> bool {
        !matches!(self.kind, PlaceKind::Client | PlaceKind::Node)
    }
}

impl Drop for Place {
    fn drop(&mut self) {
        if let Some(pool) = &self.pool {
            pool.0.fetch_sub(1, Relaxed);
        }
    }
}

/// A connection on its way to the thread that will serve it.
pub(crate) struct Accepted {
    pub(crate) socket: ClientSocket,
    pub(crate) place: Place,
    pub(crate) peer: String,
    pub(crate) local: String,
    pub(crate) is_local: bool,
    pub(crate) transport: Transport,
}

/// How the clients of a listening socket speak to it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Transport {
    /// TCP: `port`.
    Tcp,
    /// TLS: `tls-port`.
    Tls,
    /// The unix socket.
    Unix,
    /// TCP: `proxy-port`.
    Proxy,
    /// TLS: `tls-proxy-port`.
    TlsProxy,
}

impl Transport {
    /// Whether clients begin with a TLS handshake.
    pub(crate) fn is_encrypted(self) -> bool {
        matches!(self, Transport::Tls | Transport::TlsProxy)
    }

    pub(crate) fn is_proxy(self) -> bool {
        matches!(self, Transport::Proxy | Transport::TlsProxy)
    }

    /// The port for its clients; 0: none.
    pub(crate) fn port(self, config: &Config) -> u16 {
        match self {
            Transport::Tcp => config.network.port,
            Transport::Tls => config.tls.port,
            Transport::Unix => 0,
            Transport::Proxy => config.proxy.port,
            Transport::TlsProxy => config.proxy.tls_port,
        }
    }
}

/// A socket that is listened on.
pub(crate) struct Listener {
    /// Others may change its options.
    socket: Pollable<Arc<Socket>>,
    transport: Transport,
    unix: Option<UnixFile>,
}

/// The file of a unix socket.
struct UnixFile {
    /// Its path as it is configured, by which clients are shown.
    name: String,
    /// Its absolute path.
    path: PathBuf,
    /// The file's identity: another may have been put in its place.
    identity: Option<(u64, u64)>,
}

impl Listener {
    pub(crate) fn transport(&self) -> Transport {
        self.transport
    }

    pub(crate) fn descriptor(&self) -> &Pollable<Arc<Socket>> {
        &self.socket
    }

    /// The socket for as long as it is listened on.
    pub(crate) fn watch(&self) -> Weak<Socket> {
        Arc::downgrade(&self.socket)
    }

    /// The same socket for the runtime that is entered.
    pub(crate) fn for_tokio(&self) -> std::io::Result<tokio::net::TcpListener> {
        tokio::net::TcpListener::from_std(self.socket.try_clone()?.into())
    }

    /// Where it listens; `None`: it is a unix socket.
    #[cfg(test)]
    pub(crate) fn address(&self) -> Option<SocketAddr> {
        self.socket.local_addr().ok()?.as_socket()
    }
}

impl Drop for Listener {
    fn drop(&mut self) {
        if let Some(file) = &self.unix
            && file.identity == identity(&file.path)
        {
            let _ = std::fs::remove_file(&file.path);
        }
    }
}

/// The addresses that an argument of `bind` means. A name such as `localhost` may have several.
fn bind_addresses(text: &str) -> Result<Vec<IpAddr>> {
    Ok(match text.strip_prefix('-').unwrap_or(text) {
        "*" => vec![Ipv4Addr::UNSPECIFIED.into()],
        "::*" => vec![Ipv6Addr::UNSPECIFIED.into()],
        name => std::net::ToSocketAddrs::to_socket_addrs(&(name, 0))
            .ok()
            .with_context(|| format!("'{name}' is no address of this machine"))?
            .map(|found| found.ip())
            .collect(),
    })
}

/// The sockets that a new one may share its port with.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Neighbours {
    /// There are to be none.
    None,
    /// This server's own sockets, which the new one replaces (`listeners.rs`).
    Own,
}

/// Binds one TCP port on all configured addresses. Each argument of `bind` needs one address that
/// exists here, unless it has a `-` in front.
pub(crate) fn bind_tcp(
    config: &Config,
    port: u16,
    neighbours: Neighbours,
) -> Result<Vec<Listener>> {
    // Names are resolved.
    tessera_store::assert_unlocked("'bind'");
    let texts = &config.network.bind.0;
    let meant = texts.iter().map(|text| bind_addresses(text)).collect::<Result<Vec<_>>>()?;
    let mut bound: Vec<IpAddr> = Vec::new();
    let mut listeners = Vec::new();
    for (text, addresses) in texts.iter().zip(&meant) {
        let failed = || format!("Could not create server TCP listening socket {text}:{port}: bind");
        let (mut is_served, mut missing) = (text.starts_with('-'), None);
        for &ip in addresses {
            let covers = |all: &IpAddr| all.is_unspecified() && all.is_ipv4() == ip.is_ipv4();
            if bound.contains(&ip) || !ip.is_unspecified() && meant.iter().flatten().any(covers) {
                is_served = true;
                continue;
            }
            match bind_one(SocketAddr::new(ip, port), config.network.tcp_backlog, neighbours) {
                Ok(socket) => {
                    let socket = Pollable::new(Arc::new(socket));
                    listeners.push(Listener { socket, transport: Transport::Tcp, unix: None });
                    bound.push(ip);
                    is_served = true;
                }
                Err(error) if is_missing_address(&error) => missing = Some(error),
                Err(error) => return Err(error).with_context(failed),
            }
        }
        if let Some(error) = missing.filter(|_| !is_served) {
            return Err(error).with_context(failed);
        }
    }
    let wants_none = config.network.bind.0.is_empty();
    anyhow::ensure!(
        wants_none || !listeners.is_empty(),
        "none of the addresses of 'bind' exists here"
    );
    Ok(listeners)
}

/// As [`bind_tcp`], for a server that does not start without it.
pub(crate) fn bind_at_start(config: &Config, port: u16) -> Result<Vec<Listener>> {
    bind_tcp(config, port, Neighbours::None)
        .with_context(|| format!("Failed listening on port {port} (tcp), aborting"))
}

fn is_missing_address(error: &std::io::Error) -> bool {
    matches!(
        error.raw_os_error().map(Errno::from_raw_os_error),
        Some(
            Errno::ADDRNOTAVAIL
                | Errno::AFNOSUPPORT
                | Errno::NOPROTOOPT
                | Errno::PROTONOSUPPORT
                | Errno::SOCKTNOSUPPORT
                | Errno::PFNOSUPPORT
        )
    )
}

fn bind_one(addr: SocketAddr, backlog: u32, neighbours: Neighbours) -> std::io::Result<Socket> {
    let socket = Socket::new(Domain::for_address(addr), Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    socket.set_reuse_address(true)?;
    socket.set_reuse_port(neighbours == Neighbours::Own)?;
    if addr.is_ipv6() {
        socket.set_only_v6(true)?;
    }
    socket.bind(&addr.into())?;
    socket.listen(i32::try_from(backlog).unwrap_or(i32::MAX))?;
    Ok(socket)
}

fn bind_unix(path: &Path, config: &Config) -> Result<Listener> {
    let context = || format!("Failed opening Unix socket: bind: {}", path.display());
    remove_stale(path).with_context(context)?;
    let socket = unix_socket()?;
    socket.bind(&SockAddr::unix(path).with_context(context)?).with_context(context)?;
    let mode = config.network.unixsocketperm.0;
    if mode != 0 {
        std::fs::set_permissions(path, std::fs::Permissions::from_mode(mode))
            .with_context(context)?;
    }
    give_to_group(path, &config.network.unixsocketgroup).with_context(context)?;
    socket.listen(config.network.tcp_backlog as i32).with_context(context)?;
    let name = path.display().to_string();
    // CONFIG SET dir may take the process elsewhere.
    let path = std::path::absolute(path).with_context(context)?;
    let identity = identity(&path);
    let unix = Some(UnixFile { name, path, identity });
    Ok(Listener { socket: Pollable::new(Arc::new(socket)), transport: Transport::Unix, unix })
}

fn unix_socket() -> std::io::Result<Socket> {
    let socket = Socket::new(Domain::UNIX, Type::STREAM, None)?;
    socket.set_nonblocking(true)?;
    Ok(socket)
}

/// The device and number of a file.
fn identity(path: &Path) -> Option<(u64, u64)> {
    let file = std::fs::symlink_metadata(path).ok()?;
    Some((file.dev(), file.ino()))
}

/// Removes the socket that a server has left behind which lives no more. One on which somebody
/// answers stays: its clients would be without their server, and nobody would tell them.
fn remove_stale(path: &Path) -> Result<()> {
    let file = match std::fs::symlink_metadata(path) {
        Ok(file) => file,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        Err(error) => return Err(error.into()),
    };
    anyhow::ensure!(file.file_type().is_socket(), "a file that is no socket is in its place");
    match unix_socket()?.connect(&SockAddr::unix(path)?) {
        // No server listens.
        Err(error) if error.kind() == ErrorKind::ConnectionRefused => {}
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
        // WouldBlock: somebody listens whose queue is full.
        Ok(()) => anyhow::bail!("another server that is alive listens on it"),
        Err(error) if error.kind() == ErrorKind::WouldBlock => {
            anyhow::bail!("another server that is alive listens on it");
        }
        Err(error) => return Err(error).context("it cannot be found out whether anybody listens"),
    }
    match std::fs::remove_file(path) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}

/// Sockets on the port of a transport.
pub(crate) fn bind_clients(
    config: &Config,
    transport: Transport,
    neighbours: Neighbours,
) -> Result<Vec<Listener>> {
    let mut listeners = bind_tcp(config, transport.port(config), neighbours)?;
    listeners.iter_mut().for_each(|listener| listener.transport = transport);
    Ok(listeners)
}

/// The sockets of `admin-port` and `admin-socket`.
pub(crate) fn listen_for_administrators(config: &Config) -> Result<Vec<Listener>> {
    let mut listeners = match config.network.admin_port {
        0 => Vec::new(),
        port => bind_at_start(config, port)?,
    };
    listeners.extend(bind_admin_socket(config)?);
    Ok(listeners)
}

/// The socket of `admin-socket`, if there is to be one.
pub(crate) fn bind_admin_socket(config: &Config) -> Result<Option<Listener>> {
    let path = &config.network.admin_socket;
    (!path.is_empty()).then(|| bind_unix(Path::new(path), config)).transpose()
}

/// All listening sockets of the clients' ports and the unix socket.
pub(crate) fn listen(config: &Config) -> Result<Vec<Listener>> {
    let mut listeners = Vec::new();
    for transport in [Transport::Tcp, Transport::Tls, Transport::Proxy, Transport::TlsProxy] {
        let (port, kind) =
            (transport.port(config), if transport.is_encrypted() { "tls" } else { "tcp" });
        if port != 0 {
            let failed = || format!("Failed listening on port {port} ({kind}), aborting");
            listeners
                .extend(bind_clients(config, transport, Neighbours::None).with_context(failed)?);
        }
    }
    let path = &config.network.unixsocket;
    if !path.is_empty() {
        listeners.push(bind_unix(Path::new(path), config)?);
    }
    Ok(listeners)
}

/// Gives a unix socket to a group, whose members `unixsocketperm` may let in; an empty name: to
/// none.
fn give_to_group(path: &Path, name: &str) -> Result<()> {
    if name.is_empty() {
        return Ok(());
    }
    Ok(nix::unistd::chown(path, None, Some(group_id(name)?))?)
}

/// The id of the system's group of this name.
///
/// # Errors
/// If there is none.
pub(crate) fn group_id(name: &str) -> Result<nix::unistd::Gid> {
    let group = nix::unistd::Group::from_name(name)?;
    Ok(group.with_context(|| format!("there is no group '{name}'"))?.gid)
}

/// Accepts what waits at a listener, at most `limit` connections. Those for which
/// `take_place` finds none are refused.
///
/// # Errors
/// Why there is one more that cannot be accepted.
pub(crate) fn accept(
    listener: &Listener,
    server: &Server,
    config: &Arc<Config>,
    take_place: impl Fn() -> Option<Place>,
    limit: usize,
    mut serve: impl FnMut(Accepted),
) -> Result<(), Errno> {
    for _ in 0..limit {
        let socket = match tessera_platform::socket::accept(&listener.socket) {
            Ok(socket) => socket,
            // These concern one connection, and must not pause the listener (accept(2)).
            Err(Errno::INTR | Errno::CONNABORTED | Errno::PROTO | Errno::NOPROTOOPT) => continue,
            Err(Errno::NETDOWN | Errno::NETUNREACH) => continue,
            Err(Errno::HOSTDOWN | Errno::HOSTUNREACH | Errno::OPNOTSUPP) => continue,
            Err(Errno::AGAIN) => return Ok(()),
            Err(error) => return Err(error),
        };
        if let Some(accepted) = welcome(socket, listener, server, config, take_place()) {
            serve(accepted);
        }
    }
    Ok(())
}

/// Prepares a new connection; refuses it where the configuration says so, or if there is no
/// `place`.
fn welcome(
    socket: Socket,
    listener: &Listener,
    server: &Server,
    config: &Config,
    place: Option<Place>,
) -> Option<Accepted> {
    let stats = server.engine.stats.thread(0);
    let transport = listener.transport();
    let refuse = |socket: Socket, text: &str| {
        stats.bump(|stats| &stats.rejected_connections, 1);
        // A client that expects a TLS handshake could not read the error.
        if !transport.is_encrypted() {
            let _ = ClientSocket::from(socket).send(text.as_bytes());
        }
    };
    let Some(place) = place else {
        refuse(socket, &format!("-{TOO_MANY_CLIENTS}\r\n"));
        return None;
    };
    if let Some(file) = &listener.unix {
        let name = format!("{}:0", file.name);
        let (peer, local) = (name.clone(), name);
        let socket = socket.into();
        return Some(Accepted { socket, place, peer, local, is_local: true, transport });
    }
    let peer = socket.peer_addr().ok()?.as_socket()?;
    let local = socket.local_addr().ok()?.as_socket()?;
    let is_local = peer.ip().to_canonical().is_loopback();
    let is_open = config.network.protected_mode && server.engine.acl.admits_everybody();
    if is_open && !is_local {
        refuse(socket, PROTECTED);
        return None;
    }
    let _ = socket.set_tcp_nodelay(true);
    keep_alive(&socket, config.network.tcp_keepalive);
    let name =
        |addr: SocketAddr| SocketAddr::new(addr.ip().to_canonical(), addr.port()).to_string();
    let (peer, local) = (name(peer), name(local));
    let socket = match transport.is_encrypted() {
        true => ClientSocket::encrypted(socket, server.tls.session_with_client()?),
        false => socket.into(),
    };
    Some(Accepted { socket, place, peer, local, is_local, transport })
}

const PROTECTED: &str = "-DENIED Redis is running in protected mode because protected mode is enabled and no \
    password is set for the default user. In this mode connections are only accepted from the loopback interface. \
    To let other machines in, set a password (requirepass) or switch protected mode off: CONFIG SET protected-mode no \
    from this machine, or 'protected-mode no' in the configuration file.\r\n";

/// Probes a silent peer: `tcp-keepalive` seconds, 0 for never.
pub(crate) fn keep_alive(socket: &Socket, seconds: u32) {
    if seconds == 0 {
        return;
    }
    let period = std::time::Duration::from_secs(u64::from(seconds));
    let probes = socket2::TcpKeepalive::new().with_time(period).with_interval(period / 3);
    let _ = socket.set_tcp_keepalive(&probes.with_retries(3));
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::os::unix::net::{UnixListener, UnixStream};

    /// Listens on a unix socket alone.
    fn listen_at(path: &Path) -> Result<Vec<Listener>> {
        let mut config = Config::default();
        config.network.port = 0;
        config.network.unixsocket = path.display().to_string();
        listen(&config)
    }

    #[test]
    fn the_socket_of_a_server_that_is_alive_stays() {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("socket");
        let first = listen_at(&path).expect("nobody has it");
        let error = listen_at(&path).err().expect("the first one has it");
        assert!(format!("{error:#}").contains("another server that is alive"), "{error:#}");
        UnixStream::connect(&path).expect("the first one still listens");

        // Also where nobody takes what comes.
        let busy = temp.path().join("busy");
        let listener = unix_socket().expect("a socket");
        listener.bind(&SockAddr::unix(&busy).expect("short")).expect("nobody has it");
        listener.listen(0).expect("it is bound");
        let _fills_the_queue = UnixStream::connect(&busy).expect("there is one place");
        let error = listen_at(&busy).err().expect("somebody has it");
        assert!(format!("{error:#}").contains("another server that is alive"), "{error:#}");

        drop(first);
        assert!(!path.exists(), "its own socket goes with it");
    }

    #[test]
    fn a_socket_that_was_left_behind_is_replaced_but_no_other_file() {
        let temp = tempfile::tempdir().expect("a directory");
        let path = temp.path().join("socket");
        drop(UnixListener::bind(&path).expect("nobody has it"));
        assert!(path.exists(), "it is left behind");
        let first = listen_at(&path).expect("nobody listens");

        // A program that has removed it and put another in its place keeps that one.
        std::fs::remove_file(&path).expect("it is there");
        let _other = UnixListener::bind(&path).expect("nobody has it");
        drop(first);
        assert!(path.exists(), "it belongs to another");

        let text = temp.path().join("text");
        std::fs::write(&text, "precious").expect("writable");
        let error = listen_at(&text).err().expect("it is no socket");
        assert!(format!("{error:#}").contains("a file that is no socket"), "{error:#}");
        assert_eq!(std::fs::read(&text).expect("it is there"), b"precious");
    }
}
