//! CLIENT TRACKING, CACHING, GETREDIR, TRACKINGINFO: client-side caching.

use std::collections::BTreeSet;
use std::ops::Bound::{Included, Unbounded};
use std::sync::atomic::Ordering::Relaxed;
use tessera_engine::push::tracking::{self, Choice, TrackingMode};
use tessera_engine::{Cx, Db};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail};

const SWITCHED_BCAST: &str = "ERR You can't switch BCAST mode on/off before disabling tracking for this client, \
                              and then re-enabling it with a different mode.";
const SWITCHED_CHOICE: &str = "ERR You can't switch OPTIN/OPTOUT mode before disabling tracking for this client, \
                               and then re-enabling it with a different mode.";

/// The options of CLIENT TRACKING.
#[derive(Default)]
struct Options<'a> {
    redirect: u64,
    bcast: bool,
    optin: bool,
    optout: bool,
    noloop: bool,
    prefixes: Vec<&'a [u8]>,
}

impl<'a> Options<'a> {
    fn parse(cx: &Cx<'_>, args: Args<'a>) -> Result<Options<'a>, Fail> {
        let mut options = Options::default();
        let mut at = 3;
        while at < args.len() {
            let value = args.get(at + 1);
            match value {
                Some(id) if args.is(at, "redirect") => {
                    if options.redirect != 0 {
                        let text = "ERR A client can only redirect to a single other client";
                        return Err(Fail::text(text));
                    }
                    let client = u64::try_from(integer(id)?).ok();
                    let client = client.and_then(|id| cx.engine.clients.get(id)).ok_or(
                        Fail::text("ERR The client ID you want redirect to does not exist"),
                    )?;
                    if !client.pin() {
                        return Err(Fail::Locked(tessera_store::Busy::GLOBAL));
                    }
                    options.redirect = client.id;
                    at += 1;
                }
                Some(prefix) if args.is(at, "prefix") => {
                    options.prefixes.push(prefix);
                    at += 1;
                }
                _ if args.is(at, "bcast") => options.bcast = true,
                _ if args.is(at, "optin") => options.optin = true,
                _ if args.is(at, "optout") => options.optout = true,
                _ if args.is(at, "noloop") => options.noloop = true,
                _ => return Err(Fail::Syntax),
            }
            at += 1;
        }
        Ok(options)
    }

    /// Fails if the options do not go together, or not with what the client has chosen before.
    fn check(&self, old: Option<&TrackingMode>) -> Done {
        let text = |text: &'static str| Err(Fail::text(text));
        if !self.bcast && !self.prefixes.is_empty() {
            return text("ERR PREFIX option requires BCAST mode to be enabled");
        }
        if old.is_some_and(|old| old.prefixes.is_some() != self.bcast) {
            return text(SWITCHED_BCAST);
        }
        if self.bcast && (self.optin || self.optout) {
            return text("ERR OPTIN and OPTOUT are not compatible with BCAST");
        }
        if self.optin && self.optout {
            return text("ERR You can't specify both OPTIN mode and OPTOUT mode");
        }
        let switches = |old: &TrackingMode| {
            self.optin && old.choice == Choice::OptOut || self.optout && old.choice == Choice::OptIn
        };
        if old.is_some_and(switches) {
            return text(SWITCHED_CHOICE);
        }
        self.check_prefixes(old.and_then(|old| old.prefixes.as_ref()))
    }

    /// A key must have one of the client's prefixes at the most.
    fn check_prefixes(&self, old: Option<&BTreeSet<Box<[u8]>>>) -> Done {
        let shown = |text: &[u8]| String::from_utf8_lossy(text).into_owned();
        let refuse = |prefix: &[u8], which: &str, other: &[u8]| {
            Err(Fail::text(format!(
                "ERR Prefix '{}' overlaps with {which} prefix '{}'. Prefixes for a single client must not overlap.",
                shown(prefix),
                shown(other)
            )))
        };
        let mut earlier = BTreeSet::new();
        for &prefix in &self.prefixes {
            if let Some(other) = old.and_then(|old| overlapping(old, prefix)) {
                return refuse(prefix, "an existing", other);
            }
            if let Some(other) = overlapping(&earlier, prefix) {
                return refuse(other, "another provided", prefix);
            }
            earlier.insert(prefix.into());
        }
        Ok(())
    }

    fn mode(&self) -> TrackingMode {
        let prefixes = self.bcast.then(|| match &self.prefixes[..] {
            [] => BTreeSet::from([Box::default()]),
            prefixes => prefixes.iter().map(|&prefix| prefix.into()).collect(),
        });
        let choice = match (self.optin, self.optout) {
            (true, _) => Choice::OptIn,
            (_, true) => Choice::OptOut,
            _ => Choice::All,
        };
        let (redirect, noloop) = (self.redirect, self.noloop);
        TrackingMode { redirect, choice, noloop, prefixes, caching: false }
    }
}

/// One of `prefixes` that begins with `prefix`, or that `prefix` begins with. They do not overlap
/// each other, so only its two neighbors can.
fn overlapping<'p>(prefixes: &'p BTreeSet<Box<[u8]>>, prefix: &[u8]) -> Option<&'p [u8]> {
    let below = prefixes.range::<[u8], _>((Unbounded, Included(prefix))).next_back();
    let above = prefixes.range::<[u8], _>((Included(prefix), Unbounded)).next();
    let below = below.filter(|below| prefix.starts_with(below));
    below.or(above.filter(|above| above.starts_with(prefix))).map(|other| &**other)
}

pub(super) fn tracking(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let options = Options::parse(cx, args)?;
    if args.is(2, "on") {
        options.check(cx.session.tracking.as_deref())?;
        tracking::track(cx.engine, cx.session, options.mode());
        if options.bcast {
            db.hear_all_changes();
        }
    } else if args.is(2, "off") {
        tracking::untrack(cx.engine, cx.session);
    } else {
        return Err(Fail::Syntax);
    }
    cx.reply.ok();
    Ok(())
}

pub(super) fn caching(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let text = |text: &'static str| Err(Fail::text(text));
    let Some(mode) = &mut cx.session.tracking else {
        return text(
            "ERR CLIENT CACHING can be called only when the client is in tracking mode with OPTIN or OPTOUT mode enabled",
        );
    };
    let (wanted, refusal) = if args.is(2, "yes") {
        (
            Choice::OptIn,
            "ERR CLIENT CACHING YES is only valid when tracking is enabled in OPTIN mode.",
        )
    } else if args.is(2, "no") {
        (
            Choice::OptOut,
            "ERR CLIENT CACHING NO is only valid when tracking is enabled in OPTOUT mode.",
        )
    } else {
        return Err(Fail::Syntax);
    };
    if mode.choice != wanted {
        return text(refusal);
    }
    mode.caching = true;
    cx.reply.ok();
    Ok(())
}

/// The client to which messages go, as clients see it.
fn redirection(cx: &Cx<'_>) -> i64 {
    cx.session.tracking.as_ref().map_or(-1, |mode| mode.redirect as i64)
}

pub(super) fn getredir(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let redirection = redirection(cx);
    cx.reply.integer(redirection);
    Ok(())
}

pub(super) fn trackinginfo(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let mode = cx.session.tracking.as_deref();
    let flags = match mode {
        None => vec!["off"],
        Some(mode) => {
            let shown = [
                (true, "on"),
                (mode.prefixes.is_some(), "bcast"),
                (mode.choice == Choice::OptIn, "optin"),
                (mode.choice == Choice::OptIn && mode.caching, "caching-yes"),
                (mode.choice == Choice::OptOut, "optout"),
                (mode.choice == Choice::OptOut && mode.caching, "caching-no"),
                (mode.noloop, "noloop"),
                (cx.session.info.tracking.has_broken_redirect(), "broken_redirect"),
            ];
            shown.into_iter().filter(|(set, _)| *set).map(|(_, word)| word).collect()
        }
    };
    let redirection = redirection(cx);
    cx.reply.map(3);
    cx.reply.bulk(b"flags");
    cx.reply.set(flags.len());
    flags.iter().for_each(|flag| cx.reply.bulk(flag.as_bytes()));
    cx.reply.bulk(b"redirect");
    cx.reply.integer(redirection);
    cx.reply.bulk(b"prefixes");
    let prefixes = mode.and_then(|mode| mode.prefixes.as_ref());
    cx.reply.array(prefixes.map_or(0, BTreeSet::len));
    prefixes.into_iter().flatten().for_each(|prefix| cx.reply.bulk(prefix));
    Ok(())
}

pub(super) fn capa(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    // Capabilities that this server does not know are none of its business.
    cx.session.takes_redirects |= (2..args.len()).any(|at| args.is(at, "redirect"));
    cx.session.info.options.takes_redirects.store(cx.session.takes_redirects, Relaxed);
    cx.reply.ok();
    Ok(())
}
