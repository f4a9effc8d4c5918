//! Commands that are carried out when nothing is locked, since what they do may block: they read
//! and write files, open sockets, resolve names, or write into the log.
//!
//! A handler leaves such a command as a [`Task`] with [`Cx::defer`]. [`Host::defer`] takes it away,
//! and the client waits. Another thread calls [`carry_out`], which gives the client's whole
//! reply. A transaction waits as a whole: its reply has a gap for each task, and the tasks are
//! carried out in their order, after all of its other commands. A change of the shared settings
//! interrupts them until the cluster has decided ([`advance`]).
//!
//! [`Host::defer`]: crate::Host::defer

use crate::client::acl::Expelled;
use crate::client::acl::own::file_lines;
use crate::client::directives;
use crate::client::shared::change::{Change, not_shared};
use crate::client::shared::report::Report;
use crate::indexes::job::{Driver, SearchJob, Source};
use crate::indexes::memory::QueryMemory;
use crate::migration::by_key::Migration;
use crate::{ClientInfo, Cx, DebugRequest, DelayedReply, Engine, FailoverRequest};
use crate::{Mode, Outcome, Park};
use std::collections::VecDeque;
use std::sync::atomic::Ordering::Relaxed;
use tessera_acl::Selected;
use tessera_cluster::{ChangeError, Edit};
use tessera_config::SetContext;
use tessera_log::ReplId;
use tessera_resp::{Protocol, Reply};
use tessera_table::{Args, Done, Fail, OwnedArgs};

/// Replies to a subcommand of ACL that reads users.
pub type UserQuery = fn(&Engine, Args<'_>, Selected, &mut Reply) -> Done;

/// Walks the keys on the thread with this number, and appends a section to the text of INFO.
pub(crate) type AppendSection = fn(&Engine, usize, &mut String) -> Result<(), tessera_store::Busy>;

/// A task that a command defers.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the fields are the arguments of each variant's command")]
pub enum Task {
    /// CONFIG SET.
    SetConfig { pairs: Vec<(Vec<u8>, Vec<u8>)>, loading: bool, local_client: bool },
    /// CONFIG GET of a transaction, which sees what was set before it there.
    GetConfig { patterns: Vec<Vec<u8>>, is_proxied: bool },
    /// CLUSTER SLOTS and its like of a transaction, which see what CONFIG SET has set before them.
    DescribeCluster { call: OwnedArgs, client: u64 },
    /// CONFIG REWRITE.
    RewriteConfig,
    /// DEBUG.
    Debug(DebugRequest),
    /// FAILOVER.
    FailOver(FailoverRequest),
    /// A line that is in the log before the command is answered with OK.
    Warn(&'static str),
    /// MIGRATE.
    Migrate(Migration),
    /// INFO keysizes, behind the text of the other sections.
    KeySizes { other_sections: String, append: AppendSection },
    /// ACL SETUSER, for this client.
    SetUser { name: Vec<u8>, rules: Vec<Vec<u8>>, client: u64 },
    /// ACL DELUSER, for this client.
    DeleteUsers { names: Vec<Vec<u8>>, client: u64 },
    /// ACL LOAD, for this client.
    LoadUsers { client: u64 },
    /// ACL LIST and its like in a transaction, which see the changes before them there.
    QueryUsers(UserQuery, OwnedArgs, Selected),
    /// ACL SAVE.
    SaveUsers,
    /// A change of the cluster's shared settings.
    ChangeShared(Change),
    /// A question about them.
    ReportShared(Report),
    /// The client's user, and its SENTINEL or PUBLISH to a Sentinel.
    Sentinel(Vec<u8>, Vec<Vec<u8>>),
    /// A search command, or the request of its coordinator.
    Search(Box<SearchJob>),
}

/// A task, and where its reply belongs.
#[derive(Debug)]
pub(crate) struct Gap {
    /// The place in the reply, in bytes.
    pub(crate) at: usize,
    /// The command's index in the table, for counters.
    pub(crate) index: usize,
    pub(crate) task: Task,
}

/// The reply of a client whose commands are still to be carried out.
#[derive(Debug)]
pub struct Deferred {
    delayed: DelayedReply,
    /// The reply up to the last gap that is filled.
    reply: Reply,
    /// The place of that gap.
    copied: usize,
    /// The other gaps, in ascending order of their places.
    gaps: VecDeque<Gap>,
    /// The count with which the change of the first gap replies; `None`: OK.
    count: Option<usize>,
    /// The outcome of that change, once it is known.
    outcome: Option<Done>,
    /// The log whose writes a search has seen.
    history: Option<ReplId>,
    /// The reservation of its searches, and then of their replies.
    memory: QueryMemory,
    /// The client is not to be answered before the cluster is as its transaction wants it.
    pub(crate) concerns_cluster: bool,
}

impl Deferred {
    pub(crate) fn new(delayed: DelayedReply, protocol: Protocol, gaps: Vec<Gap>) -> Deferred {
        Deferred {
            delayed,
            reply: Reply::new(protocol),
            copied: 0,
            gaps: gaps.into(),
            count: None,
            outcome: None,
            history: None,
            memory: QueryMemory::default(),
            concerns_cluster: false,
        }
    }

    /// Takes the outcome of [`Progress::Proposes`]. Without it, [`advance`] proposes again.
    pub fn finish_change(&mut self, outcome: Result<(), ChangeError>) {
        self.outcome = Some(outcome.map_err(|error| Fail::text(format!("ERR {error}"))));
    }

    /// Has the client disconnected after its reply.
    pub fn close_after_reply(&mut self) {
        self.delayed.close = true;
    }

    /// Writes the reply of a task, and what precedes it.
    fn fill(&mut self, engine: &Engine, thread: usize, Gap { at, index, task }: Gap) {
        let Deferred { delayed, reply, .. } = self;
        reply.buf.extend_from_slice(&delayed.bytes[self.copied..at]);
        self.copied = at;
        let start = reply.buf.len();
        match (self.outcome.take(), self.count.take()) {
            (None, _) => delayed.close |= task.send_reply(engine, thread, reply) == Outcome::Close,
            (Some(Ok(())), None) => reply.ok(),
            (Some(Ok(())), Some(count)) => reply.integer(count as i64),
            (Some(Err(fail)), _) => reply.error(fail.to_string()),
        }
        if matches!(task, Task::Migrate(_)) {
            // The keys were deleted since the client's command ran.
            (delayed.offset, delayed.depends) = (engine.log.offset(), engine.whole_dependence());
        }
        count_failure(engine, thread, index, &reply.buf[start..]);
    }

    /// Whether the next task is one for a search thread.
    pub fn is_search(&self) -> bool {
        self.gaps.front().is_some_and(|gap| matches!(gap.task, Task::Search(_)))
    }

    /// Whether the next task is a search for the coordinator of another client's command.
    pub fn is_for_coordinator(&self) -> bool {
        let task = self.gaps.front().map(|gap| &gap.task);
        matches!(task, Some(Task::Search(job)) if matches!(job.source, Source::Coordinator(_)))
    }

    /// Runs the next task, which [is a search](Deferred::is_search), with nothing locked. False: it
    /// has to wait, and is still the next.
    pub fn search(&mut self, engine: &Engine, thread: usize, driver: &dyn Driver) -> bool {
        let Deferred { delayed, reply, gaps, memory, .. } = self;
        let Some(Gap { at, index, task: Task::Search(job) }) = gaps.front_mut() else {
            unreachable!("the next task is a search")
        };
        reply.buf.extend_from_slice(&delayed.bytes[self.copied..*at]);
        self.copied = *at;
        let (start, history) = (reply.buf.len(), engine.log.identity().id);
        let run = engine.handlers.search;
        let Some(depends) = run(job, engine, (thread, driver), memory, reply) else { return false };
        delayed.offset = engine.log.offset();
        delayed.depends = delayed.depends.max(depends);
        self.history = depends.and(Some(history));
        count_failure(engine, thread, *index, &reply.buf[start..]);
        gaps.pop_front();
        true
    }

    /// Sends the reply after a search. If other tasks are left, it gives them back instead.
    pub fn send(mut self, engine: &Engine, thread: usize, client: &ClientInfo) -> Option<Deferred> {
        if !self.gaps.is_empty() {
            return Some(self);
        }
        let history = self.history.filter(|_| engine.mode().intersects(Mode::IN_SYNC));
        let _memory = std::mem::take(&mut self.memory);
        let mut reply = self.into_reply();
        // The reply must reach its thread before a change of the role does. Otherwise it would be
        // released by the commits of another primary, which may lack the writes that it shows.
        let _global = history.map(|_| engine.keyspace.enter(thread));
        if let Some(history) = history
            && (engine.mode().intersects(Mode::REPLICA | Mode::CHANGING_ROLE)
                || history != engine.log.identity().id)
        {
            reply.bytes =
                b"-UNCOMMITTED The node has lost its role during this command\r\n".to_vec();
            reply.depends = None;
        }
        engine.host().send_reply(client, reply);
        None
    }

    fn into_reply(mut self) -> DelayedReply {
        self.reply.buf.extend_from_slice(&self.delayed.bytes[self.copied..]);
        DelayedReply { bytes: self.reply.buf, ..self.delayed }
    }

    /// Whether the client is answered only after the cluster is as its transaction wants it: the
    /// reply then goes through [`Host::after_cluster`](crate::Host::after_cluster).
    pub fn concerns_cluster(&self) -> bool {
        self.concerns_cluster
    }

    /// Whether all of its tasks send keys to other servers or walk through the keys. These may take
    /// long, and need no order with other tasks.
    pub fn is_lengthy(&self) -> bool {
        let is_lengthy = |gap: &Gap| matches!(gap.task, Task::Migrate(_) | Task::KeySizes { .. });
        !self.gaps.is_empty() && self.gaps.iter().all(is_lengthy)
    }
}

/// Counts the reply of the command with this index, if it is an error.
fn count_failure(engine: &Engine, thread: usize, index: usize, reply: &[u8]) {
    if let Some(error) = reply.strip_prefix(b"-") {
        let stats = engine.stats.thread(thread);
        engine.stats.note_error(stats, error);
        crate::stats::bump(&stats.by_command[index].failed, 1);
    }
}

impl Task {
    /// Does it, and writes the reply. Called with nothing locked, by the thread with this number.
    /// Says what becomes of the client.
    fn run(&self, engine: &Engine, thread: usize, reply: &mut Reply) -> Result<Outcome, Fail> {
        match self {
            Task::SetConfig { pairs, loading, local_client } => {
                let context = SetContext { loading: *loading, local_client: *local_client };
                directives::change(engine, pairs, context)?;
                reply.ok();
            }
            Task::GetConfig { patterns, is_proxied } => {
                directives::show(engine, patterns, *is_proxied, reply)
            }
            Task::DescribeCluster { call, client } => {
                // A client that is gone reads no reply.
                let client = engine.clients.get(*client);
                let client = client.as_ref().unwrap_or(&engine.nobody);
                engine.host().cluster(client, call.args(), false, reply);
            }
            Task::RewriteConfig => {
                engine.host().rewrite_config().map_err(|why| Fail::text(format!("ERR {why}")))?;
                reply.ok();
            }
            Task::Debug(request) => {
                engine.host().debug(request.clone())?;
                reply.ok();
            }
            Task::FailOver(request) => {
                engine.host().fail_over(request.clone())?;
                reply.ok();
            }
            Task::Warn(line) => {
                engine.host().warn(line);
                reply.ok();
            }
            Task::Migrate(migration) => {
                reply.simple(if engine.host().migrate(thread, migration)? { "OK" } else { "NOKEY" })
            }
            Task::KeySizes { other_sections, append } => {
                let mut text = other_sections.clone();
                append(engine, thread, &mut text)?;
                reply.verbatim("txt", text.as_bytes());
            }
            Task::SetUser { name, rules, client } => {
                let expelled =
                    engine.set_user(thread, name, rules).map_err(|it| it.in_setuser())?;
                reply.ok();
                return Ok(disconnect(engine, expelled, *client));
            }
            Task::DeleteUsers { names, client } => {
                reply.integer(engine.acl.delete_users(names) as i64);
                return Ok(disconnect(engine, Expelled::of_users(engine, names), *client));
            }
            Task::LoadUsers { client } => {
                let users = engine.host().load_users();
                let users = users.map_err(|reason| Fail::text(format!("ERR {reason}")))?;
                let expelled = engine.put_users(thread, users);
                reply.ok();
                return Ok(disconnect(engine, expelled, *client));
            }
            Task::QueryUsers(query, call, db) => query(engine, call.args(), *db, reply)?,
            Task::ChangeShared(_) => return Err(not_shared()),
            Task::ReportShared(report) => report.send_reply(engine, reply),
            Task::Sentinel(user, it) => reply.value(&engine.host().sentinel(user, it.clone())),
            Task::Search(job) => job.clone().run_to_end(engine, thread, reply),
            Task::SaveUsers => {
                let saved = engine.host().save_users(&file_lines(engine));
                saved.map_err(|reason| Fail::text(format!("ERR {reason}")))?;
                reply.ok();
            }
        }
        Ok(Outcome::Next)
    }

    /// As [`Task::run`]; an error is the reply, too.
    fn send_reply(&self, engine: &Engine, thread: usize, reply: &mut Reply) -> Outcome {
        self.run(engine, thread, reply).unwrap_or_else(|fail| {
            reply.error(fail.to_string());
            Outcome::Next
        })
    }
}

/// Disconnects clients after a change of users. The one that has asked for it gets its reply first.
fn disconnect(engine: &Engine, expelled: Expelled, asking: u64) -> Outcome {
    let mut outcome = Outcome::Next;
    expelled.disconnect(engine, |id| {
        if id == asking {
            outcome = Outcome::Close;
        }
        id == asking
    });
    outcome
}

impl Cx<'_> {
    /// Leaves a task for when nothing is locked. Its reply is this command's.
    pub fn defer(&mut self, task: Task) -> Done {
        let index = self.session.info.activity.last_command.load(Relaxed).saturating_sub(1);
        if !self.may_block && !self.session.is_primary {
            let gap = Gap { at: self.reply.buf.len(), index, task };
            self.after.get_or_insert_default().gaps.push(gap);
            return Ok(());
        }
        let offset = self.session.last_write;
        let delayed = DelayedReply { offset, ..DelayedReply::default() };
        // Redirections name hosts as the configuration wants it, from the reply on.
        let concerns_cluster =
            self.config.cluster.enabled && matches!(task, Task::SetConfig { .. });
        let gaps = vec![Gap { at: 0, index, task }];
        let deferred =
            Deferred { concerns_cluster, ..Deferred::new(delayed, self.reply.protocol, gaps) };
        match self.engine.host().defer(&self.session.info, deferred) {
            // It is counted with this command's own reply.
            Some(deferred) => {
                for gap in &deferred.gaps {
                    let thread = self.session.info.thread();
                    self.outcome = gap.task.send_reply(self.engine, thread, self.reply);
                }
            }
            // Nobody waits for what a primary has sent.
            None if self.session.is_primary => {}
            None => self.outcome = Outcome::Wait(Park::Elsewhere),
        }
        Ok(())
    }
}

/// Carries out what commands have left for when nothing is locked, and gives the whole reply.
/// `thread` is the calling thread's number, for counters.
///
/// Tasks are carried out one at a time: a host has one thread do it. Another one may have those
/// that [are lengthy](Deferred::is_lengthy).
pub fn carry_out(engine: &Engine, thread: usize, mut deferred: Deferred) -> DelayedReply {
    while let Some(gap) = deferred.gaps.pop_front() {
        deferred.fill(engine, thread, gap);
    }
    deferred.into_reply()
}

/// How far [`advance`] has come.
pub enum Progress {
    /// The client's whole reply.
    Done(DelayedReply),
    /// The rest waits for the outcome of these edits of the shared settings.
    Proposes(Deferred, Vec<Edit>),
    /// The rest begins with a task for a search thread.
    Searches(Deferred),
}

/// As [`carry_out`], for a host that can change the shared settings.
pub fn advance(engine: &Engine, thread: usize, mut deferred: Deferred) -> Progress {
    while let Some(gap) = deferred.gaps.pop_front() {
        if matches!(gap.task, Task::Search(_)) {
            deferred.gaps.push_front(gap);
            return Progress::Searches(deferred);
        }
        if let (Task::ChangeShared(change), None) = (&gap.task, &deferred.outcome) {
            match change.propose(engine) {
                Ok(proposal) => {
                    deferred.count = proposal.count;
                    deferred.gaps.push_front(gap);
                    return Progress::Proposes(deferred, proposal.edits);
                }
                Err(fail) => deferred.outcome = Some(Err(fail)),
            }
        }
        deferred.fill(engine, thread, gap);
    }
    Progress::Done(deferred.into_reply())
}
