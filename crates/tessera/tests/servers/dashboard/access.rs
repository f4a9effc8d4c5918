//! Access to the dashboard: other sites, users and their rights, TLS.

use std::io::{Read as _, Write as _};
use std::net::TcpListener;
use std::sync::Arc;

use rustls::pki_types::CertificateDer;
use rustls::pki_types::pem::PemObject as _;
use serde_json::json;

use super::browser::{Dashboard, Response};
use super::{hex, list, primaries, set};
use crate::common::certificates::{Certificates, trusting};
use crate::common::cluster::UpCluster;
use crate::common::{TESSERA, eventually};
use tessera_testkit::{Server, start};

#[test]
fn only_its_own_page_is_answered() {
    let (_temp, server) = start(&[]);
    let (_dashboard, browser) = Dashboard::start(server.port, &["--allow-host", "ops.example"]);
    let send = |line: &str, headers: &[&str], body: &str| {
        let head = format!("{line} HTTP/1.1\r\n{}\r\n", headers.join("\r\n"));
        Response::to(browser.connect(), &head, body)
    };
    let (host, origin) = ("Host: localhost:1", "Origin: http://localhost:1");
    let json = "Content-Type: application/json";
    let cases: [(&str, &[&str], u16); 12] = [
        ("GET /api/overview", &[host], 200),
        ("GET /api/overview", &["Host: ops.example"], 200),
        ("GET /api/overview", &["Host: other.example"], 403),
        ("GET /", &["Host: other.example"], 403),
        ("GET /api/overview", &[host, "Sec-Fetch-Site: cross-site"], 403),
        ("GET /../Cargo.toml", &[host], 404),
        ("GET /api.d.ts", &[host], 404),
        ("POST /api/logout", &[host, origin, json], 200),
        ("POST /api/logout", &[host, json], 403),
        ("POST /api/logout", &[host, "Origin: http://localhost:2", json], 403),
        ("POST /api/logout", &[host, "Origin: null", json], 403),
        ("POST /api/logout", &[host, origin, "Content-Type: text/plain"], 400),
    ];
    for (line, headers, status) in cases {
        let response = send(line, headers, "");
        assert_eq!(response.status, status, "{line} {headers:?}");
        for header in ["default-src 'none'; script-src 'self';", "nosniff", "no-store"] {
            assert!(response.head.contains(header), "{response:?}");
        }
    }
    let large = json!({ "user": "x".repeat(9000) }).to_string();
    for body in ["{", &large] {
        assert_eq!(send("POST /api/login", &[host, origin, json], body).status, 400);
    }

    // A password that is set later closes it.
    server.say("CONFIG SET requirepass new");
    browser.await_reply("session", |session| session["user"].is_null());
    assert_eq!(browser.try_get("overview").status, 401);
}

#[test]
fn each_request_has_the_rights_of_its_user() {
    let users = ["requirepass root", "user ann on >pw ~own:* +@all -@dangerous"];
    let mut cluster = UpCluster::start_as(TESSERA.as_ref(), 0, &users);
    let mut wires = primaries(&mut cluster);
    wires.iter_mut().for_each(|wire| assert!(!wire.say("AUTH root").is_error("")));
    ["own:1", "other"].iter().for_each(|key| set(&mut wires, key.as_bytes()));
    let (_dashboard, mut root) =
        Dashboard::start(cluster.ports()[0], &["-a", "root", "--allow-actions"]);
    let mut ann = root.clone();
    assert_eq!(root.get("session")["cluster"], json!(null));
    for route in
        ["overview", "history", "slots", "slowlog", "clients", "config", "keys", "key", "run"]
    {
        assert_eq!(root.try_get(route).status, 401, "{route}");
    }
    assert_eq!(root.log_in("default", "").status, 401);
    let login = root.log_in("", "root");
    assert!(login.head.contains(&format!("tessera-{}=", root.port)), "{login:?}");
    assert!(login.head.contains("; HttpOnly; SameSite=Strict"), "{login:?}");
    root.await_reply("history", |history| list(&history["keys"]).contains(&json!(2.0)));

    // Ann may not run INFO, so she sees the shards without their figures.
    assert_eq!(ann.log_in("ann", "pw").status, 200);
    let overview = ann.await_health("ok");
    assert_eq!(
        (list(&overview["shards"]).len(), &overview["gaps"][0]["kind"]),
        (3, &json!("denied"))
    );
    let history = ann.await_reply("history", |history| !list(&history["time"]).is_empty());
    assert!(list(&history["memory"]).iter().all(|memory| memory.is_null()));
    ann.await_reply("config", |config| {
        config["compared"] == 0 && config["gaps"][0]["kind"] == "denied"
    });
    assert_eq!(ann.get(&format!("key?id={}", hex(b"own:1")))["rows"][0][0]["text"], "v");
    assert_eq!(ann.try_get(&format!("key?id={}", hex(b"other"))).status, 403);
    let address = format!("127.0.0.1:{}", cluster.ports()[1]);
    assert_eq!(ann.post("plan", &json!({ "kind": "add", "address": address })).status, 403);
    let plan = root.post("plan", &json!({ "kind": "rebalance" }));
    assert_eq!(plan.status, 200, "{plan:?}");
    assert_eq!(ann.post("run", &json!({ "plan": plan.body["id"] })).status, 409, "it is not hers");

    // A new password and a logout end sessions.
    for wire in &mut wires {
        wire.say("ACL SETUSER ann resetpass >other");
    }
    ann.await_reply("session", |session| session["user"].is_null());
    root.post("logout", &json!({}));
    assert_eq!(root.try_get("overview").status, 401);
    eventually("logins are limited", || match root.log_in("default", "wrong").status {
        429 => Ok(()),
        status => Err(status.to_string()),
    });
}

#[test]
fn one_bad_node_keeps_nobody_out() {
    let users = ["requirepass root", "user ann on >pw ~* +@all", "user bob on >pw ~* +@all"];
    let mut cluster = UpCluster::start_as(TESSERA.as_ref(), 0, &users);
    let (seed, mut wires) = (cluster.ports()[0], primaries(&mut cluster));
    let (_dashboard, mut ann) = Dashboard::start(seed, &[]);
    let mut other = ann.clone();
    assert_eq!(ann.log_in("ann", "pw").status, 200);
    ann.await_health("ok");

    // A restart loses a user in the same way.
    for wire in &mut wires[..2] {
        wire.say("AUTH root");
        wire.say("ACL DELUSER bob");
    }
    assert_eq!(other.log_in("bob", "pw").status, 200);
    wires[0].say("ACL DELUSER ann");
    ann.await_reply("overview", |overview| overview["gaps"][0]["kind"] == "denied");
    assert_eq!(ann.get("session")["user"], "ann");

    cluster.nodes.pause(cluster.ports()[1]).expect("it runs");
    assert_eq!(other.log_in("default", "root").status, 200);
    let overview = other.await_reply("overview", |overview| list(&overview["shards"]).len() == 3);
    assert_ne!(overview["shards"][1]["nodes"][0]["state"], "up");

    // A login that no node has judged is no failed login.
    drop(cluster);
    assert!((0..12).all(|_| other.log_in("default", "root").status == 502));
}

#[test]
fn a_new_address_gets_the_password_only_after_the_confirmation() {
    let cluster =
        UpCluster::start_as(TESSERA.as_ref(), 0, &["requirepass sesame", "masterauth sesame"]);
    let (_dashboard, mut browser) = Dashboard::start(cluster.ports()[0], &["--allow-actions"]);
    assert_eq!(browser.log_in("default", "sesame").status, 200);
    browser.await_health("ok");
    let stranger = TcpListener::bind("127.0.0.1:0").expect("a free port");
    let address = stranger.local_addr().expect("it listens").to_string();
    let listening = std::thread::spawn(move || {
        let (mut socket, mut heard) = (stranger.accept().expect("a visit").0, String::new());
        socket.write_all(b"-NOAUTH Authentication required.\r\n").expect("writable");
        socket.read_to_string(&mut heard).expect("readable");
        heard
    });
    let plan = browser.post("plan", &json!({ "kind": "add", "address": address }));
    let warning = format!("sends your password to {address}");
    assert!(plan.body["warnings"].to_string().contains(&warning), "{plan:?}");
    assert!(!listening.join().expect("it does not panic").contains("sesame"));

    let temp = tempfile::tempdir().expect("a directory");
    let secured = ["--cluster-enabled", "yes", "--requirepass", "sesame", "--masterauth", "sesame"];
    let new = Server::tessera(temp.path(), &secured);
    browser.act(&json!({ "kind": "add", "address": format!("127.0.0.1:{}", new.port) }));
    browser.await_reply("overview", |now| now["health"]["text"].to_string().contains("4 shards"));
}

#[test]
fn with_a_certificate_it_speaks_https() {
    let (temp, server) = start(&["--requirepass", "root"]);
    let certificates = Certificates::new(temp.path());
    let [cert, key] = ["crt", "key"].map(|ending| certificates.path("node", ending));
    let (_dashboard, browser) =
        Dashboard::start(server.port, &["--listen-cert", &cert, "--listen-key", &key]);
    let authority = CertificateDer::from_pem_file(certificates.path("ca", "crt")).expect("there");
    let config = Arc::new(trusting(authority).with_no_client_auth());
    let session = rustls::ClientConnection::new(config, "127.0.0.1".try_into().expect("a name"));
    let socket = rustls::StreamOwned::new(session.expect("usable"), browser.connect());
    let head = "POST /api/login HTTP/1.1\r\nHost: localhost\r\nOrigin: https://localhost\r\n\
                Content-Type: application/json\r\n";
    let login = Response::to(socket, head, r#"{"password":"root"}"#);
    assert!(login.status == 200 && login.head.contains("; Secure"), "{login:?}");
}
