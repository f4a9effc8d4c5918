//! Search requests and their responses.

use crate::link::{Arrived, Unreachable};
use crate::task::{Failure, Task, Ticket};
use crate::{LinkId, reply};
use tessera_engine::search::timeout_error;
use tessera_engine::search::wire::{self, Request, Response};
use tessera_slot::{Millis, NodeId};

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
    let responses = ask_all(task, &[Question { node, request, deadline }]).await;
    responses.into_iter().next().expect("each question has a result")
}

/// Asks several nodes at once. The results are in the order of the questions.
pub(super) async fn ask_all(
    task: &Task,
    questions: &[Question<'_>],
) -> Vec<Result<Response, Miss>> {
    let send = |link: LinkId, question: &Question<'_>| {
        let payload = question.request.encode();
        (link, task.command(link, &[b"PEER", b"SEARCH", &payload]))
    };
    // All links are opened before any is waited for.
    let mut begun = Vec::new();
    for question in questions {
        let lane = task.hub().search_lane(question.node);
        let link = task.hub().link(question.node, lane);
        begun.push((lane, link.map(|link| link.map(|link| send(link, question)))));
    }
    let mut sent = Vec::new();
    for (question, (lane, at_once)) in questions.iter().zip(begun) {
        sent.push(match at_once {
            Some(result) => result,
            None => task.link(question.node, lane).await.map(|link| send(link, question)),
        });
    }
    let mut results = Vec::new();
    for (question, sent) in questions.iter().zip(sent) {
        results.push(match sent {
            Ok(sent) => response(task, question, sent).await,
            Err(why) => Err(unreachable(question.node, why)),
        });
    }
    results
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
    &Question { node, deadline, .. }: &Question<'_>,
    (link, ticket): (LinkId, Ticket),
) -> Result<Response, Miss> {
    let lost = || format!("CLUSTERDOWN The link to node {node} has ended");
    let reply = match task.arrival_while_connected(ticket, deadline).await {
        Some(Arrived::Reply(reply)) => reply,
        Some(Arrived::Unsent) => return Err(Miss::NotDone(lost())),
        Some(_) => return Err(Miss::Unknown(lost())),
        None => {
            task.hub().abandon(link);
            return Err(Miss::Unknown(format!("{}: node {node} does not reply", timeout_error())));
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
