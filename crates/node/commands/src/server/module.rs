//! MODULE: there is no interface for modules. Clients look here for those that are built in.

use super::{ALWAYS, SERVER};
use tessera_engine::handlers::container::{container, help};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::{Args, Done, Fail, Flags};
use tessera_types::modules::built_in;

const FLAGS: Flags = ALWAYS.union(Flags::ADMIN).union(Flags::NOSCRIPT);

pub(super) const MODULE: CommandEntry = CommandEntry::new("module", -2, container)
    .doc(SERVER, "4.0.0", "Depends on subcommand.", "Inspects the built-in modules.", "")
    .subcommands(&[
        CommandEntry::new("help", 2, show_help).flags(ALWAYS).doc(
            SERVER,
            "5.0.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        CommandEntry::new("list", 2, list)
            .flags(Flags::ADMIN.union(Flags::NOSCRIPT))
            .tips(&["nondeterministic_output_order"])
            .doc(SERVER, "4.0.0", "O(1)", "Lists the built-in modules.", ""),
        CommandEntry::new("load", -3, refuse).flags(FLAGS).doc(
            SERVER,
            "4.0.0",
            "O(1)",
            "Not supported.",
            "path [arg ...]",
        ),
        CommandEntry::new("loadex", -3, refuse).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Not supported.",
            "path [CONFIG name value ...] [ARGS arg ...]",
        ),
        CommandEntry::new("unload", 3, unload).flags(FLAGS).doc(
            SERVER,
            "4.0.0",
            "O(1)",
            "Not supported.",
            "name",
        ),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "MODULE",
        &[
            "LIST",
            "    Answers the modules that are built in.",
            "LOAD <path> [<arg> ...], LOADEX <path> [...], UNLOAD <name>",
            "    Are refused.",
        ],
    );
    Ok(())
}

fn list(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let reply = &mut *cx.reply;
    reply.array(built_in().len());
    for family in built_in() {
        reply.map(4);
        reply.bulk(b"name");
        reply.bulk(family.name.as_bytes());
        reply.bulk(b"ver");
        reply.integer(family.version);
        reply.bulk(b"path");
        reply.bulk(b"");
        reply.bulk(b"args");
        reply.array(0);
    }
    Ok(())
}

fn refuse(_: &mut Db<'_, '_>, _: &mut Cx<'_>, _: Args<'_>) -> Done {
    Err(Fail::text("ERR Error loading the extension: this server has no interface for modules"))
}

fn unload(_: &mut Db<'_, '_>, _: &mut Cx<'_>, args: Args<'_>) -> Done {
    if built_in().iter().any(|family| family.name.as_bytes() == args.at(2)) {
        return Err(Fail::text("ERR Error unloading module: it is built in"));
    }
    Err(Fail::text("ERR Error unloading module: no such module with that name"))
}
