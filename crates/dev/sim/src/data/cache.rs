//! Nodes with `maxmemory`: their gauges, their eviction, and the check that only data causes it.
//!
//! All nodes of a run share a thread. A node's data account is therefore the growth of the thread's
//! counter during the node's own steps, which needs `CountingAlloc` as the global allocator. The
//! check does not trust that account, and adds up the node's keys.
//!
//! A step also allocates for the network and the oracle, so working memory is an estimate.

use super::node::Node;
use super::oracle::Rule;
use super::{Bug, Ctx};
use crate::net::HostId;
use crate::simulation::Simulation;
use std::sync::Arc;
use std::sync::atomic::{AtomicI64, AtomicU64, Ordering::Relaxed};
use tessera_cluster::LinkId;
use tessera_config::table::memory::MaxmemoryPolicy;
use tessera_engine::{Engine, make_room};
use tessera_memory::{Usage, data_taken_by_thread};
use tessera_resp::Reply;
use tessera_slot::Slot;

/// The bytes of data that the sum over the keys may miss, such as the tables of emptied slots.
const UNSEEN: u64 = 4 << 10;
/// A slow reader's connection ends when so many later ones have come.
const SLOW_READERS: usize = 3;

/// The limit of every node of a run.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CacheOptions {
    /// `maxmemory`, in bytes.
    pub maxmemory: u64,
    /// `maxmemory-policy`.
    pub policy: MaxmemoryPolicy,
}

/// A node's keys and accounts.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CacheFigures {
    /// The number of its keys.
    pub keys: usize,
    /// The number of those in the slots that it serves. It may drop the others at any time.
    pub served_keys: usize,
    /// The bytes in its data account.
    pub data: u64,
}

#[derive(Default)]
struct Gauge {
    /// The data after the last step, less the thread's counter at the start of the current one.
    data: AtomicI64,
    working: AtomicU64,
}

/// The state of a node with `maxmemory`.
pub(crate) struct Cache {
    maxmemory: u64,
    /// The slots that may have keys.
    slots: Vec<Slot>,
    gauge: Arc<Gauge>,
    /// The replies that clients have not read, in the buffers that the engine has filled.
    unread: Vec<(LinkId, Reply)>,
}

/// The state before something that may evict keys, or refuse a write.
pub(super) struct Before {
    evicted: u64,
    /// The sum over the keys; `None`: the data account is within the limit.
    key_bytes: Option<u64>,
}

impl Cache {
    pub(super) fn new(node: &Node, maxmemory: u64, mut slots: Vec<Slot>) -> Cache {
        let gauge = Arc::<Gauge>::default();
        let (shared, bug) = (Arc::clone(&gauge), node.options.bug);
        node.engine.budget.measure_with(move || {
            let data = (shared.data.load(Relaxed) + data_taken_by_thread()).max(0) as u64;
            let working = shared.working.load(Relaxed);
            match bug {
                Some(Bug::CountsWorkingMemory) => Usage { data: data + working, working: 0 },
                _ => Usage { data, working },
            }
        });
        slots.sort_unstable();
        slots.dedup();
        Cache { maxmemory, slots, gauge, unread: Vec::new() }
    }

    fn key_bytes(&self, engine: &Engine) -> u64 {
        let mut global = engine.keyspace.enter(0);
        let mut sum = 0;
        for &slot in &self.slots {
            let guard = global.lock(slot);
            guard.measure_keys(0, 0, usize::MAX, &mut |_, bytes| sum += bytes);
            sum += guard.table_memory();
        }
        sum as u64
    }
}

impl Node {
    /// From now on, the thread's new data is this node's.
    pub(super) fn begin_measuring(&self) {
        let Some(Cache { gauge, unread, .. }) = &self.cache else { return };
        let replies: usize = unread.iter().map(|(_, reply)| reply.buf.len()).sum();
        gauge.working.store(self.engine.log.bytes() + replies as u64, Relaxed);
        gauge.data.fetch_sub(data_taken_by_thread(), Relaxed);
    }

    /// The node's step ends.
    pub(super) fn end_measuring(&self) {
        if let Some(cache) = &self.cache {
            cache.gauge.data.fetch_add(data_taken_by_thread(), Relaxed);
        }
    }

    fn evicted(&self) -> u64 {
        self.engine.stats.sum(|stats| &stats.evicted)
    }

    /// Evicts as the server does before a batch. The result is for [`Node::judge_room`].
    pub(super) fn make_room(&mut self, ctx: &mut Ctx<'_>) -> Option<Before> {
        let (before, offset) = (self.look_at_room()?, self.engine.log.offset());
        let engine = &self.engine;
        make_room(engine, &mut engine.keyspace.enter(0), 0, ctx.now.unix, &engine.config());
        self.judge_room(Some(before), &[], ctx);
        self.note_append(offset, ctx);
        self.look_at_room()
    }

    fn look_at_room(&self) -> Option<Before> {
        let cache = self.cache.as_ref()?;
        let is_over = self.engine.budget.usage().data > cache.maxmemory;
        let key_bytes = is_over.then(|| cache.key_bytes(&self.engine));
        Some(Before { evicted: self.evicted(), key_bytes })
    }

    /// Checks that the keys were too large if some were evicted since, or if the reply is OOM.
    pub(super) fn judge_room(&mut self, before: Option<Before>, reply: &[u8], ctx: &mut Ctx<'_>) {
        let (Some(before), Some(cache)) = (before, &self.cache) else { return };
        let (evicted, is_refused) = (self.evicted() - before.evicted, reply.starts_with(b"-OOM"));
        let Before { key_bytes, .. } = before;
        let was_full = key_bytes.is_some_and(|bytes| bytes + UNSEEN > cache.maxmemory);
        if (evicted > 0 || is_refused) && !was_full {
            let what = if is_refused { "replies OOM" } else { "evicts" };
            let text = format!("{:?} {what} with keys of {key_bytes:?} bytes", ctx.me);
            ctx.oracle.violated(Rule::Eviction, ctx.at, text);
        }
        ctx.oracle.counts.evicted += evicted;
        ctx.oracle.counts.out_of_memory += u64::from(is_refused);
        if evicted > 0 {
            // The keys with a hash tag only fill the cache, and the oracle does not follow them.
            let gone = self.digest.look_at_known(&self.engine);
            for key in gone.iter().filter(|key| !key.starts_with(b"{")) {
                ctx.oracle.evicted(ctx.me, Slot::of_key(key));
            }
        }
    }

    /// Keeps a reply and its connection, as for a client that does not read.
    fn keep_unread(&mut self, link: LinkId, reply: Reply) {
        let Some(Cache { unread, .. }) = &mut self.cache else { return };
        unread.push((link, reply));
        if unread.len() > SLOW_READERS {
            let (oldest, _) = unread.remove(0);
            self.forget(oldest);
        }
    }
}

impl Simulation {
    /// A client sends these lines to a node and never reads. Returns the bytes of the replies.
    pub fn ask_without_reading(&mut self, host: HostId, lines: &[String]) -> usize {
        let mut len = 0;
        if !self.is_busy(host) {
            self.with_node(host, |node, ctx| {
                let words = |line| str::split(line, ' ').map(str::as_bytes).collect::<Vec<_>>();
                let requests: Vec<_> = lines.iter().map(|it| super::encoded(&words(it))).collect();
                let (link, reply) = node.ask(&requests.concat(), ctx);
                len = reply.buf.len();
                node.keep_unread(link, reply);
            });
        }
        len
    }

    /// A primary begins a snapshot, as for BGSAVE. Returns false if it cannot now.
    pub fn begin_save(&mut self, host: HostId) -> bool {
        let mut has_begun = false;
        if self.takes_writes(host) && !self.is_busy(host) {
            self.with_node(host, |node, ctx| has_begun = node.begin_save(ctx));
        }
        has_begun
    }

    /// The figures of a running node with `maxmemory`.
    pub fn cache_figures(&self, host: HostId) -> Option<CacheFigures> {
        let node = self.hosts[host].node()?;
        let cache = node.cache.as_ref()?;
        let serves = &self.hosts[host].process.as_ref()?.serves;
        let keys = |slot: &Slot| node.engine.keyspace.peek_len(*slot);
        Some(CacheFigures {
            keys: cache.slots.iter().map(keys).sum(),
            served_keys: cache.slots.iter().filter(|it| serves.contains(**it)).map(keys).sum(),
            data: cache.gauge.data.load(Relaxed).max(0) as u64,
        })
    }

    /// The names of the keys that clients use. As hash tags, they lead to the slots in use.
    pub fn keys_in_use(&self) -> Vec<String> {
        let keys = self.data.iter().flat_map(|data| data.clients.keys());
        keys.map(|key| String::from_utf8_lossy(key).into_owned()).collect()
    }
}
