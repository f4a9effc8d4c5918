//! A replica that lacks one module type, as an older release does, is restricted only in that type.

use crate::common::{TEST_TIMEOUT, eventually};
use tessera_testkit::{Reply, Server, Wire, start};

const FLAGS: [&str; 2] = ["--repl-diskless-sync-delay", "0"];

/// A type, a key, and a command that gives the key a value of that type.
#[derive(Clone, Copy)]
struct Type {
    name: &'static str,
    key: &'static str,
    write: &'static str,
}

const BLOOM: Type = Type { name: "MBbloom--", key: "filter", write: "BF.ADD filter a" };
const JSON: Type = Type { name: "ReJSON-RL", key: "document", write: "JSON.MSET document $ 1" };

/// Connects as a replica that announces one type. Returns the reply to PSYNC too.
fn psync(primary: &Server, known: Type, position: &str) -> (Wire, String) {
    let mut wire = primary.wire();
    assert_eq!(
        wire.say(&format!("REPLCONF capa eof capa psync2 capa {}", known.name)).text(),
        "OK"
    );
    let mut reply = wire.try_ask(&format!("PSYNC {position}").split(' ').collect::<Vec<_>>());
    // Until its snapshot starts, a primary sends a newline each second, which is no valid reply.
    for _ in 0..TEST_TIMEOUT.as_secs() {
        reply = reply.or_else(|_| wire.read_reply());
    }
    (wire, reply.unwrap().text())
}

/// The arguments of PSYNC for the current end of the log.
fn position(server: &Server) -> String {
    let field = |name| server.wire().info("replication", name);
    let offset: u64 = field("master_repl_offset").parse().unwrap();
    format!("{} {}", field("master_replid"), offset + 1)
}

#[test]
fn only_the_type_that_a_replica_lacks_is_refused() {
    for (known, missing) in [(BLOOM, JSON), (JSON, BLOOM)] {
        let (_temp, primary) = start(&FLAGS);
        primary.run_all(&[known.write, missing.write]);
        let (_, refusal) = psync(&primary, known, "? -1");
        assert!(
            refusal.starts_with("ERR Can't SYNC") && refusal.contains(missing.name),
            "{refusal}"
        );
        primary.await_log(&format!("no resync: it may lack the type {}", missing.name));

        let mut client = primary.wire();
        let Reply::Bulk(payload) = client.ask(&["DUMP", missing.key]) else { panic!("no payload") };
        client.ask(&["DEL", missing.key]);
        let (_replica, reply) = psync(&primary, known, "? -1");
        assert!(reply.starts_with("FULLRESYNC"), "{reply}");

        let refusal = format!("NOREPLICAS A replica may lack this data type ({})", missing.name);
        for vouches in ["no", "yes"] {
            let directive = format!("CONFIG SET replicas-have-modules {vouches}");
            primary.run_all(&[&directive, &format!("DEL {}", known.key), known.write]);
            assert!(client.say(missing.write).is_error(&refusal));
            assert!(client.ask(&[&b"RESTORE"[..], b"new", b"0", &payload]).is_error(&refusal));
        }
    }
}

#[test]
fn only_the_type_that_a_chained_replica_lacks_ends_its_stream() {
    for (known, missing) in [(BLOOM, JSON), (JSON, BLOOM)] {
        let (_first, primary) = start(&FLAGS);
        let (_second, middle) = start(&FLAGS);
        middle.follow(&primary);
        let start = position(&middle);
        let (mut replica, _) = psync(&middle, known, &start);
        primary.run_all(&[known.write]);
        while !replica.read_reply().unwrap().array().contains(&Reply::Bulk(known.key.into())) {}
        let (_, reply) = psync(&middle, known, &start);
        assert!(reply.starts_with("CONTINUE"), "{reply}");
        assert!(!middle.log_text().contains("Disconnecting"));

        primary.run_all(&[missing.write, &format!("DEL {}", missing.key)]);
        middle.await_log(&format!("it may lack the type {}", missing.name));
        middle.await_info("connected_slaves", "0");
        let reply = eventually("the value is gone", || {
            let (_, reply) = psync(&middle, known, &start);
            if reply.starts_with("ERR") { Err(reply) } else { Ok(reply) }
        });
        assert!(reply.starts_with("FULLRESYNC"), "{reply}");
    }
}
