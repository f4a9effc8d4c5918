//! The definitions of Redis and valkey-search, as changes of a catalog.
//!
//! An unsupported part is left out with a warning, and the catalog records it for the doctor. The
//! keys are not affected, so it stops neither a load nor a replica.

use crate::error::shown;
use crate::{Catalog, Error};
use tessera_collections::module::{AuxItem, ModuleAux};
use tessera_index::foreign::{self, Foreign, Item, Update};

/// The result of reading another server's definitions.
#[derive(Debug)]
pub struct Takeover {
    /// The changes of the catalog.
    pub changes: Catalog,
    /// The parts that were left out, for the log.
    pub warnings: Vec<String>,
    /// The catalog with these changes.
    catalog: Catalog,
}

impl Takeover {
    fn new(catalog: &Catalog) -> Takeover {
        Takeover { changes: Catalog::default(), warnings: Vec::new(), catalog: catalog.clone() }
    }

    /// Reads the auxiliary data of a search module.
    pub fn of_aux(catalog: &Catalog, aux: &ModuleAux) -> Takeover {
        let mut items = aux.items.iter().map(|item| match item {
            AuxItem::Signed(number) => Item::Signed(*number),
            AuxItem::Unsigned(number) => Item::Unsigned(*number),
            AuxItem::Float(bits) => Item::Float(f32::from_bits(*bits)),
            AuxItem::Double(bits) => Item::Double(f64::from_bits(*bits)),
            AuxItem::Text(text) => Item::String(text.clone()),
        });
        let mut takeover = Takeover::new(catalog);
        if aux.id.name() == "scdtype00" {
            match foreign::redis_dictionaries(&mut items) {
                Ok(all) => all.iter().for_each(|(name, words)| {
                    let words: Vec<&[u8]> = words.iter().map(Vec::as_slice).collect();
                    takeover.change_dictionary(b"FT.DICTADD", name, &words);
                }),
                Err(error) => takeover.warn(b"*", &format!("all dictionaries ({error})")),
            }
            return takeover;
        }
        let indexes = match aux.id.name() == "Vk-Search" {
            true => foreign::valkey_aux(&mut items),
            false => foreign::redis_aux(aux.id.version().into(), &mut items),
        };
        match indexes {
            Ok(indexes) => indexes.into_iter().for_each(|index| takeover.adopt(index)),
            Err(error) => {
                let module = aux.id.describe_module();
                let what = format!("all indexes of {module}, of the type {} ({error})", aux.id);
                takeover.warn(b"*", &what);
            }
        }
        takeover
    }

    /// Reads a command of a replication stream that stands in database `db`. `None`: it does not
    /// concern definitions.
    pub fn of_command(catalog: &Catalog, db: usize, args: &[&[u8]]) -> Option<Takeover> {
        let full = args.first()?.to_ascii_lowercase();
        let name = full.strip_prefix(b"_").unwrap_or(&full).strip_prefix(b"ft.")?;
        let mut takeover = Takeover::new(catalog);
        match (name, &args[1..]) {
            // RediSearch replicates this command under its other name.
            (b"create", [name, rest @ ..]) => {
                takeover.adopt(foreign::valkey_created(name, db as u32, rest));
            }
            (b"_createifnx", [name, rest @ ..]) => {
                takeover.adopt(foreign::redis_created(name, db as u32, rest));
            }
            (b"alter" | b"_alterifnx", [name, rest @ ..]) => {
                takeover.alter(&foreign::redis_altered(name, rest));
            }
            (b"dropindex" | b"_dropindexifx" | b"drop" | b"_dropifx", [name, ..]) => {
                takeover.drop_index(name, db as u32);
            }
            (b"aliasadd" | b"_aliasaddifnx" | b"aliasupdate", [alias, name]) => {
                takeover.set_alias(alias, name);
            }
            (b"aliasdel" | b"_aliasdelifx", [alias]) => {
                _ = takeover.change(&[b"FT.ALIASDEL", alias])
            }
            (b"_restoreifnx", [_, version, payload]) => {
                let version = str::from_utf8(version).ok()?.parse().ok()?;
                match foreign::redis_restored(version, payload) {
                    Ok(index) if catalog.has_index(&index.name) => {}
                    Ok(index) => takeover.adopt(index),
                    Err(error) => takeover.warn(b"*", &format!("a whole index ({error})")),
                }
            }
            (b"internal_update", [id, entry, ..]) => match foreign::valkey_update(id, entry) {
                Ok(Update::Create(index)) => takeover.adopt(index),
                Ok(Update::Drop { name, database }) => takeover.drop_index(&name, database),
                Ok(Update::Other) => {}
                Err(error) => takeover.warn(id, &format!("the whole index ({error})")),
            },
            (b"synupdate", [name, ..]) if catalog.lacks_index(name) => {}
            (b"synupdate", [name, ..]) => {
                if let Err(error) = takeover.change(&[&[&b"FT.SYNUPDATE"[..]], &args[1..]].concat())
                {
                    takeover.warn(name, &format!("synonyms ({error})"));
                }
            }
            (b"synadd", [name, ..]) => takeover.warn(name, "the synonyms of FT.SYNADD"),
            (b"dictadd", [name, words @ ..]) => {
                takeover.change_dictionary(b"FT.DICTADD", name, words)
            }
            (b"dictdel", [name, words @ ..]) => {
                takeover.change_dictionary(b"FT.DICTDEL", name, words)
            }
            _ => return None,
        }
        Some(takeover)
    }

    /// Names a part that is left out.
    fn warn(&mut self, name: &[u8], what: &str) {
        let what: String = what.chars().map(|it| if it.is_control() { ' ' } else { it }).collect();
        let name = &self.catalog.resolve(name).map_or(name, |it| it.0).to_vec();
        self.apply(self.catalog.leaving_out(name, Some(&what)));
        self.warnings.push(format!("The search index {}", describe_left_out(name, &[what])));
    }

    fn apply(&mut self, changes: Catalog) {
        self.catalog.apply(changes.clone());
        self.changes.apply(changes);
    }

    /// Versions come from the catalog alone, so all readers of a stream get the same ones.
    fn change(&mut self, args: &[&[u8]]) -> Result<(), Error> {
        let changes = self.catalog.changes_of(args, 0)?;
        self.apply(changes);
        Ok(())
    }

    /// Runs FT.CREATE or FT.ALTER. `what` is lost if that fails.
    fn define(&mut self, command: &[u8], index: &Foreign, what: &str) {
        let mut args = vec![command, &index.name];
        args.extend(index.args.iter().map(Vec::as_slice));
        if let Err(error) = self.change(&args) {
            self.warn(&index.name, &format!("{what} ({error})"));
        }
        index.left_out.iter().for_each(|what| self.warn(&index.name, what));
    }

    fn change_dictionary(&mut self, command: &[u8], name: &[u8], words: &[&[u8]]) {
        if let Err(error) = self.change(&[&[command, name], words].concat()) {
            self.warn(b"*", &format!("words of the dictionary `{}` ({error})", shown(name)));
        }
    }

    fn add_synonyms(&mut self, index: &Foreign) {
        if index.synonyms.is_empty() || !self.catalog.has_index(&index.name) {
            return;
        }
        let words = index.synonyms.iter();
        let pairs = words.flat_map(|(word, groups)| groups.iter().map(|it| (&word[..], &it[..])));
        match self.catalog.adding_synonyms(&index.name, pairs) {
            Ok(changes) => self.apply(changes),
            Err(error) => self.warn(&index.name, &format!("synonyms ({error})")),
        }
    }

    fn alter(&mut self, index: &Foreign) {
        if !self.catalog.lacks_index(&index.name) {
            self.define(b"FT.ALTER", index, "the fields of an FT.ALTER");
        }
    }

    fn drop_index(&mut self, name: &[u8], database: u32) {
        if database != 0 || self.catalog.lacks_index(name) {
            self.apply(self.catalog.leaving_out(&in_database(name, database), None));
        } else {
            // It may be unknown.
            let _ = self.change(&[b"FT.DROPINDEX", name]);
        }
    }

    fn set_alias(&mut self, alias: &[u8], name: &[u8]) {
        if self.catalog.has_index(alias) && self.catalog.has_index(name) {
            return self.apply(self.catalog.hidden_alias(alias, name));
        }
        if let Err(error) = self.change(&[b"FT.ALIASUPDATE", alias, name]) {
            // Otherwise it would go on naming its former index.
            let _ = self.change(&[b"FT.ALIASDEL", alias]);
            self.warn(name, &format!("the alias `{}` ({error})", shown(alias)));
        }
    }

    fn adopt(&mut self, index: Foreign) {
        let name = &index.name[..];
        if index.database != 0 {
            let what = "the whole index (only database 0 can have indexes)";
            return self.warn(&in_database(name, index.database), what);
        }
        if self.catalog.has_index(name) {
            self.drop_index(name, 0);
        }
        // In Redis an index hides an alias of its name, until the index is dropped.
        let hidden = self.catalog.aliases().find(|it| it.0 == name).map(|it| it.1.to_vec());
        let _ = self.change(&[b"FT.ALIASDEL", name]);
        self.define(b"FT.CREATE", &index, "the whole index");
        self.add_synonyms(&index);
        if let Some(target) = hidden.filter(|_| self.catalog.has_index(name)) {
            self.set_alias(name, &target);
        }
        index.aliases.iter().for_each(|alias| self.set_alias(alias, name));
    }
}

/// The name under which the lost parts of an index are recorded. It is valkey-search's.
fn in_database(name: &[u8], database: u32) -> Vec<u8> {
    if database == 0 {
        name.to_vec()
    } else {
        [format!("{{{database}}}").as_bytes(), name].concat()
    }
}

/// Says on one line which parts an index has lost, after the words "The search index".
pub fn describe_left_out(name: &[u8], parts: &[impl AsRef<[u8]>]) -> String {
    let parts: Vec<_> = parts.iter().map(|it| String::from_utf8_lossy(it.as_ref())).collect();
    let parts = parts.join("; ").replace(['\r', '\n'], " ");
    format!("'{}' is not taken over whole. Left out: {parts}", name.escape_ascii())
}
