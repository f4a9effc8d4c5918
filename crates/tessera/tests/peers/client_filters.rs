//! The filters of CLIENT LIST and CLIENT KILL choose the same clients as in Valkey 9.1.

use crate::common::valkey_server;
use tessera_testkit::{Server, Wire, start};

/// The commands that make each client what it is. The first client asks.
const CLIENTS: [&[&str]; 5] = [
    &["CLIENT KILL SKIPME yes", "ACL SETUSER app on nopass +@all"],
    &["CLIENT SETNAME ann", "SELECT 2", "CLIENT SETINFO LIB-NAME py", "CLIENT SETINFO LIB-VER 1"],
    &["CLIENT SETNAME bob", "CLIENT NO-EVICT on", "CLIENT NO-TOUCH on", "CLIENT CAPA redirect"],
    &["CLIENT SETINFO LIB-NAME py", "CLIENT NO-EVICT on", "SUBSCRIBE news"],
    &["AUTH app any", "MULTI"],
];

/// Filters, separated by commas. Each is also tried with `NOT-` before it. `#1` is the id of the
/// second client, `@` is the server's address, and `_` is the empty word.
const FILTERS: &str = "ID #1, ID #1 #3, ID #1 #2 NAME bob, ID #1 ID #2, ID #1 x, \
    TYPE pubsub, TYPE normal, TYPE x, USER app, USER x, ADDR @, LADDR @, \
    IP 127.0.0.1, IP 127.0.0, NAME ann, name ANN, NAME _, NAME ann NAME bob, \
    LIB-NAME py, LIB-NAME py NOT-DB 2, LIB-NAME _, LIB-VER 1, DB 2, DB 16, DB -1, DB x, \
    FLAGS N, FLAGS e, FLAGS Te, FLAGS x, FLAGS P, FLAGS A, FLAGS eq, FLAGS _, \
    CAPA r, CAPA x, CAPA _, IDLE 999, IDLE 0, IDLE x, MAXAGE 999, MAXAGE 0, \
    SKIPME yes, SKIPME x, NOT-DB 2, DB 0 NAME";

/// The clients that a filter lists and those that it leaves alive, with the reply of KILL.
fn outcome(server: &Server, filter: &str) -> String {
    let mut ids = Vec::new();
    let mut wires: [Wire; 5] = CLIENTS.map(|lines| {
        let mut wire = server.wire();
        ids.push(wire.say("CLIENT ID").integer());
        lines.iter().for_each(|line| assert!(!wire.say(line).is_error(""), "{line}"));
        wire
    });
    let mut filter = filter.replace('@', &format!("127.0.0.1:{}", server.port)).replace('_', "");
    for (at, id) in ids.iter().enumerate() {
        filter = filter.replace(&format!("#{at}"), &id.to_string());
    }
    let lines =
        [format!("CLIENT LIST {filter}"), format!("CLIENT KILL {filter}"), "CLIENT LIST".into()];
    let replies = lines.map(|line| {
        let text = wires[0].ask(&line.split(' ').collect::<Vec<_>>()).text();
        let listed = (0..ids.len()).filter(|&at| text.contains(&format!("id={} ", ids[at])));
        if text.starts_with("id=") { format!("{:?}", listed.collect::<Vec<_>>()) } else { text }
    });
    replies.join("; ")
}

#[test]
fn filters_choose_the_clients_that_valkey_chooses() {
    let (temp, ours) = start(&[]);
    assert_eq!(outcome(&ours, "LIB-NAME py"), "[1, 3]; 2; [0, 2, 4]");
    let valkey = valkey_server();
    let theirs = Server::peer(&valkey, temp.path(), &[]);
    for filter in FILTERS.split(", ").flat_map(|one| [one.to_owned(), format!("NOT-{one}")]) {
        assert_eq!(outcome(&ours, &filter), outcome(&theirs, &filter), "{filter}");
    }
}
