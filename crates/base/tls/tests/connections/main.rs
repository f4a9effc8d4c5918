//! Both ends of a connection in memory: what goes in at one end comes out at the other, for those
//! who have a certificate of the same authority.

mod authority;
mod trust;

use authority::{Authority, InMemory};
use proptest::prelude::*;
use rustls::{ClientConfig, ClientConnection};
use std::io::{Read, Write};
use std::sync::OnceLock;
use tessera_config::table::tls::{Tls, TlsAuthClients};
use tessera_tls::{Contexts, Fault, Names, Session, SetupError};

/// The directives of a server whose files are those of [`Authority::sign`].
fn directives(name: &str) -> Tls {
    Tls {
        port: 1,
        cert_file: format!("{name}.crt"),
        key_file: format!("{name}.key"),
        ca_cert_file: "ca.crt".to_owned(),
        ..Tls::default()
    }
}

fn contexts(tls: &Tls, files: &InMemory) -> Contexts {
    Contexts::new(tls, files).unwrap_or_else(|error| panic!("{error}"))
}

/// A server's and a client's end.
struct Pair {
    server: Session,
    client: Session,
}

impl Pair {
    fn new(server: &Contexts, client: &Contexts) -> Pair {
        Pair {
            server: Session::with_client(server).expect("there is randomness"),
            client: Session::with_server(client).expect("an authority").expect("randomness"),
        }
    }

    /// Moves all that either end has to say, until both are silent; what each was told.
    fn talk(&mut self) -> Result<[Vec<u8>; 2], Fault> {
        let mut plain = [Vec::new(), Vec::new()];
        while self.server.has_output() || self.client.has_output() {
            let mut records = Vec::new();
            assert!(self.client.write_to(&mut records).expect("a vector takes all"));
            self.server.receive(&mut records, &mut plain[0])?;
            records.clear();
            assert!(self.server.write_to(&mut records).expect("a vector takes all"));
            self.client.receive(&mut records, &mut plain[1])?;
        }
        Ok(plain)
    }
}

fn usual() -> &'static Contexts {
    static CONTEXTS: OnceLock<Contexts> = OnceLock::new();
    CONTEXTS.get_or_init(|| {
        let (authority, mut files) = Authority::new();
        authority.sign("node", &mut files);
        contexts(&directives("node"), &files)
    })
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(50))]

    #[test]
    fn what_is_sent_arrives_however_it_is_cut(
        sent in prop::collection::vec(prop::collection::vec(any::<u8>(), 0..40_000), 1..6),
        cuts in prop::collection::vec(1usize..20_000, 1..20),
    ) {
        let mut pair = Pair::new(usual(), usual());
        prop_assert_eq!(pair.client.send(b"too early"), 0);
        pair.talk().expect("they trust each other");
        prop_assert!(!pair.server.is_handshaking());
        let (mut arrived, mut cuts) = (Vec::new(), cuts.into_iter().cycle());
        for piece in &sent {
            let mut rest = &piece[..];
            while !rest.is_empty() {
                rest = &rest[pair.client.send(rest)..];
                let mut records = Vec::new();
                pair.client.write_to(&mut records).expect("a vector takes all");
                let mut records = &records[..];
                while !records.is_empty() {
                    let (part, behind) = records.split_at(cuts.next().expect("endless").min(records.len()));
                    pair.server.receive(&mut part.to_vec(), &mut arrived).expect("good records");
                    records = behind;
                }
            }
        }
        prop_assert!(arrived == sent.concat());
        pair.client.end();
        pair.talk().expect("an end is no fault");
        prop_assert!(pair.server.has_ended());
    }
}

/// Exchanges records with a stock client until both are silent. The server gets pieces of `cut`
/// bytes, and echoes all plain bytes.
fn echo(client: &mut ClientConnection, server: &mut Session, cut: usize) {
    while client.wants_write() {
        let mut records = Vec::new();
        client.write_tls(&mut records).expect("a vector takes all");
        for piece in records.chunks_mut(cut) {
            let mut plain = Vec::new();
            server.receive(piece, &mut plain).expect("good records");
            assert_eq!(server.send(&plain), plain.len());
        }
        records.clear();
        server.write_to(&mut records).expect("a vector takes all");
        let mut records = &records[..];
        while !records.is_empty() {
            client.read_tls(&mut records).expect("there is room");
            client.process_new_packets().expect("good records");
        }
    }
}

#[test]
fn fragmented_handshakes_key_updates_and_a_half_close_lose_nothing() {
    for (fragment, cut) in [(32, 1), (32, 45), (100, 999), (16_000, 7), (16_000, 99_999)] {
        let mut config = ClientConfig::clone(&usual().to_peers().expect("an authority"));
        config.max_fragment_size = Some(fragment);
        let name = "node".try_into().expect("a name");
        let mut client = ClientConnection::new(config.into(), name).expect("randomness");
        let mut server = Session::with_client(usual()).expect("randomness");
        for word in ["with the handshake, ", "with a new key, "] {
            client.writer().write_all(word.as_bytes()).expect("there is room");
            echo(&mut client, &mut server, cut);
            client.refresh_traffic_keys().expect("TLS 1.3");
        }
        client.writer().write_all(b"last").expect("there is room");
        client.send_close_notify();
        echo(&mut client, &mut server, cut);
        let mut heard = [0; 40];
        client.reader().read_exact(&mut heard).expect("the echo");
        assert_eq!(&heard, b"with the handshake, with a new key, last");
        assert!(server.has_ended());
    }
}

#[test]
fn a_handshake_message_in_endless_fragments_is_refused() {
    let mut server = Session::with_client(usual()).expect("randomness");
    // A ClientHello of 65,000 bytes, of which each record has one.
    let hello = [1, 0, 0xfd, 0xe8].into_iter().chain([0; 20_000]);
    let mut records: Vec<u8> = hello.flat_map(|byte| [22, 3, 1, 0, 1, byte]).collect();
    assert!(records.chunks_mut(999).any(|piece| server.receive(piece, &mut Vec::new()).is_err()));
}

#[test]
fn a_forged_record_is_answered_with_an_alert() {
    let mut pair = Pair::new(usual(), usual());
    pair.talk().expect("they trust each other");
    let mut forged = [&[23, 3, 3, 0, 20][..], &[0; 20]].concat();
    pair.server.receive(&mut forged, &mut Vec::new()).expect_err("its tag is wrong");
    assert_eq!(pair.server.send(b"more"), 0);
    let mut alert = Vec::new();
    pair.server.write_to(&mut alert).expect("a vector takes all");
    let fault = pair.client.receive(&mut alert, &mut Vec::new()).expect_err("an alert");
    assert!(fault.to_string().contains("BadRecordMac"), "{fault}");
}

#[test]
fn a_certificate_of_version_1_counts_if_the_authority_itself_has_signed_it() {
    let (authority, mut files) = Authority::new();
    let (stranger, mut others) = Authority::new();
    authority.sign("node", &mut files);
    authority.sign_by_hand("old", 0..=u64::from(u32::MAX), &mut files);
    authority.sign_by_hand("late", 0..=1000, &mut files);
    stranger.sign_by_hand("foreign", 0..=u64::from(u32::MAX), &mut others);
    others.remove("ca.crt");
    files.extend(others);
    let node = contexts(&directives("node"), &files);
    for (name, is_trusted) in [("old", true), ("late", false), ("foreign", false)] {
        let old = contexts(&directives(name), &files);
        // As a client, and as a server.
        for (server, client) in [(&node, &old), (&old, &node)] {
            let mut pair = Pair::new(server, client);
            let talked = pair.talk();
            assert_eq!(talked.is_ok(), is_trusted, "{name}: {talked:?}");
        }
        let mut pair = Pair::new(&node, &old);
        if pair.talk().is_ok() {
            let common = Some(name.as_bytes().to_vec());
            assert_eq!(pair.server.peer_names(), Some(Names { common, uris: Vec::new() }));
        }
    }
}

/// Sets a password, which only a configuration can.
fn set_password(tls: &mut Tls, directive: &str, password: &str) {
    let source = tessera_config::Source::new("test", format!("{directive} {password}"));
    let mut none = |_: &str| Err(tessera_config::IncludeError(String::new()));
    let loaded = tessera_config::load(tessera_config::Config::default(), [source], &mut none);
    let read = loaded.expect("a good line").config.tls;
    match directive {
        "tls-key-file-pass" => tls.key_file_pass = read.key_file_pass,
        _ => tls.client_key_file_pass = read.client_key_file_pass,
    }
}

#[test]
fn a_key_is_opened_by_its_password() {
    let (authority, mut files) = Authority::new();
    authority.sign("node", &mut files);
    authority.sign("locked", &mut files);
    authority.lock("locked", "secret", &mut files);
    let refusal = |tls: &Tls, files: &InMemory| match Contexts::new(tls, files) {
        Err(SetupError::File { what: "private key", path, reason }) if path == "locked.key" => {
            reason.to_string()
        }
        other => panic!("{other:?}"),
    };
    // The server's own certificate, and the one that it shows to others.
    let other = Tls {
        client_cert_file: "locked.crt".to_owned(),
        client_key_file: "locked.key".to_owned(),
        ..directives("node")
    };
    for (mut tls, directive) in
        [(directives("locked"), "tls-key-file-pass"), (other, "tls-client-key-file-pass")]
    {
        assert!(refusal(&tls, &files).contains("no password is given"));
        set_password(&mut tls, directive, "wrong");
        assert!(refusal(&tls, &files).contains("the password does not open it"));
        set_password(&mut tls, directive, "secret");
        contexts(&tls, &files);
    }
    let before =
        "-----BEGIN RSA PRIVATE KEY-----\nProc-Type: 4,ENCRYPTED\nDEK-Info: AES-256-CBC,00";
    files.insert("locked.key", before);
    assert!(refusal(&directives("locked"), &files).contains("openssl pkcs8 -topk8"));
}

#[test]
fn authorities_may_be_a_directory_of_files() {
    let (authority, mut files) = Authority::new();
    authority.sign("node", &mut files);
    let certificate = files.remove("ca.crt").expect("it was there");
    let mut tls = directives("node");
    (tls.ca_cert_file, tls.ca_cert_dir) = (String::new(), "trusted".to_owned());
    files.insert("trusted/README", "not a certificate");
    let error = Contexts::new(&tls, &files).expect_err("nobody would be trusted").to_string();
    assert!(error.contains("trusted: no file in it holds a certificate"), "{error}");
    // The same one twice, as the links are that OpenSSL makes.
    for name in ["trusted/ca.pem", "trusted/0a1b2c3d.0"] {
        files.insert(name, certificate.clone());
    }
    let node = contexts(&tls, &files);
    Pair::new(&node, &node).talk().expect("they trust each other");
}

#[test]
fn a_client_needs_no_certificate_where_it_is_not_asked_for_one() {
    let (authority, mut files) = Authority::new();
    authority.sign("node", &mut files);
    let mut tls = directives("node");
    (tls.auth_clients, tls.ca_cert_file) = (TlsAuthClients::No, String::new());
    let open = contexts(&tls, &files);
    assert!(Session::with_server(&open).is_none(), "it could trust nobody");
    let mut pair = Pair::new(&open, usual());
    let error = pair.talk().expect_err("the client has another authority").to_string();
    assert!(error.contains("invalid peer certificate"), "{error}");

    // A stranger that speaks otherwise is not answered.
    let mut session = Session::with_client(&open).expect("there is randomness");
    assert_eq!(session.receive(&mut b"PING\r\n".to_owned(), &mut Vec::new()), Err(Fault::NotTls));
    assert!(!session.has_output());
}
