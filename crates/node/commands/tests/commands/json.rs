//! JSON documents: replies, limits, and the traces that commands leave.

use crate::harness::{Client, logged};
use std::sync::{Arc, Mutex};
use tessera_engine::{Event, EventSink};
use tessera_resp::Protocol;

const DOCUMENT: &str = r#"{"n":1,"s":"é","t":true,"a":[1,2.5,"x"],"o":{"n":null,"a":[]}}"#;
const NO_KEY: &str = "-ERR could not perform this operation on a key that doesn't exist";
const WRONG_TYPE: &str = "-WRONGTYPE Existing key has wrong Redis type";

fn client() -> Client {
    let mut client = Client::new();
    client.expect(&[(&format!("json.set j $ {DOCUMENT}"), "+OK"), ("set string x", "+OK")]);
    client
}

fn bulk(text: &str) -> String {
    format!("${}|{text}", text.len())
}

/// Runs lines. A reply that begins with `=` stands for a bulk string.
fn expect(client: &mut Client, story: &[(&str, &str)]) {
    for (line, reply) in story {
        let reply = reply.strip_prefix('=').map_or_else(|| (*reply).to_owned(), bulk);
        assert_eq!(client.run(line), reply, "{line}");
    }
}

#[test]
fn values_are_read_by_both_forms_of_paths() {
    let story = [
        ("json.get j", &format!("={DOCUMENT}")[..]),
        ("json.get j $..n", "=[1,null]"),
        ("json.get j ..n", "=1"),
        ("json.get j a[-1]", r#"="x""#),
        ("json.get j $.a[?(@>1)]", "=[2.5]"),
        ("json.get j $.x", "=[]"),
        ("json.get j .x", "-ERR Path does not exist"),
        ("json.get j n t n", r#"={"n":1,"t":true}"#),
        ("json.get j n $.t x", r#"={"n":[1],"$.t":[true],"x":[]}"#),
        ("json.get j INDENT _ o NEWLINE ; SPACE ~ NOESCAPE", r#"={;_"n":~null,;_"a":~[];}"#),
        ("json.get j FORMAT EXPAND", "-ERR FORMAT argument is not supported on RESP2"),
        ("json.get j $.n FORMAT EXPAND", "=[1]"),
        ("json.get none", "$-1"),
        ("json.get string", WRONG_TYPE),
        ("json.mget j none string $.n", "*3|$3|[1]|$-1|$-1"),
        ("json.resp j o", "*5|+{|$1|n|$-1|$1|a|*1|+["),
        ("json.resp j $.a", "*1|*4|+[|:1|$3|2.5|$1|x"),
        ("json.type j $.a.*", "*3|$7|integer|$6|number|$6|string"),
        ("json.type j x", "$-1"),
        ("json.strlen j $['s','n']", "*2|:2|$-1"),
        ("json.strlen j n", "-WRONGTYPE wrong type of path value - expected string"),
        ("json.strlen none $", NO_KEY),
        ("json.arrlen j $..a", "*2|:3|:0"),
        ("json.arrlen none", "$-1"),
        ("json.arrindex j $..a 2.5", "*2|:1|:-1"),
        ("json.arrindex j a 1.0", ":-1"),
        ("json.arrindex j a 1 1", ":-1"),
        (r#"json.arrindex j a "x" 0 -1"#, ":-1"),
        ("json.objlen j", ":5"),
        ("json.objkeys j $.o", "*1|*2|$1|n|$1|a"),
        ("json.debug memory j $.a", "*1|:8"),
        ("type j", "+ReJSON-RL"),
    ];
    expect(&mut client(), &story);
}

#[test]
fn resp3_has_types_of_its_own() {
    let mut client = client();
    client.protocol = Protocol::Resp3;
    let story = [
        ("json.type j $.n", "*1|*1|$7|integer"),
        ("json.type none", "*1|_"),
        ("json.numincrby j $.a[*] 1", "*3|:2|,3.5|_"),
        ("json.get j FORMAT EXPAND $.o t", "*2|*1|%2|$1|n|_|$1|a|*0|*1|#t"),
        ("json.get j FORMAT EXPAND1 $['n','a']", r#"*1|*2|:1|$11|[2,3.5,"x"]"#),
        ("json.arrpop j FORMAT EXPAND $.a 0", "*1|:2"),
    ];
    let mut log = client.follow();
    expect(&mut client, &story);
    assert_eq!(logged(&mut log).last().unwrap(), "json.arrpop j $.a 0");
    // A path must not be taken for the option when the log is read.
    client.run("json.set j $.format [1,2]");
    client.run("json.arrpop j FORMAT STRINGS format 0");
    assert_eq!(logged(&mut log).last().unwrap(), "json.arrpop j .format 0");
}

#[test]
fn values_are_set_merged_and_deleted() {
    let story = [
        ("json.set k $.a 1", "-ERR new objects must be created at the root"),
        ("json.set k $ {} XX", "$-1"),
        (r#"json.set k . {"b":1,"a":[1],"b":18446744073709551615} NX"#, "+OK"),
        ("json.set k $.c 1e16", "+OK"),
        ("json.set k $.c 2 NX", "$-1"),
        ("json.set k $.x.y 2", "$-1"),
        ("json.set k $..x 2", "-ERR wrong static path"),
        ("json.set k $.a[1] 2", "-ERR array index out of range"),
        ("json.set k $ [1,", "-ERR EOF while parsing a value at line 1 column 3"),
        ("json.set k $.a [0.123456789,2] FPHA FP16", "+OK"),
        ("json.get k", r#"={"b":18446744073709551615,"a":[0.1235,2.0],"c":1e16}"#),
        (r#"json.merge k $ {"b":null,"a":{"x":null,"y":1},"d":[null]}"#, "+OK"),
        ("json.get k", r#"={"a":{"y":1},"c":1e16,"d":[null]}"#),
        ("json.clear k $.*", ":3"),
        ("json.get k", r#"={"a":{},"c":0,"d":[]}"#),
        ("json.mset k $.c 1 m $ {} m $.a 2", "+OK"),
        ("json.mget k m $['a','c']", "*2|$6|[{},1]|$3|[2]"),
        ("json.mset m $.b [1] m $.b {} m $.b[0] 2", "-ERR array index out of range"),
        ("json.set m $.b [1]", "+OK"),
        ("json.mset m $.b {} m $.b[0] 2", "+OK"),
        ("json.get m b", "={}"),
        ("json.del j $..a", ":2"),
        ("json.forget j $..*", ":4"),
        ("exists j", ":0"),
        ("json.del k", ":1"),
        ("json.del k", ":0"),
    ];
    expect(&mut client(), &story);
}

#[test]
fn scalars_and_arrays_are_changed_in_place() {
    let story = [
        ("json.numincrby j $..n 2", "=[3,null]"),
        ("json.numpowby j n 2", "=9"),
        ("json.nummultby j n 0.5", "=4.5"),
        ("json.numincrby j s 1", "-ERR Path does not exist or does not contains a number"),
        ("json.toggle j t", "=false"),
        ("json.toggle j $['t','n']", "*2|:1|$-1"),
        (r#"json.strappend j $.s "\n""#, "*1|:3"),
        ("json.arrappend j $..a 7 8", "*2|:5|:2"),
        ("json.arrinsert j a -1 {}", ":6"),
        ("json.arrpop j a -2", "={}"),
        ("json.arrpop j $..a 99", "*2|$1|8|$1|8"),
        ("json.arrtrim j $..a 1 -2", "*2|:2|:0"),
        ("json.arrpop j o.a", "$-1"),
        ("json.get j", r#"={"n":4.5,"s":"é\n","t":true,"a":[2.5,"x"],"o":{"n":null,"a":[]}}"#),
        ("json.arrappend none $ 1", NO_KEY),
    ];
    expect(&mut client(), &story);
}

#[derive(Default)]
struct Events(Mutex<Vec<String>>);

impl EventSink for Events {
    fn happened(&self, event: &Event<'_>) {
        let key = String::from_utf8_lossy(event.key);
        let class = event.class.letter() as char;
        self.0.lock().unwrap().push(format!("{class} {} {key}", event.event));
    }
}

/// Runs a line. Returns its reply, its events, whether it is logged, and whether WATCH saw it.
fn traces(line: &str) -> (String, Vec<String>, bool, bool) {
    let (mut client, events) = (client(), Arc::new(Events::default()));
    let mut watcher = client.another();
    client.engine.set_event_sink(events.clone());
    client.expect(&[("config set notify-keyspace-events KEAn", "+OK")]);
    watcher.expect(&[("watch j k", "+OK"), ("multi", "+OK")]);
    let mut log = client.follow();
    let reply = client.run(line);
    let is_logged = logged(&mut log).last().is_some_and(|last| last == line);
    let events = events.0.lock().unwrap().clone();
    (reply, events, is_logged, watcher.run("exec") != "*0")
}

#[test]
fn a_change_is_announced_logged_and_watched() {
    for (line, events) in [
        ("json.set k $ 1", &["n new k", "d json.set k"][..]),
        ("json.mset j n 2 k $ 1", &["d json.mset j", "n new k", "d json.mset k"]),
        ("json.merge j n 2", &["d json.merge j"]),
        ("json.forget j", &["d json.del j"]),
        ("json.clear j", &["d json.clear j"]),
        ("json.nummultby j n 2", &["d json.nummultby j"]),
        ("json.toggle j t", &["d json.toggle j"]),
        (r#"json.strappend j s "x""#, &["d json.strappend j"]),
        ("json.arrinsert j a 0 1", &["d json.arrinsert j"]),
        ("json.arrpop j a", &["d json.arrpop j"]),
        ("json.arrtrim j a 0 0", &["d json.arrtrim j"]),
    ] {
        let (_, sent, is_logged, is_watched) = traces(line);
        assert!(sent == events && is_logged && is_watched, "{line}: {sent:?}");
    }
}

#[test]
fn a_command_that_fails_or_changes_nothing_leaves_no_trace() {
    let deep = format!("json.set j $..n {}{}", "[".repeat(126), "]".repeat(126));
    for (line, expected) in [
        ("json.set j $.n 2 NX", "$-1"),
        ("json.del j $.x", ":0"),
        ("json.clear j $.o.*", ":0"),
        ("json.arrpop j $.o.a", "*1|$-1"),
        ("json.arrtrim j a 0 -1", ":3"),
        ("json.toggle j $.n", "*1|$-1"),
        ("json.numincrby j $..* 9223372036854775807", "-ERR numeric overflow"),
        ("json.nummultby j $..* 1e308", "-ERR result is not a number"),
        ("json.arrinsert j $..a 1 0", "-ERR index out of bounds"),
        ("json.mset j n 2 k $ 1 string $ 1", WRONG_TYPE),
        (&deep, "-ERR recursion limit exceeded"),
    ] {
        assert_eq!(traces(line), (expected.to_owned(), vec![], false, false), "{line}");
    }
}

#[test]
fn a_large_reply_is_refused_before_it_is_made() {
    let mut client = Client::new();
    client.expect(&[(&format!("json.set j $ [[\"{}\"]]", "x".repeat(1 << 20)), "+OK")]);
    let line = format!("json.get j $[0{}]", ",0".repeat(1100));
    assert_eq!(client.run(&line), "-ERR reply would exceed the maximum size of 1 GB");
}

#[test]
fn a_dump_has_the_text() {
    let mut client = client();
    let reply = client.command(&["dump", "j"]);
    let payload =
        &reply[reply.iter().position(|&byte| byte == b'\n').unwrap() + 1..reply.len() - 2];
    assert_eq!(client.command(&[b"restore", &b"k"[..], b"0", payload]), b"+OK\r\n");
    assert_eq!(client.run("json.get k"), bulk(DOCUMENT));
}
