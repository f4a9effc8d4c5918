//! CONFIG: the directives of redis.conf at run time.

use super::{ALWAYS, SERVER};
use tessera_engine::client::directives::show;
use tessera_engine::client::shared::change::Change;
use tessera_engine::exec::route::sets_data_directives;
use tessera_engine::handlers::container::{container, help};
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db, Mode};
use tessera_metrics as metrics;
use tessera_table::{Args, Done, Fail, Flags};

const ADMIN: Flags = ALWAYS.union(Flags::ADMIN).union(Flags::NOSCRIPT);
const ALL_NODES: &[&str] = &["request_policy:all_nodes", "response_policy:all_succeeded"];

pub(super) const CONFIG: CommandEntry = CommandEntry::new("config", -2, container)
    .doc(SERVER, "2.0.0", "Depends on subcommand.", "Manages the configuration.", "")
    .subcommands(&[
        CommandEntry::new("get", -3, get).flags(ADMIN).doc(
            SERVER,
            "2.0.0",
            "O(N) for N directives",
            "Returns directives whose names match patterns.",
            "<parameter>...",
        ),
        CommandEntry::new("help", 2, show_help).flags(ALWAYS).doc(
            SERVER,
            "5.0.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        CommandEntry::new("resetstat", 2, resetstat).flags(ADMIN).tips(ALL_NODES).doc(
            SERVER,
            "2.0.0",
            "O(1)",
            "Resets the INFO counters.",
            "",
        ),
        CommandEntry::new("rewrite", 2, rewrite).flags(ADMIN).tips(ALL_NODES).doc(
            SERVER,
            "2.8.0",
            "O(1)",
            "Writes the configuration to its file.",
            "",
        ),
        CommandEntry::new("set", -4, set).flags(ADMIN).tips(ALL_NODES).hides_if(is_secret).doc(
            SERVER,
            "2.0.0",
            "O(N) for N directives",
            "Sets directives atomically.",
            "<parameter value>...",
        ),
        CommandEntry::new("shared", -3, super::shared::directives)
            .flags(ADMIN)
            .hides_if(|args, at| at > 2 && (!args.is(2, "set") || is_secret(args.tail(1), at - 1)))
            .doc(
                SERVER,
                "2.0.0",
                "O(N) for N settings",
                "Shows or changes the directives that the cluster shares.",
                "<GET|SET|UNSET|STATUS> [<arg>...]",
            ),
    ]);

/// The names and values of directives.
type Pairs = Vec<(Vec<u8>, Vec<u8>)>;

/// Whether an argument of CONFIG SET may be a secret. Only what is known to be none is shown, since
/// a name may be misspelled, and a password without quotes may be many arguments.
fn is_secret(args: Args<'_>, at: usize) -> bool {
    let directive = |at| tessera_config::find(args.at(at));
    match at {
        ..=2 => false,
        _ if at % 2 == 1 => directive(at - 1).is_none_or(|directive| directive.spec.sensitive),
        _ => directive(at).is_none(),
    }
}

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "CONFIG",
        &[
            "GET <pattern> [<pattern> ...]",
            "    Directives whose names match the patterns, with their values.",
            "SET <directive> <value> [<directive> <value> ...]",
            "    Set directives, all or none.",
            "SHARED (GET|SET|UNSET|STATUS) [<arg> ...]",
            "    Show or change the directives that the cluster shares.",
            "RESETSTAT",
            "    Set the counters that INFO shows to zero.",
            "REWRITE",
            "    Write the configuration to its file.",
        ],
    );
    Ok(())
}

fn get(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    if cx.may_block || cx.session.is_primary {
        let patterns: Vec<&[u8]> = args.from(2).collect();
        show(cx.engine, &patterns, cx.session.is_proxied(), cx.reply);
        return Ok(());
    }
    // A CONFIG SET before it in the same transaction is carried out first.
    let patterns = args.from(2).map(<[u8]>::to_vec).collect();
    cx.defer(Task::GetConfig { patterns, is_proxied: cx.session.is_proxied() })
}

/// The arguments of CONFIG SET.
pub(super) fn pairs(args: Args<'_>) -> Result<Pairs, Fail> {
    if args.len() % 2 == 1 {
        return Err(Fail::Arity("config|set".into()));
    }
    let pair = |at: usize| (args.at(at).to_vec(), args.at(at + 1).to_vec());
    Ok((2..args.len()).step_by(2).map(pair).collect())
}

fn set(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let pairs = pairs(args)?;
    let is_shareable = |name| tessera_config::find(name).is_some_and(|it| it.is_shareable());
    // Sharing may have ended since the command was routed. One that would have been forwarded
    // must fail then, and not change this node alone.
    if cx.session.is_proxied()
        && (cx.engine.shared.is_on() || sets_data_directives(args))
        && args.from(2).step_by(2).any(is_shareable)
    {
        return cx.defer(Task::ChangeShared(Change::SetDirectives(pairs)));
    }
    cx.defer(Task::SetConfig {
        pairs,
        loading: cx.engine.mode().intersects(Mode::LOADING.union(Mode::ASYNC_LOADING)),
        local_client: cx.session.info.socket.local,
    })
}

fn rewrite(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.defer(Task::RewriteConfig)
}

fn resetstat(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    metrics::reset_stats(cx.engine);
    cx.reply.ok();
    Ok(())
}
