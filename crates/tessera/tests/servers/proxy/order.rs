//! Transactions with commands that run apart from their atomic part keep the client's order.

use super::{Shards, assert_has, counter, read, run, send};
use crate::common::eventually;
use tessera_testkit::{Server, Wire, command, start};

const SETUP: &str = "FLUSHALL; FT.CREATE shop PREFIX 1 item: SCHEMA n NUMERIC; \
    FT.CREATE all SCHEMA n NUMERIC; HSET item:old n 1; HSET item:older n 2; SET text x; \
    TS.ADD s 1 1 LABELS a b; FUNCTION FLUSH";
const STATE: &str = "FT._LIST; FT.SEARCH shop *; HGETALL item:old; HGETALL item:new; DBSIZE";

/// Each has the same replies and the same effect as its commands one by one. `$` is a query.
const IN_ORDER: &[&str] = &[
    "FT.DROPINDEX shop DD; FT.CREATE shop PREFIX 1 item: SCHEMA n NUMERIC; HSET item:new n 3; $",
    "INCR c; FT.DROPINDEX shop DD; HSET item:old m 3",
    "FT.DROP shop; EXISTS item:old; DBSIZE",
    "HSET item:new n 3; FT.DROPINDEX shop DD; INCR c",
    "FT.ALIASADD a shop; FT.DROPINDEX a DD; HSET item:new n 3",
    "FT.DROPINDEX shop; HSET item:new n 3",
    "$; HSET item:new n 3; $",
    "$; DEL item:old",
    "$; RENAME item:old gone; $",
    "$; EXPIRE item:old 0",
    "$; EVAL redis.call('DEL','item:old') 0",
    "HSET item:new n 3; $; INCR c; HSET other n 1; HGET item:new n",
    "HSET item:new n 3; $; EXPIRE item:new 1000",
    "HSET item:new n 3; $; SELECT 1; HSET item:new n 4; SELECT 0",
    "HSET item:new n 3; FT.SEARCH all *; SET text y; INCR c; DEL none",
    "HSET item:new n 3; $; JSON.SET item:json . 1",
    "HSET other n 1; FT.SEARCH all *; $; SET item:none x",
    "HSET item:a n 3; FT.CREATE i PREFIX 1 item: SCHEMA n TAG; HSET item:b n 4; FT.TAGVALS i n",
    "FT.CREATE i PREFIX 1 item: SCHEMA n TAG; FT.TAGVALS i n; HSET item:b n 4",
    "FT.CREATE i SCHEMA n TAG; FLUSHALL",
    "FLUSHALL; FT.CREATE shop SCHEMA n NUMERIC; HSET item:new n 3; $",
    "TS.MGET FILTER a=b; TS.ADD s 2 2; TS.MGET FILTER a=b",
    "SCRIPT FLUSH; SCRIPT LOAD return(2); INCR c",
];

/// Nothing of these runs.
const REFUSED: &[&str] = &[
    "HSET item:new n 3; $; HSET item:newer n 4",
    "HSET item:new n 3; $; DEL item:new",
    "HSET item:new n 3; $; SET item:old x",
    "HSET item:old n 3; FT.DROPINDEX shop DD; HSET item:new n 4",
    "HGETALL item:old; FT.DROPINDEX shop DD; EXISTS item:old",
];

fn replies(wire: &mut Wire, lines: &str) -> String {
    send(wire, lines);
    let all: Vec<String> = lines.split(';').map(|_| read(wire)).collect();
    format!("[{}]", all.join(" "))
}

fn check_order(mut wire: Wire) {
    let wire = &mut wire;
    let script = "SCRIPT EXISTS 7f923f79fe76194c868d7e1d0820de36700eb649";
    let state = |wire: &mut Wire| replies(wire, &format!("{STATE}; {script}"));
    let expand = |lines: &str| lines.replace('$', "FT.SEARCH shop *");
    for lines in IN_ORDER.iter().map(|lines| expand(lines)) {
        run(wire, SETUP);
        let expected = (replies(wire, &lines), state(wire));
        run(wire, SETUP);
        assert_eq!((run(wire, &format!("MULTI; {lines}; EXEC")), state(wire)), expected, "{lines}");
    }
    run(wire, SETUP);
    let before = state(wire);
    for lines in REFUSED.iter().map(|lines| expand(lines)) {
        let reply = run(wire, &format!("MULTI; {lines}; EXEC"));
        assert!(reply.starts_with("EXECABORT") && reply.contains("keep its place"), "{reply}");
        assert_eq!(state(wire), before, "{lines}");
    }

    // WATCH can cancel a query that has run first, but no deletion.
    let deletion = "MULTI; FT.DROPINDEX shop DD; HSET item:new n 3; EXEC";
    assert_has(&run(wire, &format!("WATCH text; {deletion}")), "EXECABORT");
    let query = expand("MULTI; $ LIMIT 0 0; HSET item:new n 3; EXEC");
    assert_eq!(run(wire, &format!("WATCH text; SET text y; {query}")), "nil");
    assert_eq!(state(wire), before);
    assert_eq!(run(wire, &format!("WATCH text; {query}")), "[[2] 1]");

    let library = "#!lua name=l\nredis.register_function('f',function() return 7 end)";
    wire.say("MULTI");
    wire.ask(&["FUNCTION", "LOAD", library]);
    assert_eq!(run(wire, "FCALL f 0; EXEC"), "[l 7]");
}

#[test]
fn a_standalone_server_keeps_the_order_of_a_transaction() {
    let (_temp, server) = start(&[]);
    check_order(server.wire());
}

#[test]
fn the_proxy_port_keeps_the_order_of_a_transaction() {
    let shards = Shards::start("");
    check_order(shards.client(1));

    // A normal port cannot search in a transaction, and runs nothing of it.
    for query in ["FT._LIST", "TS.MGET FILTER a=b"] {
        let reply = run(&mut shards.nodes[0].wire(), &format!("MULTI; SET b 1; {query}; EXEC"));
        assert_has(&reply, "EXECABORT");
        assert_eq!(run(&mut shards.client(0), "EXISTS b"), "0");
    }
}

/// A script on `holder` keeps the transaction in its first command, while its client is killed.
fn check_completion(port: u16, asked: &Server, holder: &Server) {
    let (mut witness, mut client) = (Wire::connect(port).unwrap(), Wire::connect(port).unwrap());
    run(&mut witness, "FT.CREATE docs SCHEMA n NUMERIC; HSET a n 1; HSET b n 1");
    assert_eq!(run(&mut witness, "FT.SEARCH docs * LIMIT 0 0"), "[2]");
    holder.run_all(&["CONFIG SET busy-reply-threshold 600000"]);
    let endless = "redis.call('exists',KEYS[1]) redis.log(redis.LOG_WARNING,'holding') \
                   while true do end";
    let mut script = holder.wire();
    script.send(&command(&["EVAL", endless, "1", "a"])).unwrap();
    holder.await_log("holding");
    let id = run(&mut client, "CLIENT ID");
    let calls = "FT.DROPINDEX docs DD; FT.CREATE new SCHEMA n NUMERIC; HSET c n 2";
    send(&mut client, &format!("MULTI; {calls}; EXEC; SET after 1"));
    eventually("the deletion has begun", || {
        match (counter(&mut holder.wire(), "search_active_queries"), run(&mut witness, "EXISTS b"))
        {
            (1.., exists) if exists == "0" || port == holder.port => Ok(()),
            state => Err(format!("{state:?}")),
        }
    });
    assert_eq!(asked.say(&format!("CLIENT KILL ID {id}")).integer(), 1);
    holder.run_all(&["SCRIPT KILL"]);
    eventually("all has run", || match replies(&mut witness, "FT._LIST; KEYS *") {
        state if state == "[[new] [c]]" => Ok(()),
        state => Err(state),
    });
}

#[test]
fn a_transaction_that_has_made_a_change_ends_without_its_client() {
    let (_temp, server) = start(&[]);
    check_completion(server.port, &server, &server);
    let shards = Shards::start("--proxy-timeout 600000");
    check_completion(shards.proxy_ports[0], &shards.nodes[0], &shards.nodes[2]);
}
