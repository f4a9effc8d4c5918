//! TLS records of strangers: whatever comes before a peer has shown who it is, and after that what
//! nobody has encrypted.

use crate::{Meter, Vary};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair};
use std::io::{Error, ErrorKind};
use std::sync::LazyLock;
use tessera_config::table::tls::{Tls, TlsAuthClients};
use tessera_tls::{Contexts, Files, Session};

/// The memory that a stranger may take: a handshake message of 64 KiB, that message read into its
/// parts, and the reply to it.
const MEMORY_MAX: usize = 512 << 10;
/// The most bytes that a stranger is answered with: certificates, and what belongs to them.
const REPLY_MAX: usize = 16 << 10;

/// A certificate of its own authority, its key, and that authority.
struct Own([String; 3]);

impl Files for Own {
    fn read(&self, path: &str) -> std::io::Result<Vec<u8>> {
        let at = ["crt", "key", "ca"].iter().position(|known| *known == path);
        at.map(|at| self.0[at].clone().into_bytes()).ok_or(ErrorKind::NotFound.into())
    }

    fn list(&self, _: &str) -> std::io::Result<Vec<String>> {
        Err(Error::from(ErrorKind::NotFound))
    }
}

/// Servers that speak all protocols, and TLS 1.2 alone.
static CONTEXTS: LazyLock<[Contexts; 2]> = LazyLock::new(|| {
    let new_key = || KeyPair::generate().expect("there is randomness");
    let mut params = CertificateParams::default();
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let authority = CertifiedIssuer::self_signed(params, new_key()).expect("a certificate");
    let key = new_key();
    let own = CertificateParams::default().signed_by(&key, &authority).expect("a certificate");
    let files = Own([own.pem(), key.serialize_pem(), authority.pem()]);
    ["", "TLSv1.2"].map(|protocols| {
        let tls = Tls {
            port: 1,
            cert_file: "crt".to_owned(),
            key_file: "key".to_owned(),
            ca_cert_file: "ca".to_owned(),
            auth_clients: TlsAuthClients::Yes,
            protocols: protocols.to_owned(),
            ..Tls::default()
        };
        Contexts::new(&tls, &files).expect("all files are good")
    })
});

/// The bytes that a valid client sends at each of its turns, with each of the servers.
static VALID: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    CONTEXTS.iter().flat_map(|contexts| conversation(contexts, usize::MAX).1).collect()
});

fn said(session: &mut Session) -> Vec<u8> {
    let mut records = Vec::new();
    assert!(session.write_to(&mut records).expect("a vector takes all"));
    records
}

/// A server's session after so many turns of a good client, and what that has said.
fn conversation(contexts: &Contexts, rounds: usize) -> (Session, Vec<Vec<u8>>) {
    let mut server = Session::with_client(contexts).expect("there is randomness");
    let client = Session::with_server(contexts).expect("there is an authority");
    let (mut client, mut all) = (client.expect("there is randomness"), Vec::new());
    while all.len() < rounds && client.has_output() {
        let records = said(&mut client);
        server.receive(&mut records.clone(), &mut Vec::new()).expect("it is a good client");
        client.receive(&mut said(&mut server), &mut Vec::new()).expect("it is a good server");
        all.push(records);
    }
    (server, all)
}

/// Records that come at any moment of a handshake, or after it.
pub fn tls_records(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let (which, rounds) = (vary.below(2), vary.below(3));
    let (mut server, _) = conversation(&CONTEXTS[which], rounds);
    let input = vary.input(&VALID);
    let pieces = vary.cut(&input);
    let meter = Meter::start();
    let (mut plain, mut replied) = (Vec::new(), 0);
    for piece in pieces {
        let outcome = server.receive(&mut piece.to_vec(), &mut plain);
        replied += said(&mut server).len();
        if let Err(fault) = outcome {
            // Some faults are equal to none, not even to themselves.
            let again =
                server.receive(&mut piece.to_vec(), &mut plain).map_err(|fault| fault.to_string());
            assert_eq!(again, Err(fault.to_string()), "it does not recover");
            break;
        }
    }
    assert!(plain.is_empty(), "nobody has encrypted anything");
    assert!(replied <= REPLY_MAX, "{replied} bytes for a stranger");
    assert!(meter.peak() <= MEMORY_MAX, "{} bytes for a stranger", meter.peak());
}
