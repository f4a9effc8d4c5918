//! The client's identity and protocol: AUTH, HELLO, RESET.

use super::{ALWAYS, set_protocol};
use crate::server;
use std::sync::atomic::Ordering::Relaxed;
use tessera_acl::DEFAULT;
use tessera_engine::client::acl::{LATEST_REFUSAL, access, wrong_password};
use tessera_engine::push::tracking;
use tessera_engine::{Blocked, CommandEntry, Cx, Db, Key, Mode, ReplyMode, Served};
use tessera_resp::{Protocol, Reply};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags, Group, Role};

const BEFORE_AUTH: Flags = ALWAYS.union(Flags::NO_AUTH).union(Flags::ALLOW_BUSY);

pub(super) const AUTH: CommandEntry =
    CommandEntry::new("auth", -2, auth).flags(BEFORE_AUTH).hides_if(|_, at| at > 0).doc(
        Group::Connection,
        "1.0.0",
        "O(N) for N passwords",
        "Authenticates the connection.",
        "[username] password",
    );
pub(super) const HELLO: CommandEntry =
    CommandEntry::new("hello", -1, hello).flags(BEFORE_AUTH).hides_if(is_login).doc(
        Group::Connection,
        "6.0.0",
        "O(1)",
        "Selects the protocol version, optionally authenticating and naming the client.",
        "[protover] [AUTH <username password>] [SETNAME clientname]",
    );
pub(super) const RESET: CommandEntry = CommandEntry::new("reset", 1, reset)
    .role(Role::AtOnce)
    .flags(BEFORE_AUTH.union(Flags::IN_PUBSUB))
    .doc(Group::Connection, "6.2.0", "O(1)", "Restores the connection's initial state.", "");

/// Whether an argument of HELLO is a name or password.
fn is_login(args: Args<'_>, at: usize) -> bool {
    at > 2 && args.is(at - 1, "auth") || at > 3 && args.is(at - 2, "auth")
}

/// Begins to act for this user. `command` is the word by which it was asked for.
///
/// # Errors
/// The name or password is wrong.
fn authenticate(cx: &mut Cx<'_>, command: &[u8], user: &[u8], password: &[u8]) -> Done {
    let outcome = match !cx.may_block && cx.now < cx.session.barred_until {
        true => Err(wrong_password()),
        false => cx.engine.acl.authenticate(cx.session, user, password),
    };
    outcome.inspect_err(|_| {
        access::note_failed_login(cx.engine, cx.session, cx.stats, (command, user), cx.now);
    })
}

/// An error that is answered a moment later, so that nobody can try passwords as fast as the
/// server can refuse them.
struct Refusal(Fail);

impl Blocked for Refusal {
    fn serve(&mut self, _: &mut Db<'_, '_>, _: &mut Cx<'_>, _: Key<'_>) -> Result<Served, Fail> {
        Ok(Served::No)
    }

    fn timed_out(&self, reply: &mut Reply) {
        reply.error(self.0.to_string());
    }
}

/// Replies to a wrong name or password: the sooner after others, the later.
fn refuse(cx: &mut Cx<'_>, fail: Fail) -> Done {
    let delay = cx.engine.acl.delay_of_refusal(cx.now);
    // A transaction cannot wait. So its client may not try again while it would have waited.
    if !cx.may_block && delay == LATEST_REFUSAL && cx.now >= cx.session.barred_until {
        cx.session.barred_until = cx.now.plus(delay);
    }
    if delay == 0 || !cx.may_block {
        return Err(fail);
    }
    cx.engine.stats.note_error(cx.stats, fail.to_string().as_bytes());
    cx.block(&[], Some(cx.now.plus(delay)), Refusal(fail));
    Ok(())
}

fn auth(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (user, password) = match args.len() {
        2 if cx.engine.acl.has_no_password() => {
            return Err(Fail::text(
                "ERR AUTH <password> called without any password configured for the default user. \
                 Are you sure your configuration is correct?",
            ));
        }
        2 => (DEFAULT, args.at(1)),
        3 => (args.at(1), args.at(2)),
        _ => return Err(Fail::Syntax),
    };
    match authenticate(cx, args.at(0), user, password) {
        Ok(()) => cx.reply.ok(),
        Err(fail) => return refuse(cx, fail),
    }
    Ok(())
}

/// The requests of HELLO.
#[derive(Default)]
struct Hello<'a> {
    protocol: Option<Protocol>,
    login: Option<(&'a [u8], &'a [u8])>,
    name: Option<&'a [u8]>,
}

impl<'a> Hello<'a> {
    fn parse(args: Args<'a>) -> Result<Hello<'a>, Fail> {
        let mut hello = Hello::default();
        let Some(version) = args.get(1) else { return Ok(hello) };
        let version = integer(version)
            .map_err(|_| Fail::text("ERR Protocol version is not an integer or out of range"))?;
        hello.protocol = Some(match version {
            2 => Protocol::Resp2,
            3 => Protocol::Resp3,
            _ => return Err(Fail::text("NOPROTO unsupported protocol version")),
        });
        let mut at = 2;
        while at < args.len() {
            if args.is(at, "auth") && args.len() > at + 2 {
                hello.login = Some((args.at(at + 1), args.at(at + 2)));
                at += 3;
            } else if args.is(at, "setname") && args.len() > at + 1 {
                let name = args.at(at + 1);
                super::client::check_name(name)?;
                hello.name = Some(name);
                at += 2;
            } else {
                let option = String::from_utf8_lossy(args.at(at));
                return Err(Fail::text(format!("ERR Syntax error in HELLO option '{option}'")));
            }
        }
        Ok(hello)
    }
}

fn hello(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let hello = Hello::parse(args)?;
    if let Some((user, password)) = hello.login
        && let Err(fail) = authenticate(cx, args.at(0), user, password)
    {
        return refuse(cx, fail);
    }
    if !cx.session.authenticated && !cx.engine.acl.admits_everybody() {
        return Err(Fail::text(
            "NOAUTH HELLO must be called with the client already authenticated, otherwise the HELLO <proto> AUTH <user> \
             <pass> option can be used to authenticate the client and select the RESP protocol version at the same time",
        ));
    }
    if let Some(name) = hello.name {
        cx.session.info.names.lock().name = name.to_vec();
    }
    if let Some(protocol) = hello.protocol {
        set_protocol(cx, protocol);
    }
    introduce(cx);
    Ok(())
}

/// Replies with what clients want to know of the server. The name is the one they know.
fn introduce(cx: &mut Cx<'_>) {
    let proto = if cx.reply.protocol == Protocol::Resp3 { 3 } else { 2 };
    let is_proxied = cx.session.is_proxied();
    let replica = cx.engine.mode().intersects(Mode::REPLICA) && !is_proxied;
    let reply = &mut *cx.reply;
    let zone = &cx.config.general.availability_zone;
    let has_role = cx.config.sentinel.is_none();
    reply.map(6 + usize::from(has_role) + usize::from(!zone.is_empty()));
    reply.bulk(b"server");
    reply.bulk(b"redis");
    reply.bulk(b"version");
    reply.bulk(tessera_table::COMPATIBLE_VERSION.as_bytes());
    reply.bulk(b"proto");
    reply.integer(proto);
    reply.bulk(b"id");
    reply.integer(cx.session.info.id as i64);
    reply.bulk(b"mode");
    reply.bulk(if is_proxied { "standalone" } else { server::mode_name(cx.config) }.as_bytes());
    if has_role {
        reply.bulk(b"role");
        reply.bulk(if replica { b"replica" } else { b"master" });
    }
    reply.bulk(b"modules");
    reply.array(0);
    if !zone.is_empty() {
        reply.bulk(b"availability_zone");
        reply.bulk(zone.as_bytes());
    }
}

fn reset(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    cx.session.set_transaction(None);
    cx.engine.unwatch_all(db.global(), cx.session);
    // Messages published earlier must not be mistaken for replies to later commands.
    cx.engine.push.pubsub.unsubscribe_all(cx.session);
    tracking::untrack(cx.engine, cx.session);
    cx.engine.end_monitoring(cx.session);
    cx.engine.catch_up(cx.session, cx.reply);
    set_protocol(cx, Protocol::Resp2);
    cx.engine.acl.be_nobody(cx.session);
    let session = &mut *cx.session;
    session.db = 0;
    session.readonly = false;
    session.asking = false;
    session.reply_mode = ReplyMode::On;
    session.no_touch = false;
    session.is_import_source = false;
    session.fieldsets = Default::default();
    session.note_fieldsets();
    session.info.options.db.store(0, Relaxed);
    session.info.names.lock().name.clear();
    let info = &session.info;
    for flag in [
        &info.options.readonly,
        &info.options.no_touch,
        &info.options.no_evict,
        &info.options.import_source,
    ] {
        flag.store(false, Relaxed);
    }
    cx.reply.simple("RESET");
    Ok(())
}
