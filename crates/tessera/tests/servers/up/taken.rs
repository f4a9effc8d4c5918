//! The command that `up` proposes when a port is taken.
//!
//! Each test has a network namespace, so that it can take port 7000, and so that no other test
//! takes the proposed ports.

use std::fs::File;
use std::process::{Child, Command, Stdio};

use rustix::process::Signal;

use crate::common::{TESSERA, eventually};
use crate::network::{Network, signal};

/// A process that gets SIGTERM when it is dropped.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        signal(&self.0, Signal::TERM);
        let _ = self.0.wait();
    }
}

fn shell(network: &Network, line: &str) -> Command {
    let mut command = network.command_in(1);
    command.args(["sh", "-c", &format!("exec {line}")]);
    command.current_dir(network.dir()).stdin(Stdio::null());
    command
}

/// Starts a shell line, and waits until its output has this text.
#[track_caller]
fn start(network: &Network, line: &str, expected: &str) -> Running {
    let log = tempfile::NamedTempFile::new().unwrap();
    let file = || File::options().append(true).open(&log).unwrap();
    let running = Running(shell(network, line).stdout(file()).stderr(file()).spawn().unwrap());
    eventually(expected, || {
        let text = std::fs::read_to_string(&log).unwrap();
        if text.contains(expected) { Ok(()) } else { Err(text) }
    });
    running
}

/// Listens on the wildcard address, as AirPlay does.
fn take(network: &Network, port: u16) -> Running {
    let line = format!("{TESSERA} server --port {port} --bind 0.0.0.0 --save ''");
    start(network, &line, "Ready to accept")
}

/// The error of `up` with these options, and the command in its last line.
#[track_caller]
fn refusal(network: &Network, options: &str) -> (String, String) {
    // An `up` that does not refuse would run forever.
    let output = shell(network, &format!("timeout 60 {TESSERA} up {options}")).output().unwrap();
    assert_eq!(output.status.code(), Some(1));
    let text = String::from_utf8(output.stderr).unwrap();
    let command = text.lines().last().unwrap().trim().to_owned();
    (text, command)
}

#[test]
fn the_proposed_command_works_and_keeps_the_options_and_the_data() {
    let network = Network::without_nodes(1);
    // A cluster at 7100 would need the second of these as a bus port.
    let _taken = [7000, 17_102].map(|port| take(&network, port));
    let options = "--replicas 0 --dir 'my data' --password 'a b'";
    let (text, command) = refusal(&network, options);
    assert!(text.starts_with("error: port 7000 is in use\n"), "{text}");
    assert_eq!(command, format!("{TESSERA} up {options} --port 7200"));
    assert!(!network.dir().join("my data").exists());
    drop(start(&network, &command, "tessera cli -c -p 7200 --askpass"));

    // The cluster that exists now cannot move, so the proposal is a second one beside it.
    let _taken = take(&network, 7201);
    let (text, command) = refusal(&network, options);
    assert!(text.contains("Stop what listens there to resume them"), "{text}");
    assert!(command.ends_with("/my data-7300'"), "{command}");
    drop(start(&network, &command, "tessera cli -c -p 7300 --askpass"));
    assert!(network.dir().join("my data/7200/nodes.conf").exists());
}

#[test]
fn the_proposal_replaces_a_given_port_and_leaves_room_for_all_processes() {
    let network = Network::without_nodes(1);
    let _taken = [8000, 8105, 16_000].map(|port| take(&network, port));
    for (options, expected) in [
        ("--port=8000 --sentinel", "--sentinel --port 8200"),
        ("--port 8000 --replicas 0", "--replicas 0 --port 8100"),
        ("--port 8000 --listen 127.0.0.1:8201", "--listen 127.0.0.1:8201 --port 8300"),
        ("--port 6000", "--port 6100"),
    ] {
        assert_eq!(refusal(&network, options).1, format!("{TESSERA} up {expected}"));
    }
}
