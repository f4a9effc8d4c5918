//! The work on time series that spans keys: label queries, and the links of a renamed series.

use super::{host, reach};
use tessera_collections::module::Module;
use tessera_datatype::value_of;
use tessera_engine::client::acl::Pass;
use tessera_engine::{Cx, Db, EventClass, Key};
use tessera_store::Entry;
use tessera_table::{Args, Done, Fail};
use tessera_timeseries::{FoundSeries, Query, Series};

/// The keys that a label query reads.
pub trait SeriesSource {
    /// The reason why a key cannot be shown.
    type Error;

    /// Shows the entry of a key, unless it is missing or has expired. No other slot is locked.
    fn show(&mut self, key: &[u8], see: &mut dyn FnMut(&Entry)) -> Result<(), Self::Error>;
}

/// A label query, and its result for the keys so far.
pub struct LabelQuery {
    /// The query.
    pub query: Query,
    /// The series found so far.
    pub part: FoundSeries,
}

impl LabelQuery {
    /// Reads the query of a call.
    pub fn parse(args: Args<'_>) -> Result<LabelQuery, Fail> {
        let query = Query::parse(&args.to_vec());
        let name = || String::from_utf8_lossy(args.at(0)).to_lowercase();
        let query = query.map_err(|error| host::fail_of(error, name()))?;
        Ok(LabelQuery { query, part: FoundSeries::default() })
    }

    /// The keys that may match. They are copied, since the index's locks come after the slots'.
    pub fn candidates(&self) -> Vec<Vec<u8>> {
        let mut keys = Vec::new();
        self.query.candidates(&mut |key| keys.push(key.to_vec()));
        keys
    }

    /// Adds a key to the result if it matches, and returns whether it does. A key that the pass
    /// does not allow is not looked at, since even an error would tell of its labels.
    pub fn add<S: SeriesSource>(
        &mut self,
        source: &mut S,
        pass: &Pass,
        key: &[u8],
    ) -> Result<bool, S::Error> {
        let LabelQuery { query, part } = self;
        if !pass.allows(key) {
            return Ok(false);
        }
        let mut matches = false;
        let mut compaction = None;
        source.show(key, &mut |entry| {
            with_series(entry, |series| {
                matches = query.matches(series);
                if !matches {
                    return;
                }
                match query.latest_source(series).filter(|source| pass.allows(source)) {
                    Some(source_key) => compaction = Some((series.clone(), source_key.to_vec())),
                    None => query.add(part, key, series, None),
                }
            });
        })?;
        if let Some((series, source_key)) = compaction {
            let mut source_series = None;
            source.show(&source_key, &mut |entry| {
                with_series(entry, |found| source_series = Some(found.clone()));
            })?;
            query.add(part, key, &series, source_series.as_ref());
        }
        Ok(matches)
    }
}

fn with_series(entry: &Entry, see: impl FnOnce(&Series)) {
    if let Some(module) = entry.collection::<Module>()
        && let Some(series) = value_of(&module)
    {
        see(series);
    }
}

/// Gets access to the keys that are linked to a series, before RENAME changes anything.
pub fn prepare_rename(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    from: Key<'_>,
    to: Key<'_>,
) -> Done {
    let mut linked = Vec::new();
    db.linked_keys(db.index, from.bytes, &mut |key| linked.push(key.to_vec()));
    for key in &linked {
        let key = db.place(key);
        if !reach::reach(db, cx, args, from.hash.slot(), key)? {
            // A rule that a restore has left across slots may become live.
            reach::reach(db, cx, args, to.hash.slot(), key)?;
            continue;
        }
        let leaves_slot = cx.config.cluster.enabled && from.hash.slot() != to.hash.slot();
        if leaves_slot && db.peek(key).is_some() && !cx.session.follows() {
            return Err(Fail::text(
                "ERR TSDB: a series with compaction rules must stay in its slot. Keep its hash \
                 tag, or delete the rules first",
            ));
        }
    }
    Ok(())
}

/// Gives a series the name to which RENAME has moved it, also at the other ends of its rules.
pub fn finish_rename(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    host::with_call(db, cx, args, ("rename", EventClass::Module), &mut |call| {
        tessera_timeseries::renamed(call, args.at(1), args.at(2))
    })
}

/// Whether an entry holds a time series.
pub fn is_series(entry: &Entry) -> bool {
    entry.collection::<Module>().is_some_and(|module| value_of::<Series>(&module).is_some())
}

impl SeriesSource for Db<'_, '_> {
    type Error = Fail;

    fn show(&mut self, key: &[u8], see: &mut dyn FnMut(&Entry)) -> Done {
        let (index, now, hash) = (self.index, self.now, self.place(key).hash);
        let guard = self.lock_slot(hash.slot())?;
        if let Some(entry) = guard.entry(index, key, hash)
            && entry.expiry().is_none_or(|at| at > now)
        {
            see(&entry);
        }
        Ok(())
    }
}
