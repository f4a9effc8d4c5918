//! Receives the snapshots side by side, since each node keeps its own until it has left.

use std::collections::BTreeMap;
use std::io;
use std::net::{Shutdown, TcpStream};
use std::os::fd::AsFd as _;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tessera_client::cluster::LinkError;
use tessera_client::snapshot::Snapshot;
use tessera_client::{info_field, reason};

use super::Setback;
use super::cut::Source;
use super::output::Output;
use crate::ops::manifest::{Hasher, Listed, Shard, Sum};
use crate::ops::nodes::{LiveCluster, Node};
use crate::ops::restore::keys_by_database;
use crate::ops::{Context, Error, Event, Phase, Progress};
use crate::storage::Location;
use crate::transfer::Transfer;

/// How long a node may send nothing.
const SILENCE: Duration = Duration::from_secs(60);
/// How often the nodes are asked how far they are.
const ASK_EVERY: Duration = Duration::from_secs(1);
/// A node may give up on a reader that pauses for so long.
const LONG_STALL: Duration = Duration::from_secs(1);

/// Writes all snapshots, and shows the progress.
pub(super) fn all(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    sources: Vec<Source>,
    output: &mut Output,
) -> Result<Vec<Listed>, Setback> {
    let shards = cluster.ask_primaries(describe)?;
    let mut shards: BTreeMap<usize, Shard> = shards.into_iter().collect();
    let product = cx.connector.product.to_lowercase();
    let counts: Vec<(usize, AtomicU64)> = sources.iter().map(|it| (it.node, 0.into())).collect();
    let (has_failed, waiter) = (&AtomicBool::new(false), &std::thread::current());
    let sockets = sources.iter().map(|it| it.stream.connection.as_fd().try_clone_to_owned());
    let mut sockets = sockets.collect::<io::Result<Vec<_>>>()?;
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (source, (at, count)) in sources.into_iter().zip(&counts) {
            let node = &cluster.nodes[*at];
            cx.step(&format!("Node {} -> Saving RDB...", node.place()));
            let name = format!("{product}-node-{}-{}-{}.rdb", node.host, node.port, node.id);
            let (name, file) = output.add(&name);
            let place = node.place();
            let shard = Some(shards.remove(at).expect("each source is a primary"));
            threads.push(scope.spawn(move || {
                let outcome = receive(source, &place, &file, count, has_failed);
                // Only the first failure counts, since it causes the others.
                let is_cancelled = has_failed.fetch_or(outcome.is_err(), Relaxed);
                waiter.unpark();
                (!is_cancelled).then(|| outcome.map(|sum| Listed { name, shard, sum }))
            }));
        }
        let begun = Instant::now();
        let mut asked = begun;
        let mut sizes = vec![0; counts.len()];
        while !threads.iter().all(|thread| thread.is_finished()) {
            std::thread::park_timeout(Duration::from_millis(20));
            if asked.elapsed() >= ASK_EVERY {
                for (index, (at, count)) in counts.iter().enumerate() {
                    let bytes = count.load(Relaxed);
                    sizes[index] = match threads[index].is_finished() {
                        true => bytes,
                        false => {
                            size(&mut cluster.nodes[*at], bytes).unwrap_or(sizes[index]).max(bytes)
                        }
                    };
                }
                asked = Instant::now();
            }
            let done = counts.iter().map(|(_, count)| count.load(Relaxed)).sum();
            let total = sizes.iter().sum();
            let progress = Progress::of_bytes(Phase::Fetching, done, total, begun.elapsed());
            cx.report(Event::Progress(progress));
            has_failed.fetch_or(cx.operator.is_stop_wanted(), Relaxed);
            if has_failed.load(Relaxed) {
                // This wakes the threads that wait for a node. It fails if the node is gone.
                for socket in sockets.drain(..) {
                    let _ = TcpStream::from(socket).shutdown(Shutdown::Both);
                }
            }
        }
        threads.into_iter().map(|thread| thread.join().expect("it does not panic")).collect()
    });
    cx.check_stop()?;
    let fetched: Vec<Listed> = outcomes.into_iter().flatten().collect::<Result<_, _>>()?;
    for Listed { sum, .. } in &fetched {
        cx.aside(&format!("Transfer finished with success after {} bytes", sum.bytes));
    }
    Ok(fetched)
}

fn describe(node: &mut Node) -> Result<Shard, Error> {
    Ok(Shard {
        node: node.id.clone(),
        slots: node.slots.clone(),
        keys: key_count(node)?,
        slot_keys: slot_counts(node)?,
        peak_keys: None,
    })
}

/// The keys in each of a node's slots; `None` if the node does not tell.
fn slot_counts(node: &mut Node) -> Result<Option<Vec<u64>>, Error> {
    let slots = node.slots.clone();
    let counts = match node.key_counts(&slots) {
        Err(Error::Link(LinkError::Refused(_))) => return Ok(None),
        counts => counts?,
    };
    Ok(Some(slots.iter().map(|slot| counts.get(&slot).copied().unwrap_or(0)).collect()))
}

/// The keys of all databases; `None` if the node does not tell.
fn key_count(node: &mut Node) -> Result<Option<u64>, Error> {
    let reply = node.try_ask(&["INFO", "keyspace"])?;
    let info = reply.text().filter(|info| info.starts_with("# Keyspace"));
    Ok(info.map(|info| keys_by_database(&info).map(|(_, keys)| keys).fold(0, u64::saturating_add)))
}

/// An estimate of a snapshot's size, of which `bytes` have arrived.
fn size(node: &mut Node, bytes: u64) -> Option<u64> {
    let info = node.try_ask(&["INFO", "persistence", "transfers"]).ok()?.text()?;
    size_by_info(&info, bytes)
}

/// Nodes before 0.4.0 report only the share of the keys that they have written.
fn size_by_info(info: &str, bytes: u64) -> Option<u64> {
    let transfers = info.lines().filter_map(Transfer::parse);
    let backups = transfers.filter(|transfer| transfer.kind == "backup");
    if let Some(own) = backups.min_by_key(|backup| backup.sent.abs_diff(bytes)) {
        return (own.sent * 100).checked_div(own.percent);
    }
    let keys = |field| info_field(info, field)?.parse::<f64>().ok();
    match (keys("current_save_keys_processed"), keys("current_save_keys_total")) {
        (Some(done @ 1.0..), Some(total)) => Some((bytes as f64 * total / done) as u64),
        _ => None,
    }
}

/// Writes one snapshot, unless another fails.
fn receive(
    mut source: Source,
    place: &str,
    target: &Location,
    count: &AtomicU64,
    has_failed: &AtomicBool,
) -> Result<Sum, Setback> {
    let unwritten = |error: io::Error| {
        Setback::Fatal(Error::Unwritten { path: target.to_string(), why: reason(&error) })
    };
    let mut stall = Duration::ZERO;
    let connection = &mut source.stream.connection;
    connection.set_timeout(SILENCE)?;
    let mut snapshot =
        Snapshot::after(source.first_line, connection).map_err(|why| torn(place, &why, stall))?;
    let mut file = target.create(source.data_memory, has_failed).map_err(unwritten)?;
    let mut hasher = Hasher::default();
    while let Some(piece) = snapshot.next(connection).map_err(|why| torn(place, &why, stall))? {
        if has_failed.load(Relaxed) {
            return Err(Error::Stopped.into());
        }
        let begun = Instant::now();
        file.append(&piece).map_err(unwritten)?;
        stall = stall.max(begun.elapsed());
        hasher.update(&piece);
        count.fetch_add(piece.len() as u64, Relaxed);
    }
    file.finish().map_err(unwritten)?;
    Ok(hasher.finish())
}

/// `stall` is the longest time for which the storage has kept the node waiting.
fn torn(place: &str, why: &LinkError, stall: Duration) -> Setback {
    if stall < LONG_STALL {
        return Setback::Torn(format!("node {place}: {why}. The node's log may say why"));
    }
    Setback::Torn(format!(
        "node {place}: {why}. The storage took no data for {} s. A node waits for repl-timeout, \
         or less if it needs another snapshot",
        stall.as_secs()
    ))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn transfer(index: usize, kind: &str, percent: u64, sent: u64) -> String {
        format!(
            "transfer{index}:kind={kind},peer=10.0.0.2:0,node=,percent={percent},\
             sent_bytes={sent},lag_bytes=0,rate=1,write_rate=0,remaining_seconds=9,state=ok\r\n"
        )
    }

    #[test]
    fn the_size_follows_from_the_transfer_that_matches_the_received_bytes() {
        let keys = "current_save_keys_processed:50\r\ncurrent_save_keys_total:100\r\n";
        let transfers = [
            transfer(0, "full_resync", 80, 1000),
            transfer(1, "backup", 90, 9000),
            transfer(2, "backup", 10, 1100),
        ];
        assert_eq!(size_by_info(&(keys.to_owned() + &transfers.concat()), 1000), Some(11_000));
        assert_eq!(size_by_info(keys, 1000), Some(2000), "as from Redis");
        assert_eq!(size_by_info(&transfer(0, "backup", 0, 10), 10), None);
    }
}
