//! The trust in configured certificates: as issuers, and as a peer's own certificate.

use crate::authority::{Authority, InMemory};
use crate::{Pair, contexts, directives, usual};
use rcgen::{CertificateParams, ExtendedKeyUsagePurpose, IsCa, KeyUsagePurpose, date_time_ymd};
use rustls::pki_types::UnixTime;
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::time_provider::TimeProvider;
use rustls::{ClientConfig, ClientConnection};
use std::sync::Arc;
use std::time::Duration;
use tessera_config::table::tls::Tls;
use tessera_tls::{Contexts, Files, Session};

/// Whether a node that trusts `ca.crt` accepts `name.crt`: from a client, and from a server.
fn accepts(name: &str, files: &mut InMemory) -> [bool; 2] {
    // The node's own certificate has a sound authority, so only the node can refuse.
    let (sound, others) = Authority::new();
    sound.sign("node", files);
    files.insert("sound.crt", others.read("ca.crt").expect("it is there"));
    let node = contexts(&directives("node"), files);
    let peer = contexts(&Tls { ca_cert_file: "sound.crt".to_owned(), ..directives(name) }, files);
    [Pair::new(&node, &peer), Pair::new(&peer, &node)].map(|mut pair| pair.talk().is_ok())
}

#[test]
fn a_configured_certificate_counts_while_it_is_valid_and_for_what_it_allows() {
    type Change = fn(&mut CertificateParams);
    let cases: [(&str, Change, bool, bool); 6] = [
        ("sound", |_| {}, true, true),
        ("expired", |ca| ca.not_after = date_time_ymd(2001, 1, 1), false, false),
        ("early", |ca| ca.not_before = date_time_ymd(3001, 1, 1), false, false),
        ("CA:FALSE", |ca| ca.is_ca = IsCa::ExplicitNoCa, false, true),
        ("no constraints", |ca| ca.is_ca = IsCa::NoCa, false, true),
        ("key usage", |ca| ca.key_usages = vec![KeyUsagePurpose::DigitalSignature], false, true),
    ];
    for (case, change, as_issuer, as_peer) in cases {
        let (authority, mut files) = Authority::with(change);
        authority.sign("new", &mut files);
        authority.sign_by_hand("old", 0..=u64::MAX, &mut files);
        for (name, expected) in [("new", as_issuer), ("old", as_issuer), ("ca", as_peer)] {
            assert_eq!(accepts(name, &mut files), [expected; 2], "{case}: {name}");
        }
    }
}

#[test]
fn a_certificate_of_version_1_is_an_authority_if_it_is_a_root() {
    for (issuer, is_root) in [("CN=the authority", true), ("CN=another", false)] {
        let (authority, mut files) = Authority::new();
        authority.sign("peer", &mut files);
        authority.make_version_1(issuer, &mut files);
        for name in ["peer", "ca"] {
            assert_eq!(accepts(name, &mut files), [is_root; 2], "{issuer}: {name}");
        }
    }
}

#[test]
fn a_self_signed_certificate_must_be_the_configured_one_and_keeps_its_purpose() {
    let purposes = vec![ExtendedKeyUsagePurpose::ServerAuth];
    let (_, mut files) = Authority::with(|ca| ca.extended_key_usages = purposes);
    assert_eq!(accepts("ca", &mut files), [false, true]);
    let (_, twin) = Authority::new();
    files.insert("twin.crt", twin.read("ca.crt").expect("it is there"));
    files.insert("twin.key", twin.read("ca.key").expect("it is there"));
    assert_eq!(accepts("twin", &mut files), [false; 2]);
}

/// A node's handshake with itself, after a change to the client's end.
fn shake(node: &Contexts, change: impl FnOnce(&mut ClientConfig)) -> Result<(), String> {
    let mut config = ClientConfig::clone(&node.to_peers().expect("an authority"));
    change(&mut config);
    let name = "node".try_into().expect("a name");
    let mut client = ClientConnection::new(config.into(), name).expect("randomness");
    let mut server = Session::with_client(node).expect("randomness");
    while client.wants_write() {
        let mut records = Vec::new();
        client.write_tls(&mut records).expect("a vector takes all");
        server.receive(&mut records, &mut Vec::new()).map_err(|fault| fault.to_string())?;
        records.clear();
        server.write_to(&mut records).expect("a vector takes all");
        let mut records = &records[..];
        while !records.is_empty() {
            client.read_tls(&mut records).expect("there is room");
            client.process_new_packets().map_err(|error| error.to_string())?;
        }
    }
    Ok(())
}

#[test]
fn a_self_signed_certificate_is_of_no_use_without_its_key() {
    let identity = |node: &Contexts| {
        let config = node.to_peers().expect("an authority");
        config.client_auth_cert_resolver.resolve(&[], &[]).expect("a certificate")
    };
    let node = contexts(&directives("ca"), &Authority::new().1);
    assert_eq!(shake(&node, |_| {}), Ok(()));
    let copy = CertifiedKey::new(identity(&node).cert.clone(), Arc::clone(&identity(usual()).key));
    let copy = Arc::new(SingleCertAndKey::from(copy));
    let error = shake(&node, |client| client.client_auth_cert_resolver = copy).expect_err("forged");
    assert!(error.contains("BadSignature"), "{error}");
}

#[test]
fn an_authority_expires_while_the_server_runs() {
    #[derive(Debug)]
    struct Year3237;

    impl TimeProvider for Year3237 {
        fn current_time(&self) -> Option<UnixTime> {
            Some(UnixTime::since_unix_epoch(Duration::from_secs(40_000_000_000)))
        }
    }

    for (end, is_trusted) in [(3000, false), (4000, true)] {
        let (authority, mut files) = Authority::with(|ca| ca.not_after = date_time_ymd(end, 1, 1));
        authority.sign("node", &mut files);
        let node = contexts(&directives("node"), &files);
        assert_eq!(shake(&node, |_| {}), Ok(()));
        let later = shake(&node, |client| client.time_provider = Arc::new(Year3237));
        assert_eq!(later.is_ok(), is_trusted, "{later:?}");
    }
}
