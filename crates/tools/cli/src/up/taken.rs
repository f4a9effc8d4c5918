//! Finds out whether a port is taken, and which command to type if it is.

use std::io::{self, ErrorKind};
use std::net::{Ipv4Addr, SocketAddr};
use std::path::PathBuf;

use socket2::{Domain, Socket, Type};
use tessera_platform::os::IS_MACOS;

use super::directory::{plan_for, root_of};
use super::plan::{BUS_OFFSET, METRICS_OFFSET, Plan};
use super::process::shell_word;
use super::{Options, UpError, proxy, sentinel};

/// The ports of the AirPlay Receiver of macOS, which is on by default.
const AIRPLAY_PORTS: [u16; 2] = [5000, 7000];

/// The distance between the first ports that are proposed.
const STEP: usize = 100;

/// The lowest first port that is proposed. Those below 1024 need privileges.
const LOWEST: u16 = 1100;

/// The kinds of system, by how their ports behave.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum System {
    /// A listener on the wildcard address makes a bind to 127.0.0.1 fail.
    Linux,
    /// With SO_REUSEADDR, only a listener on the same address makes a bind fail.
    Mac,
}

const THIS_SYSTEM: System = if IS_MACOS { System::Mac } else { System::Linux };

/// Whether the port can be listened on.
pub(super) fn is_free(port: u16) -> bool {
    check_port(port, false).is_ok()
}

/// As [`is_free`], with the reason. `bus`: the port is for the cluster bus.
pub(super) fn check_port(port: u16, bus: bool) -> Result<(), UpError> {
    check_port_on(THIS_SYSTEM, port, bus)
}

fn check_port_on(system: System, port: u16, bus: bool) -> Result<(), UpError> {
    let mut bound = bind(Ipv4Addr::LOCALHOST, port);
    // Beside AirPlay a node would start, but AirPlay would answer whenever the node is down. On
    // Linux this bind would also fail for a harmless listener on another address.
    if system == System::Mac {
        bound = bound.and_then(|()| bind(Ipv4Addr::UNSPECIFIED, port));
    }
    bound.map_err(|source| match source.kind() {
        ErrorKind::AddrInUse => in_use(system, port, bus),
        _ => UpError::PortDenied { port, source },
    })
}

fn in_use(system: System, port: u16, bus: bool) -> UpError {
    let airplay = system == System::Mac && AIRPLAY_PORTS.contains(&port);
    UpError::PortInUse { port, bus, airplay }
}

/// Binds without listening, so that no other host can connect. Besides, a process that another
/// thread is starting holds the socket until its `exec`, and a listener would keep the port in use.
fn bind(address: Ipv4Addr, port: u16) -> io::Result<()> {
    let socket = Socket::new(Domain::IPV4, Type::STREAM, None)?;
    // The closed connections of an earlier run would otherwise count as a use.
    socket.set_reuse_address(true)?;
    socket.bind(&SocketAddr::from((address, port)).into())
}

/// The advice for a user whose command line `typed` has failed at a node's port. It ends with a
/// command that uses free ports. `None` if there are none.
pub(super) fn advice(
    typed: &[String],
    port: u16,
    options: &Options,
    has_sentinels: bool,
) -> Option<String> {
    let (count, resumes) = if has_sentinels {
        (sentinel::PROCESSES, sentinel::files::resumes(options).ok()?)
    } else if let Some(plan) = plan_for(options).ok()? {
        (plan.node_count(), false)
    } else {
        (Plan::asked(options, None).ok()?.node_count(), true)
    };
    let mut firsts = candidates(port).filter(|&first| has_room(first, count));
    if !resumes {
        let command = command_line(typed, &[("--port", firsts.next()?.to_string())]);
        return Some(format!("Stop what listens there, or use free ports:\n  {command}"));
    }
    // The nodes' files name their ports, and --reset would delete their data.
    let root: PathBuf = root_of(options).ok()?.components().collect();
    let root = root.display();
    let beside = |first: u16| format!("{root}-{first}");
    let first = firsts.find(|&first| !PathBuf::from(beside(first)).exists())?;
    let command = command_line(typed, &[("--port", first.to_string()), ("--dir", beside(first))]);
    Some(format!(
        "The nodes in {root} need it. Stop what listens there to resume them, or start new, empty \
         ones on free ports:\n  {command}"
    ))
}

/// Round first ports, beginning with the next one above `port`.
fn candidates(port: u16) -> impl Iterator<Item = u16> {
    let all = (LOWEST..=u16::MAX).step_by(STEP);
    all.clone().filter(move |&first| first > port).chain(all.filter(move |&first| first <= port))
}

/// Whether so many nodes find their client, bus, metrics and proxy ports free.
fn has_room(first: u16, count: u16) -> bool {
    [0, BUS_OFFSET, METRICS_OFFSET, proxy::OFFSET].into_iter().all(|offset| {
        (0..count).all(|index| {
            let port = first.checked_add(offset).and_then(|port| port.checked_add(index));
            port.is_some_and(is_free)
        })
    })
}

/// The typed words for a shell, with these options in place of any that have the same names.
fn command_line(typed: &[String], changes: &[(&str, String)]) -> String {
    let is_changed = |word: &str| changes.iter().any(|(name, _)| *name == word);
    let mut words = Vec::new();
    let mut typed = typed.iter();
    while let Some(word) = typed.next() {
        if is_changed(word) {
            typed.next();
        } else if !word.split_once('=').is_some_and(|(name, _)| is_changed(name)) {
            words.push(shell_word(word));
        }
    }
    words.extend(changes.iter().map(|(name, value)| format!("{name} {}", shell_word(value))));
    words.join(" ")
}

#[cfg(test)]
mod tests {
    use std::net::TcpListener;

    use super::*;

    #[test]
    fn a_check_leaves_the_port_free_while_another_thread_starts_processes() {
        let port = tessera_testkit::free_ports(1);
        let starter = std::thread::spawn(|| {
            for _ in 0..50 {
                std::process::Command::new("true").status().expect("it runs");
            }
        });
        // On macOS, a socket that is only bound keeps its address too.
        while THIS_SYSTEM == System::Linux && !starter.is_finished() {
            check_port(port, false).expect("nobody listens");
        }
        starter.join().expect("it has started them");
    }

    /// On Linux, a listener on 127.0.0.2 behaves as one on the wildcard address does on macOS: a
    /// bind to 127.0.0.1 succeeds, and a bind to the wildcard address fails.
    #[test]
    fn a_mac_finds_a_listener_that_a_bind_to_loopback_misses() {
        let is_linux = THIS_SYSTEM == System::Linux;
        let address = if is_linux { Ipv4Addr::new(127, 0, 0, 2) } else { Ipv4Addr::UNSPECIFIED };
        let port = tessera_testkit::free_ports(1);
        assert!(check_port_on(System::Mac, port, false).is_ok());
        let _listener = TcpListener::bind((address, port)).expect("it was free");
        let error = check_port_on(System::Mac, port, false).expect_err("it is taken");
        assert_eq!(error.to_string(), format!("port {port} is in use"));
        assert!(check_port_on(System::Linux, port, false).is_ok());
    }

    #[test]
    fn airplay_is_named_only_for_its_ports_on_a_mac() {
        for (system, port, is_named) in
            [(System::Mac, 7000, true), (System::Mac, 7001, false), (System::Linux, 7000, false)]
        {
            let text = in_use(system, port, false).to_string();
            assert_eq!(text.contains("AirPlay"), is_named, "{system:?}: {text}");
        }
    }

    #[test]
    fn the_command_keeps_the_other_options() {
        for (typed, expected) in [
            ("tessera|up", "tessera up --port 7100"),
            ("./t|up|--port|7000|--durable", "./t up --durable --port 7100"),
            ("t|up|--port=7000|--dir|my data", "t up --dir 'my data' --port 7100"),
            ("t|up|--password=--port|--tls", "t up --password=--port --tls --port 7100"),
        ] {
            let typed: Vec<String> = typed.split('|').map(str::to_owned).collect();
            assert_eq!(command_line(&typed, &[("--port", "7100".to_owned())]), expected);
        }
    }

    #[test]
    fn the_search_wraps_around_at_the_last_port() {
        assert_eq!(candidates(7003).next(), Some(7100));
        assert_eq!(candidates(65_400).take(2).collect::<Vec<_>>(), [65_500, 1100]);
    }
}
