//! Search requests and their responses.

use super::merge::PartsRoom;
use crate::cancellation::GRACE;
use crate::hub::Hub;
use crate::link::{Arrived, SLOW_SEARCH, Unreachable};
use crate::task::{Failure, Task, Ticket};
use crate::{LinkId, reply};
use tessera_engine::indexes::job::SearchKind;
use tessera_engine::{ABANDONED, timeout_error};
use tessera_memory::Shortage;
use tessera_peer::search::{self as wire, Request, Response};
use tessera_slot::{Millis, NodeId};

/// The milliseconds for which a request waits for a link. A busy node may be slow to accept one,
/// and the next try comes only after all other shards have replied.
const LINK_WAIT: u64 = 1000;

/// Why a request has no result. Each has the error that the client gets if it stays so.
#[derive(Debug)]
pub(super) enum Miss {
    /// It has had no effect, and may succeed later.
    NotDone(String),
    /// It may have had an effect.
    Unknown(String),
    /// There is no point in another try.
    Refused(String),
}

/// A request for a node, and when its response is given up.
pub(super) struct Question<'r> {
    pub(super) node: NodeId,
    pub(super) request: &'r Request,
    pub(super) deadline: Option<Millis>,
}

pub(super) fn nonsense(node: NodeId) -> Failure {
    Failure::Refused(format!("ERR Node {node} has sent a response that cannot be read"))
}

/// Asks one node.
pub(super) async fn ask(
    task: &Task,
    node: NodeId,
    request: &Request,
    deadline: Option<Millis>,
) -> Result<Response, Miss> {
    let responses = ask_all(task, &[Question { node, request, deadline }], None).await;
    responses.into_iter().next().expect("each question has a result")
}

/// Asks several nodes at once. The results are in the order of the questions. The open ones are
/// given up if `room` does not admit the responses so far.
pub(super) async fn ask_all(
    task: &Task,
    questions: &[Question<'_>],
    mut room: Option<&mut PartsRoom<'_>>,
) -> Vec<Result<Response, Miss>> {
    room.iter_mut().for_each(|room| room.links.clear());
    let send = |link: LinkId, question: &Question<'_>, room: Option<&mut PartsRoom<'_>>| {
        room.into_iter().for_each(|room| room.links.push(link));
        let payload = question.request.encode();
        (link, task.command(link, &[b"PEER", b"SEARCH", &payload]))
    };
    let asked_at = task.now();
    // All links are opened before any is waited for.
    let mut begun = Vec::new();
    for question in questions {
        let link = task.hub().search_link(question.node);
        begun.push(link.map(|link| link.map(|link| send(link, question, room.as_deref_mut()))));
    }
    let mut sent = Vec::new();
    for (question, at_once) in questions.iter().zip(begun) {
        sent.push(match at_once {
            Some(result) => result.map_err(|why| unreachable(question.node, why)),
            None => {
                let link = free_link(task, question, room.as_deref_mut()).await;
                link.map(|link| send(link, question, room.as_deref_mut()))
            }
        });
    }
    let mut results = Vec::new();
    for (question, sent) in questions.iter().zip(sent) {
        results.push(match sent {
            Ok(sent) => response(task, question, sent, asked_at, room.as_deref_mut()).await,
            Err(miss) => Err(miss),
        });
    }
    results
}

/// A link for one request, if there is one soon. A canceled command gets none.
async fn free_link(
    task: &Task,
    question: &Question<'_>,
    mut room: Option<&mut PartsRoom<'_>>,
) -> Result<LinkId, Miss> {
    let down = |why: &str| unreachable(question.node, Unreachable::Down(why.to_owned()));
    let mut look = |hub: &mut Hub| {
        lack_of_room(hub, &mut room).map(Err).or_else(|| {
            Some(hub.search_link(question.node)?.map_err(|why| unreachable(question.node, why)))
        })
    };
    let end = task.now().plus(LINK_WAIT).min(question.deadline.unwrap_or(Millis(u64::MAX)));
    loop {
        let next_look = Some(task.now().plus(SLOW_SEARCH + 1));
        let link = task.until(next_look, &mut look).await;
        task.check_wanted().map_err(|_| down("the client has hung up"))?;
        match link {
            Some(link) => return link,
            None if task.now() < end => {}
            None => return Err(down("it does not reply")),
        }
    }
}

fn lack_of_room(hub: &Hub, room: &mut Option<&mut PartsRoom<'_>>) -> Option<Miss> {
    (!room.as_mut()?.admits(hub)).then(|| Miss::Refused(format!("ERR {}", Shortage::Busy)))
}

/// If only the reply makes a request worthwhile: the milliseconds that its query took before it.
fn age_of_query(request: &Request) -> Option<u64> {
    match request {
        Request::Part(part)
            if SearchKind::of(part.command.call.args()) == Some(SearchKind::Delete) =>
        {
            None
        }
        Request::Part(part) => Some(part.elapsed),
        Request::Finish { elapsed, .. } => Some(*elapsed),
        _ => None,
    }
}

/// The fate of a request, unless it is given up.
async fn arrival(
    task: &Task,
    &Question { node, request, deadline }: &Question<'_>,
    ticket: Ticket,
    asked_at: Millis,
    mut room: Option<&mut PartsRoom<'_>>,
) -> Result<Arrived, Miss> {
    let age = age_of_query(request);
    let end_of_grace = age.map(|age| asked_at.plus(GRACE.saturating_sub(age)));
    let mut look = |hub: &mut Hub| {
        let elapsed = age.map(|age| age + hub.now.since(asked_at));
        let has_left = hub.waiting_client(task.caller.client).is_some_and(|client| match elapsed {
            Some(elapsed) => client.cancellation.has_left_query(elapsed),
            None => client.is_gone && client.cancellation.is_cancelled(),
        });
        if let Some(arrived) = hub.take_arrived(ticket.0) {
            room.iter_mut().for_each(|room| room.taken += arrived.reply_bytes());
            return Some(Ok(arrived));
        }
        let abandoned = || has_left.then(|| Miss::Refused(ABANDONED.to_owned()));
        lack_of_room(hub, &mut room).or_else(abandoned).map(Err)
    };
    for limit in [end_of_grace.into_iter().chain(deadline).min(), deadline] {
        if let Some(arrived) = task.until(limit, &mut look).await {
            return arrived;
        }
    }
    Err(Miss::Unknown(format!("{}: node {node} does not reply", timeout_error())))
}

fn unreachable(node: NodeId, why: Unreachable) -> Miss {
    match why {
        Unreachable::Foreign => Miss::Refused(cannot_search(node)),
        Unreachable::Down(why) | Unreachable::Unusable(why) => {
            Miss::NotDone(format!("CLUSTERDOWN Node {node} cannot be reached: {why}"))
        }
        Unreachable::Refused(why) => Miss::Refused(format!(
            "ERR Node {node} refuses this node's link (see primaryuser and primaryauth): {why}"
        )),
    }
}

fn cannot_search(node: NodeId) -> String {
    format!(
        "ERR Node {node} cannot search its shard's indexes or time series for this node: it is \
         Redis, Valkey or an older Tessera"
    )
}

/// Waits for a response. A link that is given up is closed.
async fn response(
    task: &Task,
    question: &Question<'_>,
    (link, ticket): (LinkId, Ticket),
    asked_at: Millis,
    room: Option<&mut PartsRoom<'_>>,
) -> Result<Response, Miss> {
    let node = question.node;
    let lost = || format!("CLUSTERDOWN The link to node {node} has ended");
    let reply = match arrival(task, question, ticket, asked_at, room).await {
        Ok(Arrived::Reply(reply)) => reply,
        Ok(Arrived::Unsent) => return Err(Miss::NotDone(lost())),
        Ok(_) => return Err(Miss::Unknown(lost())),
        Err(miss) => {
            task.hub().abandon(link);
            return Err(miss);
        }
    };
    if let Some(error) = reply::error_text(&reply) {
        return Err(match error.split(' ').next() {
            Some("ERR") => Miss::Refused(cannot_search(node)),
            Some("NOPERM" | "NOAUTH") => unreachable(node, Unreachable::Refused(error)),
            _ => Miss::Unknown(format!("CLUSTERDOWN Node {node} does not serve: {error}")),
        });
    }
    match reply::string(&reply).and_then(wire::decode) {
        Some(Response::Refused(error)) => Err(Miss::Refused(error)),
        Some(Response::Unavailable(why)) => Err(Miss::NotDone(why)),
        Some(response) => Ok(response),
        None => Err(Miss::Refused(format!("ERR Node {node} is of a release with another search"))),
    }
}
