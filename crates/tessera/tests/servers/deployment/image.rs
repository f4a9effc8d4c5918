//! The features that the image needs, since it has no shell.

use std::net::{TcpListener, TcpStream};
use std::path::Path;
use std::process::{Child, Command};
use std::sync::Arc;

use rustix::process::{Pid, Signal, kill_process};
use rustls::ClientConnection;
use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;

use crate::common::certificates::{Certificates, trusting};
use crate::common::{TESSERA, await_halted, eventually, free_ports};
use tessera_testkit::{Server, run_to_end};

struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

/// The arguments of the Dockerfile's HEALTHCHECK.
pub(crate) fn health_check_arguments() -> Vec<String> {
    let mut lines = include_str!("../../../../../packaging/Dockerfile").lines();
    let command = lines.find_map(|line| line.strip_prefix("    CMD ")).unwrap();
    let command: Vec<String> = serde_json::from_str(command).unwrap();
    command[1..].to_vec()
}

fn check_health(program: &Path) -> Result<(), String> {
    let output = Command::new(program).args(health_check_arguments()).output().unwrap();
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
        &format!("dashboard 127.0.0.1:{} --listen [::]:PORT", server.port),
    ];
    std::thread::scope(|scope| {
        for line in lines {
            scope.spawn(move || assert_health_follows_the_process(line));
        }
    });
}

#[test]
fn the_dashboard_of_the_chart_serves_both_families_and_a_renewed_certificate() {
    let temp = tempfile::tempdir().unwrap();
    let server = Server::tessera(temp.path(), &[]);
    let port = free_ports(1);
    let objects = crate::deployment::chart::render("dashboard.enabled=true");
    let pod = &objects.iter().find(|it| it["kind"] == "Deployment").unwrap()["spec"]["template"];
    let listen = pod["spec"]["containers"][0]["args"][2].as_str().unwrap();
    let first = Certificates::new(temp.path());
    let mut command = Command::new(TESSERA);
    command.args(["dashboard", &format!("127.0.0.1:{}", server.port)]);
    command.arg(listen.replace("8461", &port.to_string()));
    command.args(["--listen-cert=node.crt", "--listen-key=node.key"]).current_dir(&temp);
    let _dashboard = Running(command.spawn().unwrap());
    let shake_hands = |host: &str| -> std::io::Result<()> {
        let ca = CertificateDer::from_pem_file(first.path("ca", "crt")).unwrap();
        let tls = Arc::new(trusting(ca).with_no_client_auth());
        let mut session = ClientConnection::new(tls, "127.0.0.1".try_into().unwrap()).unwrap();
        session.complete_io(&mut TcpStream::connect((host, port))?).map(drop)
    };
    eventually("it listens", || shake_hands("127.0.0.1").map_err(|error| error.to_string()));
    if TcpListener::bind("[::1]:0").is_ok() {
        shake_hands("::1").unwrap();
    }

    // The new files have another CA, so a handshake shows which certificate is in use.
    Certificates::new(temp.path());
    eventually("it is renewed", || shake_hands("127.0.0.1").map_err(|error| error.to_string()));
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
