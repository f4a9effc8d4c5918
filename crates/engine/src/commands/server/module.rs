//! MODULE: there is no interface for modules, so there are none. Clients and tools that ask which
//! are loaded are told so.

use super::{ALWAYS, SERVER};
use crate::table::command::{Command, Flags};
use crate::table::container::{container, help};
use crate::{Args, Cx, Db, Done, Fail};

const FLAGS: Flags = ALWAYS.union(Flags::ADMIN).union(Flags::NOSCRIPT);

pub(super) const MODULE: Command = Command::new("module", -2, container)
    .doc(SERVER, "4.0.0", "Depends on subcommand.", "Modules, which this server does not have.", "")
    .subcommands(&[
        Command::new("help", 2, show_help).flags(ALWAYS).doc(
            SERVER,
            "5.0.0",
            "O(1)",
            "Shows the subcommands.",
            "",
        ),
        Command::new("list", 2, list)
            .flags(Flags::ADMIN.union(Flags::NOSCRIPT))
            .tips(&["nondeterministic_output_order"])
            .doc(SERVER, "4.0.0", "O(1)", "Answers an empty list.", ""),
        Command::new("load", -3, refuse).flags(FLAGS).doc(
            SERVER,
            "4.0.0",
            "O(1)",
            "Is refused.",
            "path [arg ...]",
        ),
        Command::new("loadex", -3, refuse).flags(FLAGS).doc(
            SERVER,
            "7.0.0",
            "O(1)",
            "Is refused.",
            "path [CONFIG name value ...] [ARGS arg ...]",
        ),
        Command::new("unload", 3, unload).flags(FLAGS).doc(
            SERVER,
            "4.0.0",
            "O(1)",
            "Is refused.",
            "name",
        ),
    ]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "MODULE",
        &[
            "LIST",
            "    Answers an empty list: this server has no interface for modules.",
            "LOAD <path> [<arg> ...], LOADEX <path> [...], UNLOAD <name>",
            "    Are refused.",
        ],
    );
    Ok(())
}

fn list(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.array(0);
    Ok(())
}

fn refuse(_: &mut Db<'_, '_>, _: &mut Cx<'_>, _: Args<'_>) -> Done {
    Err(Fail::text("ERR Error loading the extension: this server has no interface for modules"))
}

fn unload(_: &mut Db<'_, '_>, _: &mut Cx<'_>, _: Args<'_>) -> Done {
    Err(Fail::text("ERR Error unloading module: no such module with that name"))
}
