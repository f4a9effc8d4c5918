//! Receives the snapshots side by side, since each node keeps old values until its own has left.

use std::fs::File;
use std::io::{self, Write as _};
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::{Duration, Instant};

use tessera_client::cluster::LinkError;
use tessera_client::snapshot::Snapshot;
use tessera_client::{info_field, reason};

use super::Setback;
use super::cut::Source;
use crate::ops::manifest::{Hasher, Sum};
use crate::ops::nodes::{Cluster, Node};
use crate::ops::{Context, Error, Event, Phase, Progress};

/// How long a node may send nothing.
const SILENCE: Duration = Duration::from_secs(60);
/// How often the nodes are asked how far they are.
const ASK_EVERY: Duration = Duration::from_secs(1);

/// A file that is not yet in its place. Dropping it removes it.
pub(super) struct Part {
    /// Its final name.
    pub(super) name: String,
    pub(super) path: PathBuf,
}

impl Part {
    pub(super) fn new(directory: &Path, name: String) -> Part {
        Part { path: directory.join(format!("{name}.part")), name }
    }
}

impl Drop for Part {
    fn drop(&mut self) {
        // It is gone already if it has been put in its place.
        let _ = std::fs::remove_file(&self.path);
    }
}

/// A snapshot that has arrived.
pub(super) struct Fetched {
    /// The place of its primary among the cluster's nodes.
    pub(super) node: usize,
    pub(super) part: Part,
    pub(super) sum: Sum,
}

/// Writes all snapshots into the directory, and shows the progress.
pub(super) fn all(
    cx: &Context<'_>,
    cluster: &mut Cluster,
    sources: Vec<Source>,
    directory: &Path,
) -> Result<Vec<Fetched>, Setback> {
    let product = cx.connector.product.to_lowercase();
    let counts: Vec<(usize, AtomicU64)> = sources.iter().map(|it| (it.node, 0.into())).collect();
    let (has_failed, waiter) = (&AtomicBool::new(false), &std::thread::current());
    let outcomes: Vec<_> = std::thread::scope(|scope| {
        let mut threads = Vec::new();
        for (source, (at, count)) in sources.into_iter().zip(&counts) {
            let node = &cluster.nodes[*at];
            cx.step(&format!("Node {} -> Saving RDB...", node.place()));
            let name = format!("{product}-node-{}-{}-{}.rdb", node.host, node.port, node.id);
            let (part, place) = (Part::new(directory, name), node.place());
            threads.push(scope.spawn(move || {
                let outcome = receive(source, &place, part, count, has_failed);
                has_failed.fetch_or(outcome.is_err(), Relaxed);
                waiter.unpark();
                outcome
            }));
        }
        let begun = Instant::now();
        let mut asked = begun;
        let mut total = 0;
        while !threads.iter().all(|thread| thread.is_finished()) {
            std::thread::park_timeout(Duration::from_millis(20));
            if asked.elapsed() >= ASK_EVERY {
                let size = |(at, count): &(usize, AtomicU64)| size(&mut cluster.nodes[*at], count);
                total = counts.iter().map(size).sum();
                asked = Instant::now();
            }
            let done = counts.iter().map(|(_, count)| count.load(Relaxed)).sum();
            let progress = Progress::of_bytes(Phase::Fetching, done, total, begun.elapsed());
            cx.report(Event::Progress(progress));
            has_failed.fetch_or(cx.operator.is_stop_wanted(), Relaxed);
        }
        threads.into_iter().map(|thread| thread.join().expect("it does not panic")).collect()
    });
    cx.check_stop()?;
    let fetched: Vec<Fetched> =
        outcomes.into_iter().filter_map(Result::transpose).collect::<Result<_, _>>()?;
    for Fetched { sum, .. } in &fetched {
        cx.aside(&format!("Transfer finished with success after {} bytes", sum.bytes));
    }
    Ok(fetched)
}

/// An estimate of a snapshot's size, by the share of its keys that the node has written.
fn size(node: &mut Node, count: &AtomicU64) -> u64 {
    let info = node.try_ask(&["INFO", "persistence"]).ok().and_then(|reply| reply.text());
    let keys = |field| info_field(info.as_deref()?, field)?.parse::<f64>().ok();
    let bytes = count.load(Relaxed);
    match (keys("current_save_keys_processed"), keys("current_save_keys_total")) {
        (Some(done @ 1.0..), Some(total)) => bytes.max((bytes as f64 * total / done) as u64),
        _ => bytes,
    }
}

/// Writes one snapshot; `None`: another has failed.
fn receive(
    mut source: Source,
    place: &str,
    part: Part,
    count: &AtomicU64,
    has_failed: &AtomicBool,
) -> Result<Option<Fetched>, Setback> {
    let torn = |failure: LinkError| Setback::Torn(format!("node {place}: {failure}"));
    let unwritten = |error: io::Error| {
        let (path, why) = (part.path.display(), reason(&error));
        Setback::Fatal(Error::Unwritten { path: path.to_string(), why })
    };
    let connection = &mut source.stream.connection;
    connection.set_timeout(SILENCE)?;
    let mut snapshot = Snapshot::after(source.first_line, connection).map_err(torn)?;
    let (mut file, mut hasher) = (File::create(&part.path).map_err(unwritten)?, Hasher::default());
    while let Some(piece) = snapshot.next(connection).map_err(torn)? {
        if has_failed.load(Relaxed) {
            return Ok(None);
        }
        file.write_all(&piece).map_err(unwritten)?;
        hasher.update(&piece);
        count.fetch_add(piece.len() as u64, Relaxed);
    }
    file.sync_all().map_err(unwritten)?;
    Ok(Some(Fetched { node: source.node, part, sum: hasher.finish() }))
}
