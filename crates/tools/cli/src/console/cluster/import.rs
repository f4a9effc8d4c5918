//! `import`: takes the keys over from a server outside of the cluster.

use tessera_admin::ops::check::check;
use tessera_client::{Reply, encode, info_field};
use tessera_slot::Slot;

use super::{Manager, place, read_place};
use crate::console::options::text;
use crate::console::scan;
use crate::console::session::{Failure, Session};

/// How many keys are looked at in each step.
const STEP: i64 = 1000;

/// Moves the keys of database 0 that match the pattern, or copies them.
pub(super) fn run(manager: &mut Manager, words: &[Vec<u8>]) -> Result<(), Failure> {
    let (host, port) = place(words)?;
    let Some(from) = manager.options.from.clone() else {
        let why = "[ERR] Option '--cluster-from' is required for subcommand 'import'.";
        return Err(Failure::Said(why.to_owned()));
    };
    let Some((from_host, from_port)) = read_place(from.as_bytes()) else {
        let why = "[ERR] Invalid --cluster-from host. You need to pass a valid address (ie. \
                   120.0.0.1:7000).";
        return Err(Failure::Said(why.to_owned()));
    };
    manager.step(&format!("Importing data from {from} to cluster {host}:{port}"));
    let mut cluster = manager.load(words)?;
    if !check(&manager.context(), &mut cluster, false, false)?.is_well {
        return Err(Failure::Silent);
    }
    let mut source = connect_to_source(manager, &from_host, from_port)?;
    let count = source.ask(&["DBSIZE"])?.integer().unwrap_or(0);
    manager.warn(&match &manager.connecting.pattern {
        Some(pattern) => format!("Importing the keys that match {} from DB 0", text(pattern)),
        None => format!("Importing {count} keys from DB 0"),
    });
    let refused =
        |why: &[u8]| manager.fail(&format!("Source {from} replied with error:\n{}", text(why)));
    let mut cursor = 0;
    loop {
        let keys = scan::step(&mut source, &mut cursor)?;
        // All requests go out at once. The replies come in their order.
        let (mut requests, mut lines) = (Vec::new(), Vec::new());
        for key in &keys {
            let slot = Slot::of_key(key);
            let target = cluster.nodes.iter().find(|node| node.slots.contains(slot));
            let Some(target) = target else {
                return manager.fail(&format!("[ERR] Slot {slot} has no owner"));
            };
            encode(&mut requests, &request(manager, &target.host, target.port, key));
            lines.push(format!("Migrating {} to {}: ", text(key), target.place()));
        }
        let connection = source.connection()?;
        connection.send_raw(&requests)?;
        for line in lines {
            manager.print(line);
            if let Reply::Error(why) = connection.receive()? {
                return refused(&why);
            }
            manager.print("OK\n");
        }
        if cursor == 0 {
            return Ok(());
        }
    }
}

fn connect_to_source(manager: &Manager, host: &str, port: u16) -> Result<Session, Failure> {
    let mut options = manager.connecting.clone();
    options.user = manager.options.from_user.clone();
    options.password = manager.options.from_password.clone();
    (options.socket, options.database, options.protocol) = (None, 0, Some(2));
    options.count = STEP;
    let mut source = Session::new(options)?;
    source.move_to(host.to_owned(), port);
    source.connect()?;
    let info = source.ask(&["INFO", "cluster"])?.text().unwrap_or_default();
    if info_field(&info, "cluster_enabled") == Some("1") {
        return manager.fail("[ERR] The source node should not be a cluster node.");
    }
    Ok(source)
}

/// The command that moves a key to a node.
fn request(manager: &Manager, host: &str, port: u16, key: &[u8]) -> Vec<Vec<u8>> {
    let word = |word: &str| word.as_bytes().to_vec();
    let (port, timeout) = (port.to_string(), manager.options.ops.timeout.to_string());
    let mut words =
        vec![word("MIGRATE"), word(host), word(&port), key.to_vec(), word("0"), word(&timeout)];
    words.extend(manager.context().credentials());
    let flags = [(manager.options.copies, "COPY"), (manager.options.ops.replaces, "REPLACE")];
    words.extend(flags.iter().filter(|(is_set, _)| *is_set).map(|(_, flag)| word(flag)));
    words
}
