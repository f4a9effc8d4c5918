//! Search while the nodes run different releases.

use std::sync::mpsc::{Sender, TryRecvError, channel};
use std::thread::{JoinHandle, sleep, spawn};
use std::time::Duration;

use crate::nodes::{Node, Nodes};
use tessera_testkit::{Reply, Wire};

/// The number of documents. Every shard has some.
const ITEMS: i64 = 60;
const CREATE: &str = "FT.CREATE items PREFIX 1 item: SCHEMA name TEXT parity TAG n NUMERIC \
                      v VECTOR HNSW 6 TYPE UINT8 DIM 1 DISTANCE_METRIC L2";

pub(crate) fn write(client: &mut Wire) {
    for line in [CREATE, "FT.ALIASADD shop items"] {
        assert_eq!(client.say(line).text(), "OK");
    }
    for n in 0..ITEMS {
        let vector = char::from(b'A' + n as u8).to_string();
        let (key, number, parity) = (format!("item:{n}"), n.to_string(), (n % 2).to_string());
        let fields = ["name", "running shoes", "parity", &parity, "n", &number, "v", &vector];
        assert_eq!(client.ask(&[&["HSET", &key], &fields[..]].concat()).integer(), 4);
    }
}

/// The texts and numbers of a reply, separated by spaces.
fn flat(reply: &Reply) -> String {
    match reply {
        Reply::Array(items) => items.iter().map(flat).collect::<Vec<_>>().join(" "),
        Reply::Integer(number) => number.to_string(),
        other => other.text(),
    }
}

/// Asks each kind of query on both ports of a node.
pub(crate) fn assert_queries(node: &Node) {
    for mut client in [node.server.wire(), node.proxy()] {
        for (command, query, options, wanted) in [
            ("FT.SEARCH", "run @parity:{1}", "NOCONTENT LIMIT 0 2", "30 item:1 item:11"),
            ("FT.SEARCH", "@n:[7 8]", "SORTBY n DESC RETURN 1 n", "2 item:8 n 8 item:7 n 7"),
            ("FT.SEARCH", "*=>[KNN 1 @v $v]", "PARAMS 2 v F NOCONTENT DIALECT 2", "1 item:5"),
            ("FT.AGGREGATE", "*", "GROUPBY 0 REDUCE SUM 1 @n AS sum", "1 sum 1770"),
        ] {
            let words: Vec<_> =
                [command, "shop", query].into_iter().chain(options.split(' ')).collect();
            assert_eq!(flat(&client.ask(&words)), wanted, "{words:?} on {}", node.address());
        }
        let info = flat(&client.say("FT.INFO items"));
        assert!(info.contains(&format!(" num_docs {ITEMS} ")), "{info}");
    }
}

/// Creates an index through one node. Every node must then find it, and a new document in it.
pub(crate) fn create_and_drop(nodes: &Nodes, creator: &Node, count: i64) {
    let mut client = creator.proxy();
    let create = format!("FT.CREATE made{count} PREFIX 2 item: note: SCHEMA n NUMERIC");
    assert_eq!(client.say(&create).text(), "OK", "through {}", creator.address());
    assert_eq!(client.say(&format!("HSET note:{count} n 1")).integer(), 1);
    for node in &nodes.all {
        let found = node.server.say(&format!("FT.SEARCH made{count} * LIMIT 0 0"));
        assert_eq!(flat(&found), (ITEMS + count).to_string(), "on {}", node.address());
    }
    assert_eq!(client.say(&format!("FT.DROPINDEX made{count}")).text(), "OK");
}

/// A client that counts the documents through each node in turn, also while nodes restart and
/// slots move. It may get an error, but never a wrong count.
pub(crate) struct Counter {
    running: Sender<()>,
    thread: JoinHandle<usize>,
}

impl Counter {
    pub(crate) fn start(nodes: &Nodes) -> Counter {
        let ports = nodes.all.each_ref().map(|node| node.server.port);
        let (running, receiver) = channel();
        let count = move || {
            let mut answers = 0;
            for port in ports.into_iter().cycle() {
                if receiver.try_recv() == Err(TryRecvError::Disconnected) {
                    break;
                }
                let words = ["FT.SEARCH", "items", "*", "LIMIT", "0", "0"];
                let reply = Wire::connect(port).and_then(|mut wire| wire.try_ask(&words));
                if let Ok(reply @ Reply::Array(_)) = reply {
                    assert_eq!(flat(&reply), ITEMS.to_string(), "on {port}");
                    answers += 1;
                }
                sleep(Duration::from_millis(50));
            }
            answers
        };
        Counter { running, thread: spawn(count) }
    }

    pub(crate) fn assert_clean(self) {
        drop(self.running);
        assert_ne!(self.thread.join().expect("every count is right"), 0);
    }
}
