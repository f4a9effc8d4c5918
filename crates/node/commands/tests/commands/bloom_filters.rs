//! Bloom filters: replies, the replication log, chunks and payloads.

use crate::harness::reply::Value;
use crate::harness::{Client, logged};
use tessera_resp::Protocol;

const WRONG_TYPE: &str = "-WRONGTYPE Operation against a key holding the wrong kind of value";

#[test]
fn items_are_added_and_found() {
    Client::new().expect(&[
        ("bf.add f a", ":1"),
        ("bf.add f a", ":0"),
        ("bf.madd f a b c", "*3|:0|:1|:1"),
        ("bf.mexists f a x c", "*3|:1|:0|:1"),
        ("bf.exists none a", ":0"),
        ("bf.card f", ":3"),
        ("bf.card none", ":0"),
        ("type f", "+MBbloom--"),
        ("scan 0 TYPE mbbloom-- COUNT 99999", "*2|$1|0|*1|$1|f"),
        (
            "bf.info f",
            "*10|+Capacity|:100|+Size|:240|+Number of filters|:1|+Number of items inserted|:3|\
             +Expansion rate|:2",
        ),
        ("bf.info f capacity", "*1|:100"),
        ("bf.info f colour", "-Invalid information value"),
        ("bf.info none", "-ERR not found"),
        (
            "bf.debug f",
            "*2|$6|size:3|$73|bytes:144 bits:1152 hashes:8 hashwidth:64 capacity:100 size:3 \
             ratio:0.005",
        ),
        ("copy f g", ":1"),
        ("bf.add g d", ":1"),
        ("bf.exists f d", ":0"),
        ("set s 1", "+OK"),
        ("bf.add s a", WRONG_TYPE),
        ("bf.exists s a", ":0"),
        ("get f", WRONG_TYPE),
        ("sort f", WRONG_TYPE),
    ]);
}

#[test]
fn a_filter_scales_unless_it_is_told_not_to() {
    Client::new().expect(&[
        ("bf.reserve f 0.0001 2 EXPANSION 3", "+OK"),
        ("bf.reserve f 0.1 2", "-ERR item exists"),
        ("bf.madd f a b c", "*3|:1|:1|:1"),
        ("bf.info f capacity", "*1|:8"),
        (
            "bf.insert g CAPACITY 2 NONSCALING ITEMS a b c d",
            "*3|:1|:1|-ERR non scaling filter is full",
        ),
        ("bf.add g c", "-ERR non scaling filter is full"),
        ("bf.info g expansion", "*1|$-1"),
    ]);
}

#[test]
fn wrong_parameters_make_no_filter() {
    let arity = "-ERR wrong number of arguments for 'bf.insert' command";
    Client::new().expect(&[
        ("bf.reserve f x 1", "-ERR bad error rate"),
        ("bf.reserve f 1 1", "-ERR error rate must be in the range (0.000000, 1.000000)"),
        ("bf.reserve f 0.1 0", "-ERR capacity must be in the range [1, 1073741824]"),
        ("bf.reserve f 0.1 1 EXPANSION", "-ERR no expansion"),
        ("bf.reserve f 0.1 1 EXPANSION 2 NONSCALING", "-Nonscaling filters cannot expand"),
        (
            "bf.reserve f 1e-9 1073741824",
            "-ERR could not create filter: it would be larger than 3 GiB",
        ),
        ("bf.insert f NOCREATE ITEMS a", "-ERR not found"),
        ("bf.insert f ERROR 2 ITEMS a", "-Bad error rate"),
        ("bf.insert f COLOUR 2 ITEMS a", "-Unknown argument received"),
        ("bf.insert f CAPACITY 2", arity),
        ("bf.insert f NOCREATE ITEMS", arity),
        ("bf.loadchunk f 2 x", "-ERR not found"),
        ("exists f", ":0"),
    ]);
}

#[test]
fn a_filter_must_fit_into_maxmemory() {
    let mut config = tessera_config::Config::default();
    config.memory.maxmemory = tessera_config::MaxMemory::of(1 << 30);
    let refusal = "-ERR Insufficient memory to create filter: it exceeds maxmemory";
    Client::with(config).expect(&[("bf.reserve f 0.01 1073741824", refusal)]);
}

#[test]
fn a_replica_takes_what_redis_replicates() {
    let mut client = Client::new();
    client.session.is_primary = true;
    client.expect(&[
        ("bf.insert f CAP 1 NONS ITEMS a", "*1|:1"),
        ("bf.add f b", ":0"),
        ("bf.reserve g 0.1 1 COLOUR", "+OK"),
    ]);
}

#[test]
fn resp3_has_booleans_and_maps() {
    let mut client = Client::new();
    client.protocol = Protocol::Resp3;
    client.expect(&[
        ("bf.madd f a a", "*2|#t|#f"),
        ("bf.info f items", "%1|+Number of items inserted|:1"),
    ]);
}

#[test]
fn replicas_get_the_parameters_of_a_new_filter_and_only_changes() {
    let mut client = Client::new();
    let mut reader = client.follow();
    for line in ["bf.add f a", "bf.add f a", "bf.add f b", "bf.reserve g 0.5 7 EXPANSION 0"] {
        client.run(line);
    }
    let expected = [
        "BF.INSERT f CAPACITY 100 ERROR 1e-2 EXPANSION 2 ITEMS a",
        "bf.add f b",
        "BF.RESERVE g 2.5e-1 7 NONSCALING",
    ];
    assert_eq!(logged(&mut reader)[1..], expected);
}

#[test]
fn chunks_and_payloads_carry_a_filter_whole() {
    let mut client = Client::new();
    client.run("bf.reserve f 0.01 1000000 EXPANSION 1");
    client.run("bf.insert small CAPACITY 1 ERROR 0.0001 ITEMS a b c d");
    client.run("bf.madd f a b c d");
    for key in ["f", "small"] {
        let (mut cursor, mut chunks) = ("0".to_owned(), 0);
        loop {
            let reply = Value::read(&client.command(&["bf.scandump", key, &cursor]));
            let [next, chunk] = reply.parts() else { panic!("{reply:?}") };
            cursor = next.integer().unwrap().to_string();
            if cursor == "0" {
                break;
            }
            let load = [b"bf.loadchunk", &b"chunked"[..], cursor.as_bytes(), chunk.bytes()];
            assert_eq!(client.command(&load), b"+OK\r\n");
            chunks += 1;
        }
        assert!(chunks > 2);
        let payload = client.command(&["dump", key]);
        assert!(client.command(&["dump", "chunked"]) == payload);
        client.command(&[b"restore", &b"restored"[..], b"0", Value::read(&payload).bytes()]);
        client.expect(&[
            ("bf.mexists restored a d e", "*3|:1|:1|:0"),
            ("bf.loadchunk chunked 99999999 x", "-ERR invalid offset - no link found"),
            ("del chunked restored", ":2"),
        ]);
    }
}

#[test]
fn an_acl_category_names_the_commands() {
    Client::new().expect(&[
        ("acl setuser u on ~* +@bloom -@write", "+OK"),
        ("acl dryrun u bf.exists f a", "+OK"),
        ("acl dryrun u bf.add f a", "$53|User u has no permissions to run the 'bf.add' command"),
    ]);
}
