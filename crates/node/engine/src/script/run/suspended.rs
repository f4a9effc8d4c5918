//! Scripts that a coordinator runs. Each of their commands goes to the owner of its keys.
//!
//! Lua 5.1 cannot yield across `pcall`, so such a script has a stack and an interpreter of its own,
//! and is suspended while a command is under way. Both belong to the thread that started it.

use super::permit::{self, Permit};
use super::{ENDED, keys_of};
use crate::observe::monitor;
use crate::script::digest_of;
use crate::script::memory::ScriptMemory;
use crate::script::slow::{Description, Slow};
use crate::script::worker::Worker;
use crate::stats::bump;
use crate::{ClientInfo, Engine, Mode, Session};
use corosensei::stack::DefaultStack;
use corosensei::{Coroutine, CoroutineResult, Yielder};
use slab::Slab;
use std::cell::RefCell;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tessera_memory::Shortage;
use tessera_peer::wire;
use tessera_peer::wire::{Call, Origin};
use tessera_resp::{Protocol, Reply, Span};
use tessera_script::{
    Arguments, BadCommand, Caller, Control, Grant, Refusal, ScriptError, ScriptFlags,
};
use tessera_slot::Millis;
use tessera_table::values::int32;
use tessera_table::{Args, Command, Fail, Flags, Role, ScriptBy};

/// The address space of a script's stack, in bytes. Only the pages that it uses take memory.
const STACK: usize = 8 << 20;
/// A script computes for so many microseconds before the thread's other clients run.
const SLICE: u64 = 2000;

/// It is resumed with a command's reply, or with `None` to end it.
type Fiber = Coroutine<Option<Vec<u8>>, ScriptStep, ScriptStep>;

thread_local! {
    static FIBERS: RefCell<Slab<Fiber>> = const { RefCell::new(Slab::new()) };
    /// The stacks of finished scripts. The coordinator limits how many scripts run at once.
    static STACKS: RefCell<Vec<DefaultStack>> = const { RefCell::new(Vec::new()) };
}

/// The reason why a script has stopped.
#[derive(Debug)]
pub enum ScriptStep {
    /// It needs the reply to a command, which it is allowed to run.
    Call {
        /// The command.
        call: Call,
        /// The protocol of the reply.
        is_resp3: bool,
        /// The script must not go on if an owner of the command's keys is full.
        needs_memory: bool,
    },
    /// It has computed for a while, and lets others run.
    Pause,
    /// It has ended with this reply.
    Done(Vec<u8>),
    /// It has ended for lack of working memory, and its writes must be rolled back.
    LacksMemory(Shortage),
}

/// A script that runs step by step. It must stay on its thread. Dropping it ends the script.
#[derive(Debug)]
pub struct SuspendedScript(usize);

impl SuspendedScript {
    /// Prepares a call of EVAL, FCALL or their like on the thread with this number. It runs at the
    /// time `now`. If it `lacks_memory`, it follows the rules for a full server.
    ///
    /// # Errors
    /// If the client's user is gone, or there is no memory for a stack.
    pub fn new(
        engine: &Arc<Engine>,
        thread: usize,
        caller: &wire::Caller,
        call: &Call,
        now: Millis,
        lacks_memory: bool,
    ) -> Result<SuspendedScript, Fail> {
        let info = ClientInfo::new(caller.client, String::new(), String::new(), -1, thread, 0);
        let mut session = Session::new(Arc::new(info), true);
        session.db = call.db as usize;
        session.lacks_memory = lacks_memory;
        if !engine.acl.act_as(&mut session, &caller.user) {
            return Err(Fail::text("NOPERM The client's user does not exist any more"));
        }
        let stack = STACKS.with_borrow_mut(Vec::pop).map_or_else(|| DefaultStack::new(STACK), Ok);
        let stack = stack.map_err(|_| Fail::text("OOM There is no memory for a script's stack"))?;
        let protocol = if caller.is_resp3 { Protocol::Resp3 } else { Protocol::Resp2 };
        let engine = Arc::clone(engine);
        let call = call.clone();
        let fiber = Fiber::with_stack(stack, move |yielder, start| match start {
            Some(_) => Run::new(&engine, session, yielder, &call, now).run(protocol),
            None => ScriptStep::Done(Vec::new()),
        });
        Ok(SuspendedScript(FIBERS.with_borrow_mut(|fibers| fibers.insert(fiber))))
    }

    /// Runs the script until it stops. `reply` is empty unless it has asked for one.
    pub fn resume(&mut self, reply: Vec<u8>) -> ScriptStep {
        match FIBERS.with_borrow_mut(|fibers| fibers[self.0].resume(Some(reply))) {
            CoroutineResult::Yield(step) | CoroutineResult::Return(step) => step,
        }
    }
}

impl Drop for SuspendedScript {
    fn drop(&mut self) {
        let mut fiber = FIBERS.with_borrow_mut(|fibers| fibers.remove(self.0));
        // Lua's frames cannot be unwound, so the script ends as a killed one does.
        while !fiber.done() {
            fiber.resume(None);
        }
        STACKS.with_borrow_mut(|stacks| stacks.push(fiber.into_stack()));
    }
}

/// Frees the calling thread's unused stacks, whose pages stay resident.
pub(in crate::script) fn free_stacks() {
    STACKS.with_borrow_mut(Vec::clear);
}

impl Engine {
    /// Whether a call names a script by a digest that this node does not know.
    pub fn lacks_script(&self, call: &Call) -> bool {
        call.origin == Origin::Client
            && call.entry().is_some_and(|it| it.0.role == Role::Script(ScriptBy::Digest))
            && digest_of(call.args().at(1))
                .is_some_and(|digest| self.scripting.scripts.get(&digest).is_none())
    }

    /// The digest of the script that a call runs, or the name of its function.
    pub fn script_name(&self, call: &Call) -> Vec<u8> {
        let script = call.args().at(1);
        match call.entry().map(|(command, _)| command.role) {
            Some(Role::Script(ScriptBy::Text)) => tessera_script::hex_digest(script).to_vec(),
            Some(Role::Script(ScriptBy::Digest)) => script.to_ascii_lowercase(),
            _ => script.to_vec(),
        }
    }

    /// A checksum of the library that has a function, or 0 if there is none.
    pub fn library_checksum(&self, function: &[u8]) -> u64 {
        let libraries = self.scripting.functions.libraries();
        libraries.find(function).map_or(0, |(library, _)| xxhash_rust::xxh3::xxh3_64(&library.code))
    }
}

/// Whether a full server would refuse a script. Its flags decide that, or else its first write.
#[derive(Clone, Copy, PartialEq, Eq)]
enum MemoryUse {
    Undecided,
    Needed,
    /// It may go beyond `maxmemory`.
    Exempt,
}

/// The server as the script sees it.
struct Run<'r> {
    engine: &'r Engine,
    /// The client's user, and the script's database.
    session: Session,
    yielder: &'r Yielder<Option<Vec<u8>>, ScriptStep>,
    entry: (&'static Command, u32),
    args: Args<'r>,
    /// The script's digest, or the function's name.
    name: Vec<u8>,
    read_only: bool,
    has_written: bool,
    memory: MemoryUse,
    reserved: ScriptMemory,
    /// The lack of working memory that has ended the script.
    shortage: Option<Shortage>,
    /// The coordinator has dropped the script.
    is_ended: bool,
    /// The time stands still for a script. Unix ms.
    now: Millis,
    /// When it began, and when it was last resumed, in microseconds of the monotonic clock.
    begun: u64,
    resumed: u64,
    slow: Option<Arc<Slow>>,
    /// Its commands, which monitors see unless the script has to start again.
    monitored: Vec<(&'static Command, Call)>,
}

impl<'r> Run<'r> {
    fn new(
        engine: &'r Engine,
        session: Session,
        yielder: &'r Yielder<Option<Vec<u8>>, ScriptStep>,
        call: &'r Call,
        now: Millis,
    ) -> Run<'r> {
        let entry = call.entry().expect("it calls a script");
        session.info.activity.last_command.store(entry.1 as usize + 1, Relaxed);
        let begun = engine.host().clock_us();
        Run {
            engine,
            reserved: ScriptMemory::new(session.info.id),
            shortage: None,
            session,
            yielder,
            entry,
            args: call.args(),
            name: Vec::new(),
            read_only: entry.0.flags.contains(Flags::READONLY),
            has_written: false,
            memory: MemoryUse::Undecided,
            is_ended: false,
            now,
            begun,
            resumed: begun,
            slow: None,
            monitored: Vec::new(),
        }
    }

    fn is_function(&self) -> bool {
        self.entry.0.role == Role::Script(ScriptBy::Function)
    }

    /// Runs the script to its end.
    fn run(mut self, protocol: Protocol) -> ScriptStep {
        let engine = self.engine;
        let stats = engine.stats.thread(self.session.info.thread());
        let mut reply = Reply::new(protocol);
        let mut worker = Worker::take(engine);
        let result = match self.is_function() {
            true => self.run_function(&mut worker, &mut reply),
            false => self.run_script(&mut worker, &mut reply),
        };
        worker.note_memory(stats);
        worker.give_back();
        if self.slow.is_some_and(|slow| engine.scripting.scripts.slow.remove(&slow)) {
            engine.set_mode(Mode::SCRIPT_BUSY, false);
        }
        if let Some(shortage) = self.shortage {
            return ScriptStep::LacksMemory(shortage);
        }
        let is_counted = result.unwrap_or_else(|error| {
            reply.error(error.text);
            error.is_counted
        });
        if self.is_ended {
            return ScriptStep::Done(reply.buf);
        }
        for (command, call) in &self.monitored {
            self.session.db = call.db as usize;
            engine.show_to_monitors(
                &self.session,
                command,
                call.args(),
                (monitor::Origin::Script, self.now),
            );
        }
        let (command, index) = self.entry;
        stats.bump(|stats| &stats.commands, 1);
        bump(&stats.by_command[index as usize].calls, 1);
        if let Some(error) = reply.buf.strip_prefix(b"-") {
            bump(&stats.by_command[index as usize].failed, 1);
            if !is_counted {
                engine.stats.note_failure(stats, command.role, error);
            }
        }
        ScriptStep::Done(reply.buf)
    }

    fn run_script(&mut self, worker: &mut Worker, reply: &mut Reply) -> Result<bool, ScriptError> {
        let args = self.args;
        let scripts = &self.engine.scripting.scripts;
        let keys = keys_of(args).map_err(failed)?;
        let by_digest = self.entry.0.role == Role::Script(ScriptBy::Digest);
        let digest = worker.prepare(self.engine, args.at(1), by_digest).map_err(failed)?;
        let (interpreter, script, compiled, _) = worker.parts(&digest);
        scripts.note_use(script);
        self.declare(&digest, script.flags).map_err(failed)?;
        let arguments = Arguments { keys: args.range(3, 3 + keys), others: args.from(3 + keys) };
        interpreter.run(compiled, &digest, arguments, self, reply)
    }

    fn run_function(
        &mut self,
        worker: &mut Worker,
        reply: &mut Reply,
    ) -> Result<bool, ScriptError> {
        let args = self.args;
        let libraries = self.engine.scripting.functions.libraries();
        let (library, index) = libraries
            .find(args.at(1))
            .ok_or_else(|| failed(Fail::text("ERR Function not found")))?;
        let keys = super::keys_of_function(args).map_err(failed)?;
        let function = &library.functions[*index];
        self.declare(&function.name, Some(function.flags)).map_err(failed)?;
        let (interpreter, compiled, _) =
            worker.function(self.engine, &libraries, library, *index).map_err(failed)?;
        let arguments = Arguments { keys: args.range(3, 3 + keys), others: args.from(3 + keys) };
        interpreter.call(compiled, &function.name, arguments, self, reply)
    }

    /// Takes the script's name and flags. The keys' owners check their own state.
    fn declare(&mut self, name: &[u8], flags: Option<ScriptFlags>) -> Result<(), Fail> {
        self.name = name.to_vec();
        match flags {
            Some(flags) if flags.contains(ScriptFlags::NO_WRITES) => self.read_only = true,
            Some(_) if self.read_only => return Err(Fail::text(super::WRITES_IN_READ_ONLY)),
            _ => {}
        }
        let exempt = [ScriptFlags::NO_WRITES, ScriptFlags::ALLOW_OOM];
        self.memory = match flags {
            None => MemoryUse::Undecided,
            Some(flags) if exempt.into_iter().any(|it| flags.contains(it)) => MemoryUse::Exempt,
            Some(_) if self.session.lacks_memory => return Err(Fail::text(wire::OUT_OF_MEMORY)),
            Some(_) => MemoryUse::Needed,
        };
        Ok(())
    }

    /// Suspends the script. `None`: it must end.
    fn suspend(&mut self, step: ScriptStep) -> Option<Vec<u8>> {
        let reply = self.yielder.suspend(step);
        self.is_ended |= reply.is_none();
        self.resumed = self.engine.host().clock_us();
        reply
    }

    /// The table's entry for a command that the script may call.
    fn admit(&mut self, args: Args<'_>) -> Result<&'static Command, Refusal> {
        let permit = Permit {
            engine: self.engine,
            session: &self.session,
            stats: self.engine.stats.thread(self.session.info.thread()),
            now: self.now,
            own_name: self.entry.1 as usize + 1,
            read_only: self.read_only,
        };
        let (command, index) = permit.check(args)?;
        if command.role == Role::Migrate {
            return Err(permit.refuse(Some(index), super::NOT_ON_PROXY_PORT.into()));
        }
        if self.memory == MemoryUse::Undecided && command.flags.contains(Flags::DENYOOM) {
            if self.session.lacks_memory {
                return Err(permit.refuse(Some(index), format!("-{}", wire::OUT_OF_MEMORY).into()));
            }
            self.memory = MemoryUse::Needed;
        } else if self.memory == MemoryUse::Undecided && command.flags.contains(Flags::WRITE) {
            self.memory = MemoryUse::Exempt;
        }
        self.has_written |= command.flags.contains(Flags::WRITE);
        match &self.slow {
            Some(slow) if self.has_written && !slow.may_write() => {
                Err(Refusal::End(slow.last_words()))
            }
            _ => Ok(command),
        }
    }

    /// Makes the script known to SCRIPT KILL.
    fn note_slow(&mut self) {
        let slow = Arc::new(Slow::new(Description {
            name: self.name.clone(),
            command: self.args.from(0).map(<[u8]>::to_vec).collect(),
            begun: self.begun,
            is_function: self.is_function(),
            is_from_primary: false,
            has_written: self.has_written,
        }));
        self.engine.scripting.scripts.slow.add(Arc::clone(&slow));
        self.slow = Some(slow);
    }
}

fn failed(fail: Fail) -> ScriptError {
    ScriptError { text: fail.to_string().into(), is_counted: false }
}

impl Caller for Run<'_> {
    fn call(&mut self, bytes: &[u8], spans: &[Span], reply: &mut Reply) -> Result<(), Refusal> {
        let args = Args::new(bytes, spans);
        let command = self.admit(args)?;
        if command.name == "time" {
            reply.array(2);
            reply.bulk((self.now.0 / 1000).to_string().as_bytes());
            reply.bulk((self.now.0 % 1000 * 1000).to_string().as_bytes());
            return Ok(());
        }
        let db = self.session.db as u32;
        let call = match self.engine.renamed {
            Some(_) => Call::by_table(db, Origin::Coordinator, command, args),
            None => Call::new(db, Origin::Coordinator, args.from(0)),
        };
        if self.engine.mode().intersects(Mode::MONITORED) {
            self.monitored.push((command, call.clone()));
        }
        let step = ScriptStep::Call {
            call,
            is_resp3: reply.protocol == Protocol::Resp3,
            needs_memory: self.memory == MemoryUse::Needed
                && command.flags.contains(Flags::DENYOOM),
        };
        let received = self.suspend(step).ok_or(Refusal::End(ENDED))?;
        if command.role == Role::Select && received.starts_with(b"+") {
            self.session.db = int32(args.at(1)).map_or(0, |index| index as usize);
        }
        reply.buf.extend_from_slice(&received);
        Ok(())
    }

    fn interrupt(&mut self) -> Control {
        let now = self.engine.host().clock_us();
        if self.slow.is_none() && now.saturating_sub(self.begun) > SLICE {
            self.note_slow();
        }
        if now.saturating_sub(self.resumed) > SLICE {
            self.suspend(ScriptStep::Pause);
        }
        match &self.slow {
            _ if self.is_ended => Control::Kill(ENDED),
            Some(slow) if slow.is_killed() => Control::Kill(slow.last_words()),
            _ => Control::Continue,
        }
    }

    fn reserve(&mut self, bytes: usize, has_garbage: bool) -> Grant {
        match self.reserved.grow(self.engine, bytes, has_garbage) {
            Ok(()) => Grant::Granted,
            Err(_) if has_garbage => Grant::CollectFirst,
            Err(shortage) => {
                self.shortage = Some(shortage);
                Grant::End(ENDED)
            }
        }
    }

    fn log(&mut self, level: u8, text: &str) {
        self.engine.host().log(level, text);
    }

    /// Writes across shards take effect through the log, so they are always replicated.
    fn set_replicated(&mut self, _: bool) {}

    fn may_run(&mut self, bytes: &[u8], spans: &[Span]) -> Result<bool, BadCommand> {
        permit::may_run(self.engine, &self.session, Args::new(bytes, spans))
    }
}
