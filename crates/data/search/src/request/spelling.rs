//! FT.SPELLCHECK: the words of a query that no document has, and the near words that some have.
//!
//! A shard counts the documents of each near word. The coordinator adds the counts up, so a word is
//! only reported if no shard has it. It then applies the dictionaries.

use super::info::numbers;
use super::options::Options;
use crate::answer::write_double;
use crate::args::Args;
use crate::error::shown;
use crate::meter::Meter;
use crate::value::{Row, Value};
use crate::{Catalog, Error, Shard, ShardResult};
use std::collections::{BTreeMap, BTreeSet};
use tessera_index::{Spelling, fold, spelled};
use tessera_resp::{Protocol, Reply};

/// The largest DISTANCE, as in Redis.
const DISTANCE_MAX: usize = 4;

/// A parsed FT.SPELLCHECK.
pub(super) struct Check {
    spelling: Spelling,
    /// The names of the dictionaries whose words are suggested.
    included: BTreeSet<Vec<u8>>,
    /// The names of the dictionaries whose words are correct.
    excluded: BTreeSet<Vec<u8>>,
}

/// The documents that have a word.
#[derive(Clone, Copy, Default)]
struct Count {
    anywhere: f64,
    in_fields: f64,
}

/// The counts by the position of the query's word, and by the near word.
type Counts = BTreeMap<(usize, Vec<u8>), Count>;

/// The misspelled words.
pub(crate) struct Corrections(Vec<Correction>);

struct Correction {
    word: Vec<u8>,
    /// Each with the fraction of the documents that have it. The most frequent is first.
    suggestions: Vec<(f64, Vec<u8>)>,
}

impl Check {
    pub(super) fn parse<'a>(mut args: Args<'a>, options: &mut Options<'a>) -> Result<Check, Error> {
        let text = args.text("the query")?;
        let (mut distance, mut included, mut excluded) = (1, BTreeSet::new(), BTreeSet::new());
        while args.peek().is_some() {
            if args.eat("DISTANCE") {
                let given = args.at_least(1, "DISTANCE").ok().filter(|&it| it <= DISTANCE_MAX);
                distance = given.ok_or_else(|| {
                    Error::new(format!("DISTANCE must be a number from 1 to {DISTANCE_MAX}"))
                })?;
            } else if args.eat("TERMS") {
                let names = if args.eat("INCLUDE") {
                    &mut included
                } else if args.eat("EXCLUDE") {
                    &mut excluded
                } else {
                    return Err(Error::new("TERMS must be followed by INCLUDE or EXCLUDE"));
                };
                names.insert(args.text("TERMS")?.to_vec());
            } else if !options.read_dialect(&mut args)? && !options.read_common(&mut args)? {
                return Err(args.unknown("FT.SPELLCHECK"));
            }
        }
        options.query.verbatim = true;
        let query = options.select(text)?.query;
        let spelling = Spelling::of(&query, options.definition, distance)?;
        Ok(Check { spelling, included, excluded })
    }

    pub(super) fn dictionaries(&self) -> impl Iterator<Item = &Vec<u8>> {
        self.included.iter().chain(&self.excluded)
    }

    /// A shard's half: a row for each near word, and the number of all documents as the total.
    pub(super) fn run(&self, shard: &dyn Shard, meter: &Meter<'_>) -> Result<ShardResult, Error> {
        let mut counts = Counts::new();
        let mut add = |hit: &tessera_index::Hit| {
            if shard.watched_slots().is_some_and(|watched| watched.contains(hit.slot)) {
                shard.counted(hit.key(), hit.slot);
            }
            for near in self.spelling.near_words(hit, meter.stop)? {
                let count = counts.entry((near.position, near.text.to_vec())).or_default();
                if count.anywhere == 0.0 {
                    meter.hold(size_of::<Row>() + 3 * size_of::<Value>() + near.text.len())?;
                }
                count.anywhere += 1.0;
                count.in_fields += f64::from(near.is_in_fields);
            }
            Ok::<(), Error>(())
        };
        let mut outcome = Ok(());
        shard.index().each(self.spelling.query(), None, &shard.scope(), &mut |hit| {
            outcome = add(&hit);
            outcome.is_ok()
        })?;
        outcome?;
        let row = |((position, key), count): ((usize, Vec<u8>), Count)| Row {
            key,
            values: [position as f64, count.anywhere, count.in_fields].map(Value::Number).into(),
        };
        let rows = counts.into_iter().map(row).collect();
        Ok(ShardResult { total: numbers(shard)?.documents, ..ShardResult::of(rows) })
    }

    /// The coordinator's half.
    pub(super) fn finish(
        &self,
        part: ShardResult,
        catalog: &Catalog,
        meter: &Meter<'_>,
    ) -> Result<Corrections, Error> {
        let mut counts = Counts::new();
        for row in part.rows {
            let [position, anywhere, in_fields] =
                [0, 1, 2].map(|column| row.get(column).number().unwrap_or(0.0));
            let count = counts.entry((position as usize, row.key)).or_default();
            count.anywhere += anywhere;
            count.in_fields += in_fields;
        }
        let correct = words_of(&self.excluded, catalog)?;
        let offered = words_of(&self.included, catalog)?;
        let documents = part.total.max(1) as f64;
        let mut corrections = Vec::new();
        for (position, word) in self.spelling.words().enumerate() {
            if correct.contains_key(word) || counts.contains_key(&(position, word.to_vec())) {
                continue;
            }
            let near = counts.range((position, Vec::new())..(position + 1, Vec::new()));
            let mut found: BTreeMap<&[u8], (f64, Vec<u8>)> = near
                .filter(|(_, count)| count.in_fields > 0.0)
                .map(|((_, text), count)| (&text[..], (count.anywhere / documents, spelled(text))))
                .collect();
            for (folded, written) in &offered {
                meter.work(1 + folded.len() * word.len() / 64)?;
                if self.spelling.is_near(position, folded) {
                    meter.hold(size_of::<Row>() + written.len())?;
                    found.entry(folded).or_insert_with(|| (0.0, written.to_vec()));
                }
            }
            let mut suggestions: Vec<_> = found.into_values().collect();
            suggestions.sort_by(|left, right| right.0.total_cmp(&left.0));
            corrections.push(Correction { word: spelled(word), suggestions });
        }
        Ok(Corrections(corrections))
    }
}

/// The words of some dictionaries: folded, and as they were added.
fn words_of<'c>(
    names: &BTreeSet<Vec<u8>>,
    catalog: &'c Catalog,
) -> Result<BTreeMap<Vec<u8>, &'c [u8]>, Error> {
    let mut all = BTreeMap::new();
    for name in names {
        let words = catalog.dictionary(name);
        if words.is_empty() {
            return Err(Error::new(format!("Dict does not exist: {}", shown(name))));
        }
        all.extend(words.iter().map(|word| (fold(word), &word[..])));
    }
    Ok(all)
}

impl Corrections {
    pub(crate) fn write(&self, reply: &mut Reply) {
        let is_resp3 = reply.protocol == Protocol::Resp3;
        if is_resp3 {
            reply.map(1);
            reply.simple("results");
            reply.map(self.0.len());
        } else {
            reply.array(self.0.len());
        }
        for Correction { word, suggestions } in &self.0 {
            if !is_resp3 {
                reply.array(3);
                reply.simple("TERM");
            }
            reply.bulk(word);
            reply.array(suggestions.len());
            for (score, suggestion) in suggestions {
                reply.map(1);
                if is_resp3 {
                    reply.bulk(suggestion);
                    write_double(*score, reply);
                } else {
                    write_double(*score, reply);
                    reply.bulk(suggestion);
                }
            }
        }
    }
}
