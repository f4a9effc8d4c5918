//! The definitions of Redis and valkey-search, as changes of a catalog.
//!
//! An unsupported definition is left out with a warning. The keys are not affected, so it stops
//! neither a load nor a replica.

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
        let indexes = match aux.id.name() == "Vk-Search" {
            true => foreign::valkey_aux(&mut items),
            false => foreign::redis_aux(aux.id.version().into(), &mut items),
        };
        let mut takeover = Takeover::new(catalog);
        match indexes {
            Ok(indexes) => indexes.into_iter().for_each(|index| takeover.adopt(index)),
            Err(error) => takeover.warnings.push(format!(
                "Left out the search indexes of {}, of the type {}: {error}. The keys are not \
                 affected.",
                aux.id.describe_module(),
                aux.id
            )),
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
            (b"create" | b"_createifnx", [name, rest @ ..]) => takeover.adopt(Foreign {
                name: name.to_vec(),
                database: db as u32,
                args: rest.iter().map(|arg| arg.to_vec()).collect(),
                aliases: Vec::new(),
                left_out: Vec::new(),
            }),
            (b"alter" | b"_alterifnx", rest @ [_, ..]) => takeover.run(b"FT.ALTER", rest),
            (b"dropindex" | b"_dropindexifx" | b"drop" | b"_dropifx", [name, ..]) => {
                takeover.drop_index(name, db as u32);
            }
            (b"aliasadd" | b"_aliasaddifnx" | b"aliasupdate", rest @ [_, _]) => {
                takeover.run(b"FT.ALIASUPDATE", rest);
            }
            (b"aliasdel" | b"_aliasdelifx", [alias]) => {
                _ = takeover.change(&[b"FT.ALIASDEL", alias])
            }
            (b"_restoreifnx", [_, version, payload]) => {
                let version = str::from_utf8(version).ok()?.parse().ok()?;
                match foreign::redis_restored(version, payload) {
                    Ok(index) if catalog.resolve(&index.name).is_some() => {}
                    Ok(index) => takeover.adopt(index),
                    Err(error) => takeover.warn(b"", &error.to_string()),
                }
            }
            (b"internal_update", [id, entry, ..]) => match foreign::valkey_update(id, entry) {
                Ok(Update::Create(index)) => takeover.adopt(index),
                Ok(Update::Drop { name, database }) => takeover.drop_index(&name, database),
                Ok(Update::Other) => {}
                Err(error) => takeover.warn(id, &error.to_string()),
            },
            (b"synupdate" | b"synadd", [name, ..]) => takeover.warn(name, "synonyms are left out"),
            (b"dictadd" | b"dictdel", [name, ..]) => {
                takeover.warn(name, "dictionaries are left out");
            }
            _ => return None,
        }
        Some(takeover)
    }

    fn warn(&mut self, name: &[u8], what: &str) {
        let (name, what) = (name.escape_ascii(), what.escape_debug());
        self.warnings.push(format!("The search index '{name}' is not taken over whole: {what}"));
    }

    /// Versions come from the catalog alone, so all readers of a stream get the same ones.
    fn change(&mut self, args: &[&[u8]]) -> Result<(), Error> {
        let changes = self.catalog.changes_of(args, 0)?;
        self.catalog.apply(changes.clone());
        self.changes.apply(changes);
        Ok(())
    }

    fn run(&mut self, command: &[u8], args: &[&[u8]]) {
        if let Err(error) = self.change(&[&[command], args].concat()) {
            self.warn(args[0], &error.to_string());
        }
    }

    fn drop_index(&mut self, name: &[u8], database: u32) {
        if database == 0 {
            // It may have been left out.
            let _ = self.change(&[b"FT.DROPINDEX", name]);
        }
    }

    fn adopt(&mut self, index: Foreign) {
        let name = &index.name[..];
        if index.database != 0 {
            return self.warn(name, "only database 0 can have indexes");
        }
        index.left_out.iter().for_each(|what| self.warn(name, what));
        let mut args: Vec<&[u8]> = index.args.iter().map(Vec::as_slice).collect();
        // The other server indexes all keys too when it next loads them.
        let mut options = args.iter().take_while(|arg| !arg.eq_ignore_ascii_case(b"schema"));
        if let Some(at) = options.position(|arg| arg.eq_ignore_ascii_case(b"skipinitialscan")) {
            args.remove(at);
        }
        self.drop_index(name, 0);
        self.run(b"FT.CREATE", &[&[name], &args[..]].concat());
        index.aliases.iter().for_each(|alias| self.run(b"FT.ALIASUPDATE", &[alias, name]));
    }
}
