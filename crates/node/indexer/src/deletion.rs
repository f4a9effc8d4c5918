//! FT.DROPINDEX with DD: the documents are deleted one by one, as the client's own DEL would.

use super::attempt::{Attempt, Setback, check_covers};
use std::sync::Arc;
use tessera_engine::indexes::Instance;
use tessera_engine::indexes::job::Progress;
use tessera_engine::{ClientInfo, Iteration, Outcome, Session};
use tessera_peer::search::Command;
use tessera_peer::wire::{Call, Origin};
use tessera_resp::Reply;
use tessera_search::Error;
use tessera_slot::SlotSet;
use tessera_store::WaitBudget;
use tessera_table::KeyUse;

/// Deletes the documents of an index outside a cluster.
pub(super) fn run_alone(
    attempt: &Attempt<'_>,
    command: &Command,
    progress: &mut Option<Box<Progress>>,
) -> Result<(), Setback> {
    attempt.driver.outlive_client();
    attempt.check_role()?;
    let current = attempt.engine.current_indexes();
    let documents = (&**current.instance(command)?, &SlotSet::FULL);
    attempt.await_index(documents, command, progress)?;
    delete(attempt, documents, command)
}

/// Deletes the documents that an index has in these slots.
pub(super) fn delete(
    attempt: &Attempt<'_>,
    (instance, slots): (&Instance, &SlotSet),
    command: &Command,
) -> Result<(), Setback> {
    let engine = attempt.engine;
    // A refusal must come before the first deletion, and not depend on which keys there are.
    let pass = attempt.pass(command)?.for_use(KeyUse::RW_ACCESS_DELETE);
    check_covers(&pass, &instance.index.definition().prefixes)?;
    // No connection has this client's id, so a wake-up for it goes nowhere.
    let info = ClientInfo::new(engine.clients.next_id(), String::new(), String::new(), -1, 0, 0);
    let mut session = Session::new(Arc::new(info), true);
    if !engine.acl.act_as(&mut session, &command.user) {
        return Err(Setback::Refused("NOPERM The user does not exist on every shard".to_owned()));
    }
    let mut cursor = Some(0);
    while let Some(at) = cursor {
        let (keys, next) = instance.index.keys(at, slots);
        keys.iter().try_for_each(|key| delete_key(attempt, &mut session, key))?;
        cursor = next;
    }
    Ok(())
}

fn delete_key(attempt: &Attempt<'_>, session: &mut Session, key: &[u8]) -> Result<(), Setback> {
    let Attempt { engine, thread, driver, .. } = *attempt;
    let call = Call::new(0, Origin::Client, [&b"DEL"[..], key]);
    let (config, mut reply) = (engine.config(), Reply::default());
    let (mut hashes, mut slots) = (Vec::new(), Vec::new());
    loop {
        if attempt.must_stop() {
            return Err(Error::Timeout.into());
        }
        let (now, budget) = (engine.host().now(), WaitBudget::for_iteration());
        let mut iteration =
            Iteration::apart(thread, now, &config, &budget, &mut hashes, &mut slots);
        let (args, mut global) = (call.args(), Some(engine.keyspace.enter(thread)));
        session.asking = true;
        let prepared = engine.prepare_replicated(args);
        let outcome =
            engine.execute(&mut global, &mut iteration, session, prepared, args, &mut reply);
        drop(global);
        match outcome {
            Outcome::Wait(_) if driver.wait() => {}
            Outcome::Wait(_) => return Err(Setback::Later),
            _ => break,
        }
    }
    let Some(error) = reply.buf.strip_prefix(b"-") else { return Ok(()) };
    let error = String::from_utf8_lossy(error).trim_end().to_owned();
    match error.split(' ').next() {
        // The coordinator follows the slot.
        Some("MOVED" | "ASK") => Ok(()),
        Some("CLUSTERDOWN" | "TRYAGAIN" | "LOADING") => Err(Setback::Unavailable(error)),
        _ => Err(Setback::Refused(error)),
    }
}
