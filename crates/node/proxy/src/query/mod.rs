//! Search commands and the label queries of time series, on any port of a cluster.
//!
//! Queries take long, so they do not share the links of other commands. A thread has plain links
//! to each node for them, and sends `PEER SEARCH` over one that is free. Closing it ends the query
//! there. Even the merging of the shards' parts is such a request, to this node: it must not delay
//! the I/O thread.
//!
//! | file | what |
//! | --- | --- |
//! | `exchange.rs` | requests and their responses |
//! | `parts.rs` | a part for every slot, exactly once |
//! | `merge.rs` | room for the parts until they are merged |
//! | `catalog.rs` | the same definitions on all shards |

pub(crate) mod catalog;
mod exchange;
mod merge;
mod parts;

use crate::cancellation::Wait;
use crate::locator::Locator;
use crate::task::{Failure, Task};
use exchange::{Miss, ask};
use merge::PartsRoom;
use tessera_engine::indexes::job::SearchKind;
use tessera_peer::search::{self as wire, Command, Extras, Request, Response};
use tessera_peer::wire::{ByteBuf, Call};
use tessera_search::Catalog;
use tessera_slot::{Millis, NodeId};

/// A shard reports a timeout itself, with its reason. It may be so many milliseconds late.
const GRACE: u64 = 500;

/// A search command under way.
struct Query<'t> {
    task: &'t Task,
    command: Command,
    begun: Millis,
    /// The end of its own time limit. Without one it waits for a shard as any command does.
    deadline: Option<Millis>,
    locator: Locator,
    /// `None`: its parts have no rows.
    room: Option<PartsRoom<'t>>,
}

/// Runs a search command, and returns its reply.
pub(crate) async fn run(task: &Task, call: &Call) -> Result<Vec<u8>, Failure> {
    let defaults = task.shared.engine.config().search.options();
    let has_defaults = !defaults.is_empty();
    let mut outcome = run_with(task, call, defaults).await;
    // Release 0.4.0 ignores the directives, so all shards do while one of them runs it.
    if has_defaults && matches!(&outcome, Err(Failure::Refused(why)) if why == wire::UNREADABLE) {
        outcome = run_with(task, call, Vec::new()).await;
    }
    match outcome {
        Err(Failure::Refused(error)) => {
            Err(Failure::Refused(task.caller.library.error(call.args().at(0), error)))
        }
        other => other,
    }
}

/// All shards use this node's defaults, so that they give a query the same meaning.
async fn run_with(
    task: &Task,
    call: &Call,
    defaults: Vec<(String, String)>,
) -> Result<Vec<u8>, Failure> {
    let purpose =
        SearchKind::of(call.args()).ok_or_else(|| Failure::refused("ERR syntax error"))?;
    let mut query = Query::new(task, call);
    if matches!(purpose, SearchKind::Query | SearchKind::Describe) {
        query.command.extras.defaults = defaults;
    }
    if purpose == SearchKind::Query {
        let timeout = task.shared.engine.search_timeout(&query.command);
        query.deadline = timeout.map(|timeout| Millis(task.now().0.saturating_add(timeout)));
    }
    if call.args().is(0, "ft.profile") {
        query.command.extras.library = task.caller.library;
    }
    match purpose {
        SearchKind::Change if call.args().is(0, "ft.synupdate") => {
            // A shard of release 0.4.0 refuses this. It would not apply the synonyms.
            query.gather(None).await?;
            query.change_catalog().await
        }
        SearchKind::Change => query.change_catalog().await,
        SearchKind::Delete => {
            task.check_wanted()?;
            task.set_must_finish(true);
            query.gather(None).await?;
            query.locator.note_progress();
            query.change_catalog().await
        }
        SearchKind::Describe => {
            let catalog = query.current_catalog(false).await?;
            query.finish(query.own_node()?, catalog, Vec::new()).await
        }
        SearchKind::Query | SearchKind::Series => query.merge().await,
        SearchKind::Cursor => {
            let view = task.view().ok();
            let mut nodes = view.iter().flat_map(|view| &view.nodes).map(|node| node.id);
            let own = query.own_node()?;
            let node = match wire::may_have_cursor(own, call) {
                true => own,
                false => nodes.find(|&node| wire::may_have_cursor(node, call)).unwrap_or(own),
            };
            let catalog = task.shared.engine.search.catalog().excerpt(call.args().at(2));
            query.finish(node, catalog, Vec::new()).await
        }
    }
}

/// The definitions of the shards that answer soon, on behalf of a client's call.
pub(crate) async fn catalog_of_cluster(task: &Task, call: &Call) -> Result<Catalog, Failure> {
    Query::new(task, call).current_catalog(false).await
}

impl<'t> Query<'t> {
    fn new(task: &'t Task, call: &Call) -> Query<'t> {
        let (user, library) = (task.caller.user.clone(), task.caller.library);
        let is_resp3 = task.caller.is_resp3 && !library.needs_resp2(call.args().at(0));
        let command = Command { call: call.clone(), user, is_resp3, extras: Extras::default() };
        let locator = Locator::default();
        Query { task, command, begun: task.now(), deadline: None, locator, room: None }
    }

    fn own_node(&self) -> Result<NodeId, Failure> {
        let view =
            self.task.view().map_err(|_| Failure::refused("CLUSTERDOWN The cluster is down"));
        Ok(view?.myself().id)
    }

    /// The command in a request for a node. This node learns the client, whose parts, merge and
    /// cursors must not wait for each other's memory.
    fn command_for(&self, node: NodeId) -> Command {
        let mut command = self.command.clone();
        let is_own = self.own_node().is_ok_and(|own| own == node);
        command.extras.client = is_own.then_some(self.task.caller.client);
        command
    }

    fn elapsed(&self) -> u64 {
        self.task.now().since(self.begun)
    }

    /// When a response is given up.
    fn last_moment(&self) -> Option<Millis> {
        self.deadline.map(|deadline| Millis(deadline.0.saturating_add(GRACE)))
    }

    /// Waits before the next try, or fails with `why` if the time is up.
    async fn pause(&mut self, why: String) -> Result<(), Failure> {
        if self.deadline.is_some_and(|deadline| self.task.now() >= deadline) {
            return Err(Failure::Refused(why));
        }
        self.locator.pause(self.task, Wait::Shard, why).await
    }

    /// Has a node make the reply.
    async fn finish(
        &mut self,
        node: NodeId,
        catalog: Catalog,
        parts: Vec<ByteBuf>,
    ) -> Result<Vec<u8>, Failure> {
        let (command, elapsed) = (self.command_for(node), self.elapsed());
        let request = Request::Finish { command, catalog, parts, elapsed };
        loop {
            match ask(self.task, node, &request, self.last_moment()).await {
                Ok(Response::Reply(reply)) => return Ok(reply.into_vec()),
                Ok(_) => return Err(exchange::nonsense(node)),
                Err(Miss::NotDone(why)) => self.pause(why).await?,
                // A cursor may have moved on.
                Err(Miss::Unknown(why) | Miss::Refused(why)) => return Err(Failure::Refused(why)),
            }
        }
    }
}
