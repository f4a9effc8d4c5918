//! Scripts whose keys are on several shards. They run here, and each of their commands is a step.

use super::attempt::Attempt;
use super::steps::Steps;
use super::{Method, Setback};
use crate::hub::TaskId;
use crate::slow_log;
use crate::task::{Failure, Task, lost_link, name};
use std::collections::VecDeque;
use tessera_engine::wire::{Call, Detour, Response, TOO_LONG, Verb};
use tessera_engine::{ScriptStep, SuspendedScript};

/// The most scripts that a thread runs at once. Each has an interpreter of its own.
const MOST_SCRIPTS: usize = 64;
/// How often a node waits for a library that the primaries have, and for how many milliseconds.
const LIBRARY_TRIES: u32 = 10;
const LIBRARY_WAIT: u64 = 10;

/// The tasks that want to run a script, at most one for each client. The first ones do.
pub(crate) type ScriptQueue = VecDeque<TaskId>;

impl Attempt<'_, '_> {
    /// Makes sure that this node has the script, or the current version of the function.
    pub(super) async fn prepare_script(&mut self, call: &Call) -> Result<(), Setback> {
        let task = self.task;
        let me = self.view.myself().id;
        let script = call.args().at(1);
        if task.shared.engine.lacks_script(call) {
            let detour = Detour::NoScript(script.to_vec().into());
            return Err(self.transaction.prepare_for(me, detour).await);
        }
        if !name(call).starts_with("fcall") || self.participants.contains_key(&me) {
            return Ok(());
        }
        // A replica gets its libraries a little after its primary.
        let link = self.link_for_steps(self.nodes()[0]).await?;
        for _ in 0..LIBRARY_TRIES {
            let ticket = task.ask(link, &[], Verb::Library(script.to_vec().into()));
            let Ok(Response::Count(checksum)) = task.response(ticket).await else {
                return Err(lost_link().into());
            };
            if checksum == task.shared.engine.library_checksum(script) {
                return Ok(());
            }
            task.nap(LIBRARY_WAIT).await;
        }
        Err(self.fall_back(Method::Copies))
    }
}

impl Steps<'_, '_, '_> {
    /// Runs a script, and returns its reply.
    pub(super) async fn run_script(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        let task = self.attempt.task;
        let arrived = task.now();
        enter(task).await;
        let waited = task.now().since(arrived);
        self.begun = self.begun.plus(waited);
        self.attempt.has_waited |= waited > 0;
        self.is_scripted = true;
        let result = self.drive(call).await;
        if result.is_ok() {
            slow_log::note_script(task, call, task.now().since(arrived) - waited);
        }
        self.is_scripted = false;
        self.is_resp3 = task.caller.is_resp3;
        leave(task);
        result
    }

    async fn drive(&mut self, call: &Call) -> Result<Vec<u8>, Setback> {
        let task = self.attempt.task;
        let script =
            SuspendedScript::new(&task.shared.engine, task.shared.thread, &task.caller, call);
        let mut script = script.map_err(|fail| Failure::Refused(fail.to_string()))?;
        let mut reply = Vec::new();
        loop {
            match script.resume(std::mem::take(&mut reply)) {
                ScriptStep::Call { call, is_resp3 } => {
                    self.is_resp3 = is_resp3;
                    reply = self.run_command(&call).await?;
                }
                ScriptStep::Pause if self.is_late() => {
                    return Err(Failure::refused(TOO_LONG).into());
                }
                ScriptStep::Pause => task.nap(1).await,
                ScriptStep::Done(reply) => return Ok(reply),
            }
        }
    }
}

/// Waits until the task may run a script. A running one waits for no keys, so it ends soon.
async fn enter(task: &Task) {
    let id = task.hub().current;
    task.hub().scripts.push_back(id);
    task.until(None, |hub| hub.scripts.iter().take(MOST_SCRIPTS).position(|&it| it == id)).await;
}

fn leave(task: &Task) {
    let mut hub = task.hub();
    let position = hub.scripts.iter().position(|&id| id == hub.current);
    hub.scripts.remove(position.expect("it has entered"));
    if let Some(&next) = hub.scripts.get(MOST_SCRIPTS - 1) {
        hub.wake(next);
    }
}
