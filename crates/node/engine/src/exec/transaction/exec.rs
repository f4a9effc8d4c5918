//! EXEC.

use super::broadcasts::Broadcasts;
use super::forwarded::Stage;
use super::scripts::Savepoint;
use super::slot_edits::SlotEdits;
use super::{Queued, Source, Transaction, conditions, room, scripts};
use crate::client::acl::{Context, DeniedCall, access};
use crate::context::{Called, Holds};
use crate::exec::execute::Refusal;
use crate::exec::forwarded::placement::{Used, wait_for};
use crate::exec::forwarded::{end_part, record_end, send_events};
use crate::exec::redirect::{Call, GUARDED};
use crate::keys::db::{Db, ExpiredKeys, Hashes, Locks};
use crate::keys::evict;
use crate::script::undo;
use crate::wait::blocking::After;
use crate::wait::deferred;
use crate::wait::deferred::{Deferred, Gap, Task};
use crate::{
    DelayedReply, Engine, FinishedCall, Iteration, Mode, Outcome, Park, ReplyMode, Session,
};
use std::ops::Range;
use std::sync::LazyLock;
use std::sync::atomic::Ordering::Relaxed;
use tessera_peer::wire::Origin;
use tessera_resp::Reply;
use tessera_store::{AllSlots, Busy, KeyHash, SharedGuard};
use tessera_table::{Command, Fail, Flags, Group, Keys, OwnedArgs};

/// How often a transaction tries to be alone again. Each try takes up to a few milliseconds.
const TRIES_TO_BE_ALONE: u32 = 100;

/// The index of EXEC in the command table.
pub(in crate::exec) static INDEX: LazyLock<u32> =
    LazyLock::new(|| tessera_table::index::entry_named("exec").expect("it is in the table").0);

/// A queued command with the range of its keys' places; an error is its reply.
type Planned<'q> = (&'q Queued, Result<Range<usize>, Fail>);

/// The result of running a transaction.
#[derive(Default)]
struct Ran {
    outcome: Outcome,
    /// The tasks to run once nothing is locked, and the positions of their replies.
    gaps: Vec<Gap>,
}

/// The locks that a transaction needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Reach {
    /// The slots of its keys.
    Keys,
    /// Everything: a command walks the keyspace, or runs alone.
    Everything,
}

/// Runs the client's transaction.
pub(crate) fn exec<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &mut Iteration<'_>,
    session: &mut Session,
    index: u32,
    reply: &mut Reply,
) -> Outcome {
    let Some(mut transaction) = session.transaction.take() else { return Outcome::Next };
    if session.subscriptions.is_some() {
        // No message can stand among the replies of the transaction.
        engine.catch_up(session, reply);
    }
    let start = reply.buf.len();
    session.set_transaction(None);
    session.info.activity.last_command.store(index as usize + 1, Relaxed);
    let ran = match &transaction.forwarded {
        _ if transaction.is_broken => {
            fail_broken(engine, iteration, index, reply);
            Ok(Ran::default())
        }
        Stage::Failed(failure) => {
            reply.buf.extend_from_slice(failure);
            Ok(Ran::default())
        }
        Stage::Queued if transaction.may_have_early(session) => transaction
            .run_early(engine, global, iteration, session, reply.protocol)
            .and_then(|()| try_exec(engine, global, iteration, session, &transaction, reply)),
        Stage::Queued | Stage::Done => {
            try_exec(engine, global, iteration, session, &transaction, reply)
        }
    };
    let is_over = !matches!(ran, Err(Refusal::Wait(_)));
    if is_over && !session.watched.is_empty() {
        let global = global.get_or_insert_with(|| engine.keyspace.enter(iteration.thread));
        engine.unwatch_all(global, session);
    }
    // The queued commands have left their own names there.
    session.info.activity.last_command.store(index as usize + 1, Relaxed);
    let counters = &engine.stats.thread(iteration.thread).by_command[index as usize];
    match ran {
        Ok(ran) => {
            session.was_rolled_back = false;
            crate::stats::bump(&counters.calls, 1);
            let concerns_cluster = transaction.concerns_cluster() && !session.is_primary;
            reply_to_exec(engine, iteration, session, reply, start, ran, concerns_cluster)
        }
        Err(Refusal::Fail(fail)) => {
            engine.refuse(session, reply, iteration, Some(index), transaction.explain(fail))
        }
        Err(Refusal::Wait(park)) => {
            session.set_transaction(Some(transaction));
            Outcome::Wait(park)
        }
    }
}

/// Answers EXEC, if all that its commands want is done by now. A change of slots or epochs is
/// told to its client when it is on disk, as outside of transactions; and what its commands
/// have left for when nothing is locked is still to be carried out.
fn reply_to_exec(
    engine: &Engine,
    iteration: &Iteration<'_>,
    session: &mut Session,
    reply: &mut Reply,
    start: usize,
    Ran { outcome, gaps }: Ran,
    concerns_cluster: bool,
) -> Outcome {
    if gaps.is_empty() && !concerns_cluster {
        return outcome;
    }
    let response = DelayedReply {
        bytes: reply.buf.split_off(start),
        offset: session.last_write,
        close: outcome == Outcome::Close,
        ..DelayedReply::default()
    };
    let response = if gaps.is_empty() {
        engine.host().after_cluster(&session.info, response)
    } else {
        let gaps = gaps.into_iter().map(|gap| Gap { at: gap.at - start, ..gap }).collect();
        let mut deferred = Deferred::new(response, reply.protocol, gaps);
        deferred.concerns_cluster = concerns_cluster;
        let given_back = engine.host().defer(&session.info, deferred);
        given_back.map(|deferred| deferred::carry_out(engine, iteration.thread, deferred))
    };
    let Some(response) = response else {
        session.keep_whole_reply();
        return Outcome::Wait(Park::Elsewhere);
    };
    reply.buf.extend_from_slice(&response.bytes);
    outcome
}

/// EXEC of a transaction with a command that was refused: it has run, and failed.
fn fail_broken(engine: &Engine, iteration: &Iteration<'_>, index: u32, reply: &mut Reply) {
    let text = "EXECABORT Transaction discarded because of previous errors.";
    engine.stats.count_error(iteration.thread, text.as_bytes());
    crate::stats::bump(&engine.stats.thread(iteration.thread).by_command[index as usize].failed, 1);
    reply.error(text);
}

fn try_exec<'k>(
    engine: &'k Engine,
    global: &mut Option<SharedGuard<'k>>,
    iteration: &mut Iteration<'_>,
    session: &mut Session,
    transaction: &Transaction,
    reply: &mut Reply,
) -> Result<Ran, Refusal> {
    session.lacks_memory = !session.is_primary
        && transaction.flags().intersects(Flags::MAY_REPLICATE)
        && evict::is_full(engine, global, iteration);
    let (mut plan, reach) = plan(engine, iteration.hashes, transaction);
    let is_crossing = |pair: &[KeyHash]| pair[0].slot() != pair[1].slot();
    if needs_one_slot(engine, session) && iteration.hashes.windows(2).any(is_crossing) {
        return Err(crate::exec::redirect::cross_slot().into());
    }
    engine.keyspace.prefetch_keys(iteration.hashes);
    let locks = if reach == Reach::Everything {
        let needs = (Keys::None, transaction.flags(), true);
        let alone = engine.be_alone(global, iteration, session, needs).map_err(aborted)?;
        Locks::All(AllSlots::new(alone))
    } else {
        let global = global.get_or_insert_with(|| engine.keyspace.enter(iteration.thread));
        lock_slots(global, iteration, session)?
    };
    let mode = engine.mode();
    let mut db = engine.db(iteration, session, mode, locks, transaction.flags());
    if mode.intersects(GUARDED)
        && !session.is_primary
        && let Some(fail) = redirect_plan(engine, &mut db, iteration, session, transaction, &plan)
    {
        engine.note_redirection(&mut db.locks, session);
        return Err(fail.into());
    }
    scripts::lock_linked(&mut db, session, transaction, mode).map_err(Fail::from)?;
    room::admit(engine, &mut db, session, transaction, reply)?;
    let may_run = may_run(&mut db, session, transaction, &mut plan);
    if !matches!(may_run, Ok(true)) {
        session.depends = engine.whole_dependence();
        db.unwatch_all(session);
        *global = give_back(db, iteration).or(global.take());
        may_run?;
        reply.null_array();
        return Ok(Ran::default());
    }
    let _iteration =
        scripts::admit_scripts(engine, &mut db, session, transaction).map_err(Fail::from)?;
    room::make_tentative(engine, &mut db, session, transaction);
    let (outcome, has_changed, mut after) =
        run_whole(engine, &mut db, iteration, session, plan, reply, mode);
    db.index = session.db;
    let (gaps, after) = (std::mem::take(&mut after.gaps), Some(Box::new(after)));
    let left = engine.serve_after(&mut db, iteration, session, reply.protocol, has_changed, after);
    if engine.log.is_active() {
        session.last_write = engine.log.offset();
    }
    if mode.intersects(Mode::DURABLE.union(Mode::IN_SYNC)) {
        engine.note_dependence(&mut db.locks, session, transaction.flags(), has_changed);
    }
    if iteration.config.cluster.slot_stats_enabled.is_on() {
        // In a cluster all keys are in one slot.
        session.metered.slot = iteration.hashes.first().map(|hash| hash.slot());
    }
    *global = give_back(db, iteration).or(global.take());
    if let Some(left) = left {
        let global = global.get_or_insert_with(|| engine.keyspace.enter(iteration.thread));
        engine.serve_left(global, iteration, left);
    }
    Ok(Ran { outcome: outcome.map_err(Fail::from)?, gaps })
}

/// Whether no watched key has changed and the conditions hold. Takes those out of the plan.
fn may_run(
    db: &mut Db<'_, '_>,
    session: &mut Session,
    transaction: &Transaction,
    plan: &mut Vec<Planned<'_>>,
) -> Result<bool, Fail> {
    let holds = transaction.conditions.is_none() || conditions::hold(db, plan.remove(0).0.args())?;
    Ok(holds && !db.has_watched_change(session))
}

/// Whether all keys of a client's transaction must be in one slot.
fn needs_one_slot(engine: &Engine, session: &Session) -> bool {
    engine.mode().intersects(Mode::CLUSTER)
        && !session.is_primary
        && session.remote.is_none()
        && !session.brings_slots()
}

/// Runs the commands, and appends their writes to the log. An obstacle rolls them back instead.
fn run_whole<'w>(
    engine: &Engine,
    db: &mut Db<'w, '_>,
    iteration: &'w Iteration<'_>,
    session: &mut Session,
    plan: Vec<Planned<'_>>,
    reply: &mut Reply,
    mode: Mode,
) -> (Result<Outcome, Busy>, bool, After) {
    let (start, savepoint) = (reply.buf.len(), Savepoint::of(session));
    if db.undo.is_none() {
        db.unwatch_all(session);
    }
    if mode.intersects(Mode::IN_SYNC) {
        crate::notify::outbox::open();
    }
    if session.remote.is_some() {
        send_events(engine, iteration.config, session);
    }
    reply.room.set_forced(session.remote.is_none());
    let (outcome, has_changed, mut after) =
        run_plan(engine, db, iteration, session, plan, reply, mode);
    reply.room.set_forced(false);
    let bytes = reply.buf.len().saturating_sub(start);
    let outcome = outcome.and_then(|it| room::check_replies(db, session, bytes).map(|()| it));
    if outcome.is_err() {
        reply.buf.truncate(start);
        scripts::roll_back(engine, db, session, savepoint, &mut after);
    } else if db.undo.is_some() {
        undo::commit(engine, db);
        db.unwatch_all(session);
    }
    let is_part = session.remote.is_some() && outcome.is_ok();
    let end = is_part.then(|| record_end(engine, db, session, &reply.buf[start..])).flatten();
    if let Some(mut batch) = db.batch.take() {
        engine.log.append_transaction(&mut batch);
    }
    if let Some(end) = end {
        end_part(engine, end);
    }
    (outcome, has_changed, after)
}

/// In cluster mode: the redirection or refusal of a transaction whose slot is not served here.
fn redirect_plan(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    iteration: &Iteration<'_>,
    session: &mut Session,
    transaction: &Transaction,
    plan: &[Planned<'_>],
) -> Option<Fail> {
    if session.remote.is_some() || !engine.transactions.is_idle() {
        let obstacle = obstacle_of_plan(engine, db, session, transaction);
        if obstacle.is_some() || session.remote.is_some() {
            return obstacle;
        }
    }
    let calls: Vec<Call<'_>> = plan
        .iter()
        .map(|(queued, keys)| Call {
            command: queued.command,
            args: queued.args(),
            hashes: keys.clone().map_or(&[], |keys| &iteration.hashes[keys]),
            holds: Holds::Await,
        })
        .collect();
    engine.redirect_all(db, session, || transaction.flags(), &calls)
}

/// Why a transaction has to wait for another that spans shards, or why a forwarded one cannot run.
#[cold]
fn obstacle_of_plan(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    session: &mut Session,
    transaction: &Transaction,
) -> Option<Fail> {
    if session.follows() || session.remote.as_ref().is_some_and(|remote| remote.has_intent) {
        return None;
    }
    let mut used = Used::default();
    for queued in transaction.calls() {
        match queued.source {
            Source::Client => used.add(engine, queued.command, queued.args(), db.index),
            Source::Forwarded(index, _) => used.add(engine, queued.command, queued.args(), index),
            Source::Replied(_) => {}
        }
    }
    used.add_watched(session);
    let obstacle = used.obstacle(engine, db, session)?;
    Some(wait_for(session, obstacle, db.hashes.first().map(|hash| hash.slot())))
}

/// Finds the places of all keys, and what has to be locked for all commands together.
fn plan<'q>(
    engine: &Engine,
    hashes: &mut Vec<KeyHash>,
    transaction: &'q Transaction,
) -> (Vec<Planned<'q>>, Reach) {
    hashes.clear();
    let mut reach = Reach::Keys;
    let plan = transaction
        .calls()
        .map(|queued| {
            let args = queued.args();
            let start = hashes.len();
            if let Source::Replied(_) = queued.source {
                return (queued, Ok(start..start));
            }
            let found = match (queued.command.keys, queued.first) {
                (Keys::Range { first, last, .. }, Some(hash))
                    if usize::try_from(last) == Ok(first) =>
                {
                    hashes.push(hash);
                    Ok(())
                }
                (keys, _) => keys.positions(args).map(|positions| {
                    let locate = |at| engine.keyspace.locate(args.at(at));
                    hashes.extend(positions.into_iter().map(locate));
                }),
            };
            let keys = found.map(|()| start..hashes.len());
            let is_keyless = keys.as_ref().is_ok_and(Range::is_empty);
            if needs_global(engine, queued, is_keyless) {
                reach = Reach::Everything;
            }
            (queued, keys)
        })
        .collect();
    (plan, reach)
}

/// Whether a command may lock any slot.
fn needs_global(engine: &Engine, queued: &Queued, is_keyless: bool) -> bool {
    // A forwarded script is rolled back if it does turn to all keys.
    if queued.command.role.is_script() && matches!(queued.source, Source::Forwarded(..)) {
        return false;
    }
    engine.runs_alone(queued.command, queued.args())
        || is_keyless && !matches!(queued.command.group, Group::Connection | Group::PubSub)
}

/// Unlocks the slots for a command that may lock any. Gives `keys` back.
///
/// # Errors
/// If a slow script before this command has let other threads in, and one of them stays.
fn open_global(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    queued: &Queued,
    keys: Range<usize>,
) -> Result<Range<usize>, Fail> {
    let Locks::All(slots) = &mut db.locks else { return Ok(keys) };
    let needs_global = || {
        needs_global(engine, queued, keys.is_empty()) || queued.command.flags.contains(Flags::WALKS)
    };
    if !queued.command.role.is_script() && needs_global() {
        if !(0..TRIES_TO_BE_ALONE).any(|_| slots.be_alone_again(db.thread).is_ok()) {
            return Err(Fail::text(
                "BUSY Another script has begun during this transaction's slow script",
            ));
        }
        slots.global();
    }
    Ok(keys)
}

/// Whether the client's user may still run a command that was allowed when it was queued.
/// `own_name` is that of EXEC, as the client's last command.
fn check_queued(
    engine: &Engine,
    session: &Session,
    iteration: &Iteration<'_>,
    queued: &Queued,
    own_name: usize,
) -> Result<(), Fail> {
    // A part's calls were admitted before it was prepared.
    if !engine.mode().intersects(Mode::RESTRICTED)
        || session.remote.as_ref().is_some_and(|remote| remote.has_intent)
    {
        return Ok(());
    }
    let (command, args) = (queued.command, queued.args());
    access::check_access(engine, session, (command, queued.index), args).map_err(|denied| {
        session.info.activity.last_command.store(own_name, Relaxed);
        let call = DeniedCall { command, args, context: Context::Multi, now: iteration.now };
        access::note_denied(engine, session, engine.stats.thread(iteration.thread), denied, call);
        denied.since_queued()
    })
}

/// Notes how long a command has taken, since the counter was at `before`; gives where it is
/// now. `reply`: bytes of the reply.
fn time_queued(
    engine: &Engine,
    iteration: &Iteration<'_>,
    session: &Session,
    queued: &Queued,
    before: u64,
    reply: usize,
) -> u64 {
    let now = (iteration.hooks.stopwatch.ticks)();
    if !iteration.hooks.stopwatch.is_running() {
        return now;
    }
    let (index, args) = (queued.index, queued.args());
    let call = FinishedCall {
        index,
        args,
        nanos: iteration.hooks.stopwatch.nanos(before, now),
        request: args.bytes(),
        reply,
        is_nested: false,
    };
    engine.note_call(&session.info, iteration.context(engine), &call);
    now
}

/// Runs the commands one after another under the locks of all of them. Only commands under an
/// undo log stop at an obstacle.
fn run_plan<'w>(
    engine: &Engine,
    db: &mut Db<'w, '_>,
    iteration: &'w Iteration<'_>,
    session: &mut Session,
    plan: Vec<Planned<'_>>,
    reply: &mut Reply,
    mode: Mode,
) -> (Result<Outcome, Busy>, bool, After) {
    let (mut outcome, mut has_changed, mut all) = (Outcome::Next, false, After::default());
    (db.batch, session.mode_at_exec) = (Some(Box::default()), mode);
    let is_heard = session.reply_mode == ReplyMode::On;
    let own_name = session.info.activity.last_command.load(Relaxed);
    reply.array(plan.len());
    let mut before = (iteration.hooks.stopwatch.ticks)();
    let (count, mut plan) = (plan.len(), plan.into_iter());
    let (mut edits, mut broadcasts) = (None, None);
    while let Some((queued, keys)) = plan.next() {
        let (start, position) = (reply.buf.len(), count - plan.len() - 1);
        if !take_source(&queued.source, session, reply) {
            engine.observe_forwarded(session, queued.command, queued.args(), iteration.now);
            continue;
        }
        let allowed = check_queued(engine, session, iteration, queued, own_name);
        let keys = match allowed.and(keys).and_then(|keys| open_global(engine, db, queued, keys)) {
            Ok(keys) => keys,
            Err(fail) => {
                engine.stats.count_error(iteration.thread, fail.to_string().as_bytes());
                reply.error(fail.to_string());
                session.note_exec_reply(position, queued.args(), &reply.buf[start..]);
                continue;
            }
        };
        SlotEdits::before(&mut edits, engine.host(), queued.command);
        Broadcasts::before(&mut broadcasts, engine, queued.command);
        let hashes = &iteration.hashes[keys];
        db.hashes = Hashes::Found(hashes);
        (db.index, db.touch) = (session.db, !session.no_touch);
        let may_wait = match scripts::admit_queued(engine, db, session, queued) {
            Ok(may_wait) => may_wait,
            Err(busy) => return (Err(busy), false, all),
        };
        let called = call_queued(engine, db, iteration, session, queued, reply, may_wait);
        before = time_queued(engine, iteration, session, queued, before, reply.buf.len() - start);
        match called.outcome {
            Outcome::Close => outcome = Outcome::Close,
            Outcome::Wait(Park::Locked(busy)) if may_wait => return (Err(busy), false, all),
            Outcome::Wait(_) | Outcome::Replication | Outcome::Next => {}
            Outcome::Foreign => unreachable!("no such command is queued"),
        }
        session.note_exec_reply(position, queued.args(), &reply.buf[start..]);
        ensure_reply(&called, reply, start);
        if !all.gaps.is_empty() {
            describe_later(&mut all.gaps, session, (queued, plan.as_slice()), reply, start);
        }
        if called.has_changed && mode.intersects(Mode::REPLICA) && !session.is_primary {
            engine.keys.replica.note_write(db, queued.command, queued.args());
        }
        has_changed |= called.has_changed;
        called.after.into_iter().for_each(|after| all.add(*after));
        for hash in hashes {
            engine.settle_slot(db, hash.slot(), called.has_changed, &mut all.ready);
        }
    }
    if is_heard {
        // CLIENT REPLY OFF or SKIP holds for what follows EXEC.
        session.keep_reply(reply);
    }
    (Ok(outcome), has_changed, all)
}

/// Selects the database of a forwarded call. False: the call has run elsewhere, and has replied.
#[inline]
fn take_source(source: &Source, session: &mut Session, reply: &mut Reply) -> bool {
    match source {
        Source::Client => {}
        Source::Forwarded(index, _) => session.db = *index,
        Source::Replied(replied) => reply.buf.extend_from_slice(replied),
    }
    !matches!(source, Source::Replied(_))
}

/// Runs a queued call. An effect finds its keys as its run on copies has, whatever the time is.
#[inline]
fn call_queued(
    engine: &Engine,
    db: &mut Db<'_, '_>,
    iteration: &Iteration<'_>,
    session: &mut Session,
    queued: &Queued,
    reply: &mut Reply,
    may_wait: bool,
) -> Called {
    engine.limit_old_values();
    let (context, entry) = (iteration.context(engine), (queued.command, queued.index));
    let expired = db.expired;
    if let Source::Forwarded(_, Origin::Effect) = queued.source {
        (session.applies_effect, db.expired) = (true, ExpiredKeys::Show);
    }
    let called = engine.call(db, context, session, entry, queued.args(), reply, may_wait);
    (session.applies_effect, db.expired) = (false, expired);
    called
}

/// EXEC has announced a reply to each command. One that gives none goes on elsewhere with nobody
/// waiting for it, or has switched replies off.
#[inline]
fn ensure_reply(called: &Called, reply: &mut Reply, start: usize) {
    let is_deferred = called.after.as_ref().is_some_and(|after| !after.gaps.is_empty());
    if reply.buf.len() == start && !is_deferred {
        reply.ok();
    }
}

/// Replaces the reply from `start` on by a gap, if it describes the cluster behind a CONFIG SET.
/// That CONFIG SET runs only after the transaction, and may change how nodes are named. The reply
/// stays if a `later` command may change the cluster, since it must not show that change.
#[cold]
fn describe_later(
    gaps: &mut Vec<Gap>,
    session: &Session,
    (queued, later): (&Queued, &[Planned<'_>]),
    reply: &mut Reply,
    start: usize,
) {
    let is_cluster = |command: &Command| command.group == Group::Cluster;
    let may_change =
        |command: &Command| is_cluster(command) && command.flags.contains(Flags::ADMIN);
    if is_cluster(queued.command)
        && matches!(queued.command.name, "slots" | "shards" | "nodes")
        && reply.buf.get(start) != Some(&b'-')
        && gaps.iter().any(|gap| matches!(gap.task, Task::SetConfig { .. }))
        && !later.iter().any(|(queued, _)| may_change(queued.command))
    {
        reply.buf.truncate(start);
        let (call, client) = (OwnedArgs::new(queued.args()), session.info.id);
        let task = Task::DescribeCluster { call, client };
        gaps.push(Gap { at: start, index: queued.index as usize, task });
    }
}

/// Locks the slots of all keys, and of those that the client watches.
fn lock_slots<'w, 'k>(
    global: &'w mut SharedGuard<'k>,
    iteration: &mut Iteration<'_>,
    session: &Session,
) -> Result<Locks<'w, 'k>, Fail> {
    iteration.slots.clear();
    iteration.slots.extend(iteration.hashes.iter().map(|hash| hash.slot()));
    iteration.slots.extend(session.watched.keys().map(|key| key.hash.slot()));
    iteration.slots.sort_unstable();
    iteration.slots.dedup();
    Ok(match iteration.slots[..] {
        [] => Locks::SharedGuard(global),
        [slot] => Locks::One(global.lock_within(slot, iteration.wait_budget)?),
        _ => Locks::Many(global.lock_many_within(iteration.slots, iteration.wait_budget)?),
    })
}

/// Lets go of the slots. Gives the global lock back if it was held alone.
fn give_back<'k>(db: Db<'_, 'k>, iteration: &Iteration<'_>) -> Option<SharedGuard<'k>> {
    db.unlock().map(|alone| alone.share(iteration.thread))
}

/// The refusal of EXEC by what holds for one of its commands.
fn aborted(refusal: Refusal) -> Refusal {
    match refusal {
        Refusal::Fail(fail) => Refusal::Fail(super::discarded(&fail)),
        Refusal::Wait(park) => Refusal::Wait(park),
    }
}
