//! The catalog: the definitions of indexes, their aliases and synonyms, dictionaries, and the
//! options of FT.CONFIG.
//!
//! Each entry has a version, and a deleted one stays as a tombstone. So two catalogs can be merged
//! in any order, and the shards of a cluster converge by exchanging theirs.
//!
//! The same bytes serve as the argument of a PING in the replication log, as an auxiliary field of
//! a snapshot, and as a message. Servers without search skip the first two.
//!
//! ```text
//! "search-1 " postcard(map of (kind, name) to (version, optional words))
//! ```

mod adopted;
mod words;

pub use words::SynonymTable;

use crate::{Error, Filter, Settings};
use serde::{Deserialize, Serialize};
use serde_bytes::ByteBuf;
use std::collections::BTreeMap;
use tessera_index::{Definition, KeyType};

const PREFIX: &[u8] = b"search-1 ";
/// The most indexes, and the most aliases.
const MOST_NAMES: usize = 1000;
const LONGEST_NAME: usize = 1024;
/// The most tombstones. A node that has missed more deletions may bring an index back.
const MOST_TOMBSTONES: usize = 4096;

/// The order of the variants is part of the format.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
enum Kind {
    /// Its words are the arguments of FT.CREATE.
    Index,
    /// Its word is the name of an index.
    Alias,
    /// Its word is the value.
    Setting,
    /// It has the name of its index. `words.rs` has the words and the encoding of this kind.
    Synonyms,
    /// The same holds for its words and its encoding.
    Dictionary,
}

/// An entry. The greater of two counts.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
struct Entry {
    version: u64,
    /// `None`: it was deleted.
    words: Option<Vec<ByteBuf>>,
}

/// The entries of a node, or some changes to them.
#[derive(Clone, Default, PartialEq, Eq, Debug)]
pub struct Catalog(BTreeMap<(Kind, ByteBuf), Entry>);

/// How the error of [`no_such_index`] begins.
pub(crate) const NO_SUCH_INDEX: &str = "ERR no such index";

/// The error for a name that is neither an index nor an alias. Each client library looks for the
/// words of some release of Redis or valkey-search, so it has them all.
pub fn no_such_index(name: &[u8]) -> Error {
    let shown = String::from_utf8_lossy(&name[..name.len().min(128)]);
    Error::Message(format!("{NO_SUCH_INDEX} '{shown}': Unknown index name, index not found"))
}

fn refusal(text: &str) -> Error {
    Error::Message(text.to_owned())
}

impl Catalog {
    /// Its bytes.
    pub fn encode(&self) -> Vec<u8> {
        [PREFIX, &postcard::to_vec(self).expect("a vector takes all")].concat()
    }

    /// Whether these bytes are meant to be a catalog, perhaps of a later release.
    pub fn is_meant(bytes: &[u8]) -> bool {
        bytes.starts_with(b"search-")
    }

    /// The catalog that these bytes are, if any.
    pub fn decode(bytes: &[u8]) -> Option<Catalog> {
        postcard::from_bytes(bytes.strip_prefix(PREFIX)?).ok()
    }

    /// Whether it has no entry, not even a tombstone.
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The highest version.
    pub fn newest(&self) -> u64 {
        self.0.values().map(|entry| entry.version).max().unwrap_or(0)
    }

    fn all(&self, kind: Kind) -> impl Iterator<Item = (&[u8], &[ByteBuf])> {
        let of_kind = self.0.range((kind, ByteBuf::new())..).take_while(move |it| it.0.0 == kind);
        of_kind.filter_map(|((_, name), entry)| Some((&name[..], entry.words.as_deref()?)))
    }

    fn get(&self, kind: Kind, name: &[u8]) -> Option<&[ByteBuf]> {
        self.0.get(&(kind, name.to_vec().into()))?.words.as_deref()
    }

    /// The indexes, each with the arguments of FT.CREATE that follow its name.
    pub fn indexes(&self) -> impl Iterator<Item = (&[u8], &[ByteBuf])> {
        self.all(Kind::Index)
    }

    /// The aliases, each with its index.
    pub fn aliases(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        self.all(Kind::Alias).filter_map(|(alias, words)| Some((alias, &words.first()?[..])))
    }

    /// The options that were set, each with its value.
    pub fn options(&self) -> impl Iterator<Item = (&[u8], &[u8])> {
        let options = self.all(Kind::Setting).filter(|(name, _)| adopted::subject(name).is_none());
        options.filter_map(|(name, words)| Some((name, &words.first()?[..])))
    }

    /// The options of FT.CONFIG. `defaults` has the names and values that directives have set.
    pub fn settings(&self, defaults: &[(String, String)]) -> Settings {
        let mut settings = Settings::default();
        let defaults = defaults.iter().map(|(name, value)| (name.as_bytes(), value.as_bytes()));
        for (name, value) in defaults.chain(self.options()) {
            // A later release may know more options.
            let _ = settings.set(name, value);
        }
        settings
    }

    /// The name and the definition of the index that has this name or alias.
    pub fn resolve<'c>(&'c self, name: &'c [u8]) -> Option<(&'c [u8], &'c [ByteBuf])> {
        if let Some(words) = self.get(Kind::Index, name) {
            return Some((name, words));
        }
        let name = self.get(Kind::Alias, name)?.first()?;
        Some((name, self.get(Kind::Index, name)?))
    }

    /// The key prefixes of the index that has this name or alias. A definition that this release
    /// cannot read may cover any key.
    pub fn prefixes_of(&self, name: &[u8]) -> Vec<Vec<u8>> {
        let prefixes = |words| Definition::parse(words).map_or(vec![Vec::new()], |it| it.prefixes);
        self.resolve(name).map(|(_, words)| prefixes(words)).unwrap_or_default()
    }

    /// The type of the documents of the index that has this name or alias, if that is known.
    pub fn key_type_of(&self, name: &[u8]) -> Option<KeyType> {
        Some(Definition::parse(self.resolve(name)?.1).ok()?.key_type)
    }

    /// The key prefixes to which these changes give a new index or alias.
    pub fn prefixes_opened_by(&self, changes: &Catalog) -> Vec<Vec<u8>> {
        let of_indexes = changes.indexes().flat_map(|(name, _)| changes.prefixes_of(name));
        of_indexes.chain(changes.aliases().flat_map(|(_, index)| self.prefixes_of(index))).collect()
    }

    /// The key prefixes of all present indexes whose queries these changes affect. A dictionary
    /// belongs to the keys that begin with its name.
    pub fn prefixes_affected_by(&self, changes: &Catalog) -> Vec<Vec<u8>> {
        let prefixes = |(kind, name): &(Kind, ByteBuf)| match kind {
            Kind::Index | Kind::Alias | Kind::Synonyms => self.prefixes_of(name),
            Kind::Dictionary => vec![name.to_vec()],
            Kind::Setting => {
                adopted::subject(name).map_or(vec![Vec::new()], |index| self.prefixes_of(index))
            }
        };
        changes.0.keys().flat_map(prefixes).collect()
    }

    /// The entries on which a query of this index or alias depends.
    pub fn excerpt(&self, name: &[u8]) -> Catalog {
        let target = self.resolve(name).map_or(name, |(target, _)| target);
        let keys = [(Kind::Alias, name), (Kind::Index, target)].into_iter();
        let keys = keys.chain(self.options().map(|(option, _)| (Kind::Setting, option)));
        let entry = |(kind, name): (Kind, &[u8])| {
            let (key, entry) = self.0.get_key_value(&(kind, name.to_vec().into()))?;
            entry.words.is_some().then(|| (key.clone(), entry.clone()))
        };
        Catalog(keys.filter_map(entry).chain(self.synonyms_in_brief(target)).collect())
    }

    /// The entries of `other` that supersede those here.
    pub fn news_in(&self, mut other: Catalog) -> Catalog {
        other.0.retain(|key, entry| self.0.get(key).is_none_or(|own| *own < *entry));
        other
    }

    /// Takes these entries, whatever their versions are.
    pub fn apply(&mut self, changes: Catalog) {
        self.0.extend(changes.0);
        let tombstones = self.0.iter().filter(|(_, entry)| entry.words.is_none());
        let mut tombstones: Vec<_> = tombstones.map(|(key, it)| (it.version, key)).collect();
        let excess = tombstones.len().saturating_sub(MOST_TOMBSTONES);
        if excess > 0 {
            tombstones.sort_unstable();
            let oldest: Vec<_> = tombstones[..excess].iter().map(|it| it.1.clone()).collect();
            oldest.iter().for_each(|key| drop(self.0.remove(key)));
        }
    }

    /// Takes the entries of `other` that supersede those here.
    pub fn merge(&mut self, other: Catalog) {
        self.apply(self.news_in(other));
    }

    /// The changes that drop all entries of at most this version, except the options. All nodes
    /// arrive at the same ones.
    pub fn dropping_up_to(&self, version: u64) -> Catalog {
        let dropped = self.0.iter().filter(|((kind, name), entry)| {
            let is_option = *kind == Kind::Setting && adopted::subject(name).is_none();
            !is_option && entry.words.is_some() && entry.version <= version
        });
        let tombstone = |it: &Entry| Entry { version: it.version.saturating_add(1), words: None };
        Catalog(dropped.map(|(key, entry)| (key.clone(), tombstone(entry))).collect())
    }

    /// The changes that a command makes: FT.CREATE, ALTER, DROPINDEX, DROP, CONFIG SET, or one for
    /// aliases, synonyms or dictionaries. It has the least number of arguments that its name
    /// requires. Their version is at least `now`, so that it exceeds those of a lost catalog.
    ///
    /// # Errors
    /// The reply to the command.
    pub fn changes_of(&self, args: &[&[u8]], now: u64) -> Result<Catalog, Error> {
        let version = now.max(self.newest().saturating_add(1));
        let mut edit = Edit { catalog: self, changes: Catalog::default(), version };
        match (&args[0].to_ascii_lowercase()[..], &args[1..]) {
            (b"ft.create", [name, rest @ ..]) => edit.create(name, rest)?,
            (b"ft.alter", [name, rest @ ..]) => edit.alter(name, rest)?,
            (b"ft.dropindex" | b"ft.drop", [name, ..]) => edit.drop_index(name)?,
            (b"ft.aliasadd", [alias, _]) if self.get(Kind::Alias, alias).is_some() => {
                return Err(refusal("Alias already exists"));
            }
            (b"ft.aliasadd" | b"ft.aliasupdate", [alias, name]) => edit.set_alias(alias, name)?,
            (b"ft.aliasdel", [alias]) => {
                self.get(Kind::Alias, alias).ok_or_else(|| refusal("Alias does not exist"))?;
                edit.put(Kind::Alias, alias, None);
            }
            (b"ft.synupdate", [name, group, words @ ..]) => {
                edit.update_synonyms(name, group, words)?;
            }
            (b"ft.dictadd", [name, words @ ..]) => edit.change_dictionary(name, words, true)?,
            (b"ft.dictdel", [name, words @ ..]) => edit.change_dictionary(name, words, false)?,
            (b"ft.config", [_, name, value]) => edit.set_option(name, value)?,
            _ => return Err(refusal("ERR syntax error")),
        }
        Ok(edit.changes)
    }
}

/// The changes of one command.
struct Edit<'c> {
    catalog: &'c Catalog,
    changes: Catalog,
    version: u64,
}

impl Edit<'_> {
    fn put(&mut self, kind: Kind, name: &[u8], words: Option<Vec<Vec<u8>>>) {
        let words = words.map(|words| words.into_iter().map(ByteBuf::from).collect());
        self.changes.0.insert((kind, name.to_vec().into()), Entry { version: self.version, words });
    }

    fn check_room(&self, kind: Kind, name: &[u8]) -> Result<(), Error> {
        if name.len() > LONGEST_NAME {
            return Err(Error::Message(format!("ERR A name has at most {LONGEST_NAME} bytes")));
        }
        if kind == Kind::Alias && words::unmarked(name).is_some() {
            return Err(refusal("ERR This name of an alias is reserved"));
        }
        if self.catalog.all(kind).filter(|(other, _)| *other != name).count() >= MOST_NAMES {
            let what = match kind {
                Kind::Index => "indexes",
                Kind::Dictionary => "dictionaries",
                _ => "aliases",
            };
            return Err(Error::Message(format!("ERR There can be at most {MOST_NAMES} {what}")));
        }
        Ok(())
    }

    fn create(&mut self, name: &[u8], args: &[&[u8]]) -> Result<(), Error> {
        if self.catalog.get(Kind::Index, name).is_some() {
            return Err(refusal("Index already exists"));
        }
        if self.catalog.resolve(name).is_some() {
            return Err(refusal("Index name conflicts with an existing alias"));
        }
        self.check_room(Kind::Index, name)?;
        let definition = Definition::parse(args)?;
        Filter::of(&definition)?;
        self.forget_left_out(Some(name));
        self.put(Kind::Index, name, Some(definition.to_args()));
        Ok(())
    }

    fn alter(&mut self, name: &[u8], args: &[&[u8]]) -> Result<(), Error> {
        let (name, words) = self.catalog.resolve(name).ok_or_else(|| no_such_index(name))?;
        let definition = Definition::parse(words)?.altered(args)?;
        self.put(Kind::Index, name, Some(definition.to_args()));
        Ok(())
    }

    fn drop_index(&mut self, name: &[u8]) -> Result<(), Error> {
        let catalog = self.catalog;
        let (name, _) = catalog.resolve(name).ok_or_else(|| no_such_index(name))?;
        self.put(Kind::Index, name, None);
        self.forget_left_out(Some(name));
        if catalog.get(Kind::Synonyms, name).is_some() {
            self.put(Kind::Synonyms, name, None);
        }
        for (alias, _) in catalog.aliases().filter(|(_, target)| *target == name) {
            self.put(Kind::Alias, alias, None);
        }
        Ok(())
    }

    fn set_alias(&mut self, alias: &[u8], name: &[u8]) -> Result<(), Error> {
        self.catalog.get(Kind::Index, name).ok_or_else(|| no_such_index(name))?;
        if self.catalog.get(Kind::Index, alias).is_some() {
            return Err(refusal("Alias conflicts with an existing index name"));
        }
        self.check_room(Kind::Alias, alias)?;
        self.put(Kind::Alias, alias, Some(vec![name.to_vec()]));
        Ok(())
    }

    fn set_option(&mut self, name: &[u8], value: &[u8]) -> Result<(), Error> {
        if name.eq_ignore_ascii_case(b"LEFT_OUT") && value.eq_ignore_ascii_case(b"none") {
            self.forget_left_out(None);
            return Ok(());
        }
        Settings::default().set(name, value)?;
        self.put(Kind::Setting, &name.to_ascii_uppercase(), Some(vec![value.to_vec()]));
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn run(catalog: &mut Catalog, line: &str) -> Result<(), String> {
        let args: Vec<&[u8]> = line.split(' ').map(str::as_bytes).collect();
        catalog.apply(catalog.changes_of(&args, 0).map_err(|error| error.to_string())?);
        Ok(())
    }

    fn after(lines: &[&str]) -> Catalog {
        let mut catalog = Catalog::default();
        lines.iter().for_each(|line| run(&mut catalog, line).unwrap());
        catalog
    }

    #[test]
    fn commands_that_contradict_the_catalog_change_nothing() {
        let before = after(&["FT.CREATE a SCHEMA t TAG", "FT.ALIASADD x a"]);
        for (line, error) in [
            ("FT.CREATE a SCHEMA t TAG", "Index already exists"),
            ("FT.CREATE x SCHEMA t TAG", "Index name conflicts with an existing alias"),
            ("FT.ALIASADD x a", "Alias already exists"),
            ("FT.ALIASADD a a", "Alias conflicts with an existing index name"),
            ("FT.ALIASUPDATE y x", &no_such_index(b"x").to_string()),
            ("FT.ALIASDEL y", "Alias does not exist"),
            ("FT.ALTER b SCHEMA ADD n NUMERIC", &no_such_index(b"b").to_string()),
        ] {
            let mut catalog = before.clone();
            assert_eq!(run(&mut catalog, line), Err(error.to_owned()));
            assert_eq!(catalog, before);
        }
    }

    #[test]
    fn a_node_that_has_missed_a_drop_does_not_bring_the_index_back() {
        let stale = after(&["FT.CREATE a SCHEMA t TAG", "FT.ALIASADD x a"]);
        let mut current = stale.clone();
        run(&mut current, "FT.DROPINDEX x").unwrap();
        for (mut first, second) in [(stale.clone(), current.clone()), (current.clone(), stale)] {
            first.merge(second);
            assert_eq!(first, current);
            assert_eq!((first.indexes().count(), first.aliases().count()), (0, 0));
        }
    }

    #[test]
    fn tombstones_are_limited() {
        let mut catalog = Catalog::default();
        let tombstone = |version: u64| {
            ((Kind::Index, version.to_string().into_bytes().into()), Entry { version, words: None })
        };
        catalog.apply(Catalog((0..MOST_TOMBSTONES as u64 + 10).map(tombstone).collect()));
        assert_eq!(catalog.0.len(), MOST_TOMBSTONES);
        assert_eq!(catalog.0.values().map(|entry| entry.version).min(), Some(10));
    }

    #[test]
    fn the_first_format_is_read() {
        let bytes = b"search-1 \x02\0\x01a\x07\x01\x03\x06SCHEMA\x01t\x03TAG\x01\x01x\x09\0";
        let catalog = Catalog::decode(bytes).unwrap();
        let (name, words) = catalog.resolve(b"a").unwrap();
        assert_eq!((name, words.len(), catalog.newest()), (&b"a"[..], 3, 9));
        assert_eq!(catalog.encode(), bytes);
    }
}
