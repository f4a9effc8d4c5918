//! Clients over TLS: certificates, who they are by them, and strangers at the port.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::common::certificates::Certificates;
use crate::common::{TEST_TIMEOUT, eventually, free_ports, installed};
use rustix::process::Signal;
use tempfile::TempDir;
use tessera_testkit::{Reply, Server, Wire, command, run_to_end};

/// A server with a TLS port, and who signs for it.
struct Scene {
    certificates: Certificates,
    port: u16,
    server: Server,
    _temp: TempDir,
}

fn scene(more: &[&str]) -> Scene {
    let temp = tempfile::tempdir().expect("a directory");
    let certificates = Certificates::new(temp.path());
    let (port, mut options) = (free_ports(1), certificates.options());
    options.extend(["--tls-port".to_owned(), port.to_string()]);
    options.extend(more.iter().map(|&option| option.to_owned()));
    let options: Vec<&str> = options.iter().map(String::as_str).collect();
    let server = Server::tessera(temp.path(), &options);
    Scene { certificates, port, server, _temp: temp }
}

impl Scene {
    fn try_ping(&self, name: Option<&str>) -> std::io::Result<Reply> {
        self.certificates.connect(self.port, name)?.try_ask(&["PING"])
    }

    #[track_caller]
    fn wire(&self) -> Wire {
        self.certificates.connect(self.port, Some("node")).expect("it is let in")
    }

    #[track_caller]
    fn set(&self, directive: &str, value: &str) {
        let reply = self.server.wire().ask(&["CONFIG", "SET", directive, value]);
        assert_eq!(reply.text(), "OK", "{directive} {value}");
    }
}

#[test]
fn clients_show_certificates_as_they_are_asked_to() {
    let scene = scene(&[]);
    // Certificates from another authority are refused.
    let other = tempfile::tempdir().expect("a directory");
    Certificates::new(other.path());
    for end in ["crt", "key"] {
        let from = other.path().join(format!("node.{end}"));
        std::fs::copy(from, scene.certificates.path("foreign", end)).expect("writable");
    }
    for (setting, without, foreign) in [
        ("yes", false, false),
        ("optional", true, false),
        ("no", true, true),
        ("yes", false, false),
    ] {
        scene.set("tls-auth-clients", setting);
        for (name, is_let_in) in [(Some("node"), true), (None, without), (Some("foreign"), foreign)]
        {
            let reply = scene.try_ping(name);
            assert_eq!(reply.is_ok(), is_let_in, "{setting}, {name:?}: {reply:?}");
        }
    }
    let log = scene.server.log_text();
    assert!(
        log.contains("Error accepting a client connection: peer sent no certificates"),
        "{log}"
    );
}

#[test]
fn all_that_goes_both_ways_is_whole() {
    const LARGE: usize = 20 << 20;
    const COMMANDS: usize = 20_000;
    let scene = scene(&[]);
    let mut wire = scene.wire();
    let value: Vec<u8> = (0..LARGE).map(|at| (at * 7 % 251) as u8).collect();
    assert_eq!(wire.ask(&[&b"SET"[..], b"large", &value]).text(), "OK");
    assert!(wire.say("GET large") == Reply::Bulk(value), "another value came back");

    // A long pipeline, whose replies fill the socket before anybody reads.
    let filler = "x".repeat(200);
    let words = |at: usize| format!("{at}-{filler}");
    let pipeline: Vec<u8> = (0..COMMANDS).flat_map(|at| command(&["ECHO", &words(at)])).collect();
    wire.send(&pipeline).expect("it is read");
    for at in 0..COMMANDS {
        assert_eq!(wire.read_reply().expect("an answer").text(), words(at));
    }

    // Messages come without being asked for.
    let mut listener = scene.wire();
    assert_eq!(listener.say("SUBSCRIBE news").array().len(), 3);
    assert_eq!(scene.server.say("PUBLISH news today").integer(), 1);
    assert_eq!(listener.read_reply().expect("a message").array()[2].text(), "today");
}

#[test]
fn certificates_are_exchanged_and_nobody_loses_a_connection() {
    let scene = scene(&[]);
    let mut old = scene.wire();
    let port = scene.port;
    let serial = |wire: &mut Wire| wire.info("tls", "tls_server_cert_serial");
    let before = serial(&mut old);

    // An unusable setting changes nothing.
    scene.certificates.sign("new", "a new node", &[]);
    let [certificate, key] = ["crt", "key"].map(|end| scene.certificates.path("new", end));
    for (line, reason) in [
        (vec!["tls-cert-file", &certificate], "it is not the key of the certificate"),
        (vec!["tls-key-file", "/nowhere"], "Failed to load private key: /nowhere: No such file"),
        (vec!["timeout", "77", "tls-cert-file", &key], "it holds no certificate in PEM"),
        (vec!["tls-ca-cert-file", ""], "Either tls-ca-cert-file or tls-ca-cert-dir"),
        (vec!["tls-ciphers", "RC4"], "Failed to configure ciphers: RC4"),
    ] {
        let words: Vec<&str> = ["CONFIG", "SET"].into_iter().chain(line.iter().copied()).collect();
        let reply = old.ask(&words).text();
        assert!(reply.contains("Unable to update TLS") && reply.contains(reason), "{reply}");
        assert_eq!(old.say("CONFIG GET timeout").array()[1].text(), "0");
        assert_eq!(serial(&mut scene.wire()), before, "{line:?}");
    }

    let both = ["CONFIG", "SET", "tls-cert-file", &certificate, "tls-key-file", &key];
    assert_eq!(old.ask(&both).text(), "OK");
    let mut new = scene.wire();
    let second = serial(&mut new);
    assert_ne!(second, before);
    assert_eq!(old.say("PING").text(), "PONG");

    // Files that were replaced are read again when they are named again.
    scene.certificates.sign("new", "a newer node", &[]);
    assert_eq!(old.ask(&both).text(), "OK");
    let third = serial(&mut scene.wire());
    assert_ne!(third, second);

    // So they are after SIGHUP, and by themselves.
    let await_other_than = |known: &str| {
        eventually("there is another certificate", || match serial(&mut scene.wire()) {
            seen if seen == known => Err(seen),
            seen => Ok(seen),
        })
    };
    scene.certificates.sign("new", "the newest node", &[]);
    scene.server.signal(Signal::HUP);
    let fourth = await_other_than(&third);
    assert_eq!(old.say("CONFIG SET tls-auto-reload-interval 1").text(), "OK");
    scene.certificates.sign("new", "a node to come", &[]);
    await_other_than(&fourth);

    // The port may go to those who do not speak TLS, and back.
    for (free, take) in [("tls-port", "port"), ("port", "tls-port")] {
        assert_eq!(old.say(&format!("CONFIG SET {free} 0")).text(), "OK");
        assert_eq!(old.say(&format!("CONFIG SET {take} {port}")).text(), "OK");
        eventually("it is served in the other way", || {
            let reply = match take {
                "port" => Wire::connect(port).and_then(|mut wire| wire.try_ask(&["PING"])),
                _ => scene.try_ping(Some("node")),
            };
            reply.map(drop).map_err(|error| error.to_string())
        });
    }
}

#[test]
fn a_client_is_the_user_that_its_certificate_names() {
    let scene = scene(&["--tls-auth-clients-user", "CN"]);
    let certificates = &scene.certificates;
    certificates.sign("app", "app", &["urn:nobody", "urn:service"]);
    certificates.sign("gone", "gone", &[]);
    for line in [
        "ACL SETUSER app on >secret ~* +@all",
        "ACL SETUSER gone off ~* +@all",
        "ACL SETUSER urn:service on ~* +@all",
    ] {
        assert_eq!(scene.server.say(line).text(), "OK");
    }
    let user = |name: Option<&str>| {
        let mut wire = certificates.connect(scene.port, name).expect("it is let in");
        let listed = wire.say("CLIENT INFO").text();
        let user = wire.say("ACL WHOAMI").text();
        assert!(listed.contains(&format!(" user={user} ")), "{listed}");
        user
    };
    let denied = || scene.server.wire().info("stats", "acl_access_denied_tls_cert");
    assert_eq!((user(Some("app")), denied()), ("app".to_owned(), "0".to_owned()));
    // A client whose certificate names no enabled user becomes the default user, and is logged.
    assert_eq!((user(Some("gone")), denied()), ("default".to_owned(), "1".to_owned()));
    assert_eq!((user(Some("node")), denied()), ("default".to_owned(), "2".to_owned()));
    let log = scene.server.say("ACL LOG 1");
    let words: Vec<String> = log.array()[0].array().iter().map(Reply::text).collect();
    assert!(words.contains(&"tls-cert".to_owned()) && words.contains(&"a node".to_owned()));

    scene.set("tls-auth-clients-user", "URI");
    assert_eq!(user(Some("app")), "urn:service");
    scene.set("tls-auth-clients-user", "off");
    scene.set("tls-auth-clients", "optional");
    assert_eq!([user(Some("app")), user(None)], ["default", "default"]);
}

#[test]
fn files_that_cannot_be_used_stop_the_start() {
    let temp = tempfile::tempdir().expect("a directory");
    let certificates = Certificates::new(temp.path());
    certificates.sign("other", "another", &[]);
    let path = |name: &str, end: &str| certificates.path(name, end);
    let port = free_ports(1).to_string();
    let (node, key, ca) = (path("node", "crt"), path("node", "key"), path("ca", "crt"));
    for (options, reason) in [
        (vec![], "No tls-cert-file configured!".to_owned()),
        (vec![("cert-file", &node)], "No tls-key-file configured!".to_owned()),
        (
            vec![("cert-file", &node), ("key-file", &key)],
            "Either tls-ca-cert-file or tls-ca-cert-dir must be specified".to_owned(),
        ),
        (
            vec![("cert-file", &node), ("key-file", &path("other", "key"))],
            format!("{}: it is not the key of the certificate", path("other", "key")),
        ),
        (
            vec![("cert-file", &node), ("key-file", &key), ("ca-cert-file", &key)],
            format!("Failed to load CA certificate(s): {key}: it holds no certificate"),
        ),
        (
            vec![
                ("cert-file", &node),
                ("key-file", &key),
                ("ca-cert-file", &ca),
                ("protocols", &port),
            ],
            "Invalid tls-protocols".to_owned(),
        ),
    ] {
        let mut words =
            vec!["--port".to_owned(), "0".to_owned(), "--tls-port".to_owned(), port.clone()];
        words.extend(
            options.iter().flat_map(|(name, value)| [format!("--tls-{name}"), (*value).clone()]),
        );
        let words: Vec<&str> = words.iter().map(String::as_str).collect();
        let (status, text) = run_to_end(&words, temp.path());
        assert_eq!(status.code(), Some(1), "{text}");
        assert!(
            text.contains("Failed to configure TLS") && text.contains(&reason),
            "{reason}: {text}"
        );
    }
}

#[test]
fn who_speaks_otherwise_sees_the_end_and_disturbs_nobody() {
    /// Bytes of an alert: a record's head, its level and what it says.
    const ALERT: usize = 7;
    let scene = scene(&[]);
    let mut client = scene.wire();
    for sent in [&b"PING\r\n"[..], b"*1\r\n$4\r\nPING\r\n", b"GET / HTTP/1.1\r\n\r\n", &[22; 4000]]
    {
        let mut stranger = TcpStream::connect(("127.0.0.1", scene.port)).expect("it listens");
        stranger.set_read_timeout(Some(TEST_TIMEOUT)).expect("a socket can");
        stranger.write_all(sent).expect("it is read");
        let mut reply = Vec::new();
        stranger.read_to_end(&mut reply).expect("an end, and no reset");
        // An alert at most, which is a reply to records alone.
        assert!(reply.is_empty() || sent[0] == 22 && reply[0] == 21, "{reply:?}");
        assert_eq!(client.say("PING").text(), "PONG");
    }
    let reply = scene.certificates.connect(scene.server.port, None).map(drop);
    assert!(reply.is_err(), "that port has no TLS");

    let mut lazy = TcpStream::connect(("127.0.0.1", scene.port)).expect("it listens");
    // Many who do not go on cost nobody else any time, and are disconnected in the end.
    let hello = [&[22, 3, 1, 0x40, 0, 1, 0, 0x3f, 0xfc][..], &[0; 100]].concat();
    let mut flood: Vec<TcpStream> = (0..500)
        .map(|_| {
            let mut stranger = TcpStream::connect(("127.0.0.1", scene.port)).expect("it listens");
            stranger.write_all(&hello).expect("there is room");
            stranger
        })
        .collect();
    let start = Instant::now();
    for _ in 0..20 {
        assert_eq!(scene.try_ping(Some("node")).expect("it is let in").text(), "PONG");
    }
    assert!(start.elapsed() < Duration::from_secs(10), "{:?}", start.elapsed());
    for stranger in &mut flood {
        stranger.set_read_timeout(Some(TEST_TIMEOUT)).expect("a socket can");
        let mut said = Vec::new();
        let ended = stranger.read_to_end(&mut said);
        assert!(ended.is_ok() && said.len() <= ALERT, "{ended:?}: {said:?}");
    }
    let log = scene.server.log_text();
    let lines = log.lines().filter(|line| line.contains("has not ended its TLS handshake"));
    assert!((1..=40).contains(&lines.count()), "they are logged, and not all of them");

    // A client that had not begun is still connected, and gets its own ten seconds.
    lazy.write_all(&hello).expect("there is room");
    lazy.set_read_timeout(Some(Duration::from_millis(1500))).expect("a socket can");
    let silence = lazy.read(&mut [0]).expect_err("the server waits for the rest");
    assert_eq!(silence.kind(), std::io::ErrorKind::WouldBlock);
}

#[test]
fn redis_cli_speaks_to_it_with_any_key() {
    let redis_cli = installed("redis-cli");
    let openssl = installed("openssl");
    let scene = scene(&[]);
    let ask = |name: &str, words: &[&str]| {
        let mut command = Command::new(&redis_cli);
        command.args(["-p", &scene.port.to_string()]).args(scene.certificates.cli_options(name));
        let output = command.args(words).output().expect("redis-cli runs");
        String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).trim().to_owned()
    };
    assert_eq!(ask("node", &["PING"]), "PONG");

    // As people make them by hand: without extensions, and with a password.
    by_hand(&openssl, &scene);
    assert_eq!(ask("hand", &["PING"]), "PONG");
    let locked = scene.certificates.path("locked", "key");
    let certificate = scene.certificates.path("hand", "crt");
    let set = ["CONFIG", "SET", "tls-cert-file", &certificate, "tls-key-file", &locked];
    assert!(ask("node", &set).contains("it is encrypted, and no password is given"));
    let wrong = [&set[..], &["tls-key-file-pass", "wrong"]].concat();
    assert!(ask("node", &wrong).contains("the password does not open it"));
    let right = [&set[..], &["tls-key-file-pass", "secret"]].concat();
    assert_eq!(ask("node", &right), "OK");
    assert_eq!(ask("hand", &["PING"]), "PONG");
}

/// Makes a certificate of version 1 with an RSA key, `hand`, and the same key encrypted, `locked`.
fn by_hand(openssl: &Path, scene: &Scene) {
    let path = |name: &str, end: &str| scene.certificates.path(name, end);
    std::fs::write(path("ca", "key"), scene.certificates.authority_key()).expect("writable");
    let (key, request) = (path("hand", "key"), path("hand", "csr"));
    let (ca, ca_key) = (path("ca", "crt"), path("ca", "key"));
    let (certificate, locked) = (path("hand", "crt"), path("locked", "key"));
    for line in [
        format!("req -new -newkey rsa:2048 -nodes -subj /CN=by-hand -keyout {key} -out {request}"),
        format!(
            "x509 -req -in {request} -CA {ca} -CAkey {ca_key} -set_serial 7 -days 9 -out {certificate}"
        ),
        format!("pkcs8 -topk8 -in {key} -out {locked} -passout pass:secret"),
    ] {
        let output = Command::new(openssl).args(line.split(' ')).output().expect("it runs");
        assert!(output.status.success(), "{line}: {}", String::from_utf8_lossy(&output.stderr));
    }
}

impl Scene {
    /// The session as `openssl s_client` reports it: `New, TLSv1.3, Cipher is …`; empty if there is
    /// none.
    fn session(&self, openssl: &Path, options: &str) -> String {
        let address = format!("127.0.0.1:{}", self.port);
        let mut command = Command::new(openssl);
        command.args(["s_client", "-connect", &address]).args(options.split_whitespace());
        // Its input is at its end, so it ends after the handshake.
        let output = command.stdin(std::process::Stdio::null()).output().expect("it runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let mut lines = text.lines().filter(|line| line.contains(", Cipher is "));
        lines.next().filter(|line| !line.contains("(NONE)")).unwrap_or_default().to_owned()
    }
}

#[test]
fn openssl_gets_the_cipher_that_the_directives_choose() {
    const AES: &str = "ECDHE-ECDSA-AES128-GCM-SHA256";
    const CHACHA: &str = "ECDHE-ECDSA-CHACHA20-POLY1305";
    let openssl = installed("openssl");
    let scene = scene(&["--tls-auth-clients", "no"]);
    let session = |options: &str| scene.session(&openssl, options);
    let old = format!("-tls1_2 -cipher {AES}:{CHACHA}");
    assert_eq!(session("-tls1_3").split(',').nth(1), Some(" TLSv1.3"));
    assert_eq!(session(&old), format!("New, TLSv1.2, Cipher is {AES}"));

    // The client's order counts, until the server's is to.
    scene.set("tls-ciphers", &format!("{CHACHA}:{AES}"));
    assert_eq!(session(&old), format!("New, TLSv1.2, Cipher is {AES}"));
    scene.set("tls-prefer-server-ciphers", "yes");
    assert_eq!(session(&old), format!("New, TLSv1.2, Cipher is {CHACHA}"));

    scene.set("tls-ciphersuites", "TLS_CHACHA20_POLY1305_SHA256");
    assert_eq!(session("-tls1_3"), "New, TLSv1.3, Cipher is TLS_CHACHA20_POLY1305_SHA256");
    assert_eq!(session("-tls1_3 -ciphersuites TLS_AES_128_GCM_SHA256"), "");
    scene.set("tls-protocols", "TLSv1.3");
    assert_eq!(session(&old), "");
    scene.set("tls-protocols", "TLSv1.2");
    assert_eq!(session("-tls1_3"), "");
}

#[test]
fn openssl_gets_only_the_key_exchanges_that_are_allowed() {
    let openssl = installed("openssl");
    let scene = scene(&["--tls-auth-clients", "no"]);
    let gets = |group| !scene.session(&openssl, &format!("-tls1_3 -groups {group}")).is_empty();
    assert_eq!(["P-384", "X25519"].map(gets), [true, true]);
    scene.set("tls-groups", "X25519MLKEM768:X25519");
    assert_eq!(["P-384", "X25519"].map(gets), [false, true]);
    scene.set("tls-groups", "P-384");
    assert_eq!(["P-384", "X25519"].map(gets), [true, false]);
}

#[test]
fn sessions_are_resumed_for_a_while() {
    let openssl = installed("openssl");
    let scene = scene(&["--tls-auth-clients", "no"]);
    let file = scene.certificates.path("session", "pem");
    let begin = || scene.session(&openssl, &format!("-tls1_2 -sess_out {file}"));
    let resume = || scene.session(&openssl, &format!("-tls1_2 -sess_in {file}"));
    assert!(begin().starts_with("New, "));
    assert!(resume().starts_with("Reused, "));

    scene.set("tls-session-cache-timeout", "1");
    assert!(resume().starts_with("New, "), "other tickets are given out now");
    assert!(begin().starts_with("New, "));
    eventually("the ticket is too old", || {
        let session = resume();
        if session.starts_with("New, ") { Ok(()) } else { Err(session) }
    });
    scene.set("tls-session-cache-timeout", "300");
    scene.set("tls-session-caching", "no");
    assert!(begin().starts_with("New, "));
    assert!(resume().starts_with("New, "));
}
