//! `import-mode` and CLIENT IMPORT-SOURCE: data comes from a server that knows when keys expire.

use crate::harness::{Client, START, logged};
use tessera_engine::ExpireCursor;

#[test]
fn an_import_source_sees_what_has_expired() {
    let mut source = Client::new();
    let mut other = source.another();
    let mut replica = source.follow();
    source.expect(&[
        ("client import-source on", "-ERR Server is not in import mode"),
        ("client import-source off", "+OK"),
        ("client import-source maybe", "-ERR syntax error"),
        ("config set import-mode yes", "+OK"),
        ("client import-source on", "+OK"),
        ("set k 1 px 10", "+OK"),
        ("hset h f 1", ":1"),
        ("hpexpire h 10 fields 1 f", "*1|:1"),
        ("set old v px 10", "+OK"),
    ]);
    assert!(source.run("client info").contains(" flags=I "));
    for client in [&mut source, &mut other] {
        client.now = START.plus(1000);
    }
    // Nobody removes it for its age.
    let (now, mut cursor) = (source.now, ExpireCursor::default());
    let walk = tessera_engine::expire_cycle(&source.engine, 1, now, &mut cursor, || true);
    assert_eq!(walk.removed, 0);
    other.expect(&[("get k", "$-1"), ("exists k", ":0"), ("hget h f", "$-1"), ("dbsize", ":3")]);
    source.expect(&[
        ("get k", "$1|1"),
        ("incr k", ":2"),
        ("hget h f", "$1|1"),
        // A time that is past already is no reason to delete it.
        ("expire k -1", ":1"),
        ("get k", "$1|2"),
    ]);
    let lines = logged(&mut replica);
    assert!(!lines.iter().any(|line| line.contains("DEL") || line.contains("UNLINK")), "{lines:?}");

    // Another client's write begins again, and replicas hear of both.
    other.expect(&[("incr old", ":1")]);
    let lines = logged(&mut replica);
    assert!(lines.iter().any(|line| line.contains("old") && !line.contains("incr")), "{lines:?}");

    // When the import is over all is as usual.
    source.expect(&[
        ("config set import-mode no", "+OK"),
        ("get k", "$-1"),
        ("client import-source off", "+OK"),
    ]);
    assert!(!source.run("client info").contains(" flags=I "));
}

#[test]
fn a_reset_ends_the_import() {
    let mut client = Client::new();
    client.expect(&[
        ("config set import-mode yes", "+OK"),
        ("client import-source on", "+OK"),
        ("set k v px 10", "+OK"),
        ("reset", "+RESET"),
    ]);
    client.now = START.plus(1000);
    client.expect(&[("get k", "$-1")]);
    assert!(client.run("client info").contains(" flags=N "));
}
