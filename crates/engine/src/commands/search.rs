//! The search commands. A handler only passes its command on: to a search thread, or in a cluster
//! to the coordinator (`search/`).

use crate::indexes::job::{Job, Source};
use crate::indexes::wire;
use crate::peer::wire::{Call, Origin};
use crate::table::command::{Categories, Command, Flags, Group};
use crate::types::modules;
use crate::wait::deferred::Task;
use crate::{Args, Cx, Db, Done, Fail, Outcome, Park};
use tessera_resp::Protocol;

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

pub(super) const COMMANDS: &[Command] = &[
    Command::new("ft.create", -5, run).flags(GROW).doc(
        SEARCH,
        "8.0.0",
        BY_KEYS,
        "Creates an index.",
        "index [option ...] SCHEMA field [field ...]",
    ),
    Command::new("ft.alter", -5, run).flags(GROW).doc(
        SEARCH,
        "8.0.0",
        BY_KEYS,
        "Adds fields to an index.",
        "index SCHEMA ADD field [field ...]",
    ),
    Command::new("ft.dropindex", -2, run).flags(WRITE).categories(Categories::DANGEROUS).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Deletes an index, and with DD its documents.",
        "index [DD]",
    ),
    Command::new("ft.drop", -2, run).flags(WRITE).categories(Categories::DANGEROUS).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Deletes an index, and without KEEPDOCS its documents.",
        "index [KEEPDOCS]",
    ),
    Command::new("ft.aliasadd", 3, run).flags(GROW).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Adds an alias of an index.",
        "alias index",
    ),
    Command::new("ft.aliasupdate", 3, run).flags(GROW).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Adds an alias, or moves it to another index.",
        "alias index",
    ),
    Command::new("ft.aliasdel", 2, run).flags(WRITE).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Deletes an alias.",
        "alias",
    ),
    Command::new("ft._list", 1, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Lists the indexes.",
        "",
    ),
    Command::new("ft.config", -3, run).flags(ADMIN).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Gets or sets an option of search.",
        "<GET|SET|HELP> option [value]",
    ),
    Command::new("ft.info", -2, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Describes an index.",
        "index [option ...]",
    ),
    Command::new("ft.tagvals", 3, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Lists the values of a tag field.",
        "index field",
    ),
    Command::new("ft.search", -3, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_MATCHES,
        "Finds documents.",
        "index query [option ...]",
    ),
    Command::new("ft.aggregate", -3, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_MATCHES,
        "Groups, transforms and sorts the documents that match.",
        "index query [step ...]",
    ),
    Command::new("ft.hybrid", -3, run).flags(READ).doc(
        SEARCH,
        "8.4.0",
        BY_MATCHES,
        "Combines the rankings of a text query and a vector query.",
        "index SEARCH query VSIM field vector [option ...]",
    ),
    Command::new("ft.cursor", -4, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        "O(N) for N rows",
        "Reads or deletes a cursor of an aggregation.",
        "<READ|DEL> index cursor [COUNT count]",
    ),
    Command::new("ft.explain", -3, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_QUERY,
        "Shows how a query is understood.",
        "index query [option ...]",
    ),
    Command::new("ft.explaincli", -3, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_QUERY,
        "Shows how a query is understood, as an array of lines.",
        "index query [option ...]",
    ),
    Command::new("ft.aliaslist", 2, run).flags(READ).doc(
        SEARCH,
        "8.10.0",
        BY_CATALOG,
        "Lists the aliases of an index.",
        "index",
    ),
    Command::new("ft._aliaslist", 1, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_CATALOG,
        "Lists all aliases with their indexes.",
        "",
    ),
    Command::new("ft.profile", -5, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_MATCHES,
        "Runs a query, and reports its work.",
        "index <SEARCH|AGGREGATE> [LIMITED] QUERY query [option ...]",
    ),
    Command::new("ft.synupdate", -4, run).flags(GROW).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Adds words to a group of synonyms.",
        "index group [SKIPINITIALSCAN] word [word ...]",
    ),
    Command::new("ft.syndump", 2, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Lists the synonyms of an index.",
        "index",
    ),
    Command::new("ft.spellcheck", -3, run).flags(READ).doc(
        SEARCH,
        "8.0.0",
        BY_DOCUMENTS,
        "Suggests corrections for the words of a query.",
        "index query [option ...]",
    ),
    Command::new("ft.dictadd", -3, run).flags(GROW).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Adds words to a dictionary.",
        "dictionary word [word ...]",
    ),
    Command::new("ft.dictdel", -3, run).flags(WRITE).doc(
        SEARCH,
        "8.0.0",
        BY_WORDS,
        "Deletes words from a dictionary.",
        "dictionary word [word ...]",
    ),
    Command::new("ft.dictdump", 2, run).flags(READ).doc(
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
    let user = session.account.as_ref().map(|it| it.name.to_vec()).unwrap_or_default().into();
    let (call, library) = (call_of(cx, args)?, cx.session.library);
    let is_resp3 = cx.reply.protocol == Protocol::Resp3 && !library.needs_resp2(call.args().at(0));
    let extras = wire::Extras { library, defaults: cx.config.search.options() };
    defer(cx, Source::Client(wire::Command { call, user, is_resp3, extras }))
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
        return Err(Fail::text(
            "ERR This command concerns all shards. Scripts cannot run it, and transactions need \
             the proxy port",
        ));
    }
    cx.session.search_call = Some(Box::new(call_of(cx, args)?));
    cx.outcome = Outcome::Wait(Park::Proxy { runs_again: false });
    Ok(())
}

/// Leaves a job for a search thread.
pub(super) fn defer(cx: &mut Cx<'_>, source: Source) -> Done {
    let begun = cx.engine.host().clock_us();
    cx.defer(Task::Search(Box::new(Job { source, begun, progress: None })))
}
