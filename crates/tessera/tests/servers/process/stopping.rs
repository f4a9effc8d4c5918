//! The last replies of a server that stops. `proxy/stopping.rs` has those of the proxy port.

use crate::common::eventually;
use rustix::process::Signal;
use tessera_testkit::{Reply, Server, Wire, command, start};

/// More than the buffers of a socket hold.
const LARGE: usize = 16 << 20;

/// A client whose large reply is on its way.
fn slow_reader(server: &Server) -> Wire {
    let mut wire = server.wire();
    assert_eq!(wire.ask(&["SET", "large", &"x".repeat(LARGE)]).text(), "OK");
    wire.send(&command(&["GETDEL", "large"])).unwrap();
    server.await_info("keyspace_hits", "1");
    wire
}

#[test]
fn a_slow_reader_gets_its_reply_though_it_goes_on_sending() {
    let (_temp, mut server) = start(&[]);
    let mut reader = slow_reader(&server);
    let mut blocked = server.wire();
    blocked.send(&command(&["BLPOP", "queue", "0"])).unwrap();
    server.await_info("blocked_clients", "1");

    server.signal(Signal::TERM);
    assert!(blocked.is_closed_by_peer());
    eventually("it takes no connections", || match Wire::connect(server.port) {
        Ok(_) => Err("it does".to_owned()),
        Err(_) => Ok(()),
    });
    reader.send(&command(&["SET", "late", "1"])).unwrap();

    assert!(reader.read_reply().unwrap() == Reply::Bulk(vec![b'x'; LARGE]));
    assert!(reader.is_closed_by_peer() && server.await_end().success());
    assert!(!server.log_text().contains("Not waiting any longer"));
}

#[test]
fn a_client_that_never_reads_only_delays_the_end() {
    let (_temp, mut server) = start(&[]);
    let _reader = slow_reader(&server);
    server.signal(Signal::TERM);
    assert!(server.await_end().success());
    assert!(server.log_text().contains("Not waiting any longer for clients"));
}
