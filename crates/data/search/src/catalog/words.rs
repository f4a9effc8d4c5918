//! The synonyms of indexes, and the dictionaries of FT.SPELLCHECK.
//!
//! Each list is one entry, whose words are sorted so that a query can use them as they are.
//!
//! | entry | words |
//! | --- | --- |
//! | synonyms | the index's name; the pairs (word, group); the same as pairs (group, word) |
//! | dictionary | a mark; its words |
//!
//! Release 0.4.0 cannot decode further kinds of entries, so these are encoded as aliases whose
//! names begin with a mark. That release then keeps and spreads them, and drops synonyms with their
//! index and both with a flush.

use super::{Catalog, Edit, Entry, Kind, LONGEST_NAME, no_such_index};
use crate::Error;
use crate::args::is;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::ByteBuf;
use std::collections::{BTreeMap, BTreeSet};
use tessera_index::fold;

const DICTIONARY_MARK: &[u8] = b"\0dictionary ";
const MARKS: [(Kind, &[u8]); 2] =
    [(Kind::Synonyms, b"\0synonyms "), (Kind::Dictionary, DICTIONARY_MARK)];

/// The most bytes of all lists together. Every change in a cluster exchanges whole catalogs.
const MOST_BYTES: usize = 4 << 20;

/// The kind and the name of the list that is encoded as this alias, if any.
pub(super) fn unmarked(alias: &[u8]) -> Option<(Kind, &[u8])> {
    MARKS.iter().find_map(|&(kind, mark)| Some((kind, alias.strip_prefix(mark)?)))
}

impl Serialize for Catalog {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let marked = |(kind, name): &(Kind, ByteBuf)| match MARKS.iter().find(|it| it.0 == *kind) {
            Some((_, mark)) => (Kind::Alias, [mark, &name[..]].concat().into()),
            None => (*kind, name.clone()),
        };
        // Nodes compare checksums of these bytes, so the order is that of 0.4.0.
        let entries: BTreeMap<_, _> = self.0.iter().map(|(key, it)| (marked(key), it)).collect();
        entries.serialize(serializer)
    }
}

impl<'de> Deserialize<'de> for Catalog {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Catalog, D::Error> {
        let plain = |(kind, name): (Kind, ByteBuf)| match unmarked(&name) {
            Some((list, name)) if kind == Kind::Alias => (list, name.to_vec().into()),
            _ => (kind, name),
        };
        let entries = BTreeMap::<_, Entry>::deserialize(deserializer)?;
        Ok(Catalog(entries.into_iter().map(|(key, entry)| (plain(key), entry)).collect()))
    }
}

/// The synonyms of one index.
#[derive(Clone, Copy)]
pub struct SynonymTable<'c> {
    by_word: &'c [[ByteBuf; 2]],
    by_group: &'c [[ByteBuf; 2]],
}

/// The second words of the sorted pairs that begin with `first`.
fn partners<'c>(pairs: &'c [[ByteBuf; 2]], first: &[u8]) -> impl Iterator<Item = &'c [u8]> {
    let from = pairs.partition_point(|pair| pair[0][..] < *first);
    pairs[from..].iter().take_while(move |pair| pair[0][..] == *first).map(|pair| &pair[1][..])
}

impl<'c> SynonymTable<'c> {
    /// The words of all groups that have a folded word.
    pub(crate) fn of(self, word: &[u8]) -> Vec<Vec<u8>> {
        let members = partners(self.by_word, word).flat_map(|group| partners(self.by_group, group));
        members.map(Vec::from).take(self.by_group.len()).collect()
    }

    /// The folded words, each with its groups.
    pub fn words(self) -> Vec<(&'c [u8], Vec<&'c [u8]>)> {
        lists(self.by_word)
    }

    /// The groups, each with its folded words.
    pub fn groups(self) -> Vec<(&'c [u8], Vec<&'c [u8]>)> {
        lists(self.by_group)
    }
}

fn lists(pairs: &[[ByteBuf; 2]]) -> Vec<(&[u8], Vec<&[u8]>)> {
    let runs = pairs.chunk_by(|left, right| left[0] == right[0]);
    runs.map(|run| (&run[0][0][..], run.iter().map(|pair| &pair[1][..]).collect())).collect()
}

impl Catalog {
    fn list(&self, kind: Kind, name: &[u8]) -> &[ByteBuf] {
        self.get(kind, name).and_then(|words| words.get(1..)).unwrap_or_default()
    }

    /// The synonyms of the index that has this name or alias.
    pub fn synonyms(&self, name: &[u8]) -> SynonymTable<'_> {
        let name = self.resolve(name).map_or(name, |(index, _)| index);
        let (pairs, _) = self.list(Kind::Synonyms, name).as_chunks();
        let (by_word, by_group) = pairs.split_at(pairs.len() / 2);
        SynonymTable { by_word, by_group }
    }

    /// The sorted words of a dictionary. One without words does not exist.
    pub fn dictionary(&self, name: &[u8]) -> &[ByteBuf] {
        self.list(Kind::Dictionary, name)
    }

    /// The names of the dictionaries.
    pub fn dictionaries(&self) -> impl Iterator<Item = &[u8]> {
        self.all(Kind::Dictionary).map(|(name, _)| name)
    }

    /// Its dictionaries alone.
    pub fn only_dictionaries(mut self) -> Catalog {
        self.0.retain(|(kind, _), _| *kind == Kind::Dictionary);
        self
    }

    /// The number of words that a change adds to a dictionary or deletes from it, if it has one.
    pub fn words_changed_by(&self, changes: &Catalog) -> Option<u64> {
        let (_, name) = changes.0.keys().find(|(kind, _)| *kind == Kind::Dictionary)?;
        Some(self.dictionary(name).len().abs_diff(changes.dictionary(name).len()) as u64)
    }

    /// The entry of an index's synonyms without the lists. Its version tells whether shards agree.
    pub(super) fn synonyms_in_brief(&self, index: &[u8]) -> Option<((Kind, ByteBuf), Entry)> {
        let (key, entry) = self.0.get_key_value(&(Kind::Synonyms, index.to_vec().into()))?;
        let words = entry.words.as_ref().map(|_| vec![key.1.clone()])?;
        Some((key.clone(), Entry { version: entry.version, words: Some(words) }))
    }

    /// The change that adds pairs of a word and a group to an index's synonyms.
    pub(crate) fn adding_synonyms<'w>(
        &self,
        name: &[u8],
        pairs: impl Iterator<Item = (&'w [u8], &'w [u8])>,
    ) -> Result<Catalog, Error> {
        let version = self.newest().saturating_add(1);
        let mut edit = Edit { catalog: self, changes: Catalog::default(), version };
        edit.add_synonyms(name, pairs)?;
        Ok(edit.changes)
    }
}

impl Edit<'_> {
    /// FT.SYNUPDATE. Synonyms apply to queries, so there is no scan that could be skipped.
    pub(super) fn update_synonyms(
        &mut self,
        name: &[u8],
        group: &[u8],
        words: &[&[u8]],
    ) -> Result<(), Error> {
        let skipped = usize::from(words.first().is_some_and(|it| is(it, "SKIPINITIALSCAN")));
        self.add_synonyms(name, words[skipped..].iter().map(|word| (*word, group)))
    }

    fn add_synonyms<'w>(
        &mut self,
        name: &[u8],
        pairs: impl Iterator<Item = (&'w [u8], &'w [u8])>,
    ) -> Result<(), Error> {
        let (name, _) = self.catalog.resolve(name).ok_or_else(|| no_such_index(name))?;
        let known = self.catalog.synonyms(name).by_word;
        let mut by_word: BTreeSet<[Vec<u8>; 2]> =
            known.iter().map(|[word, group]| [word.to_vec(), group.to_vec()]).collect();
        let mut bytes = 0;
        for (word, group) in pairs {
            // A long group is copied for each word.
            bytes += word.len() + group.len() + 2;
            check_size(bytes)?;
            by_word.insert([fold(word), group.to_vec()]);
        }
        let swapped = by_word.iter().map(|[word, group]| [group.clone(), word.clone()]);
        let by_group: BTreeSet<_> = swapped.collect();
        self.put_list(Kind::Synonyms, name, by_word.into_iter().chain(by_group).flatten().collect())
    }

    /// FT.DICTADD, or FT.DICTDEL.
    pub(super) fn change_dictionary(
        &mut self,
        name: &[u8],
        words: &[&[u8]],
        adds: bool,
    ) -> Result<(), Error> {
        self.check_room(Kind::Dictionary, name)?;
        let mut all: BTreeSet<&[u8]> =
            self.catalog.dictionary(name).iter().map(|word| &word[..]).collect();
        if !adds {
            words.iter().for_each(|word| _ = all.remove(word));
        } else if words.iter().any(|word| word.len() > LONGEST_NAME) {
            return Err(Error::new(format!("ERR A word has at most {LONGEST_NAME} bytes")));
        } else {
            all.extend(words.iter().filter(|word| !word.is_empty()));
        }
        self.put_list(Kind::Dictionary, name, all.into_iter().map(Vec::from).collect())
    }

    /// Replaces a list. The entry is put even if it stays the same, so rights are always checked.
    fn put_list(&mut self, kind: Kind, name: &[u8], mut words: Vec<Vec<u8>>) -> Result<(), Error> {
        let catalog = self.catalog;
        let size = |words: &[ByteBuf]| words.iter().skip(1).map(|it| it.len() + 1).sum::<usize>();
        let old = catalog.get(kind, name).map_or(0, size);
        let new = words.iter().map(|word| word.len() + 1).sum::<usize>();
        if new > old {
            let lists = MARKS.iter().flat_map(|&(kind, _)| catalog.all(kind));
            check_size(lists.map(|(_, words)| size(words)).sum::<usize>() - old + new)?;
        }
        words.insert(0, Vec::from(if kind == Kind::Synonyms { name } else { DICTIONARY_MARK }));
        self.put(kind, name, (words.len() > 1).then_some(words));
        Ok(())
    }
}

fn check_size(bytes: usize) -> Result<(), Error> {
    let text = || format!("ERR All synonyms and dictionaries are limited to {MOST_BYTES} bytes");
    if bytes > MOST_BYTES { Err(Error::Message(text())) } else { Ok(()) }
}
