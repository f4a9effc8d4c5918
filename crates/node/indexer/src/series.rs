//! Label queries of time series in a cluster: a shard's part, and the merging of all parts.

use super::attempt::{Attempt, Setback};
use super::part::{Counted, SlotPart};
use foldhash::HashSet;
use tessera_peer::search::{Content, Holdings, PartResponse, Slots};
use tessera_peer::wire::ByteBuf;
use tessera_resp::Reply;
use tessera_search::{Catalog, Error};
use tessera_slot::Slot;
use tessera_store::Entry;
use tessera_table::Args;
use tessera_timeseries::FoundSeries;
use tessera_types::modules::fail_of;
use tessera_types::modules::series::{LabelQuery, SeriesSource};
use xxhash_rust::xxh3::xxh3_64;

/// The error of a query whose parts do not fit into one request.
pub const RESULT_TOO_LARGE: &str = "ERR TSDB: the result is larger than proto-max-bulk-len. Use a \
                                    shorter range, COUNT, or an aggregation";

/// A merge takes about so many times the bytes of its parts: one for their copies, one for the
/// samples of a group, and two for the text of the reply.
const MERGE_FACTOR: usize = 4;

/// Runs a query for the slots of a part.
pub(super) fn run(part: &SlotPart<'_>) -> Result<PartResponse, Setback> {
    let SlotPart { attempt, request, slots, .. } = *part;
    let (engine, command) = (attempt.engine, &request.command);
    let mut query = LabelQuery::parse(command.call.args())?;
    let pass = attempt.pass(command)?;
    let mut source = ShardKeys { attempt, db: command.call.db as usize };
    if source.db >= engine.keyspace.databases() {
        return Err(Setback::Refused("ERR DB index is out of range".to_owned()));
    }
    // Their clients may have been told that they have committed.
    for id in engine.transactions.prepared_writers(|_| true) {
        while engine.transactions.is_prepared(id) {
            source.wait()?;
        }
    }
    let excluded: HashSet<u64> = request.excluded.iter().copied().collect();
    let bytes_max = engine.config().network.proto_max_bulk_len.0;
    let mut counted = Counted::new();
    attempt.meter(command);
    for key in query.candidates() {
        let (slot, digest) = (Slot::of_key(&key), xxh3_64(&key));
        if slots.contains(slot)
            && !excluded.contains(&digest)
            && query.add(&mut source, &pass, &key)?
        {
            counted.entry(slot).or_default().push(digest);
        }
        if query.part.bytes() as u64 > bytes_max {
            return Err(Setback::Refused(RESULT_TOO_LARGE.to_owned()));
        }
    }
    attempt.check_role()?;
    let unfinished = part.unfinished(&|_| source.db == 0, counted)?;
    attempt.reserve(query.part.bytes())?;
    let mut rows = Vec::new();
    query.part.encode(&mut rows);
    let basis = Holdings { catalog: Catalog::default(), flushed: None };
    let content = Content::Rows(rows.into());
    Ok(PartResponse { basis, slots: Slots::of(slots), unfinished, content })
}

/// Writes the reply of a query from the shards' parts.
pub(super) fn finish(
    attempt: &Attempt<'_>,
    args: Args<'_>,
    parts: &[ByteBuf],
    reply: &mut Reply,
) -> Result<(), Setback> {
    let query = LabelQuery::parse(args)?.query;
    attempt.reserve(MERGE_FACTOR * parts.iter().map(|part| part.len()).sum::<usize>())?;
    let parts: Option<Vec<FoundSeries>> =
        parts.iter().map(|part| FoundSeries::decode(part)).collect();
    let unreadable = || Setback::Refused("ERR This node cannot read a shard's result".to_owned());
    Ok(query.finish(parts.ok_or_else(unreadable)?, reply).map_err(|error| fail_of(error, ""))?)
}

struct ShardKeys<'a> {
    attempt: &'a Attempt<'a>,
    db: usize,
}

impl ShardKeys<'_> {
    fn wait(&self) -> Result<(), Setback> {
        self.attempt.check_role()?;
        if self.attempt.must_stop() {
            return Err(Error::Timeout.into());
        }
        if self.attempt.driver.wait() { Ok(()) } else { Err(Setback::Later) }
    }
}

impl SeriesSource for ShardKeys<'_> {
    type Error = Setback;

    fn show(&mut self, key: &[u8], see: &mut dyn FnMut(&Entry)) -> Result<(), Setback> {
        let Attempt { engine, thread, .. } = *self.attempt;
        if self.attempt.must_stop() {
            return Err(Error::Timeout.into());
        }
        let hash = engine.keyspace.locate(key);
        loop {
            let mut global = engine.keyspace.enter(thread);
            if let Some(guard) = global.lock_or_yield(hash.slot())
                && !engine.transactions.may_be_tentative(hash.slot(), key)
            {
                if let Some(entry) = guard.entry(self.db, key, hash)
                    && entry.expiry().is_none_or(|at| at > engine.host().now())
                {
                    see(&entry);
                }
                return Ok(());
            }
            drop(global);
            self.wait()?;
        }
    }
}
