//! FT.INFO. Some clients read it by position. node-redis 4 expects the order of RediSearch 2.4 up
//! to `stopwords_list`, so newer entries follow that.

use super::options::EXACTNESS;
use super::write_name;
use crate::answer::{write_count, write_double};
use crate::args::Args;
use crate::cursor::CursorCounts;
use crate::value::{Row, Value};
use crate::{Error, Shard, ShardResult};
use std::sync::Arc;
use tessera_index::vector::{Algorithm, Options};
use tessera_index::{
    Definition, Field, KeyType, Kind, Query, QueryOptions, Scope, element_name, metric_name,
    spelled,
};
use tessera_resp::{Protocol, Reply};
use tessera_slot::SlotSet;

/// The counters at the beginning of a shard's row. Its progress and its last failure follow them.
const COUNTERS: usize = 7;

/// An index's definition, and its numbers summed over all shards.
pub(crate) struct Info {
    name: Vec<u8>,
    definition: Arc<Definition>,
    counters: [f64; COUNTERS],
    /// The mean of the shards' progress, if any of them is building the index.
    progress: Option<f64>,
    /// The error and the key of one shard's last failure.
    failure: Option<(Vec<u8>, Vec<u8>)>,
    pub(crate) cursors: CursorCounts,
}

/// Checks the options of valkey-search. They choose the nodes to ask, and all shards are asked.
pub(super) fn check_options(mut args: Args<'_>) -> Result<(), Error> {
    while ["LOCAL", "PRIMARY", "CLUSTER"].iter().chain(&EXACTNESS).any(|it| args.eat(it)) {}
    args.end("FT.INFO")
}

/// Counts the documents of watched slots one by one, and reports them.
fn count_watched(shard: &dyn Shard, scope: &Scope<'_>) -> Result<u64, Error> {
    if scope.slots.is_empty() {
        return Ok(0);
    }
    let all = Query::parse(b"*", &QueryOptions::default(), shard.index().definition())?;
    let mut count = 0;
    shard.index().each(&all, None, scope, &mut |hit| {
        shard.counted(hit.key(), hit.slot);
        count += 1;
        true
    })?;
    Ok(count)
}

/// A shard's numbers, in which each document counts once.
pub(super) fn numbers(shard: &dyn Shard) -> Result<tessera_index::Info, Error> {
    let (scope, watched) = (shard.scope(), shard.watched_slots().unwrap_or(&SlotSet::EMPTY));
    let unwatched = scope.slots.combined(watched, |all, watched| all & !watched);
    let listed = scope.slots.combined(watched, |all, watched| all & watched);
    let info = shard.index().info(&Scope { slots: &unwatched, ..scope })?;
    let documents = info.documents + count_watched(shard, &Scope { slots: &listed, ..scope })?;
    Ok(tessera_index::Info { documents, ..info })
}

/// A shard's numbers, as one row.
pub(super) fn part(shard: &dyn Shard) -> Result<ShardResult, Error> {
    let info = numbers(shard)?;
    let counters: [u64; COUNTERS] = [
        info.documents,
        info.terms,
        info.records,
        info.inverted_bytes,
        info.document_bytes,
        info.vector_bytes,
        info.failures,
    ];
    let mut values = Vec::from(counters.map(|counter| Value::Number(counter as f64)));
    values.push(shard.progress().map_or(Value::Missing, Value::Number));
    if let Some((error, key)) = info.last_failure {
        values.extend([Value::Text(error.into_bytes()), Value::Text(key)]);
    }
    Ok(ShardResult::of(vec![Row { key: shard.index().name().to_vec(), values }]))
}

/// A map in a reply, whose length is known once it has been written.
struct Map<'a> {
    reply: &'a mut Reply,
    start: usize,
    len: usize,
}

impl<'a> Map<'a> {
    fn new(reply: &'a mut Reply) -> Map<'a> {
        Map { start: reply.buf.len(), reply, len: 0 }
    }

    /// Writes a name. Its value must follow.
    fn entry(&mut self, name: &str) -> &mut Reply {
        self.len += 1;
        self.reply.simple(name);
        self.reply
    }

    fn text(&mut self, name: &str, text: impl AsRef<[u8]>) {
        write_name(text.as_ref(), self.entry(name));
    }

    fn count(&mut self, name: &str, count: u64) {
        write_count(count, self.entry(name));
    }

    fn number(&mut self, name: &str, number: f64) {
        write_double(number, self.entry(name));
    }

    fn list(&mut self, name: &str, texts: &[Vec<u8>]) {
        self.entry(name).array(texts.len());
        texts.iter().for_each(|text| write_name(text, self.reply));
    }

    fn end(self) {
        self.reply.put_before(self.start, |reply| reply.map(self.len));
    }

    /// Ends it with flags. In RESP2 they follow the pairs, without a name.
    fn end_with(mut self, flags: &[Vec<u8>]) {
        if self.reply.protocol == Protocol::Resp3 {
            self.list("flags", flags);
            return self.end();
        }
        flags.iter().for_each(|flag| write_name(flag, self.reply));
        self.reply.put_before(self.start, |reply| reply.array(2 * self.len + flags.len()));
    }
}

/// The names of the flags that are set.
fn flags(all: &[(bool, &str)]) -> Vec<Vec<u8>> {
    all.iter().filter(|(is_set, _)| *is_set).map(|(_, name)| Vec::from(*name)).collect()
}

impl Info {
    /// Adds up the rows of all shards.
    pub(super) fn of(
        definition: Arc<Definition>,
        part: &ShardResult,
        cursors_max: usize,
    ) -> Result<Info, Error> {
        let rows = &part.rows;
        let name = rows.first().ok_or_else(Error::malformed)?.key.clone();
        let column = |column| rows.iter().map(move |row| row.get(column).number());
        let counters = std::array::from_fn(|position| column(position).flatten().sum());
        let progress = column(COUNTERS)
            .any(|it| it.is_some())
            .then(|| column(COUNTERS).map(|it| it.unwrap_or(1.0)).sum::<f64>() / rows.len() as f64);
        let failures = rows.iter().filter_map(|row| {
            Some((row.get(COUNTERS + 1).text()?.to_vec(), row.get(COUNTERS + 2).text()?.to_vec()))
        });
        let cursors = CursorCounts { max: cursors_max, ..CursorCounts::default() };
        Ok(Info { name, definition, counters, progress, failure: failures.max(), cursors })
    }

    pub(crate) fn write(&self, reply: &mut Reply) {
        let definition = &*self.definition;
        let mut map = Map::new(reply);
        map.text("index_name", &self.name);
        let options = flags(&[
            (definition.no_frequencies, "NOFREQS"),
            (definition.no_fields, "NOFIELDS"),
            (definition.no_offsets, "NOOFFSETS"),
            (definition.no_offsets || definition.no_highlight, "NOHL"),
            (definition.max_text_fields, "MAXTEXTFIELDS"),
        ]);
        map.list("index_options", &options);
        write_definition(definition, map.entry("index_definition"));
        map.entry("attributes").array(definition.fields.len());
        definition.fields.iter().for_each(|field| write_field(field, map.reply));
        self.write_numbers(&mut map);
        write_collection(map.entry("gc_stats"));
        self.write_cursors(map.entry("cursor_stats"));
        if let Some(words) = &definition.stop_words {
            map.list("stopwords_list", &words.iter().map(|it| spelled(it)).collect::<Vec<_>>());
        }
        let [_, _, _, inverted, table, vectors, _] = self.counters;
        map.number("total_index_memory_sz_mb", megabytes(inverted + table + vectors));
        self.write_errors(map.entry("Index Errors"));
        map.end();
    }

    /// The sizes that are 0 belong to structures that Redis has, or that are not counted apart.
    fn write_numbers(&self, map: &mut Map<'_>) {
        let [documents, terms, records, inverted, table, vectors, failures] = self.counters;
        map.count("num_docs", documents as u64);
        map.count("max_doc_id", documents as u64);
        map.count("num_terms", terms as u64);
        map.count("num_records", records as u64);
        map.number("inverted_sz_mb", megabytes(inverted));
        map.number("vector_index_sz_mb", megabytes(vectors));
        map.count("total_inverted_index_blocks", 0);
        map.number("offset_vectors_sz_mb", 0.0);
        map.number("doc_table_size_mb", megabytes(table));
        map.number("sortable_values_size_mb", 0.0);
        map.number("key_table_size_mb", 0.0);
        map.number("records_per_doc_avg", records / documents);
        map.number("bytes_per_record_avg", inverted / records);
        map.number("offsets_per_term_avg", 0.0);
        map.number("offset_bits_per_record_avg", 0.0);
        map.count("hash_indexing_failures", failures as u64);
        map.count("indexing", u64::from(self.progress.is_some()));
        map.number("percent_indexed", self.progress.unwrap_or(1.0));
    }

    /// A cursor is only in use while its lock is held, so all are idle.
    fn write_cursors(&self, reply: &mut Reply) {
        let CursorCounts { all, of_index, max } = self.cursors;
        let mut map = Map::new(reply);
        map.count("global_idle", all as u64);
        map.count("global_total", all as u64);
        map.count("index_capacity", max as u64);
        map.count("index_total", of_index as u64);
        map.end();
    }

    fn write_errors(&self, reply: &mut Reply) {
        let [.., failures] = self.counters;
        let (error, key) = self.failure.clone().unwrap_or_else(|| ("N/A".into(), "N/A".into()));
        let mut map = Map::new(reply);
        map.count("indexing failures", failures as u64);
        map.text("last indexing error", error);
        map.entry("last indexing error key").bulk(&key);
        map.text("background indexing status", "OK");
        map.end();
    }
}

fn megabytes(bytes: f64) -> f64 {
    bytes / f64::from(1 << 20)
}

/// Documents are deleted in place, so no garbage collection has ever run.
fn write_collection(reply: &mut Reply) {
    let mut map = Map::new(reply);
    for name in [
        "bytes_collected",
        "total_ms_run",
        "total_cycles",
        "average_cycle_time_ms",
        "last_run_time_ms",
        "gc_numeric_trees_missed",
        "gc_blocks_denied",
    ] {
        map.number(name, 0.0);
    }
    map.end();
}

fn write_definition(definition: &Definition, reply: &mut Reply) {
    let optional = |map: &mut Map<'_>, name, text: &Option<Vec<u8>>| {
        text.iter().for_each(|text| map.text(name, text));
    };
    let mut map = Map::new(reply);
    map.text("key_type", if definition.key_type == KeyType::Hash { "HASH" } else { "JSON" });
    map.list("prefixes", &definition.prefixes);
    optional(&mut map, "filter", &definition.filter);
    if definition.language != tessera_index::Language::default() {
        map.text("default_language", definition.language.name());
    }
    optional(&mut map, "language_field", &definition.language_field);
    if definition.score != 0.0 {
        map.number("default_score", definition.score);
    }
    optional(&mut map, "score_field", &definition.score_field);
    optional(&mut map, "payload_field", &definition.payload_field);
    map.text("indexes_all", "false");
    map.end();
}

fn write_field(field: &Field, reply: &mut Reply) {
    let mut map = Map::new(reply);
    map.text("identifier", &field.identifier);
    map.text("attribute", &field.name);
    map.text("type", field.kind.name());
    match &field.kind {
        Kind::Text { weight, .. } => map.number("WEIGHT", *weight),
        Kind::Tag { separator, .. } => map.text("SEPARATOR", separator.as_slice()),
        Kind::Vector(options) => write_vector(options, &mut map),
        Kind::Numeric | Kind::Geo => {}
    }
    map.end_with(&flags(&[
        (matches!(field.kind, Kind::Tag { case_sensitive: true, .. }), "CASESENSITIVE"),
        (field.sortable, "SORTABLE"),
        (field.unnormalized, "UNF"),
        (matches!(field.kind, Kind::Text { no_stem: true, .. }), "NOSTEM"),
        (field.no_index, "NOINDEX"),
        (field.suffix_trie, "WITHSUFFIXTRIE"),
        (field.index_empty, "INDEXEMPTY"),
        (field.index_missing, "INDEXMISSING"),
    ]));
}

fn write_vector(options: &Options, map: &mut Map<'_>) {
    map.text("algorithm", if options.algorithm == Algorithm::Flat { "FLAT" } else { "HNSW" });
    map.text("data_type", element_name(options.element));
    map.count("dim", options.dimension as u64);
    map.text("distance_metric", metric_name(options.metric));
    if let Algorithm::Hnsw { m, ef_construction, .. } = options.algorithm {
        map.count("M", m as u64);
        map.count("ef_construction", ef_construction as u64);
    }
}
