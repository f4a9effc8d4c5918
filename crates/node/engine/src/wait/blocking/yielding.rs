//! Commands that wait until the blocked clients of a proxy port have been served.
//!
//! One server serves a blocked client before the next command. A signaled one takes its element a
//! round trip later (`signal.rs`), so a command that could take or destroy that element yields to
//! it, on any port. It yields only to the clients that were blocked at its first try, or it could
//! starve at a busy key.
//!
//! Commands that only add do not yield, or a producer would need a round trip for each element.

use super::signal::PROMISE;
use super::{Blocking, ReadyKey};
use crate::{Engine, Session};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use tessera_peer::keys_of;
use tessera_peer::wire::Lock;
use tessera_slot::Millis;
use tessera_store::WaiterId;
use tessera_table::{Args, Command, Flags, Group};

/// An XADD that keeps so many entries leaves a new one for longer than a round trip.
const SAFE_LENGTH: i64 = 1000;

/// The commands that have yielded, by connection, and by client if that is a link.
pub(super) type Yielding = BTreeMap<(u64, Option<u64>), Try>;

/// The last try of a command that has yielded.
pub(super) struct Try {
    /// The id of the first waiter that came after the command.
    horizon: WaiterId,
    at: Millis,
    /// The commands that its client had run, since the next try may take a path that ignores this.
    /// It is 0 on a link, which has no such path.
    commands: u64,
}

/// The keys whose waiters a command must not overtake, each with its database.
struct AtRisk<'a> {
    keys: BTreeSet<(usize, &'a [u8])>,
    /// All others too.
    is_wide: bool,
}

/// Whether a command could see, take or destroy an element that a blocked client is about to get.
fn disturbs(command: &Command, args: Args<'_>, is_waiter: bool) -> bool {
    let number = |at: usize| str::from_utf8(args.get(at)?).ok()?.parse::<i64>().ok();
    match command.name {
        "lpush" | "rpush" | "lpushx" | "rpushx" | "linsert" | "zadd" | "zincrby" => false,
        "xack" | "xclaim" | "xautoclaim" | "persist" => false,
        // The waiters of a stream do not take each other's entries.
        "xreadgroup" => !is_waiter,
        "expire" => number(2).is_none_or(|seconds| seconds < 1),
        "pexpire" => number(2).is_none_or(|millis| millis < 1000),
        // Approximate trimming keeps at least the last node.
        "xadd" => (2..args.len().saturating_sub(2).min(6)).any(|at| {
            let limit = number(at + 1 + usize::from(args.is(at + 1, "=")));
            args.is(at, "maxlen") && limit.is_some_and(|limit| limit < SAFE_LENGTH)
                || args.is(at, "minid") && !args.is(at + 1, "~")
        }),
        _ => {
            matches!(command.group, Group::List | Group::SortedSet)
                || command.flags.contains(Flags::WRITE)
        }
    }
}

impl Blocking {
    fn edit_yielding<T>(&self, edit: impl FnOnce(&mut Yielding) -> T) -> T {
        let mut yielding = self.yielding.lock();
        let result = edit(&mut yielding);
        self.has_yielding.store(!yielding.is_empty(), Relaxed);
        result
    }
}

impl Engine {
    /// Whether commands that run together must wait for a blocked client. Each has its database.
    #[cold]
    pub(crate) fn yields_to_waiters<'a>(
        &self,
        session: &Session,
        calls: impl Iterator<Item = (&'a Command, Args<'a>, usize)>,
        now: Millis,
    ) -> bool {
        let at_risk = |is_waiter: bool| {
            let (mut keys, mut is_wide) = (BTreeSet::new(), false);
            for (command, args, db) in calls {
                if command.role.is_script() || disturbs(command, args, is_waiter) {
                    is_wide |= command.flags.contains(Flags::WRITE) && command.uses_all_keys(args);
                    keys.extend(keys_of(command, args, db).into_iter().map(|it| (it.0, it.1)));
                }
            }
            AtRisk { keys, is_wide }
        };
        self.yields(session, at_risk, now)
    }

    /// The same for the intent of a transaction of several shards, whose commands are not known.
    pub(crate) fn intent_yields_to_waiters(
        &self,
        session: &Session,
        lock: &Lock,
        now: Millis,
    ) -> bool {
        let at_risk = |is_waiter: bool| {
            // Waiters that yielded to each other on different shards could wait in a circle.
            let keys = lock.keys.iter().filter(|_| !is_waiter);
            AtRisk {
                keys: keys.map(|it| (it.db as usize, &it.key[..])).collect(),
                is_wide: lock.is_wide,
            }
        };
        lock.is_exclusive && !lock.extends && self.yields(session, at_risk, now)
    }

    /// `at_risk` is told whether the command's client is blocked.
    fn yields<'a>(
        &self,
        session: &Session,
        at_risk: impl FnOnce(bool) -> AtRisk<'a>,
        now: Millis,
    ) -> bool {
        let blocking = &self.waits.blocking;
        if !blocking.may_have_to_yield() || session.follows() {
            return false;
        }
        let own = session.signalled().map(|waiter| waiter.id);
        let address = session.address();
        let client = (address.connection.0, address.client);
        let commands = address.client.map_or(session.info.activity.commands.load(Relaxed), |_| 0);
        let is_recent = |it: &Try| now.0.abs_diff(it.at.0) <= PROMISE;
        let earlier_try = blocking.edit_yielding(|all| all.remove(&client));
        let earlier_try = earlier_try.filter(|it| is_recent(it) && it.commands == commands);
        if earlier_try.is_none() {
            blocking.edit_yielding(|all| all.retain(|_, it| is_recent(it)));
        }
        let AtRisk { keys, is_wide } = at_risk(own.is_some());
        let next = || blocking.next.load(Relaxed) << 1;
        let horizon = own.or(earlier_try.map(|it| it.horizon)).unwrap_or_else(next);
        let is_used = |key: &ReadyKey| is_wide || keys.contains(&(key.db, &*key.bytes));
        if !is_wide && keys.is_empty() || !self.is_promised(is_used, Some(horizon), now) {
            return false;
        }
        blocking.edit_yielding(|all| all.insert(client, Try { horizon, at: now, commands }));
        true
    }
}
