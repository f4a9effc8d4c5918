//! MONITOR: clients that are sent each command as it runs.
//!
//! One bit of the mode ([`Mode::MONITORED`]) says whether there are any. A command is reported
//! under its slots' locks and one mutex, so every monitor sees commands in the same order, and
//! those on one key in the order in which they ran. The lines go to the monitors' threads as
//! messages of publishers do. A monitor that does not read is ended by its output limit; nobody
//! waits for it.
//!
//! A monitor on a proxy port listens at every node over a link, its own node included.

use super::cluster_wide::is_of_application;
use crate::notify::outbox::{self, Audience, Held};
use crate::push::pubsub::{Kind, Subscribers};
use crate::{Db, Engine, Mode, Outcome, Session};
use parking_lot::Mutex;
use std::io::Write;
use std::sync::atomic::Ordering::Relaxed;
use tessera_config::quote;
use tessera_peer::intents::Address;
use tessera_peer::wire::{Interest, Note};
use tessera_slot::Millis;
use tessera_table::{Args, Command, Flags};

/// The clients in MONITOR.
#[derive(Default)]
pub(crate) struct Monitors(Mutex<Listeners>);

#[derive(Default)]
struct Listeners {
    clients: Subscribers,
    /// The monitors on proxy ports.
    relayed: Vec<Address>,
    /// Room for a line.
    line: Vec<u8>,
}

/// A larger buffer is given back.
const KEEP_LINE: usize = 64 << 10;

/// The caller of a command.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Origin {
    Client,
    Script,
}

impl Engine {
    /// The client is sent all commands from now on.
    pub fn begin_monitoring(&self, session: &mut Session) {
        if session.info.options.monitors.swap(true, Relaxed) {
            return;
        }
        if session.is_proxied() {
            let user = session.info.names.lock().user.clone();
            return session.note_interest(|| Interest::Monitor(user.into()));
        }
        let mut listeners = self.observed.monitors.0.lock();
        match session.info.via {
            Some(address) => listeners.relayed.push(address),
            None => {
                listeners.clients.add(session.info.thread(), session.info.subscriber());
            }
        }
        self.set_mode(Mode::MONITORED, true);
    }

    /// The client is sent no more commands.
    pub fn end_monitoring(&self, session: &mut Session) {
        if !session.info.options.monitors.swap(false, Relaxed) {
            return;
        }
        if session.is_proxied() {
            return session.note_interest(|| Interest::Unmonitor);
        }
        let mut listeners = self.observed.monitors.0.lock();
        match session.info.via {
            Some(address) => listeners.relayed.retain(|&other| other != address),
            None => {
                listeners.clients.remove(session.info.thread(), session.info.id);
            }
        }
        let is_monitored = !listeners.clients.is_empty() || !listeners.relayed.is_empty();
        self.set_mode(Mode::MONITORED, is_monitored);
    }

    /// Notifies the log and the monitors on proxy ports of a command that the coordinator runs.
    #[inline]
    pub(crate) fn observe_forwarded(
        &self,
        session: &Session,
        command: &Command,
        args: Args<'_>,
        now: Millis,
    ) {
        self.log_forwarded_flush(session, command);
        if self.mode().intersects(Mode::MONITORED) && !command.flags.intersects(Flags::ADMIN) {
            let write =
                |line: &mut Vec<u8>| write_call(line, session, command, args, Origin::Client);
            self.send_to_monitors(now, Audience { node: false, cluster: true }, write);
        }
    }

    /// Notifies monitors of a script before it runs, so that it stands before the commands that it
    /// calls. One that has to wait, and runs again, is told once.
    #[cold]
    pub(crate) fn monitor_script(&self, session: &mut Session, args: Args<'_>, now: Millis) {
        if !std::mem::replace(&mut session.is_shown_to_monitors, true)
            && let Some(index) = session.info.activity.last_command.load(Relaxed).checked_sub(1)
        {
            let command = tessera_table::index::entry(index as u32);
            self.show_to_monitors(session, command, args, (Origin::Client, now));
        }
    }

    /// Notifies monitors of a command that has run, or has begun to wait.
    #[cold]
    pub(crate) fn monitor_call(
        &self,
        db: &Db<'_, '_>,
        session: &mut Session,
        command: &Command,
        args: Args<'_>,
        (outcome, now): (Outcome, Millis),
    ) {
        let is_shown =
            command.role.is_script() && std::mem::take(&mut session.is_shown_to_monitors);
        if !is_shown && !matches!(outcome, Outcome::Wait(park) if park.runs_again()) {
            let origin = if db.is_in_script() { Origin::Script } else { Origin::Client };
            self.show_to_monitors(session, command, args, (origin, now));
        }
    }

    /// Notifies monitors of a command. Administrators' commands are not shown.
    #[cold]
    pub(crate) fn show_to_monitors(
        &self,
        session: &Session,
        command: &Command,
        args: Args<'_>,
        (origin, now): (Origin, Millis),
    ) {
        if command.flags.intersects(Flags::ADMIN) || self.mode().intersects(Mode::LOADING) {
            return;
        }
        let write = |line: &mut Vec<u8>| write_call(line, session, command, args, origin);
        let is_original = origin == Origin::Script || is_of_application(&session.info, args);
        let audience = Audience { node: true, cluster: is_original && !session.follows() };
        let is_held = outbox::hold(|| {
            let mut call = Vec::new();
            write(&mut call);
            Held::Monitored { call, now, audience }
        });
        if !is_held {
            self.send_to_monitors(now, audience, write);
        }
    }

    /// Sends the status reply `+<seconds>.<microseconds>`, which `write` completes.
    pub(crate) fn send_to_monitors(
        &self,
        now: Millis,
        audience: Audience,
        write: impl FnOnce(&mut Vec<u8>),
    ) {
        let mut wake = Vec::new();
        let mut listeners = self.observed.monitors.0.lock();
        let Listeners { clients, relayed, line } = &mut *listeners;
        // Under the mutex: times only grow.
        let micros = self.host().unix_us().max(now.0 * 1000);
        line.clear();
        let _ = write!(line, "+{}.{:06}", micros / 1_000_000, micros % 1_000_000);
        write(line);
        for (thread, clients) in clients.iter() {
            if audience.node
                && self.push.pubsub.queue(thread).push_raw(Kind::Monitored, clients, line)
            {
                wake.push(thread);
            }
        }
        if audience.cluster {
            for &address in &*relayed {
                self.send_note(address, Note::Monitored(line.clone().into()));
            }
        }
        if line.capacity() > KEEP_LINE {
            *line = Vec::new();
        }
        drop(listeners);
        wake.into_iter().for_each(|thread| self.host().wake(thread));
    }
}

/// The rest of a line behind its time: ` [<database> <client>] "<argument>" …`.
fn write_call(
    line: &mut Vec<u8>,
    session: &Session,
    command: &Command,
    args: Args<'_>,
    origin: Origin,
) {
    let (info, db) = (&session.info, session.db);
    let client = match origin {
        Origin::Script => "lua".to_owned(),
        Origin::Client if info.socket.unix => {
            format!("unix:{}", info.socket.addr.strip_suffix(":0").unwrap_or(&info.socket.addr))
        }
        Origin::Client => info.socket.addr.clone(),
    };
    line.extend_from_slice(format!(" [{db} {client}]").as_bytes());
    for (at, arg) in args.from(0).enumerate() {
        let shown = if command.hides(args, at) { super::REDACTED } else { arg };
        line.push(b' ');
        line.extend_from_slice(&quote(shown));
    }
    line.extend_from_slice(b"\r\n");
}
