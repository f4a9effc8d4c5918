//! CLUSTERSCAN: a walk through all keys of a cluster, whichever nodes have them.
//!
//! A cursor is `mark-{tag}-position`. The tag is in the slot where the walk goes on, so clients
//! find the node by it as by a key's. The position is good where the slot's keys stand in the same
//! order, which the mark says; elsewhere the slot is walked through anew. A mark of 0 stands at the
//! beginning of a slot, and the cursor 0 at the beginning and at the end of the walk.
//!
//! A step goes through the slots that this node serves in a row. A slot that moves key by key is
//! walked through at its source, and then at its target, to which the source redirects with ASK.
//! Keys move only that way, so none is missed. A prefix of the mark names the [`Leg`].

use super::READ;
use super::scan::{Filter, Found, walk};
use crate::cluster::check_enabled;
use std::sync::Arc;
use tessera_cluster::RoutingView;
use tessera_engine::{CommandEntry, Cx, Db, Session};
use tessera_slot::{NodeId, Slot};
use tessera_store::ScanCursor;
use tessera_table::{Args, Categories, Done, Fail, Flags, Group, KeyPlace, KeyUse, Keys, Rights};
use tessera_types::element_scan::{Options, Scanned};

pub(super) const CLUSTERSCAN: CommandEntry = CommandEntry::new("clusterscan", -2, cluster_scan)
    // The slot is chosen here: a step locks others too.
    .finds_keys(Keys::Search {
        find: |_| Ok(Vec::new()),
        specs: &[(KeyPlace::At(1), KeyUse::NOT_KEY)],
    })
    .flags(READ.union(Flags::WALKS))
    .rights(Rights::Names)
    .categories(Categories::KEYSPACE)
    .tips(&["nondeterministic_output", "request_policy:special", "response_policy:special"])
    .doc(
        Group::Cluster,
        "9.1.0",
        "O(1) per call, O(N) to scan N keys",
        "Scans the cluster's keys with a cursor.",
        "cursor [MATCH pattern] [COUNT count] [TYPE type] [SLOT slot]",
    );

/// The part of a slot's keys that a walk is in.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Leg {
    /// All of them, since the slot is not open.
    Whole,
    /// `s:`, those that its source still has.
    Source,
    /// `<name>:`, those that have left the source of this name.
    Target(NodeId),
}

impl Leg {
    fn cursor(self, mark: u32, slot: Slot, position: u64) -> String {
        let prefix = match self {
            Leg::Whole => String::new(),
            Leg::Source => "s:".to_owned(),
            Leg::Target(source) => format!("{source}:"),
        };
        format!("{prefix}{mark}-{{{}}}-{position}", slot.tag())
    }
}

/// The place where a walk goes on.
#[derive(Clone, Copy)]
struct Place<'a> {
    leg: Leg,
    mark: &'a str,
    slot: Slot,
    position: u64,
}

impl Place<'_> {
    /// Reads a cursor; `None`: it is 0.
    fn parse(cursor: &[u8]) -> Result<Option<Place<'_>>, Fail> {
        if cursor == b"0" {
            return Ok(None);
        }
        let parse = || {
            let (mark, rest) = std::str::from_utf8(cursor).ok()?.split_once('-')?;
            let (_, position) = rest.split_once('-')?;
            let position = position.parse().ok()?;
            let (leg, mark) = match mark.split_once(':') {
                None => (Leg::Whole, mark),
                Some(("s", mark)) => (Leg::Source, mark),
                Some((source, mark)) => (Leg::Target(source.parse().ok()?), mark),
            };
            Some(Place { leg, mark, slot: Slot::of_key(cursor), position })
        };
        parse().map(Some).ok_or(Fail::text("ERR Invalid cursor"))
    }
}

fn beginning_of(slot: Slot) -> String {
    Leg::Whole.cursor(0, slot, 0)
}

/// The slot of all keys that match a pattern, if it is one.
fn slot_of_pattern(pattern: &[u8]) -> Option<Slot> {
    let open = pattern.iter().position(|&byte| byte == b'{');
    let close = open.and_then(|open| {
        let len = pattern[open + 1..].iter().position(|&byte| byte == b'}')?;
        (len > 0).then_some(open + 1 + len)
    });
    let deciding = &pattern[..close.unwrap_or(pattern.len())];
    let is_plain = !deciding.iter().any(|byte| b"*?[\\".contains(byte));
    is_plain.then(|| Slot::of_key(pattern))
}

fn cluster_scan(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    check_enabled(cx)?;
    let place = Place::parse(args.at(1))?;
    let options = Options::parse(args, 2, Scanned::KeysOfCluster)?;
    // All options have a value, and the last MATCH counts.
    let pattern = (2..args.len()).step_by(2).rev().find(|&at| args.is(at, "match"));
    let matched = pattern.and_then(|at| slot_of_pattern(args.at(at + 1)));
    if let (Some(place), Some(slot)) = (&place, options.slot)
        && place.slot != slot
    {
        return Err(Fail::text("ERR Cursor slot mismatch with SLOT argument"));
    }
    let only = options.slot.or(matched);
    let place = match (place, matched) {
        (_, Some(matched)) if only != Some(matched) => {
            return send_reply(cx, "0", Found::default());
        }
        (None, _) => {
            let first = beginning_of(only.unwrap_or(Slot::MIN));
            return send_reply(cx, &first, Found::default());
        }
        (Some(place), Some(matched)) if place.slot < matched => {
            return send_reply(cx, &beginning_of(matched), Found::default());
        }
        (Some(place), Some(matched)) if place.slot > matched => {
            return send_reply(cx, "0", Found::default());
        }
        (Some(place), _) => place,
    };
    let filter =
        Filter { pattern: options.pattern, kind: options.kind.map(|kind| (kind, cx.pass(args))) };
    loop {
        let view = cx.engine.host().routing();
        let view = view.ok_or(Fail::text("CLUSTERDOWN The cluster is down"))?;
        let (place, last) = next_step(&view, cx.session, place)?;
        let last = if only.is_some() { place.slot } else { last };
        let (found, next) = step(db, &place, last, options.count, &filter)?;
        // The keys of a slot that has left meanwhile may be gone. Nodes tell before they delete.
        let now = cx.engine.host().routing();
        if now.is_some_and(|now| Arc::ptr_eq(&now, &view)) {
            let source = view.owner(last).filter(|_| place.leg == Leg::Source);
            let next = match (next, source) {
                (Some(next), _) => next,
                (None, Some(source)) => Leg::Target(source.id).cursor(0, last, 0),
                (None, None) if only.is_some() || last == Slot::MAX => "0".to_owned(),
                (None, None) => beginning_of(Slot::from_low_bits(last.number() + 1)),
            };
            return send_reply(cx, &next, found);
        }
    }
}

fn send_reply(cx: &mut Cx<'_>, cursor: &str, found: Found) -> Done {
    cx.reply.array(2);
    cx.reply.bulk(cursor.as_bytes());
    found.send_reply(cx.reply);
    Ok(())
}

/// The place at which a step begins here, and the last slot that it may go through.
///
/// # Errors
/// The redirection, or refusal, if this client may not go on here.
fn next_step<'a>(
    view: &RoutingView,
    session: &Session,
    place: Place<'a>,
) -> Result<(Place<'a>, Slot), Fail> {
    let (first, way) = (place.slot, session.info.socket.way());
    let is_served =
        |slot: Slot| view.is_mine(slot) || session.readonly && view.is_replicated_here(slot);
    let redirect = |to: Option<String>| Fail::text(to.unwrap_or_else(|| "CLUSTERDOWN".to_owned()));
    if let Some(refusal) = view.refusal(first, false) {
        return Err(Fail::text(refusal));
    }
    let is_asked = matches!(place.leg, Leg::Target(_))
        && session.asking
        && view.is_importing(first)
        && view.my_primary().is_none();
    if !is_served(first) && !is_asked {
        return Err(redirect(view.moved(first, way)));
    }
    let is_owner = |id| view.owner(first).is_some_and(|owner| owner.id == id);
    let place = match (place.leg, view.migrating_to(first)) {
        (Leg::Whole | Leg::Source, Some(_)) => Place { leg: Leg::Source, ..place },
        (Leg::Target(source), Some(to)) if is_owner(source) => {
            return Err(redirect(view.ask(first, to, way)));
        }
        // The slot has moved, and is moving again.
        (Leg::Target(_), Some(_)) => Place { leg: Leg::Source, position: 0, ..place },
        // The keys before this position that had left the source were not shown.
        (Leg::Source, None) => Place { leg: Leg::Whole, position: 0, ..place },
        (Leg::Whole | Leg::Target(_), None) => place,
    };
    let is_whole = |&slot: &Slot| {
        place.leg == Leg::Whole && is_served(slot) && view.migrating_to(slot).is_none()
    };
    let row = Slot::all().skip(first.index()).take_while(is_whole);
    Ok((place, row.last().unwrap_or(first)))
}

/// Walks on from a place up to a slot. Gives the next cursor; `None`: the walk has come there.
fn step(
    db: &mut Db<'_, '_>,
    place: &Place<'_>,
    last: Slot,
    count: usize,
    filter: &Filter<'_>,
) -> Result<(Found, Option<String>), Fail> {
    let keyspace = db.keyspace();
    let is_known = place.mark == keyspace.order_mark(place.slot).to_string();
    let position = if is_known { place.position } else { 0 };
    let (mut found, mut due) = (Found::default(), Vec::<Vec<u8>>::new());
    let note = |key: &[u8]| due.push(key.to_vec());
    let cursor = ScanCursor::of(place.slot, position);
    let next = walk(db, cursor, last, count, filter, &mut found, note)?;
    due.iter().for_each(|key| db.remove_due(key));
    let next = (next != ScanCursor::default()).then(|| match next.parts() {
        (slot, 0) => place.leg.cursor(0, slot, 0),
        (slot, position) => place.leg.cursor(keyspace.order_mark(slot), slot, position),
    });
    Ok((found, next))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_pattern_has_a_slot_if_all_its_keys_have_one() {
        for (pattern, tag) in
            [("{Qi}-*", "Qi"), ("a{Qi}*", "Qi"), ("foo", "foo"), ("{a}[*", "a"), ("a{}", "a{}")]
        {
            let slot = slot_of_pattern(pattern.as_bytes());
            assert_eq!(slot, Some(Slot::of_key(tag.as_bytes())), "{pattern}");
        }
        for pattern in ["*", "a?{Qi}*", "{Q*}a", "{}*", "{a*", "a\\{b}", "[{]a}"] {
            assert_eq!(slot_of_pattern(pattern.as_bytes()), None, "{pattern}");
        }
    }

    #[test]
    fn a_cursor_has_three_parts() {
        for wrong in
            ["", "1", "0-", "0-{0}", "0-{x}-", "0-{x}-y", "0-{x}-0-0", "0-{x}--1", "t:0-{x}-0"]
        {
            assert!(Place::parse(wrong.as_bytes()).is_err(), "{wrong}");
        }
        assert!(matches!(Place::parse(b"0"), Ok(None)));
        let Ok(Some(place)) = Place::parse(b"17-{06S}-5") else { panic!("a sound cursor") };
        assert_eq!((place.mark, place.slot, place.position), ("17", Slot::MIN, 5));
    }
}
