//! The commands that list a part of the catalog.

use crate::args::is;
use crate::{Catalog, Error, no_such_index};
use tessera_index::spelled;
use tessera_resp::Reply;

/// Runs FT._LIST, FT.ALIASLIST, FT._ALIASLIST, FT.SYNDUMP or FT.DICTDUMP. False: it is another.
///
/// # Errors
/// If its index does not exist.
pub fn list(args: &[&[u8]], catalog: &Catalog, reply: &mut Reply) -> Result<bool, Error> {
    match *args {
        [command] if is(command, "FT._LIST") => {
            write_set(catalog.indexes().map(|(name, _)| name), reply);
        }
        [command] if is(command, "FT._ALIASLIST") => {
            reply.map(catalog.aliases().count());
            catalog.aliases().flat_map(<[_; 2]>::from).for_each(|name| reply.bulk(name));
        }
        [command, index] if is(command, "FT.ALIASLIST") => {
            // As in Redis, an alias does not stand for its index here.
            catalog
                .resolve(index)
                .filter(|it| it.0 == index)
                .ok_or_else(|| no_such_index(index))?;
            write_set(catalog.aliases().filter(|it| it.1 == index).map(|it| it.0), reply);
        }
        [command, index] if is(command, "FT.SYNDUMP") => {
            catalog.resolve(index).ok_or_else(|| no_such_index(index))?;
            let words = catalog.synonyms(index).words();
            reply.map(words.len());
            for (word, groups) in words {
                reply.bulk(&spelled(word));
                reply.array(groups.len());
                groups.iter().for_each(|group| reply.bulk(group));
            }
        }
        [command, name] if is(command, "FT.DICTDUMP") => {
            write_set(catalog.dictionary(name).iter().map(|word| &word[..]), reply);
        }
        _ => return Ok(false),
    }
    Ok(true)
}

fn write_set<'n>(names: impl Iterator<Item = &'n [u8]>, reply: &mut Reply) {
    let names: Vec<_> = names.collect();
    reply.set(names.len());
    names.iter().for_each(|name| reply.bulk(name));
}
