//! The command line of `tessera dashboard`.

use std::io;
use std::net::{Ipv4Addr, Ipv6Addr, SocketAddr, TcpListener};
use std::path::PathBuf;
use std::process::ExitCode;
use std::sync::atomic::AtomicBool;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use rustix::io::Errno;
use rustls::ServerConfig;
use rustls::server::{ClientHello, ResolvesServerCert};
use rustls::sign::CertifiedKey;
use signal_hook::consts::{SIGINT, SIGTERM};
use socket2::{Domain, Socket, Type};
use tessera_client::{reason, without_login};
use tessera_config::table::tls::{Tls, TlsAuthClients};
use tessera_dashboard::{ActionSettings, Credentials, Dashboard, Place, Settings};
use tessera_tls::Contexts;

use crate::console::options::{Options, text};
use crate::console::session::{Disk, Failure, Session};
use crate::console::{Names, UP_PORT, fallback, find_password};

/// A handshake reads the certificate's files again if the last reading is this old.
const RELOAD_AFTER: Duration = Duration::from_secs(1);

/// The command's arguments.
#[derive(Clone, Debug, clap::Args)]
pub struct DashboardArgs {
    /// Any node of the cluster [default: that of the options file, or 127.0.0.1:7000]
    #[arg(value_name = "HOST:PORT")]
    node: Option<String>,
    /// The IP address and port for browsers; a port alone is on loopback, and 0 is any free one.
    /// `[::]` is every IPv4 and IPv6 address
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1:8461", value_parser = listen_address)]
    listen: SocketAddr,
    /// The certificate that browsers are shown; with it they connect by HTTPS
    #[arg(long, value_name = "FILE", requires = "listen_key")]
    listen_cert: Option<String>,
    /// Its private key
    #[arg(long, value_name = "FILE", requires = "listen_cert")]
    listen_key: Option<String>,
    /// A name or address under which browsers reach it, besides localhost and its own address; may
    /// be repeated
    #[arg(long, value_name = "NAME", value_parser = host_name)]
    allow_host: Vec<String>,
    /// Let users fail over, rebalance, and add and remove nodes, as far as their rights go
    #[arg(long)]
    allow_actions: bool,
    /// Let users make backups, each in a new directory under this one
    #[arg(long, value_name = "DIR", requires = "allow_actions")]
    backup_dir: Option<PathBuf>,
    #[command(flatten, next_help_heading = "Connecting to the nodes")]
    connecting: Connecting,
}

/// The options that `tessera cluster` has too.
#[derive(Clone, Debug, clap::Args)]
struct Connecting {
    /// Read connection and TLS options from this file [default: $TESSERA_OPTIONS]
    #[arg(long = "options", value_name = "FILE")]
    file: Option<PathBuf>,
    /// Record the history from the start with this password; browsers log in all the same. The
    /// environment variable REDISCLI_AUTH is safer
    #[arg(short = 'a', long = "pass", value_name = "PASSWORD", allow_hyphen_values = true)]
    password: Option<String>,
    /// The ACL user of that password
    #[arg(long, value_name = "NAME")]
    user: Option<String>,
    /// Ask for that password
    #[arg(long)]
    askpass: bool,
    /// Connect with TLS
    #[arg(long)]
    tls: bool,
    /// Authorities to trust [default: those of the system]
    #[arg(long, value_name = "FILE", requires = "tls")]
    cacert: Option<String>,
    /// Certificate to show to the nodes
    #[arg(long, value_name = "FILE", requires = "tls")]
    cert: Option<String>,
    /// Its private key
    #[arg(long, value_name = "FILE", requires = "tls")]
    key: Option<String>,
}

fn listen_address(text: &str) -> Result<SocketAddr, &'static str> {
    let port = text.strip_prefix("localhost:").unwrap_or(text).parse::<u16>();
    let address = port.map(|port| (Ipv4Addr::LOCALHOST, port).into()).or_else(|_| text.parse());
    address.map_err(|_| "it takes a port, or an IP address with a port such as 0.0.0.0:8461")
}

fn host_name(text: &str) -> Result<String, &'static str> {
    let is_name = !text.contains(':') && Place::parse(&format!("{text}:1")).is_some();
    let is_address = text.parse::<std::net::IpAddr>().is_ok();
    (is_name || is_address)
        .then(|| text.to_owned())
        .ok_or("it takes a name without scheme and port")
}

/// Serves the dashboard until the process is ended. An error is one line on standard error.
pub fn main(args: DashboardArgs) -> ExitCode {
    match start(args) {
        Ok(dashboard) => {
            crate::console::screen::print(format!("Dashboard: {}\n", dashboard.url()));
            dashboard.serve();
            ExitCode::SUCCESS
        }
        Err(failure) => {
            eprintln!("error: {failure}");
            ExitCode::FAILURE
        }
    }
}

impl Connecting {
    /// These options, on top of those in the options file.
    fn into_options(self, node: Option<&str>) -> Result<Options, Failure> {
        let mut options =
            Options::new(Names { program: "tessera dashboard", product: "Tessera" }, false);
        options.port = UP_PORT;
        let user = self.user.map(String::into_bytes);
        let given = Options { file: self.file, user, ..options.clone() };
        options.read_file(&given).map_err(|error| Failure::Said(error.to_string()))?;
        if let Some(node) = node {
            let invalid = || Failure::Said(format!("{} is not host:port", without_login(node)));
            let place = Place::parse(node).ok_or_else(invalid)?;
            options.host = place.host;
            options.port = place.port;
        }
        options.tls |= self.tls;
        options.asks_password |= self.askpass;
        options.user = given.user.or(options.user);
        options.password = self.password.map(String::into_bytes);
        options.tls_files.ca_cert_file = self.cacert.unwrap_or(options.tls_files.ca_cert_file);
        options.tls_files.cert_file = self.cert.unwrap_or(options.tls_files.cert_file);
        options.tls_files.key_file = self.key.unwrap_or(options.tls_files.key_file);
        find_password(&mut options)?;
        if node.is_none() {
            fallback::choose_node(&mut options);
        }
        Ok(options)
    }
}

fn start(args: DashboardArgs) -> Result<Dashboard, Failure> {
    let options = args.connecting.into_options(args.node.as_deref())?;
    // The first process of a container gets only the signals that it has a handler for.
    for signal in [SIGTERM, SIGINT] {
        let always = Arc::new(AtomicBool::new(true));
        signal_hook::flag::register_conditional_shutdown(signal, 0, always)?;
    }

    let mut settings = settings(&options)?;
    settings.allowed_hosts = args.allow_host;
    settings.tls = args.listen_cert.zip(args.listen_key).map(encryption).transpose()?;
    if args.allow_actions {
        settings.actions = Some(actions(args.backup_dir)?);
    }
    let listener = listen(args.listen, bind_both_families).map_err(|error| {
        let (address, why) = (args.listen, reason(&error));
        Failure::Said(format!("cannot listen on {address}: {why}; choose another with --listen"))
    })?;
    if !args.listen.ip().is_loopback() && settings.tls.is_none() {
        eprintln!(
            "Warning: without --listen-cert, passwords and data cross the network in the clear."
        );
    }
    Dashboard::new(settings, listener).map_err(|error| Failure::Said(error.to_string()))
}

/// `[::]` stands for all addresses, also on a system without IPv6.
fn listen(
    address: SocketAddr,
    bind_both_families: fn(SocketAddr) -> io::Result<TcpListener>,
) -> io::Result<TcpListener> {
    if address.ip() != Ipv6Addr::UNSPECIFIED {
        return TcpListener::bind(address);
    }
    let bound = bind_both_families(address);
    match bound.as_ref().err().and_then(Errno::from_io_error) {
        Some(Errno::AFNOSUPPORT | Errno::PROTONOSUPPORT | Errno::ADDRNOTAVAIL) => {
            TcpListener::bind((Ipv4Addr::UNSPECIFIED, address.port()))
        }
        _ => bound,
    }
}

/// The standard library would leave IPv4 to the system's `net.ipv6.bindv6only`.
fn bind_both_families(address: SocketAddr) -> io::Result<TcpListener> {
    let socket = Socket::new(Domain::IPV6, Type::STREAM, None)?;
    socket.set_only_v6(false)?;
    socket.set_reuse_address(true)?;
    socket.bind(&address.into())?;
    socket.listen(128)?;
    Ok(socket.into())
}

/// The settings of a dashboard without actions, for the node and the user of these options.
pub(crate) fn settings(options: &Options) -> Result<Settings, Failure> {
    let user = options.user.as_deref().map_or_else(|| "default".to_owned(), text);
    Ok(Settings {
        seed: Place { host: options.host.clone(), port: options.port },
        connect_options: Session::new(options.clone())?.connect_options().clone(),
        credentials: options.password.clone().map(|password| Credentials { user, password }),
        tls: None,
        allowed_hosts: Vec::new(),
        actions: None,
    })
}

/// The settings for actions that this program carries out.
pub(crate) fn actions(backup_dir: Option<PathBuf>) -> io::Result<ActionSettings> {
    Ok(ActionSettings {
        backup_dir: backup_dir.map(std::path::absolute).transpose()?,
        members_warning: None,
    })
}

fn encryption((cert_file, key_file): (String, String)) -> Result<Arc<ServerConfig>, Failure> {
    let tls = Tls { cert_file, key_file, auth_clients: TlsAuthClients::No, ..Tls::default() };
    let contexts = Contexts::new(&tls, &Disk).map_err(|error| Failure::Said(error.to_string()))?;
    let mut config = Arc::unwrap_or_clone(contexts.for_clients());
    let loaded = Mutex::new((Instant::now(), config.cert_resolver));
    config.cert_resolver = Arc::new(ReloadedCertificate { tls, loaded });
    Ok(Arc::new(config))
}

/// The certificate in the files, which a renewal replaces while the dashboard runs.
#[derive(Debug)]
struct ReloadedCertificate {
    tls: Tls,
    /// When the files were last read, and their last valid contents.
    loaded: Mutex<(Instant, Arc<dyn ResolvesServerCert>)>,
}

impl ResolvesServerCert for ReloadedCertificate {
    fn resolve(&self, hello: ClientHello<'_>) -> Option<Arc<CertifiedKey>> {
        let mut loaded = self.loaded.lock().unwrap_or_else(PoisonError::into_inner);
        let (read_at, certificate) = &mut *loaded;
        if read_at.elapsed() >= RELOAD_AFTER {
            *read_at = Instant::now();
            // The files do not match while only one of them has been replaced.
            if let Ok(contexts) = Contexts::new(&self.tls, &Disk) {
                *certificate = Arc::clone(&contexts.for_clients().cert_resolver);
            }
        }
        certificate.resolve(hello)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_addresses_are_those_of_ipv4_on_a_system_without_ipv6() {
        let all = "[::]:0".parse().unwrap();
        let listener = listen(all, |_| Err(Errno::AFNOSUPPORT.into())).unwrap();
        assert_eq!(listener.local_addr().unwrap().ip(), Ipv4Addr::UNSPECIFIED);
        let taken = listen(all, |_| Err(Errno::ADDRINUSE.into())).unwrap_err();
        assert_eq!(taken.kind(), io::ErrorKind::AddrInUse);
    }
}
