//! Indexes follow every way in which a key can change. `tessera-search` tests the queries.

use crate::harness::{Client, logged_commands};
use proptest::prelude::*;
use tessera_engine::{Mode, Outcome, Park};
use tessera_indexer as search;

const CREATE: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC";

fn client() -> Client {
    let mut client = Client::new();
    client.expect(&[(CREATE, "+OK")]);
    client
}

/// The keys that a query finds, in its order.
fn found(client: &mut Client, index: &str, query: &str) -> Vec<String> {
    let reply = client.command(&["FT.SEARCH", index, query, "NOCONTENT", "LIMIT", "0", "100"]);
    let reply = String::from_utf8(reply).unwrap();
    assert!(reply.starts_with('*'), "{reply}");
    let keys: Vec<String> = reply.lines().skip(3).step_by(2).map(str::to_owned).collect();
    assert_eq!(reply.lines().nth(1), Some(&*format!(":{}", keys.len())), "{reply}");
    keys
}

const KEYS: [&str; 4] = ["doc:a", "doc:b", "doc:c", "other"];
/// `@1` and `@2` stand for keys, and `#` for a number.
const WRITES: &[&str] = &[
    "HSET @1 n #",
    "HSET @1 n #",
    "HSET @1 m #",
    "HSET @1 n text",
    "HINCRBY @1 n #",
    "HDEL @1 n",
    "HGETDEL @1 FIELDS 1 n",
    "HPEXPIREAT @1 1 FIELDS 1 n",
    "JSON.SET @1 $ {\"n\":#}",
    "JSON.NUMINCRBY @1 $.n #",
    "JSON.DEL @1 $.n",
    "SET @1 #",
    "MSET @1 # @2 #",
    "DEL @1",
    "UNLINK @1 @2",
    "PEXPIREAT @1 1",
    "RENAME @1 @2",
    "COPY @1 @2 REPLACE",
    "MOVE @1 1",
    "SWAPDB 0 1",
    "SUNIONSTORE @1 none",
    "EVAL redis.call('hset',KEYS[1],'n',#) 1 @1",
];

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]

    #[test]
    fn a_query_agrees_with_the_keys_after_any_writes(
        writes in prop::collection::vec((0..WRITES.len(), 0..4usize, 0..4usize, 0..9u8), 1..60),
    ) {
        let mut client = client();
        client.expect(&[("FT.CREATE json ON JSON PREFIX 1 doc: SCHEMA $.n AS n NUMERIC", "+OK")]);
        for (write, first, second, number) in writes {
            let line = WRITES[write].replace("@1", KEYS[first]).replace("@2", KEYS[second]);
            client.run(&line.replace('#', &number.to_string()));
            for (index, read) in [("docs", "HGET K n"), ("json", "JSON.GET K .n")] {
                let matches = |key: &&&str| {
                    let reply = client.run(&read.replace('K', key));
                    let value = reply.split_once('|').and_then(|(_, it)| it.parse::<i64>().ok());
                    value.is_some_and(|value| value >= 4)
                };
                let expected: Vec<&str> = KEYS[..3].iter().filter(matches).copied().collect();
                prop_assert_eq!(found(&mut client, index, "@n:[4 +inf]"), expected);
            }
        }
    }
}

#[test]
fn an_index_finds_the_keys_that_were_there_before_it_and_after_an_alteration() {
    let mut client = Client::new();
    client.expect(&[("HSET doc:1 n 1 t x", ":2"), (CREATE, "+OK")]);
    assert_eq!(found(&mut client, "docs", "@n:[1 1]"), ["doc:1"]);
    client.expect(&[("FT.ALIASADD d docs", "+OK"), ("FT.ALTER d SCHEMA ADD t TAG", "+OK")]);
    assert_eq!(found(&mut client, "d", "@t:{x}"), ["doc:1"]);
}

#[test]
fn a_flush_of_database_0_drops_the_indexes() {
    client().expect(&[
        ("SELECT 1", "+OK"),
        ("FT.CREATE other SCHEMA n NUMERIC", "-Cannot create index on db != 0"),
        ("FLUSHDB", "+OK"),
        ("FT._LIST", "*1|$4|docs"),
        ("FLUSHALL", "+OK"),
        ("FT._LIST", "*0"),
        ("FT.SEARCH docs *", "-ERR no such index 'docs': Unknown index name, index not found"),
    ]);
}

#[test]
fn dropping_an_index_deletes_its_documents_only_on_request() {
    client().expect(&[
        ("HSET doc:1 n 1", ":1"),
        ("SET doc:2 string", "+OK"),
        ("FT.DROPINDEX docs DDD", "-ERR syntax error"),
        ("FT.DROPINDEX docs", "+OK"),
        ("DBSIZE", ":2"),
        (CREATE, "+OK"),
        ("FT.DROPINDEX docs DD", "+OK"),
        ("KEYS *", "*1|$5|doc:2"),
    ]);
}

#[test]
fn a_user_finds_and_deletes_only_the_keys_that_it_may() {
    let mut client = client();
    client.expect(&[
        ("HSET doc:own:1 n 1", ":1"),
        ("HSET doc:secret n 2", ":1"),
        ("HSET doc:blind n 3", ":1"),
        ("ACL SETUSER u on nopass ~doc:own:* %W~doc:blind +@all", "+OK"),
        ("ACL SETUSER elsewhere on nopass ~* +@all db=1", "+OK"),
        ("AUTH u x", "+OK"),
    ]);
    assert_eq!(found(&mut client, "docs", "*"), ["doc:own:1"]);
    let sum = client.run("FT.AGGREGATE docs * GROUPBY 0 REDUCE SUM 1 @n AS sum");
    assert!(sum.ends_with("sum|$1|1"), "{sum}");
    assert!(client.run("FT.DROPINDEX docs DD").starts_with("-NOPERM"));
    client.expect(&[("AUTH elsewhere x", "+OK"), ("SELECT 1", "+OK")]);
    assert!(client.run("FT.SEARCH docs *").starts_with("-NOPERM"));
    client.another().expect(&[("EXISTS doc:secret", ":1"), ("FT._LIST", "*1|$4|docs")]);
}

#[test]
fn a_cursor_ends_when_its_user_loses_keys() {
    let mut client = client();
    client.expect(&[
        ("HSET doc:a n 1", ":1"),
        ("HSET doc:b n 2", ":1"),
        ("HSET doc:c n 3", ":1"),
        ("ACL SETUSER u on nopass ~doc:* +@all", "+OK"),
        ("AUTH u x", "+OK"),
    ]);
    let first = client.run("FT.AGGREGATE docs * LOAD 1 @n WITHCURSOR COUNT 1");
    let read = format!("FT.CURSOR READ docs {}", first.rsplit(':').next().unwrap());
    client.expect(&[("ACL SETUSER u ~more:*", "+OK")]);
    assert!(client.run(&read).starts_with("*2|"));
    client.expect(&[("ACL SETUSER u resetkeys ~doc:a", "+OK")]);
    assert!(client.run(&read).starts_with("-NOPERM"));
}

#[test]
fn an_index_changes_only_for_a_user_who_has_all_of_its_prefixes() {
    let mut client = client();
    client.expect(&[
        ("HSET doc:1 n 1", ":1"),
        ("ACL SETUSER u on nopass ~app:* %R~doc:* %W~log:* +@all (~secret:* +get)", "+OK"),
        ("AUTH u x", "+OK"),
        ("FT.CREATE both PREFIX 2 app:x doc: SCHEMA t TAG", "+OK"),
    ]);
    for prefixes in ["", "PREFIX 1 app ", "PREFIX 2 app: secret: ", "PREFIX 1 log: "] {
        let reply = client.run(&format!("FT.CREATE i {prefixes}SCHEMA t TAG"));
        assert!(reply.starts_with("-NOPERM"), "{prefixes}: {reply}");
    }
    client.expect(&[("FT.CREATE own PREFIX 1 app: SCHEMA t TAG", "+OK")]);
    client.expect(&[("FT.ALIASADD alias docs", "+OK"), ("FT.ALTER own SCHEMA ADD u TAG", "+OK")]);
    // Other teams may rely on an index whose keys this user can only read.
    for line in [
        "FT.DROPINDEX docs DD",
        "FT.DROPINDEX docs",
        "FT.ALTER docs SCHEMA ADD u TAG",
        "FT.ALIASUPDATE alias own",
        "FT.ALIASDEL alias",
        "FT.SYNUPDATE docs group a b",
        "FT.DICTADD doc: word",
    ] {
        let reply = client.run(line);
        assert!(reply.starts_with("-NOPERM") && reply.contains("'doc:'"), "{line}: {reply}");
    }
    client.expect(&[("FT.DROPINDEX own DD", "+OK"), ("EXISTS doc:1", ":1")]);
}

#[test]
fn a_transaction_is_refused_if_migrate_would_take_a_later_value() {
    let mut client = Client::new();
    for line in ["SET k old", "MULTI", "MIGRATE host 1 k 0 5", "SET k new"] {
        client.run(line);
    }
    assert!(client.run("EXEC").contains("'migrate' cannot keep its place"));
    client.expect(&[("GET k", "$3|old")]);
    // One that has nothing to send, or is malformed, replies in its place.
    for (migrate, reply) in [("new 0 5", "+NOKEY"), ("k x 5", "-ERR value is not an integer")] {
        for line in ["MULTI", &format!("MIGRATE host 1 {migrate}"), "MSET k 1 new 1", "DEL new"] {
            client.run(line);
        }
        assert!(client.run("EXEC").contains(reply), "{migrate}");
    }
}

#[test]
fn a_query_keeps_its_place_in_a_transaction_and_is_refused_in_a_script() {
    let mut client = client();
    client.expect(&[
        ("MULTI", "+OK"),
        ("FT.SEARCH docs * NOCONTENT", "+QUEUED"),
        ("HSET doc:1 n 1", "+QUEUED"),
        ("FT.SEARCH docs * NOCONTENT", "+QUEUED"),
        ("EXEC", "*3|*1|:0|:1|*2|:1|$5|doc:1"),
    ]);
    let reply = client.run("EVAL return(redis.call('ft.search','docs','*')) 0");
    assert!(reply.contains("not allowed from script"), "{reply}");
}

#[test]
fn the_log_has_definitions_as_pings_that_a_replica_follows() {
    let (mut primary, mut replica) = (Client::new(), Client::new());
    let mut reader = primary.follow();
    primary.expect(&[(CREATE, "+OK"), ("FT.ALIASADD d docs", "+OK")]);
    primary.expect(&[(CREATE, "-Index already exists"), ("FT.CONFIG SET TIMEOUT 77", "+OK")]);
    let commands = logged_commands(&mut reader);
    assert_eq!(commands.len(), 3);
    for command in commands {
        assert_eq!((&command[0][..], command.len()), (&b"PING"[..], 2));
        replica.engine.take_search_note(&command[1]);
    }
    assert_eq!(replica.engine.search.catalog(), primary.engine.search.catalog());
    replica.expect(&[("FT.SEARCH d *", "*1|:0")]);
    assert!(replica.run("FT.CONFIG GET TIMEOUT").ends_with("|77"));
}

#[test]
fn only_the_writers_of_documents_wait_while_the_indexes_are_behind() {
    let mut client = client();
    found(&mut client, "docs", "*");
    for number in 0..3000 {
        client.run(&format!("HSET doc:{number} n {number}"));
    }
    assert!(search::work(&client.engine, 0));
    assert!(client.engine.mode().contains(Mode::INDEXES_BEHIND));
    client.expect(&[("HSET other n 1", ":1"), ("DEL doc:1", ":1"), ("HSET doc:new n 1", "")]);
    assert!(matches!(client.outcome, Outcome::Wait(Park::Memory { .. })));

    while search::work(&client.engine, 0) {}
    client.expect(&[("HSET doc:new n 1", ":1"), ("FT.SEARCH docs * LIMIT 0 0", "*1|:3000")]);
}

#[test]
fn many_new_indexes_share_one_pass_through_the_keys() {
    let steps_with = |indexes: usize| {
        let mut client = Client::new();
        for number in 0..600 {
            client.run(&format!("HSET p{}:{number} n {number}", number % 3));
        }
        for number in 0..indexes {
            client.run(&format!("FT.CREATE i{number} PREFIX 1 p{number}: SCHEMA n NUMERIC"));
        }
        let steps = (0..).take_while(|_| search::work(&client.engine, 0)).count();
        assert!(client.run("INFO search").contains("search_documents:600"));
        client.expect(&[("HSET p1:new n 1", ":1"), ("FT.SEARCH i1 * LIMIT 0 0", "*1|:201")]);
        steps
    };
    let (few, many) = (steps_with(3), steps_with(300));
    assert!(many < 2 * few, "{many} steps instead of {few}");
}

#[test]
fn an_index_that_is_created_during_a_scan_misses_no_key() {
    let mut client = Client::new();
    for number in 0..600 {
        client.run(&format!("HSET doc:{number} n {number}"));
    }
    for name in ["first", "second", "third"] {
        client.expect(&[(&format!("FT.CREATE {name} SCHEMA n NUMERIC"), "+OK")]);
        (0..5).for_each(|_| assert!(search::work(&client.engine, 0)));
    }
    client.expect(&[("FT.DROPINDEX first", "+OK")]);
    while search::work(&client.engine, 0) {}
    assert!(client.run("INFO search").contains("search_documents:1200"));
}
