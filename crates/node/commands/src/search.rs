//! The search commands. A handler only passes its command on: to a search thread, or in a cluster
//! to the coordinator (`search/`).

use tessera_engine::exec::route::NEEDS_ALL_SHARDS;
use tessera_engine::indexes::job::{SearchJob, Source};
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db, Outcome, Park};
use tessera_memory::Owner;
use tessera_peer::wire::{Call, Origin};
use tessera_table::{Args, Categories, Done, Fail, Flags, Group, Rights};
use tessera_types::modules;

const SEARCH: Group = Group::Module(&modules::SEARCH);
const READ: Flags = Flags::READONLY.union(Flags::NOSCRIPT);
const WRITE: Flags = Flags::WRITE.union(Flags::NOSCRIPT);
const GROW: Flags = WRITE.union(Flags::DENYOOM);
const ADMIN: Flags = Flags::ADMIN.union(Flags::NOSCRIPT);

const BY_CATALOG: &str = "O(N) for N indexes and aliases";
const BY_KEYS: &str = "O(N) for N keys, in the background";
const BY_MATCHES: &str = "O(N) for N matching documents";
const BY_DOCUMENTS: &str = "O(N) for N documents";
const BY_WORDS: &str = "O(N) for N synonyms and words of dictionaries";
const BY_QUERY: &str = "O(N) for a query of N terms";

const fn search(name: &'static str, arity: i32, flags: Flags) -> CommandEntry {
    CommandEntry::new(name, arity, run).flags(flags.union(Flags::DEFERS)).rights(Rights::Indexes)
}

pub(super) const COMMANDS: &[CommandEntry] = &[
    search("ft.create", -5, GROW).doc(
        SEARCH,
        "8.0.0",
        BY_KEYS,
        "Creates an index.",
        "index [option ...] SCHEMA field [field ...]",
    ),
    search("ft.alter", -5, GROW).doc(
        SEARCH,
        "8.0.0",
        BY_KEYS,
        "Adds fields to an index.",
        "index SCHEMA ADD field [field ...]",
    ),
    search("ft.dropindex", -2, WRITE).categories(Categories::DANGEROUS).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Deletes an index, and with DD its documents.",
        "index [DD]",
    ),
    search("ft.drop", -2, WRITE).categories(Categories::DANGEROUS).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Deletes an index, and without KEEPDOCS its documents.",
        "index [KEEPDOCS]",
    ),
    search("ft.aliasadd", 3, GROW).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Adds an alias of an index.",
        "alias index",
    ),
    search("ft.aliasupdate", 3, GROW).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Adds an alias, or moves it to another index.",
        "alias index",
    ),
    search("ft.aliasdel", 2, WRITE).doc(SEARCH, "8.0.0", BY_CATALOG, "Deletes an alias.", "alias"),
    search("ft._list", 1, READ).doc(SEARCH, "8.0.0", BY_CATALOG, "Lists the indexes.", ""),
    search("ft.config", -3, ADMIN).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Gets or sets an option of search.",
        "<GET|SET|HELP> option [value]",
    ),
    search("ft.info", -2, READ).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Describes an index.",
        "index [option ...]",
    ),
    search("ft.tagvals", 3, READ).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Lists the values of a tag field.",
        "index field",
    ),
    search("ft.search", -3, READ).doc(
        SEARCH,
        "8.0.0",
        BY_MATCHES,
        "Finds documents.",
        "index query [option ...]",
    ),
    search("ft.aggregate", -3, READ).doc(
        SEARCH,
        "8.0.0",
        BY_MATCHES,
        "Groups, transforms and sorts the documents that match.",
        "index query [step ...]",
    ),
    search("ft.hybrid", -3, READ).doc(
        SEARCH,
        "8.4.0",
        BY_MATCHES,
        "Combines the rankings of a text query and a vector query.",
        "index SEARCH query VSIM field vector [option ...]",
    ),
    search("ft.cursor", -4, READ).doc(
        SEARCH,
        "8.0.0",
        "O(N) for N rows",
        "Reads or deletes a cursor of an aggregation.",
        "<READ|DEL> index cursor [COUNT count]",
    ),
    search("ft.explain", -3, READ).doc(
        SEARCH,
        "8.0.0",
        BY_QUERY,
        "Shows how a query is understood.",
        "index query [option ...]",
    ),
    search("ft.explaincli", -3, READ).doc(
        SEARCH,
        "8.0.0",
        BY_QUERY,
        "Shows how a query is understood, as an array of lines.",
        "index query [option ...]",
    ),
    search("ft.aliaslist", 2, READ).doc(
        SEARCH,
        "8.10.0",
        BY_CATALOG,
        "Lists the aliases of an index.",
        "index",
    ),
    search("ft._aliaslist", 1, READ).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Lists all aliases with their indexes.",
        "",
    ),
    search("ft.profile", -5, READ).doc(
        SEARCH,
        "8.0.0",
        BY_MATCHES,
        "Runs a query, and reports its work.",
        "index <SEARCH|AGGREGATE> [LIMITED] QUERY query [option ...]",
    ),
    search("ft.synupdate", -4, GROW).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Adds words to a group of synonyms.",
        "index group [SKIPINITIALSCAN] word [word ...]",
    ),
    search("ft.syndump", 2, READ).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Lists the synonyms of an index.",
        "index",
    ),
    search("ft.spellcheck", -3, READ).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Suggests corrections for the words of a query.",
        "index query [option ...]",
    ),
    search("ft.dictadd", -3, GROW).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Adds words to a dictionary.",
        "dictionary word [word ...]",
    ),
    search("ft.dictdel", -3, WRITE).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Deletes words from a dictionary.",
        "dictionary word [word ...]",
    ),
    search("ft.dictdump", 2, READ).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Lists the words of a dictionary.",
        "dictionary",
    ),
];

fn run(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (engine, session) = (cx.engine, &mut *cx.session);
    if session.follows() {
        let is_known = engine.follow_search_command(session.info.thread(), session, args);
        is_known.then(|| cx.reply.ok()).ok_or(Fail::Syntax)?;
        return Ok(());
    }
    if cx.config.cluster.enabled {
        return coordinate(cx, args);
    }
    let job = SearchJob::of_client(engine, cx.session, call_of(cx, args)?, cx.reply.protocol);
    cx.defer(Task::Search(Box::new(job)))
}

/// The call, under its name in the command table.
fn call_of(cx: &Cx<'_>, args: Args<'_>) -> Result<Call, Fail> {
    let (command, _) = cx.engine.find(args).ok_or(Fail::Syntax)?;
    let words = [command.name.as_bytes()].into_iter().chain(args.from(1));
    Ok(Call::new(cx.session.db as u32, Origin::Client, words))
}

/// Leaves a command for the coordinator.
pub(super) fn coordinate(cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if !cx.may_block || cx.session.remote.is_some() {
        return Err(Fail::text(NEEDS_ALL_SHARDS));
    }
    cx.session.search_call = Some(Box::new(call_of(cx, args)?));
    cx.outcome = Outcome::Wait(Park::Proxy { runs_again: false });
    Ok(())
}

/// Leaves a job for a search thread.
pub(super) fn defer(cx: &mut Cx<'_>, source: Source) -> Done {
    let begun = cx.engine.host().clock_us();
    let owner = Owner(cx.session.info.id);
    cx.defer(Task::Search(Box::new(SearchJob { source, owner, begun, progress: None })))
}
