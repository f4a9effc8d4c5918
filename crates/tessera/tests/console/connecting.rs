//! Ways to a server: TLS, a unix socket, passwords.

use std::process::Command;

use crate::common::certificates::Certificates;
use crate::common::{free_ports, own_client};
use tessera_testkit::Server;

/// The client's output for these arguments, including its errors.
fn run(args: &[&str]) -> String {
    let mut command = Command::new(own_client("redis-cli"));
    command.args(args).env_remove("REDISCLI_AUTH").env_remove("SSL_CERT_DIR");
    let output = command.output().expect("it runs");
    let text = [output.stdout, output.stderr].concat();
    String::from_utf8_lossy(&text).trim_end().to_owned()
}

#[test]
fn servers_are_reached_by_tls_and_by_sockets() {
    let temp = tempfile::tempdir().expect("a directory");
    let certificates = Certificates::new(temp.path());
    let port = free_ports(1).to_string();
    let socket = temp.path().join("socket").display().to_string();
    let mut options = certificates.options();
    options.extend(["--tls-port", &port, "--unixsocket", &socket].map(str::to_owned));
    let server =
        Server::tessera(temp.path(), &options.iter().map(String::as_str).collect::<Vec<_>>());

    // By TLS, with a certificate, since the server asks for one.
    let own = certificates.cli_options("node");
    let own: Vec<&str> = own.iter().map(String::as_str).collect();
    assert_eq!(run(&[&["-p", &port], own.as_slice(), &["set", "a", "1"]].concat()), "OK");
    // The reply is longer than what is decrypted at once.
    server.wire().ask(&["SET", "long", &"x".repeat(300_000)]);
    let long = run(&[&["-p", &port], own.as_slice(), &["get", "long"]].concat());
    assert_eq!(long.len(), 300_000);
    let uri = format!("rediss://127.0.0.1:{port}");
    assert_eq!(run(&[&["-u", &uri], &own[1..], &["get", "a"]].concat()), "1");

    for mode in [&["ping"][..], &["--scan"], &["--cluster", "info", &uri[9..]]] {
        let plain = run(&[&["-p", &port], mode].concat());
        assert!(plain.contains("try --tls"), "{mode:?}: {plain}");
    }
    let bench = Command::new(own_client("redis-benchmark")).args(["-p", &port, "-q"]).output();
    let bench = String::from_utf8_lossy(&bench.expect("it runs").stderr).into_owned();
    assert!(bench.contains("try --tls"), "{bench}");

    // A server that nobody vouches for is not trusted, unless that is wanted.
    assert_eq!(server.say("CONFIG SET tls-auth-clients no").text(), "OK");
    let stranger = run(&["-p", &port, "--tls", "get", "a"]);
    assert!(stranger.starts_with("Could not connect to Redis at 127.0.0.1:"), "{stranger}");
    assert!(stranger.contains("UnknownIssuer"), "{stranger}");
    assert_eq!(run(&["-p", &port, "--tls", "--insecure", "get", "a"]), "1");
    let wrong = run(&["-p", &port, "--tls", "--cacert", "/nowhere", "get", "a"]);
    assert!(wrong.starts_with("Could not negotiate a TLS connection: "), "{wrong}");

    // By a unix socket.
    assert_eq!(run(&["-s", &socket, "get", "a"]), "1");

    // With a password, from the command line with a warning, from the environment without.
    assert_eq!(server.say("CONFIG SET requirepass secret").text(), "OK");
    let port = server.port.to_string();
    assert_eq!(run(&["-p", &port, "get", "a"]), "NOAUTH Authentication required.");
    assert_eq!(run(&["-p", &port, "--no-auth-warning", "-a", "secret", "get", "a"]), "1");
    assert!(run(&["-p", &port, "-a", "secret", "get", "a"]).contains("Warning: Using a password"));
    let mut command = Command::new(own_client("redis-cli"));
    command.args(["-p", &port, "get", "a"]).env("REDISCLI_AUTH", "secret");
    assert_eq!(command.output().expect("it runs").stdout, b"1\n");
}
