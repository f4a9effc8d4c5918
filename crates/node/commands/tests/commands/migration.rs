//! MIGRATE, as far as it concerns this node's data: what is on its way can be read, and not
//! changed.

use crate::harness::{Client, logged};
use tessera_engine::{Migration, Mode, Outcome, Packed, Parcel, Park, Piece, Undelivered};
use tessera_slot::Slot;

fn migration(replace: bool) -> Migration {
    Migration {
        host: "h".to_owned(),
        port: 1,
        target_db: 0,
        timeout_ms: 1000,
        copy: false,
        replace,
        login: None,
        db: 0,
        keys: Vec::new(),
    }
}

/// Packs a key with a small value; gives what is sent, with spaces between the parts.
fn pack<'c>(client: &'c Client, key: &str, replace: bool) -> (Option<Parcel<'c>>, String) {
    let mut out = Vec::new();
    let packed = client.engine.pack(
        1,
        client.now,
        &migration(replace),
        key.as_bytes(),
        tessera_rdb::Version::V80,
        &mut out,
    );
    let parcel = match packed.expect("nobody has the slot locked") {
        Packed::Nothing => None,
        Packed::Whole(parcel) => Some(parcel),
        Packed::Large(..) => panic!("the value is small"),
    };
    (parcel, String::from_utf8_lossy(&out).replace("\r\n", " "))
}

fn waits(client: &Client) -> bool {
    matches!(client.outcome, Outcome::Wait(Park::Locked(_)))
}

#[test]
fn a_key_on_its_way_is_read_and_not_changed_until_it_has_arrived() {
    let mut client = Client::new();
    client.expect(&[("set k v", "+OK"), ("set other v", "+OK"), ("rpush list a", ":1")]);
    let mut reader = client.follow();
    let mut writer = client.another();
    let (parcel, sent) = pack(&client, "k", true);
    assert!(sent.starts_with("*5 $7 RESTORE $1 k $1 0 $"), "{sent}");
    assert!(sent.ends_with(" $7 REPLACE "), "{sent}");

    // Given: a key that is on its way. Then it can be read, and others can be changed.
    writer.expect(&[("get k", "$1|v"), ("set other w", "+OK")]);
    assert!(!waits(&writer));
    // Whoever would change it waits, alone or within something else.
    for line in ["set k w", "mset a 1 k 2", "rename other k", "eval return(1) 1 k", "swapdb 0 1"] {
        assert_eq!(writer.run(line), "", "{line}");
        assert!(waits(&writer), "{line}");
    }
    writer.expect(&[("multi", "+OK"), ("append k w", "+QUEUED")]);
    assert_eq!(writer.run("exec"), "");
    assert!(waits(&writer));

    // When the other server has it, then it is deleted here and on replicas.
    let mut parcel = parcel.expect("the key is there");
    assert_eq!(client.engine.delivered(1, client.now, &mut parcel), Ok(()));
    drop(parcel);
    assert_eq!(logged(&mut reader), ["SELECT 0", "set other w", "UNLINK k"]);
    // And the transaction runs now.
    writer.expect(&[("exec", "*1|:1"), ("get k", "$1|w")]);
}

#[test]
fn a_key_that_does_not_arrive_is_let_go() {
    let mut client = Client::new();
    client.expect(&[("set k v px 5000", "+OK")]);
    let (parcel, sent) = pack(&client, "k", false);
    assert!(sent.starts_with("*4 $7 RESTORE $1 k $4 5000 $"), "{sent}");
    drop(parcel);
    client.expect(&[("append k w", ":2"), ("get k", "$2|vw")]);
    client.now = client.now.plus(5000);
    assert!(pack(&client, "k", false).0.is_none(), "its time has come");
    assert!(pack(&client, "none", false).0.is_none());
    client.expect(&[("set k x", "+OK")]);
}

#[test]
fn a_key_that_vanishes_on_its_way_is_no_matter() {
    let mut client = Client::new();
    client.run("set k v");
    let mut another = client.another();
    let (parcel, _) = pack(&client, "k", false);
    another.expect(&[("flushall", "+OK")]);
    assert_eq!(client.engine.delivered(1, client.now, &mut parcel.expect("it was there")), Ok(()));
}

#[test]
fn a_replica_deletes_nothing_by_itself() {
    let mut client = Client::new();
    client.run("set k v");
    let (parcel, _) = pack(&client, "k", false);
    let mut parcel = parcel.expect("the key is there");
    let mut deliver = || client.engine.delivered(1, client.now, &mut parcel);
    client.engine.set_mode(Mode::WRITES_PAUSED, true);
    assert_eq!(deliver(), Err(Undelivered::Busy));
    client.engine.set_mode(Mode::REPLICA, true);
    assert_eq!(deliver(), Err(Undelivered::Demoted));
    assert_eq!(client.another().run("get k"), "$1|v");
}

#[test]
fn arguments_are_read_before_anything_is_sent() {
    let mut client = Client::new();
    let failed = "-IOERR error or timeout writing to target instance";
    client.expect(&[
        ("migrate h 1 k 0 5", "+NOKEY"),
        ("migrate h 1 '' 0 5 keys a b", "+NOKEY"),
        ("set k v", "+OK"),
        // This host has no connections.
        ("migrate h 1 k 0 5", failed),
        ("migrate h 1 '' 0 5 copy replace auth keys keys k", failed),
        ("migrate h 1 '' 0 5 auth2 user password keys a k", failed),
        ("migrate h 1 k 0 5 nonsense", "-ERR syntax error"),
        ("migrate h 1 k 0 5 auth", "-ERR syntax error"),
        ("migrate h 1 k 0 5 auth2 user", "-ERR syntax error"),
        ("migrate h 1 k x 5", "-ERR value is not an integer or out of range"),
        (
            "migrate h 1 k 0 5 keys a",
            "-ERR When using MIGRATE KEYS option, the key argument must be set to the empty string",
        ),
        ("command getkeys migrate h 1 k 0 5", "*1|$1|k"),
        ("command getkeys migrate h 1 '' 0 5 auth keys keys a b", "*2|$1|a|$1|b"),
        ("get k", "$1|v"),
    ]);
}

#[test]
fn held_keys_are_found_by_their_slots() {
    // In a cluster all keys of a MIGRATE are in one slot; here they may be in any.
    let mut client = Client::new();
    let keys: Vec<String> = (0..200).map(|number| format!("key:{number}")).collect();
    for key in &keys {
        client.run(&format!("set {key} v"));
    }
    let mut writer = client.another();
    let parcels: Vec<_> = keys.iter().map(|key| pack(&client, key, false).0).collect();
    for key in &keys {
        writer.run(&format!("set {key} w"));
        assert!(waits(&writer), "{key} of slot {}", Slot::of_key(key.as_bytes()));
    }
    drop(parcels);
    writer.expect(&[("set key:7 w", "+OK")]);
}

/// Values that are sent piece by piece, one of each type.
fn large_values(client: &mut Client) -> Vec<&'static str> {
    client.run(&format!("set string {}", "x".repeat(300_000)));
    for number in 0..6000 {
        let text = format!("{number}:{}", "y".repeat(40));
        client.run(&format!("rpush list {text}"));
        client.run(&format!("sadd set {text}"));
        client.run(&format!("hset hash {text} {number}"));
        client.run(&format!("zadd zset {number} {text}"));
        client.run(&format!("xadd stream {}-0 field {text}", number + 1));
    }
    client.run("xgroup create stream group 0");
    client.run("xreadgroup group group one count 100 streams stream >");
    vec!["string", "list", "set", "hash", "zset", "stream"]
}

#[test]
fn a_large_value_is_sent_piece_by_piece() {
    let mut client = Client::new();
    for key in large_values(&mut client) {
        let mut out = Vec::new();
        let Ok(Packed::Large(parcel, mut large)) = client.engine.pack(
            1,
            client.now,
            &migration(true),
            key.as_bytes(),
            tessera_rdb::Version::V80,
            &mut out,
        ) else {
            panic!("{key} is large")
        };
        let mut writer = client.another();
        let (mut pieces, mut longest) = (0, 0);
        loop {
            let before = out.len();
            let piece = large.write_on(&mut out).expect("nobody has the slot locked");
            longest = longest.max(out.len() - before);
            pieces += 1;
            // Others read it meanwhile.
            assert_eq!(writer.run(&format!("exists {key}")), ":1");
            match piece {
                Piece::More => {}
                Piece::Last => break,
                piece => panic!("{key}: {piece:?}"),
            }
        }
        assert!(pieces > 4 && longest < 150_000, "{key}: {pieces} pieces, {longest} bytes");
        drop((parcel, large));

        // The other server gets the same value.
        let mut other = Client::new();
        let commands = crate::harness::commands_of(&out);
        assert_eq!(commands.len(), 1);
        assert_eq!(other.command(&commands[0]), b"+OK\r\n", "{key}");
        let digest = format!("debug digest-value {key}");
        assert_eq!(other.run(&digest), client.run(&digest), "{key}");
    }
}

#[test]
fn a_large_value_may_vanish_on_its_way() {
    for (steps, expected) in [(1, Piece::Nothing), (9, Piece::Torn)] {
        let mut client = Client::new();
        client.run(&format!("set string {}", "x".repeat(300_000)));
        let mut another = client.another();
        let mut out = Vec::new();
        let packed = client.engine.pack(
            1,
            client.now,
            &migration(true),
            b"string",
            tessera_rdb::Version::V80,
            &mut out,
        );
        let Ok(Packed::Large(_parcel, mut large)) = packed else { panic!("it is large") };
        for _ in 0..steps {
            assert_eq!(large.write_on(&mut out), Ok(Piece::More));
        }
        another.run("flushall");
        assert_eq!(large.write_on(&mut out), Ok(expected), "after {steps}");
    }
}
