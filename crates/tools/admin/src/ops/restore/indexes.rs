//! The search indexes of a backup. They are created after the keys, and build in the background.

use super::links::Links;
use super::pipeline::is_transient;
use super::{Error, shown};
use crate::ops::Context;
use std::time::{Duration, Instant};
use tessera_client::Reply;
use tessera_search::Catalog;
use tessera_slot::Slot;

const RETRY_EVERY: Duration = Duration::from_millis(100);

/// Creates the indexes, aliases and dictionaries, and sets the options. One node spreads them to
/// all shards. An index or alias that exists is replaced only with `--cluster-replace`.
pub(super) fn create(cx: &Context<'_>, links: &mut Links, catalog: &Catalog) -> Result<(), Error> {
    if catalog.indexes().next().is_none() && catalog.dictionaries().next().is_none() {
        return Ok(());
    }
    cx.step(&format!("Creating {} search index(es)", catalog.indexes().count()));
    if let Some(why) = call(links, &[b"FT._LIST"])?.filter(|why| why.contains("unknown command")) {
        cx.warn(&format!("Left out the search indexes, since the cluster has no search: {why}"));
        return Ok(());
    }
    for (name, words) in catalog.indexes() {
        if cx.options.replaces {
            call(links, &[b"FT.DROPINDEX", name])?;
        }
        let mut create: Vec<&[u8]> = vec![b"FT.CREATE", name];
        create.extend(words.iter().map(|word| &word[..]));
        if add(cx, links, "index", &create)? {
            for (group, words) in catalog.synonyms(name).groups() {
                // The option keeps a first word from being taken for it.
                let head = [b"FT.SYNUPDATE", name, group, b"SKIPINITIALSCAN"];
                check(call(links, &[&head, &words[..]].concat())?, name)?;
            }
        }
    }
    for name in catalog.dictionaries() {
        let mut words: Vec<&[u8]> = vec![b"FT.DICTADD", name];
        words.extend(catalog.dictionary(name).iter().map(|word| &word[..]));
        check(call(links, &words)?, name)?;
    }
    for (alias, name) in catalog.aliases() {
        if catalog.has_index(alias) {
            cx.warn(&format!("Left out the alias {}, which an index hides.", shown(alias)));
            continue;
        }
        let command = if cx.options.replaces { "FT.ALIASUPDATE" } else { "FT.ALIASADD" };
        add(cx, links, "alias", &[command.as_bytes(), alias, name])?;
    }
    for (option, value) in catalog.options() {
        cx.step(&format!("Setting the search option {} to {}", shown(option), shown(value)));
        check(call(links, &[b"FT.CONFIG", b"SET", option, value])?, option)?;
    }
    Ok(())
}

/// Sends a command that adds an index or an alias. False: one exists, and is kept.
fn add(cx: &Context<'_>, links: &mut Links, kind: &str, words: &[&[u8]]) -> Result<bool, Error> {
    let name = words[1];
    match call(links, words)? {
        Some(why) if why.contains("already exists") => {
            cx.warn(&format!("The search {kind} {} exists, and stays as it is.", shown(name)));
            Ok(false)
        }
        refusal => check(refusal, name).map(|()| true),
    }
}

fn check(refusal: Option<String>, name: &[u8]) -> Result<(), Error> {
    let Some(why) = refusal else { return Ok(()) };
    let name = shown(name);
    Err(Error::Said(format!("The keys are restored, but search refuses {name}: {why}")))
}

/// Sends a command until its outcome is clear. Returns its error.
fn call(links: &mut Links, words: &[&[u8]]) -> Result<Option<String>, Error> {
    let begun = Instant::now();
    loop {
        let why = match links.try_ask(links.owner(Slot::MIN), words) {
            Ok(Reply::Error(why)) => match String::from_utf8_lossy(&why).into_owned() {
                why if is_transient(&why) => why,
                why => return Ok(Some(why)),
            },
            Ok(_) => return Ok(None),
            Err(error) => error.to_string(),
        };
        if begun.elapsed() > links.timeout {
            return Ok(Some(why));
        }
        std::thread::sleep(RETRY_EVERY);
        links.discover()?;
    }
}
