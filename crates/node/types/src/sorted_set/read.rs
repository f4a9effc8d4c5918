//! Asking about members, and counting.

use super::bounds;
use super::{READ_FAST, SORTED_SET, reply_score};
use tessera_collections::{Collection, SortedSet};
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_table::{Args, Done, Fail, KeyUse, Touches};

pub(super) const ZCARD: CommandEntry = CommandEntry::new("zcard", 2, zcard)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RO])
    .doc(SORTED_SET, "1.2.0", "O(1)", "Counts a sorted set's members.", "key");
pub(super) const ZSCORE: CommandEntry = CommandEntry::new("zscore", 3, zscore)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .doc(SORTED_SET, "1.2.0", "O(1)", "Returns the score of a member.", "key member");
pub(super) const ZMSCORE: CommandEntry =
    CommandEntry::new("zmscore", -3, zmscore).flags(READ_FAST).keys(1, 1, 1).doc(
        SORTED_SET,
        "6.2.0",
        "O(N) for N members requested",
        "Returns the scores of several members.",
        "key member [member ...]",
    );
pub(super) const ZRANK: CommandEntry =
    CommandEntry::new("zrank", -3, zrank).flags(READ_FAST).keys(1, 1, 1).doc(
        SORTED_SET,
        "2.0.0",
        "O(log(N)) for N members",
        "Returns a member's rank, lowest score first.",
        "key member [WITHSCORE]",
    );
pub(super) const ZREVRANK: CommandEntry =
    CommandEntry::new("zrevrank", -3, zrevrank).flags(READ_FAST).keys(1, 1, 1).doc(
        SORTED_SET,
        "2.0.0",
        "O(log(N)) for N members",
        "Returns a member's rank, highest score first.",
        "key member [WITHSCORE]",
    );
pub(super) const ZCOUNT: CommandEntry = CommandEntry::new("zcount", 4, zcount)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .doc(
        SORTED_SET,
        "2.0.0",
        "O(log(N)) for N members",
        "Counts the members in a score range.",
        "key min max",
    )
    .touches(Touches::Value);
pub(super) const ZLEXCOUNT: CommandEntry = CommandEntry::new("zlexcount", 4, zlexcount)
    .flags(READ_FAST)
    .keys(1, 1, 1)
    .doc(
        SORTED_SET,
        "2.8.9",
        "O(log(N)) for N members",
        "Counts equal-score members in a lexicographic range.",
        "key min max",
    )
    .touches(Touches::Value);

fn zcard(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = db.read_as::<SortedSet>(db.key(args.at(1), 0))?;
    cx.reply.integer(found.map_or(0, |found| found.get().len()) as i64);
    Ok(())
}

fn zscore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = db.read_as::<SortedSet>(db.key(args.at(1), 0))?;
    match found.and_then(|found| found.get().score(args.at(2))) {
        Some(score) => reply_score(cx.reply, score),
        None => cx.reply.null(),
    }
    Ok(())
}

fn zmscore(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let found = db.read_as::<SortedSet>(db.key(args.at(1), 0))?;
    cx.reply.array(args.len() - 2);
    for member in args.from(2) {
        match found.as_ref().and_then(|found| found.get().score(member)) {
            Some(score) => reply_score(cx.reply, score),
            None => cx.reply.null(),
        }
    }
    Ok(())
}

fn zrank(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    rank(db, cx, args, false)
}

fn zrevrank(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    rank(db, cx, args, true)
}

fn rank(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>, reverse: bool) -> Done {
    let with_score = match args.len() {
        3 => false,
        4 if args.is(3, "withscore") => true,
        4 => return Err(Fail::Syntax),
        _ => return Err(Fail::Arity(if reverse { "zrevrank" } else { "zrank" }.into())),
    };
    let found = db.read_as::<SortedSet>(db.key(args.at(1), 0))?;
    let place = found.and_then(|found| {
        let (rank, score) = found.get().rank(args.at(2))?;
        Some((if reverse { found.get().len() - 1 - rank } else { rank }, score))
    });
    match place {
        Some((rank, score)) => {
            if with_score {
                cx.reply.array(2);
            }
            cx.reply.integer(rank as i64);
            if with_score {
                reply_score(cx.reply, score);
            }
        }
        None if with_score => cx.reply.null_array(),
        None => cx.reply.null(),
    }
    Ok(())
}

fn zcount(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let range = bounds::scores(args.at(2), args.at(3))?;
    let found = db.read_as::<SortedSet>(db.key(args.at(1), 0))?;
    let count = found.map_or(0, |found| found.get().ranks_by_score(&range).len());
    cx.reply.integer(count as i64);
    Ok(())
}

fn zlexcount(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let range = bounds::texts(args.at(2), args.at(3))?;
    let found = db.read_as::<SortedSet>(db.key(args.at(1), 0))?;
    let count = found.map_or(0, |found| found.get().ranks_by_lex(&range).len());
    cx.reply.integer(count as i64);
    Ok(())
}
