//! Snapshots in files, and rewriting the append-only file.

use super::{ALWAYS_FAST, SERVER};
use tessera_engine::{BackgroundSave, CommandEntry, Cx, Db, Outcome, Park};
use tessera_table::{Args, Categories, Done, Fail, Flags};

const FLAGS: Flags = Flags::NO_ASYNC_LOADING.union(Flags::ADMIN).union(Flags::NOSCRIPT);

pub(super) const SAVE: CommandEntry =
    CommandEntry::new("save", 1, save).flags(FLAGS.union(Flags::NO_MULTI)).doc(
        SERVER,
        "1.0.0",
        "O(N) for N keys",
        "Writes a snapshot to disk, blocking only the caller.",
        "",
    );
pub(super) const BGSAVE: CommandEntry = CommandEntry::new("bgsave", -1, bgsave).flags(FLAGS).doc(
    SERVER,
    "1.0.0",
    "O(1)",
    "Starts or cancels a background snapshot.",
    "[SCHEDULE|CANCEL]",
);
pub(super) const LASTSAVE: CommandEntry = CommandEntry::new("lastsave", 1, lastsave)
    .flags(ALWAYS_FAST)
    .categories(Categories::ADMIN.union(Categories::DANGEROUS))
    .tips(&["nondeterministic_output"])
    .doc(SERVER, "1.0.0", "O(1)", "Returns the Unix time of the last save, or 0 if none.", "");

pub(super) const BGREWRITEAOF: CommandEntry = CommandEntry::new("bgrewriteaof", 1, bgrewriteaof)
    .flags(FLAGS)
    .doc(SERVER, "1.0.0", "O(1)", "Starts rewriting the append-only file to compact it.", "");

fn save(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.engine.host().save(&cx.session.info)?;
    cx.outcome = Outcome::Wait(Park::Elsewhere);
    Ok(())
}

fn bgsave(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let how = match args.len() {
        1 => BackgroundSave::Now,
        2 if args.is(1, "schedule") => BackgroundSave::Schedule,
        2 if args.is(1, "cancel") => BackgroundSave::Cancel,
        _ => return Err(Fail::Syntax),
    };
    cx.reply.simple(cx.engine.host().background_save(how)?);
    Ok(())
}

fn bgrewriteaof(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.simple(cx.engine.host().rewrite_aof(!cx.may_block)?);
    Ok(())
}

fn lastsave(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.integer(cx.engine.host().last_save() as i64);
    Ok(())
}
