//! A client's search command, or a coordinator's request, on a search thread.
//!
//! A job runs with nothing locked. One that has to wait gives its thread up, and starts again.

use super::{deletion, part, series};
use std::cell::Cell;
use std::sync::Weak;
use std::time::Duration;
use tessera_engine::client::acl::Pass;
use tessera_engine::indexes::job::{Progress, SearchJob, SearchKind, Source};
use tessera_engine::indexes::memory::QueryMemory;
use tessera_engine::{Driver, Engine, Interruption, Mode, Route};
use tessera_memory::{Owner, Shortage};
use tessera_peer::search::{self as wire, CATALOG_SLOT, CURSOR_BITS, Command, Request, Response};
use tessera_peer::wire::ByteBuf;
use tessera_resp::Reply;
use tessera_search::{Answer, Caller, Catalog, CursorRoom, Error, ShardResult};
use tessera_slot::{Offset, SlotState};
use tessera_table::{Fail, Flags, KeyUse};

/// Why a job has no result.
#[derive(Debug)]
pub(super) enum Setback {
    /// It has to wait, and runs again.
    Later,
    /// Nothing was done, and this node may serve later.
    Unavailable(String),
    /// The client gets this error.
    Refused(String),
}

impl From<Error> for Setback {
    fn from(error: Error) -> Setback {
        Setback::Refused(error.to_string())
    }
}

impl From<Fail> for Setback {
    fn from(fail: Fail) -> Setback {
        Setback::Refused(fail.to_string())
    }
}

impl From<Shortage> for Setback {
    fn from(shortage: Shortage) -> Setback {
        Fail::from(shortage).into()
    }
}

/// One attempt at a job.
pub(super) struct Attempt<'a> {
    pub(super) engine: &'a Engine,
    pub(super) thread: usize,
    pub(super) driver: &'a dyn Driver,
    memory: &'a QueryMemory,
    /// The connection that has sent the job.
    sender: Owner,
    is_for_coordinator: bool,
    /// When the client's command began, and when its time is up, as [`SearchJob::begun`].
    begun: Cell<u64>,
    deadline: Cell<u64>,
    /// Why the driver has stopped it.
    interruption: Cell<Option<Interruption>>,
}

/// Appends the reply, and returns the offset that it depends on. `None`: the job has to wait.
pub fn run_job(
    job: &mut SearchJob,
    engine: &Engine,
    (thread, driver): (usize, &dyn Driver),
    memory: &QueryMemory,
    reply: &mut Reply,
) -> Option<Option<Offset>> {
    // An attempt that still lacks memory after this ends at its first look at the clock.
    let is_for_coordinator = matches!(job.source, Source::Coordinator(_));
    let is_patient = || memory.may_wait(engine.host().clock_us(), u64::MAX, is_for_coordinator);
    if !memory.is_ready(is_for_coordinator) && is_patient() && !driver.is_abandoned() {
        return None;
    }
    let (begun, deadline) = (Cell::new(job.begun), Cell::new(u64::MAX));
    let (sender, interruption) = (job.owner, Cell::new(None));
    let attempt = Attempt {
        engine,
        thread,
        driver,
        memory,
        sender,
        is_for_coordinator,
        begun,
        deadline,
        interruption,
    };
    let depends = try_once(job, &attempt, reply);
    // The next query may run on another thread, which could not use this one's free blocks.
    if memory.is_burden() {
        driver.give_back_freed();
    }
    match depends {
        Some(_) => memory.finish(&engine.budget, sender, reply.buf.capacity()),
        None => memory.suspend(),
    }
    depends
}

fn try_once(
    job: &mut SearchJob,
    attempt: &Attempt<'_>,
    reply: &mut Reply,
) -> Option<Option<Offset>> {
    let engine = attempt.engine;
    let payload = match &job.source {
        Source::Coordinator(payload) => payload,
        Source::Client(command) => {
            let protocol = std::mem::replace(&mut reply.protocol, command.protocol());
            let outcome = attempt.run_alone(command, &mut job.progress, reply);
            reply.protocol = protocol;
            match attempt.explain(outcome) {
                Ok(()) => {}
                Err(Setback::Later) => return None,
                Err(Setback::Unavailable(text) | Setback::Refused(text)) => {
                    reply.error(command.extras.library.error(command.call.args().at(0), text));
                }
            }
            return Some(engine.whole_dependence());
        }
    };
    let response = match attempt.explain(attempt.serve(payload, &mut job.progress)) {
        Ok(response) => response,
        Err(Setback::Later) => return None,
        Err(Setback::Unavailable(why)) => Response::Unavailable(why),
        Err(Setback::Refused(text)) => Response::Refused(text),
    };
    let shows_data =
        matches!(response, Response::Part(_) | Response::Holdings(_) | Response::Counted(..));
    let bytes = wire::to_bytes(&response);
    drop(response);
    reply.bulk(&bytes);
    Some(engine.whole_dependence().filter(|_| shows_data))
}

impl Attempt<'_> {
    /// Whether the work must end: the time is up, memory is short, or the driver interrupts it.
    pub(super) fn must_stop(&self) -> bool {
        if self.engine.host().clock_us() >= self.deadline.get() || self.reserve(0).is_err() {
            return true;
        }
        self.interruption.set(self.interruption.get().or_else(|| self.driver.interruption()));
        self.interruption.get().is_some()
    }

    /// The thread's further working memory is the command's, which must find room for it.
    pub(super) fn meter(&self, command: &Command) {
        self.memory.begin(self.owner(command));
    }

    fn owner(&self, command: &Command) -> Owner {
        command.extras.client.map_or(self.sender, Owner)
    }

    /// Reserves the memory that the query has, and so many bytes that it is about to take.
    pub(super) fn reserve(&self, more: usize) -> Result<(), Setback> {
        self.memory.has_room_for(&self.engine.budget, more).then_some(()).ok_or(Setback::Later)
    }

    fn may_wait_for_memory(&self) -> bool {
        let now = self.engine.host().clock_us();
        self.driver.has_other_threads()
            && !self.driver.is_abandoned()
            && self.memory.may_wait(now, self.deadline.get(), self.is_for_coordinator)
    }

    /// Work that has stopped reports a timeout. This puts the real reason in its place.
    fn explain<T>(&self, result: Result<T, Setback>) -> Result<T, Setback> {
        result.map_err(|setback| match (self.interruption.get(), self.memory.shortage()) {
            (Some(Interruption::Abandoned), _) => {
                Setback::Refused(tessera_engine::ABANDONED.to_owned())
            }
            (_, Some(Shortage::Busy)) if self.may_wait_for_memory() => Setback::Later,
            (_, Some(shortage)) => shortage.into(),
            (Some(Interruption::Preempted), None) => Setback::Later,
            (None, None) => setback,
        })
    }

    pub(super) fn limit_to(&self, timeout: Option<Duration>) {
        let micros = timeout.map_or(u64::MAX, |it| it.as_micros().try_into().unwrap_or(u64::MAX));
        self.deadline.set(self.begun.get().saturating_add(micros));
        self.driver.note_deadline(self.deadline.get());
    }

    /// The command has taken so many milliseconds before this job.
    pub(super) fn backdate(&self, millis: u64) {
        self.begun.set(self.begun.get().saturating_sub(millis.saturating_mul(1000)));
    }

    /// The rights of a command's user on this node.
    pub(super) fn pass(&self, command: &Command) -> Result<Pass, Setback> {
        Pass::of(&self.engine.acl, &command.user, &command.call).map_err(Setback::Refused)
    }

    /// Runs a command outside a cluster.
    fn run_alone(
        &self,
        command: &Command,
        progress: &mut Option<Box<Progress>>,
        reply: &mut Reply,
    ) -> Result<(), Setback> {
        let purpose = SearchKind::of(command.call.args());
        match purpose.ok_or_else(|| Setback::Refused("ERR syntax error".to_owned()))? {
            SearchKind::Query => {
                let (name, answer) = part::run_alone(self, command, progress)?;
                return self.write_answer(command, &name, answer, reply);
            }
            SearchKind::Describe | SearchKind::Cursor => {
                return self.finish(command, &self.engine.search.catalog(), &[], reply);
            }
            SearchKind::Delete => deletion::run_alone(self, command, progress)?,
            SearchKind::Series => unreachable!("its handler runs it"),
            SearchKind::Change => {}
        }
        let _global = self.engine.keyspace.enter(self.thread);
        self.check_writable()?;
        match self.change(command)? {
            Some(count) => reply.integer(count as i64),
            None => reply.ok(),
        }
        Ok(())
    }

    fn serve(
        &self,
        payload: &[u8],
        progress: &mut Option<Box<Progress>>,
    ) -> Result<Response, Setback> {
        let engine = self.engine;
        let unreadable = || Setback::Refused(wire::UNREADABLE.into());
        match Request::decode(payload).ok_or_else(unreadable)? {
            Request::Digest => Ok(Response::Digest(engine.search.digest())),
            Request::Merge(catalog) => self.merge(catalog, None),
            Request::Change(catalog, command) => {
                check_command(&command)?;
                self.merge(catalog, Some(&command))
            }
            Request::Part(request) => {
                check_command(&request.command)?;
                Ok(Response::Part(Box::new(part::run_for_slots(self, &request, progress)?)))
            }
            Request::Finish { command, catalog, parts, elapsed } => {
                check_command(&command)?;
                self.backdate(elapsed);
                let mut reply = Reply::new(command.protocol());
                let Some(number) = command.extras.handover else {
                    self.finish(&command, &catalog, &parts, &mut reply)?;
                    return Ok(Response::Reply(reply.buf.into()));
                };
                let handover = engine.search.handovers.lock().get(&number).and_then(Weak::upgrade);
                let handover =
                    handover.ok_or_else(|| Setback::Refused(tessera_engine::ABANDONED.into()))?;
                self.finish(&command, &catalog, &handover.parts, &mut reply)?;
                *handover.reply.lock() = reply.buf;
                Ok(Response::Reply(ByteBuf::new()))
            }
        }
    }

    /// Fails unless this node has its data, and in a cluster is a primary.
    pub(super) fn check_role(&self) -> Result<(), Setback> {
        let mode = self.engine.mode();
        if mode.intersects(Mode::LOADING) {
            return Err(Setback::Unavailable(
                "LOADING Redis is loading the dataset in memory".into(),
            ));
        }
        if mode.intersects(Mode::CLUSTER) && mode.intersects(Mode::REPLICA | Mode::CHANGING_ROLE) {
            return Err(Setback::Unavailable("CLUSTERDOWN The shard has no primary".into()));
        }
        Ok(())
    }

    /// Fails unless this node may add to its log. That holds for as long as the global lock does.
    fn check_writable(&self) -> Result<(), Setback> {
        self.check_role()?;
        let (engine, mode) = (self.engine, self.engine.mode());
        let is_paused = mode
            .intersects(Mode::WRITES_PAUSED | Mode::AWAITS_DISK | Mode::CHANGING_ROLE)
            || mode.intersects(Mode::PAUSED)
                && engine.is_held_back(Flags::WRITE, engine.host().now());
        let why = if mode.intersects(Mode::READ_ONLY) {
            "READONLY You can't write against a read only replica.".to_owned()
        } else if mode.intersects(Mode::DISK_ERROR) {
            engine.host().disk_error()
        } else if let Some(error) = mode.lack_of_replicas() {
            error.to_owned()
        } else if is_paused && mode.intersects(Mode::CLUSTER) {
            "CLUSTERDOWN A shard has paused its writes".to_owned()
        } else if is_paused && !self.driver.is_abandoned() {
            return Err(Setback::Later);
        } else if is_paused {
            tessera_engine::ABANDONED.to_owned()
        } else {
            return Ok(());
        };
        Err(Setback::Unavailable(why))
    }

    /// Runs a change, if its user may read all keys of a new index, and write those of an old one.
    fn change(&self, command: &Command) -> Result<Option<u64>, Setback> {
        let (call, pass) = (&command.call, self.pass(command)?);
        let (args, now) = (call.args().to_vec(), self.engine.host().now().0);
        if call.db != 0 && call.args().is(0, "ft.create") {
            return Err(Setback::Refused("Cannot create index on db != 0".to_owned()));
        }
        let mut count = None;
        self.engine.change_catalog(self.thread, |catalog| {
            let changes = catalog.changes_of(&args, now)?;
            check_covers(&pass, &catalog.prefixes_opened_by(&changes))?;
            let writer = pass.for_use(KeyUse::RW_ACCESS_UPDATE);
            check_covers(&writer, &catalog.prefixes_affected_by(&changes))?;
            count = catalog.words_changed_by(&changes);
            Ok(changes)
        })?;
        Ok(count)
    }

    /// Takes the newer entries of a coordinator, and then runs a client's change, if there is one.
    fn merge(&self, offered: Catalog, change: Option<&Command>) -> Result<Response, Setback> {
        let engine = self.engine;
        let mut global = engine.keyspace.enter(self.thread);
        self.check_role()?;
        let news = engine.search.catalog().news_in(offered);
        if !news.is_empty() || change.is_some() {
            self.check_writable()?;
            engine.change_catalog(self.thread, |catalog| Ok(catalog.news_in(news)))?;
        }
        if let Some(command) = change {
            let refusal = engine.host().routing().and_then(|it| it.refusal(CATALOG_SLOT, true));
            let guard = global.lock_or_yield(CATALOG_SLOT);
            let state = guard.as_ref().map(|guard| guard.state());
            let is_owner = matches!(state, Some(SlotState::Served | SlotState::Migrating { .. }));
            if refusal.is_some() || !is_owner {
                let why = refusal.unwrap_or("CLUSTERDOWN Hash slot not served");
                return Err(Setback::Unavailable(why.to_owned()));
            }
            if let Some(count) = self.change(command)? {
                return Ok(Response::Counted(engine.search.holdings(engine.host().now()), count));
            }
        }
        Ok(Response::Holdings(engine.search.holdings(engine.host().now())))
    }

    /// Writes the reply of a command that needs no more than the catalog and the shards' parts.
    fn finish(
        &self,
        command: &Command,
        catalog: &Catalog,
        parts: &[ByteBuf],
        reply: &mut Reply,
    ) -> Result<(), Setback> {
        let (args, words) = (command.call.args(), command.call.args().to_vec());
        if SearchKind::of(args) == Some(SearchKind::Series) {
            self.meter(command);
            return series::finish(self, args, parts, reply);
        }
        if args.is(0, "ft.dictdump") {
            check_covers(&self.pass(command)?, &[args.at(1).to_vec()])?;
        }
        if tessera_search::list(&words, catalog, reply)? {
            return Ok(());
        }
        if args.is(0, "ft.config") {
            return Ok(catalog.settings(&command.extras.defaults).command(&words, reply)?);
        }
        if args.is(0, "ft.cursor") {
            let name = args.get(2).unwrap_or_default();
            let index = catalog.resolve(name).map_or(name, |(index, _)| index);
            let caller = self.caller(command, index)?;
            return Ok(self.engine.search.cursors.lock().command(&words, caller, reply)?);
        }
        let (name, definition) =
            self.engine.search.current.load().definition(catalog, args.at(1))?;
        let settings = catalog.settings(&command.extras.defaults);
        if SearchKind::of(args) == Some(SearchKind::Describe) {
            return Ok(tessera_search::explain(&words, &definition, &settings, catalog, reply)?);
        }
        let request = tessera_search::Request::parse(&words, &definition, &settings, catalog)?;
        self.limit_to(request.timeout());
        self.meter(command);
        let decode = |part: &ByteBuf| ShardResult::decode_until(part, &|| self.must_stop());
        let parts = parts.iter().map(decode).collect::<Result<_, _>>()?;
        let answer = self.merge_parts(command, &request, parts, catalog)?;
        self.write_answer(command, name, answer, reply)
    }

    /// Runs the coordinator's half of a query, if its user may read the dictionaries that it names.
    pub(super) fn merge_parts(
        &self,
        command: &Command,
        request: &tessera_search::Request,
        parts: Vec<ShardResult>,
        catalog: &Catalog,
    ) -> Result<Answer, Setback> {
        let dictionaries = request.dictionaries();
        if !dictionaries.is_empty() {
            check_covers(&self.pass(command)?, &dictionaries)?;
        }
        Ok(request.finish(parts, catalog, &|| self.must_stop())?)
    }

    fn caller<'c>(&self, command: &'c Command, index: &'c [u8]) -> Result<Caller<'c>, Setback> {
        let user = if command.user.is_empty() { b"default" } else { &command.user[..] };
        let pass = self.pass(command)?;
        let reads_all = pass.covers(&self.engine.search.catalog().prefixes_of(index));
        let rights = (!reads_all).then(|| pass.digest());
        Ok(Caller { user, rights, index, now_ms: self.engine.host().now().0 })
    }

    fn write_answer(
        &self,
        command: &Command,
        index: &[u8],
        mut answer: Answer,
        reply: &mut Reply,
    ) -> Result<(), Setback> {
        let engine = self.engine;
        if command.call.args().is(0, "ft.info") {
            let caller = self.caller(command, index)?;
            engine.search.cursors.lock().count_into(&mut answer, caller);
        }
        answer.adapt_to(command.extras.library);
        let (allocated, reply_bytes) = (self.memory.taken(), answer.reply_bytes());
        self.reserve(reply_bytes)?;
        // Even a small cursor needs room, since the number of threads does not limit their sum.
        if answer.keeps_cursor() && !self.memory.reserve_all(&engine.budget, reply_bytes) {
            return Err(Setback::Later);
        }
        reply.buf.reserve(reply_bytes);
        if !answer.wants_cursor() {
            let elapsed = engine.host().clock_us().saturating_sub(self.begun.get());
            answer.write(reply, Duration::from_micros(elapsed));
            return Ok(());
        }
        let tag = engine.host().routing().map_or(0, |view| wire::cursor_tag(view.myself().id));
        let caller = self.caller(command, index)?;
        let owner = self.owner(command);
        let reservation = self.memory.for_cursor(&engine.budget, owner);
        let room = CursorRoom { reservation, owner, allocated };
        let mut cursors = engine.search.cursors.lock();
        let mut ids =
            std::iter::repeat_with(|| tag << CURSOR_BITS | engine.random() >> CURSOR_BITS);
        let id = ids.find(|&id| id != 0 && !cursors.contains(id)).expect("the ids do not end");
        // Background threads end the cursors that are not read.
        engine.search.is_used.store(true, std::sync::atomic::Ordering::Relaxed);
        Ok(cursors.open(answer, id, room, caller, reply)?)
    }
}

/// Fails unless a pass allows all keys with these prefixes.
pub(super) fn check_covers(pass: &Pass, prefixes: &[Vec<u8>]) -> Result<(), Error> {
    let lacking = prefixes.iter().find(|&prefix| !pass.covers(std::slice::from_ref(prefix)));
    lacking.map_or(Ok(()), |prefix| {
        Err(Error::Message(format!(
            "NOPERM User does not have the required permissions for all keys that begin with '{}'",
            prefix[..prefix.len().min(128)].escape_ascii()
        )))
    })
}

/// Fails unless a coordinator has sent a search command with enough arguments.
fn check_command(command: &Command) -> Result<(), Setback> {
    let args = command.call.args();
    let is_search = |entry| Route::of(entry, args) == Route::Search;
    match !args.is_empty() && command.call.entry().is_some_and(is_search) {
        true => Ok(()),
        false => Err(Setback::Refused("ERR This node does not know the search command".into())),
    }
}
