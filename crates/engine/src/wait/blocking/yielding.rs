//! Commands that wait until the blocked clients of a proxy port have been served.
//!
//! One server serves a blocked client before the next command. A signalled one takes its element a
//! round trip later (`signal.rs`), so a command that could take or destroy that element yields to
//! it, on any port. It yields only to the clients that were blocked at its first try, or it could
//! starve at a busy key.
//!
//! Commands that only add do not yield, or a producer would need a round trip for each element.

use super::ReadyKey;
use super::signal::PROMISE;
use crate::peer::keys_of;
use crate::peer::wire::Lock;
use crate::table::command::{Command, Flags, Group};
use crate::{Args, Engine, Session};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering::Relaxed;
use tessera_slot::Millis;
use tessera_store::WaiterId;

/// An XADD that keeps so many entries leaves a new one for longer than a round trip.
const SAFE_LENGTH: i64 = 1000;

/// By connection, and by client if that is a link: the id of the first waiter that came after the
/// command, and the time of its last try.
pub(super) type Yielding = BTreeMap<(u64, Option<u64>), (WaiterId, Millis)>;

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

/// Job queues add with scripts, so a script that follows another one counts as adding.
fn follows_script(session: &Session) -> bool {
    let last = session.info.activity.last_command.load(Relaxed).checked_sub(1);
    last.is_some_and(|last| crate::commands::entry(last as u32).role.is_script())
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
        let at_risk = |is_retry: bool, is_waiter: bool| {
            let (mut keys, mut is_wide) = (BTreeSet::new(), false);
            for (command, args, db) in calls {
                let yields = match command.role.is_script() {
                    true => is_retry || !follows_script(session),
                    false => disturbs(command, args, is_waiter),
                };
                if yields {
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
        let at_risk = |_, is_waiter: bool| {
            // Waiters that yielded to each other on different shards could wait in a circle.
            let keys = lock.keys.iter().filter(|_| !is_waiter);
            AtRisk {
                keys: keys.map(|it| (it.db as usize, &it.key[..])).collect(),
                is_wide: lock.is_wide,
            }
        };
        lock.is_exclusive && !lock.extends && self.yields(session, at_risk, now)
    }

    /// `at_risk` is told whether the command has yielded before, and whether its client is blocked.
    fn yields<'a>(
        &self,
        session: &Session,
        at_risk: impl FnOnce(bool, bool) -> AtRisk<'a>,
        now: Millis,
    ) -> bool {
        let blocking = &self.waits.blocking;
        if !blocking.may_have_promises() || session.follows() {
            return false;
        }
        let own = session.signalled().map(|waiter| waiter.id);
        let address = session.address();
        let client = (address.connection.0, address.client);
        let is_recent = |at: Millis| now.0.abs_diff(at.0) <= PROMISE;
        let earlier_try = blocking.yielding.lock().remove(&client).filter(|it| is_recent(it.1));
        let AtRisk { keys, is_wide } = at_risk(earlier_try.is_some(), own.is_some());
        let next = || blocking.next.load(Relaxed) << 1;
        let horizon = own.or(earlier_try.map(|it| it.0)).unwrap_or_else(next);
        let is_used = |key: &ReadyKey| is_wide || keys.contains(&(key.db, &*key.bytes));
        if !is_wide && keys.is_empty() || !self.is_promised(is_used, Some(horizon), now) {
            return false;
        }
        let mut yielding = blocking.yielding.lock();
        if earlier_try.is_none() {
            yielding.retain(|_, (_, at)| is_recent(*at));
        }
        yielding.insert(client, (horizon, now));
        true
    }
}
