//! Publish/subscribe: SUBSCRIBE, PUBLISH and their relatives.

use tessera_config::Glob;
use tessera_engine::handlers::container::{container, help};
use tessera_engine::observe::slot_use::encoded_len;
use tessera_engine::push::pubsub::confirm;
use tessera_engine::{CommandEntry, Cx, Db, Handler, Mode, Outcome, Park, SlotCall};
use tessera_peer::wire::Space;
use tessera_slot::Slot;
use tessera_table::{Args, ChannelUse, Done, Fail, Flags, Group, KeyUse};

const ALWAYS: Flags = Flags::PUBSUB.union(Flags::LOADING).union(Flags::STALE);
const SUBSCRIBING: Flags = ALWAYS.union(Flags::NOSCRIPT).union(Flags::IN_PUBSUB);
const PUBLISHING: Flags = ALWAYS.union(Flags::FAST).union(Flags::MAY_REPLICATE);

const fn command(
    name: &'static str,
    arity: i32,
    handler: Handler,
    since: &'static str,
    (complexity, summary, syntax): (&'static str, &'static str, &'static str),
) -> CommandEntry {
    CommandEntry::new(name, arity, handler).doc(Group::PubSub, since, complexity, summary, syntax)
}

pub(super) const COMMANDS: &[CommandEntry] = &[
    command(
        "subscribe",
        -2,
        |_, cx, args| subscribe(cx, args, Space::Channels),
        "2.0.0",
        ("O(N) for N channels", "Subscribes to channels.", "channel [channel ...]"),
    )
    .flags(SUBSCRIBING)
    .channels(ChannelUse::Subscribe),
    command(
        "unsubscribe",
        -1,
        |_, cx, args| unsubscribe(cx, args, Space::Channels),
        "2.0.0",
        ("O(N) for N channels", "Unsubscribes from channels.", "[channel [channel ...]]"),
    )
    .flags(SUBSCRIBING),
    command(
        "psubscribe",
        -2,
        |_, cx, args| subscribe(cx, args, Space::Patterns),
        "2.0.0",
        ("O(N) for N patterns", "Subscribes to channel patterns.", "pattern [pattern ...]"),
    )
    .flags(SUBSCRIBING)
    .channels(ChannelUse::SubscribePatterns),
    command(
        "punsubscribe",
        -1,
        |_, cx, args| unsubscribe(cx, args, Space::Patterns),
        "2.0.0",
        ("O(N) for N patterns", "Unsubscribes from patterns.", "[pattern [pattern ...]]"),
    )
    .flags(SUBSCRIBING),
    command(
        "publish",
        3,
        |_, cx, args| publish(cx, args, false),
        "2.0.0",
        (
            "O(N+M) for N subscribers and M patterns",
            "Publishes a message and returns the number of recipients on this node.",
            "channel message",
        ),
    )
    .flags(PUBLISHING)
    .channels(ChannelUse::Publish),
    command(
        "ssubscribe",
        -2,
        |_, cx, args| subscribe(cx, args, Space::ShardChannels),
        "7.0.0",
        (
            "O(N) for N shard channels",
            "Subscribes to shard channels.",
            "shardchannel [shardchannel ...]",
        ),
    )
    .flags(SUBSCRIBING)
    .channels(ChannelUse::Subscribe)
    .keys(1, -1, 1)
    .uses(&[KeyUse::NOT_KEY]),
    command(
        "sunsubscribe",
        -1,
        |_, cx, args| unsubscribe(cx, args, Space::ShardChannels),
        "7.0.0",
        (
            "O(N) for N shard channels",
            "Unsubscribes from shard channels.",
            "[shardchannel [shardchannel ...]]",
        ),
    )
    .flags(SUBSCRIBING)
    .keys(1, -1, 1)
    .uses(&[KeyUse::NOT_KEY]),
    command(
        "spublish",
        3,
        |_, cx, args| publish(cx, args, true),
        "7.0.0",
        (
            "O(N) for N subscribers",
            "Publishes a message to a shard channel.",
            "shardchannel message",
        ),
    )
    .flags(PUBLISHING)
    .channels(ChannelUse::Publish)
    .keys(1, 1, 1)
    .uses(&[KeyUse::NOT_KEY]),
    PUBSUB,
];

const PUBSUB: CommandEntry = command(
    "pubsub",
    -2,
    container,
    "2.8.0",
    ("Depends on subcommand.", "Inspects subscriptions.", ""),
)
.subcommands(&[
    command(
        "channels",
        -2,
        |_, cx, args| channels(cx, args, Space::Channels),
        "2.8.0",
        ("O(N) for N channels", "Lists channels that have subscribers.", "[pattern]"),
    )
    .flags(ALWAYS),
    command("help", 2, show_help, "6.2.0", ("O(1)", "Shows the subcommands.", ""))
        .flags(Flags::LOADING.union(Flags::STALE)),
    command("numpat", 2, numpat, "2.8.0", ("O(1)", "Counts patterns that have subscribers.", ""))
        .flags(ALWAYS),
    command(
        "numsub",
        -2,
        |_, cx, args| numsub(cx, args, Space::Channels),
        "2.8.0",
        ("O(N) for N channels", "Counts each channel's subscribers.", "[channel [channel ...]]"),
    )
    .flags(ALWAYS),
    command(
        "shardchannels",
        -2,
        |_, cx, args| channels(cx, args, Space::ShardChannels),
        "7.0.0",
        ("O(N) for N shard channels", "Lists shard channels that have subscribers.", "[pattern]"),
    )
    .flags(ALWAYS),
    command(
        "shardnumsub",
        -2,
        |_, cx, args| numsub(cx, args, Space::ShardChannels),
        "7.0.0",
        (
            "O(N) for N shard channels",
            "Counts each shard channel's subscribers.",
            "[shardchannel [shardchannel ...]]",
        ),
    )
    .flags(ALWAYS),
]);

fn show_help(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    help(
        cx,
        "PUBSUB",
        &[
            "CHANNELS [<pattern>]",
            "    The channels that somebody listens to, or those that fit a pattern.",
            "NUMPAT",
            "    The number of patterns that somebody listens to.",
            "NUMSUB [<channel> ...]",
            "    How many listen to each channel, without those who do by a pattern.",
            "SHARDCHANNELS [<pattern>]",
            "    The shard channels that somebody listens to, or those that fit a pattern.",
            "SHARDNUMSUB [<shardchannel> ...]",
            "    How many listen to each shard channel.",
        ],
    );
    Ok(())
}

/// The words with which clients learn that they listen, and that they do not any more.
fn words(space: Space) -> (&'static [u8], &'static [u8]) {
    match space {
        Space::Channels => (b"subscribe", b"unsubscribe"),
        Space::Patterns => (b"psubscribe", b"punsubscribe"),
        Space::ShardChannels => (b"ssubscribe", b"sunsubscribe"),
    }
}

fn subscribe(cx: &mut Cx<'_>, args: Args<'_>, space: Space) -> Done {
    if space == Space::ShardChannels && !cx.may_block {
        // In transactions. Channels and patterns were allowed there before anybody thought of it.
        return Err(Fail::text("ERR SSUBSCRIBE isn't allowed for a DENY BLOCKING client"));
    }
    for name in args.from(1) {
        cx.engine.push.pubsub.subscribe(cx.session, space, name);
        confirm(cx.reply, words(space).0, Some(name), cx.session.subscription_count(space));
        // The routing may have changed since it was looked at. Whoever closes the channels of the
        // slots that have left has seen this subscription, or this sees the new routing.
        let may_be_foreign = cx.session.asking || cx.session.is_proxied();
        if space == Space::ShardChannels && !may_be_foreign && cx.engine.is_foreign(name) {
            cx.engine.push.pubsub.unsubscribe(cx.session, space, name);
            confirm(cx.reply, words(space).1, Some(name), cx.session.subscription_count(space));
        }
    }
    // Messages and all about them come whatever CLIENT REPLY says.
    cx.session.keep_reply(cx.reply);
    Ok(())
}

fn unsubscribe(cx: &mut Cx<'_>, args: Args<'_>, space: Space) -> Done {
    let all = if args.len() > 1 { Vec::new() } else { cx.session.subscribed_names(space) };
    let names = || args.from(1).chain(all.iter().map(|name| &**name));
    // The client hears of all that was published before, and then that it was the last.
    let mut counts = Vec::new();
    for name in names() {
        cx.engine.push.pubsub.unsubscribe(cx.session, space, name);
        counts.push(cx.session.subscription_count(space));
    }
    if cx.may_block {
        cx.engine.catch_up(cx.session, cx.reply);
    }
    for (name, &count) in names().zip(&counts) {
        confirm(cx.reply, words(space).1, Some(name), count);
    }
    if counts.is_empty() {
        let count = cx.session.subscription_count(space);
        confirm(cx.reply, words(space).1, None, count);
    }
    cx.session.keep_reply(cx.reply);
    Ok(())
}

fn publish(cx: &mut Cx<'_>, args: Args<'_>, sharded: bool) -> Done {
    if cx.config.sentinel.is_some() {
        return super::sentinel::defer(cx, "publish", args);
    }
    let (channel, message) = (args.at(1), args.at(2));
    // Messages cannot be refused once they are on their way.
    if cx.may_block
        && cx.engine.budget.is_overrun()
        && cx.engine.push.pubsub.receivers(channel, sharded) > 0
    {
        return Err(Fail::AwaitsMemory);
    }
    let receivers = if cx.may_block {
        match cx.engine.try_publish(channel, message, sharded) {
            Ok(receivers) => receivers,
            Err(tessera_engine::push::pubsub::Crowded) => {
                cx.outcome = Outcome::Wait(Park::Crowded);
                return Ok(());
            }
        }
    } else {
        cx.engine.publish_or_hold(channel, message, sharded)
    };
    if !cx.config.cluster.enabled {
        // During a load, the log must stay at the offset where the loaded files end.
        // Messages are logged for replicas, and should not fill the disk of a server without any.
        let is_for_file = cx.config.persistence.appendonly && !cx.engine.log.is_replicated();
        if !cx.engine.mode().intersects(Mode::LOADING) && !is_for_file {
            cx.force_propagation();
        }
    } else if sharded && cx.config.cluster.slot_stats_enabled.is_on() {
        let each = encoded_len([b"smessage", channel, message].into_iter());
        let (slot, reply) = (Slot::of_key(channel), receivers * each);
        cx.stats.slots.add(&SlotCall { slot, nanos: 0, request: 0, reply });
    }
    cx.reply.integer(receivers as i64);
    Ok(())
}

fn channels(cx: &mut Cx<'_>, args: Args<'_>, space: Space) -> Done {
    if args.len() > 3 {
        let name = String::from_utf8_lossy(args.at(1));
        return Err(Fail::text(format!(
            "ERR unknown subcommand or wrong number of arguments for '{name}'. Try PUBSUB HELP."
        )));
    }
    let pattern = args.get(2).map(|pattern| Glob::new(pattern, false));
    let fits = |name: &[u8]| pattern.as_ref().is_none_or(|pattern| pattern.matches(name));
    let mut names = cx.engine.push.pubsub.of(space).names(fits);
    if space == Space::ShardChannels {
        let has_only_relayed = |name: &[u8]| {
            cx.engine.push.pubsub.receivers(name, true) == 0
                && cx.engine.shard_subscribers(name) > 0
        };
        let relayed = cx.engine.push.relay.shard_channels().into_iter();
        names.extend(relayed.filter(|it| fits(it) && has_only_relayed(it)).map(|it| it[..].into()));
    }
    cx.reply.array(names.len());
    names.iter().for_each(|name| cx.reply.bulk(name));
    Ok(())
}

fn numsub(cx: &mut Cx<'_>, args: Args<'_>, space: Space) -> Done {
    let channels = cx.engine.push.pubsub.of(space);
    cx.reply.array((args.len() - 2) * 2);
    for name in args.from(2) {
        cx.reply.bulk(name);
        cx.reply.integer(match space {
            Space::ShardChannels => cx.engine.shard_subscribers(name),
            Space::Channels | Space::Patterns => channels.subscribers(name),
        } as i64);
    }
    Ok(())
}

fn numpat(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.reply.integer(cx.engine.push.pubsub.patterns.len() as i64);
    Ok(())
}
