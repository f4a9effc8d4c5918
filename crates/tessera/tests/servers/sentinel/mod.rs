//! Sentinels that watch Tessera servers. The `peers` program tests them with Redis and Valkey.

mod scripts;
mod tls;

use std::path::Path;

use crate::common::{TESSERA, eventually, free_ports};
use tessera_testkit::{Reply, Server, Wire};

/// Speeds up discovery, and keeps a Sentinel out of TILT mode on a busy machine.
const TIMERS: &str = "SENTINEL DEBUG tilt-trigger 60000 publish-period 200 info-period 200";

/// Starts a Sentinel with these lines of configuration.
fn start(root: &Path, lines: &str) -> Server {
    let port = free_ports(1);
    let dir = root.join(port.to_string());
    std::fs::create_dir(&dir).unwrap();
    let text = format!("port {port}\nbind 127.0.0.1\n{lines}");
    std::fs::write(dir.join("sentinel.conf"), text).unwrap();
    let args = vec!["sentinel".to_owned(), "sentinel.conf".to_owned()];
    let sentinel = Server::run(Path::new(TESSERA), args, port, dir);
    sentinel.run_all(&[TIMERS]);
    sentinel
}

/// A field of a reply in which names and values alternate.
fn field(reply: &Reply, name: &str) -> String {
    let pair = reply.array().chunks(2).find(|pair| pair[0].text() == name);
    pair.map(|pair| pair[1].text()).unwrap_or_default()
}

/// Waits until a Sentinel is connected to the replica of `shard` and to the other Sentinels.
#[track_caller]
fn await_discovery(sentinel: &mut Wire, other_sentinels: usize) {
    for (line, name, value, count) in [
        ("SENTINEL REPLICAS shard", "master-link-status", "ok", 1),
        ("SENTINEL SENTINELS shard", "flags", "sentinel", other_sentinels),
    ] {
        eventually(line, || {
            let reply = sentinel.say(line);
            let found: Vec<String> = reply.array().iter().map(|it| field(it, name)).collect();
            if found == vec![value; count] { Ok(()) } else { Err(format!("{found:?}")) }
        });
    }
}
