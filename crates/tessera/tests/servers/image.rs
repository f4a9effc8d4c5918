//! The features that the image needs, since it has no shell.

use std::path::Path;
use std::process::{Child, Command};

use rustix::process::{Pid, Signal, kill_process};

use crate::common::certificates::Certificates;
use crate::common::server::{Server, run_to_end};
use crate::common::{TESSERA, await_halted, eventually, free_ports};

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// Runs the Dockerfile's HEALTHCHECK.
fn check_health(program: &Path) -> Result<(), String> {
    let mut lines = include_str!("../../../../packaging/Dockerfile").lines();
    let command = lines.find_map(|line| line.strip_prefix("    CMD ")).unwrap();
    let command: Vec<String> = serde_json::from_str(command).unwrap();
    let output = Command::new(program).args(&command[1..]).output().unwrap();
    if output.status.success() { Ok(()) } else { Err(String::from_utf8(output.stderr).unwrap()) }
}

fn assert_health_follows_the_process(line: &str) {
    // Under a path of its own, the check does not see the servers of other tests.
    let temp = tempfile::tempdir_in(env!("CARGO_TARGET_TMPDIR")).unwrap();
    let program = temp.path().join("tessera");
    std::fs::hard_link(TESSERA, &program).unwrap();
    let port = free_ports(1).to_string();
    let config = format!("port {port}\nbind 127.0.0.2\nrequirepass secret\n");
    std::fs::write(temp.path().join("file.conf"), config).unwrap();
    let mut command = Command::new(&program);
    command.args(line.replace("PORT", &port).split(' ')).current_dir(&temp);
    let process = Running(command.spawn().unwrap());
    eventually(line, || check_health(&program));

    kill_process(Pid::from_child(&process.0), Signal::STOP).unwrap();
    await_halted(process.0.id());
    assert!(check_health(&program).expect_err(line).contains("timed out"), "{line}");
    kill_process(Pid::from_child(&process.0), Signal::CONT).unwrap();
    eventually(line, || check_health(&program));
    drop(process);
    assert_eq!(check_health(&program).expect_err(line), "no tessera process is listening\n");
}

#[test]
fn the_health_check_works_with_any_arguments() {
    let temp = tempfile::tempdir().unwrap();
    let tls = Certificates::new(temp.path()).options().join(" ");
    let server = Server::tessera(temp.path(), &[]);
    let lines = [
        "server file.conf",
        "server --port 0 --metrics-port PORT --unixsocket a.sock",
        "server --port 0 --unixsocket a.sock",
        "server --port PORT --cluster-enabled yes",
        &format!("server --port 0 --tls-port PORT --cluster-enabled yes --tls-cluster yes {tls}"),
        "sentinel file.conf",
        &format!("dashboard 127.0.0.1:{} --listen PORT", server.port),
    ];
    std::thread::scope(|scope| {
        for line in lines {
            scope.spawn(move || assert_health_follows_the_process(line));
        }
    });
}

#[test]
fn a_directive_can_come_from_the_environment() {
    let temp = tempfile::tempdir().unwrap();
    for password in ["-", "a \"b\" \\x41 'c'\nport 1"] {
        let args = ["--from-env", "requirepass=PASSWORD"];
        let server = Server::tessera_with(temp.path(), &[("PASSWORD", password.as_ref())], &args);
        assert_eq!(server.wire().try_ask(&["AUTH", password]).unwrap().text(), "OK");
    }
    for (pair, why) in [("requirepass=NOT_SET", "NOT_SET is not set"), ("requirepass", "takes")] {
        let (status, said) = run_to_end(&["--port", "0", "--from-env", pair], temp.path());
        assert!(!status.success() && said.contains(why), "{said}");
    }
}
