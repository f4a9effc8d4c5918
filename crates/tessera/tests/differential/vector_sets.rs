//! Vector sets against Redis 8.8.
//!
//! They have sequences of their own, because Redis draws its graphs at random. The sets stay so
//! small that every search is exact, and the order of equal scores is not compared.

use crate::common::redis8_server;
use crate::harness::reply::Value;
use crate::peer::Peer;
use crate::random::Rng;
use crate::subject::{Subject, reset};

/// `%k` is a key and `%q` the options of its set. `%e` is an element, `%v` a vector, `%a`
/// attributes, `%f` a filter, `%l` an end of a range and `%n` a number that may be invalid.
const FORMS: &[&str] = &[
    "VADD %k %v %e %q",
    "VADD %k %v %e %q SETATTR %a",
    // Redis does not count the attributes that come with CAS.
    "VADD %k %v %e CAS EF %n %q",
    "VADD %k %v %e M %n",
    "VADD %k %v %e %q %n",
    "VADD %k VALUES %n 1 2 %e",
    "VADD reduced REDUCE 2 %v %e",
    "VADD reduced REDUCE %n %v %e",
    "VSIM reduced %v WITHSCORES",
    "VEMB reduced %e RAW",
    "VREM %k %e",
    "VSETATTR %k %e %a",
    "VGETATTR %k %e",
    "VEMB %k %e",
    "VEMB %k %e RAW",
    "VEMB %k %e %n",
    "VCARD %k",
    "VDIM %k",
    "VINFO %k",
    "VISMEMBER %k %e",
    "VLINKS %k missing WITHSCORES",
    "VLINKS %k %e %n",
    "VRANDMEMBER %k 20",
    "VRANDMEMBER %k 0",
    "VRANGE %k %l %l",
    "VRANGE %k %l %l %n",
    "VSIM %k ELE %e WITHSCORES",
    "VSIM %k %v WITHSCORES WITHATTRIBS TRUTH",
    "VSIM %k %v WITHATTRIBS EPSILON 0.3 NOTHREAD",
    "VSIM %k %v COUNT 50 EF %n FILTER-EF %n",
    "VSIM %k %v FILTER %f",
    "VSIM %k %v FILTER %f TRUTH",
    "VSIM %k %v %n",
    "TYPE %k",
    "OBJECT ENCODING %k",
];

const SETS: &[[&str; 2]] =
    &[["bytes", "Q8"], ["floats", "NOQUANT"], ["bits", "BIN M 8"], ["string", "Q8"]];
const ELEMENTS: &[&str] = &["a", "ab", "b", "c", "d", "e", "f", ""];
const COMPONENTS: &[&str] = &["0", "1", "-1", "0.3", "-2.5", "17", "1e-3"];
const BOUNDS: &[&str] = &["-", "+", "[a", "(a", "[c", "(e", "[", "a"];
const NUMBERS: &[&str] = &["-1", "0", "2", "16", "100", "5000", "1000001", "x"];
const ATTRIBUTES: &[&str] = &[
    r#"{"n":2,"s":"abc","l":[1,"abc",null]}"#,
    r#"{"s":"2","o":{"n":1},"n":-0.5,"l":[]}"#,
    r#"{"n":true,"s":"","l":null}"#,
    r#"{"n":1,"s":"a\u0062\b""#,
    "text",
];
const OPERANDS: &[&str] =
    &[".n", ".n", ".s", ".l", ".o", "!.n", "2", "-1", "'abc'", "'au0062b'", "null", "[2,'a']"];
const OPERATORS: &[&str] =
    &["or", "&&", "==", "!=", "<", "<=", ">", ">=", "in", "+", "-", "*", "/", "%", "**"];

fn filter(rng: &mut Rng, depth: usize) -> String {
    let mut text = rng.pick(OPERANDS).to_owned();
    for _ in 0..rng.below(depth + 1) {
        let operator = rng.pick(OPERATORS);
        text = match rng.percent(25) {
            true => format!("{text} {operator} ( {} )", filter(rng, depth - 1)),
            false => format!("{text} {operator} {}", rng.pick(OPERANDS)),
        };
    }
    text
}

fn draw(rng: &mut Rng) -> Vec<String> {
    let [key, options] = SETS[rng.below(SETS.len())];
    let mut request: Vec<String> = Vec::new();
    for word in rng.pick(FORMS).split(' ') {
        match word {
            "%k" => request.push(key.into()),
            "%q" => request.extend(options.split(' ').map(String::from)),
            "%e" => request.push(rng.pick(ELEMENTS).into()),
            "%a" => request.push(rng.pick(ATTRIBUTES).into()),
            "%f" => request.push(filter(rng, 3)),
            "%l" => request.push(rng.pick(BOUNDS).into()),
            "%n" => request.push(rng.pick(NUMBERS).into()),
            "%v" => {
                request.extend(["VALUES", "3"].map(String::from));
                request.extend((0..3).map(|_| rng.pick(COMPONENTS).to_owned()));
            }
            _ => request.push(word.into()),
        }
    }
    request
}

/// A reply without what depends on the graph.
fn comparable(request: &[String], reply: &[u8]) -> Value {
    // Redis writes the names of these commands in capitals.
    if reply.starts_with(b"-ERR wrong number of arguments") {
        return Value::read(&reply.to_ascii_lowercase());
    }
    let mut reply = Value::read(reply);
    let is_map = matches!(reply, Value::Many(b'%', _));
    let details = request.iter().filter(|word| word.starts_with("WITH")).count();
    match &*request[0] {
        "VSIM" => reply.sort_by_chunks(if is_map { 2 } else { 1 + details }),
        "VRANDMEMBER" => reply.sort_by_chunks(1),
        "VINFO" => {
            if let Some(parts) = reply.parts_mut() {
                // The values of max-level and of the two ids.
                for at in [17, 15, 11] {
                    parts.remove(at);
                }
            }
        }
        _ => {}
    }
    reply
}

fn compare(ours: &mut Subject, peer: &mut Peer, request: &[String], seed: u64) {
    let [ours, theirs] = [ours.command(request), peer.command(request)];
    assert!(
        comparable(request, &ours) == comparable(request, &theirs),
        "seed {seed}: {request:?}\n  ours   {}\n  theirs {}",
        ours.escape_ascii(),
        theirs.escape_ascii()
    );
}

/// Replaces the key on each side by what the other side dumps.
fn exchange(ours: &mut Subject, peer: &mut Peer, key: &str) {
    let dump = ["DUMP", key];
    let payloads = [peer.command(&dump), ours.command(&dump)].map(|reply| Value::read(&reply));
    if let [Value::Bulk(_, from_redis), Value::Bulk(_, from_us)] = payloads {
        let restore =
            |payload| ["RESTORE".into(), key.into(), "0".into(), payload, "REPLACE".into()];
        assert_eq!(ours.command::<Vec<u8>>(&restore(from_redis)), b"+OK\r\n");
        assert_eq!(peer.command(&restore(from_us)), b"+OK\r\n");
    }
}

#[test]
fn vector_sets_reply_and_are_dumped_as_in_redis_8() {
    let mut peer = Peer::start_program(&redis8_server(), &[]);
    for seed in 1..=20 {
        let mut rng = Rng::new(seed);
        let mut ours = Subject::new(None);
        reset(&mut peer);
        for setup in [&["SET", "string", "x"][..], &["HELLO", ["2", "3"][seed as usize % 2]]] {
            ours.command(setup);
            peer.command(setup);
        }
        for step in 1..=600 {
            compare(&mut ours, &mut peer, &draw(&mut rng), seed);
            if step % 200 == 0 {
                for key in ["bytes", "floats", "bits", "reduced"] {
                    exchange(&mut ours, &mut peer, key);
                }
            }
        }
    }
}
