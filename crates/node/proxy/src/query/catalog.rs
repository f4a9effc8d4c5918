//! The same definitions on all shards.
//!
//! The owner of one slot decides each change, after it has been given all that the other primaries
//! know. So two clients cannot both create an index. The change then goes to the others. A primary
//! that has missed it gets it with the next query, or from the periodic comparison.

use super::Query;
use super::exchange::{Miss, Question, ask, ask_all, nonsense};
use crate::everywhere::SOON;
use crate::task::{Failure, Task, owners, primaries};
use std::collections::BTreeMap;
use tessera_cluster::{RoutingView, ViewRole};
use tessera_peer::search::{CATALOG_SLOT, Holdings, Request, Response};
use tessera_search::Catalog;
use tessera_slot::{Millis, NodeId, SLOT_COUNT};

/// How often a primary compares its catalog with others, in milliseconds.
const COMPARE_EVERY: u64 = 1000;

/// The catalogs of the primaries that have answered.
struct Survey {
    holdings: BTreeMap<NodeId, Holdings>,
    merged: Catalog,
    /// Why some shard has not answered.
    miss: Option<Miss>,
}

/// The highest version that recent flushes have covered on all of these nodes.
pub(super) fn flushed_everywhere<'h>(all: impl IntoIterator<Item = &'h Holdings>) -> Option<u64> {
    all.into_iter().map(|holdings| holdings.flushed).min().flatten()
}

/// The primaries that may have a catalog, spares included.
fn keepers(view: &RoutingView) -> impl Iterator<Item = NodeId> {
    primaries(view).filter(|&node| view.node(node).is_some_and(|node| !node.is_stock))
}

/// Merges the catalogs of all primaries. Owners of slots are waited for until `deadline`.
async fn survey(task: &Task, view: &RoutingView, deadline: Millis) -> Survey {
    let (owners, soon) = (owners(view), task.now().plus(SOON).min(deadline));
    let request = &Request::Merge(Catalog::default());
    let spares = keepers(view).filter(|node| !owners.contains_key(node)).map(|node| (node, soon));
    let questions: Vec<_> = (owners.keys().map(|&node| (node, deadline)).chain(spares))
        .map(|(node, deadline)| Question { node, request, deadline: Some(deadline) })
        .collect();
    let mut survey = Survey { holdings: BTreeMap::new(), merged: Catalog::default(), miss: None };
    for (question, response) in questions.iter().zip(ask_all(task, &questions, None).await) {
        match response {
            Ok(Response::Holdings(holdings)) => {
                survey.merged.merge(holdings.catalog.clone());
                survey.holdings.insert(question.node, holdings);
            }
            Err(miss) if owners.contains_key(&question.node) => survey.miss = Some(miss),
            Ok(_) | Err(_) => {}
        }
    }
    let is_whole = view.ranges().map(|(range, _)| range.count()).sum::<usize>() == SLOT_COUNT;
    let of_shards: Option<Vec<_>> = owners.keys().map(|node| survey.holdings.get(node)).collect();
    if let Some(version) = of_shards.filter(|_| is_whole).and_then(flushed_everywhere) {
        survey.merged.apply(survey.merged.dropping_up_to(version));
    }
    survey
}

/// Gives the primaries of a survey the entries of `merged` that they lack.
async fn spread(task: &Task, survey: &Survey) {
    let news = |(&node, holdings): (&NodeId, &Holdings)| {
        let news = holdings.catalog.news_in(survey.merged.clone());
        (!news.is_empty()).then(|| (node, Request::Merge(news)))
    };
    let requests: Vec<_> = survey.holdings.iter().filter_map(news).collect();
    let deadline = Some(task.now().plus(SOON));
    let questions =
        requests.iter().map(|(node, request)| Question { node: *node, request, deadline });
    ask_all(task, &questions.collect::<Vec<_>>(), None).await;
}

impl Query<'_> {
    /// The survey of all shards if it `needs_all`, and otherwise of those that answer soon.
    async fn survey(&mut self, needs_all: bool) -> Result<(Survey, Option<NodeId>), Failure> {
        let task = self.task;
        loop {
            let Ok(view) = task.view() else {
                self.pause("CLUSTERDOWN The cluster is down".to_owned()).await?;
                continue;
            };
            let wait = if needs_all { task.hub().timeout() } else { SOON };
            let deadline = self.last_moment().unwrap_or_else(|| task.now().plus(wait));
            let mut survey = survey(task, &view, deadline).await;
            match survey.miss.take().filter(|_| needs_all || survey.holdings.is_empty()) {
                None => return Ok((survey, view.owner(CATALOG_SLOT).map(|owner| owner.id))),
                Some(Miss::Refused(error)) => return Err(Failure::Refused(error)),
                Some(Miss::NotDone(why) | Miss::Unknown(why)) => self.pause(why).await?,
            }
        }
    }

    /// Makes the shards agree, and returns their catalog.
    pub(super) async fn current_catalog(&mut self, needs_all: bool) -> Result<Catalog, Failure> {
        let (survey, _) = self.survey(needs_all).await?;
        spread(self.task, &survey).await;
        Ok(survey.merged)
    }

    /// Runs a command that changes the catalog.
    pub(super) async fn change_catalog(&mut self) -> Result<Vec<u8>, Failure> {
        let args = self.command.call.args();
        // An index can be dropped although some shard cannot search.
        let needs_all = !args.is(0, "ft.dropindex") && !args.is(0, "ft.drop");
        loop {
            let (mut survey, Some(decider)) = self.survey(needs_all).await? else {
                self.pause("CLUSTERDOWN Hash slot not served".to_owned()).await?;
                continue;
            };
            self.task.check_wanted()?;
            let had_to_finish = self.task.set_must_finish(true);
            let request = Request::Change(survey.merged.clone(), self.command.clone());
            let timeout = self.task.hub().timeout();
            let deadline = self.task.now().plus(timeout);
            let (holdings, reply) = match ask(self.task, decider, &request, Some(deadline)).await {
                Ok(Response::Holdings(holdings)) => (holdings, "+OK\r\n".to_owned()),
                Ok(Response::Counted(holdings, count)) => (holdings, format!(":{count}\r\n")),
                Ok(_) => return Err(nonsense(decider)),
                Err(Miss::NotDone(why)) => {
                    self.task.set_must_finish(had_to_finish);
                    self.pause(why).await?;
                    continue;
                }
                Err(Miss::Unknown(_)) => return Err(Failure::Unknown),
                Err(Miss::Refused(error)) => return Err(Failure::Refused(error)),
            };
            survey.merged.merge(holdings.catalog.clone());
            survey.holdings.insert(decider, holdings);
            spread(self.task, &survey).await;
            return Ok(reply.into_bytes());
        }
    }
}

/// Compares a primary's catalog with others for ever: the decider's with all, and any other with
/// the decider's. That is how a new shard gets the indexes.
pub(crate) async fn keep_in_step(task: Task) {
    loop {
        task.nap(COMPARE_EVERY).await;
        let Ok(view) = task.view() else { continue };
        if view.myself().role == ViewRole::Primary && differs(&task, &view).await {
            let survey = survey(&task, &view, task.now().plus(SOON)).await;
            spread(&task, &survey).await;
        }
    }
}

async fn differs(task: &Task, view: &RoutingView) -> bool {
    let (search, me) = (&task.shared.engine.search, view.myself().id);
    let Some(decider) = view.owner(CATALOG_SLOT).map(|owner| owner.id) else { return false };
    if search.catalog().is_empty() {
        return false;
    }
    if decider == me && search.recent_flush(task.shared.engine.host().now()).is_some() {
        return true;
    }
    let (request, deadline) = (&Request::Digest, Some(task.now().plus(SOON)));
    let partners = keepers(view).filter(|&node| node != me && (decider == me || node == decider));
    let questions: Vec<_> = partners.map(|node| Question { node, request, deadline }).collect();
    let responses = ask_all(task, &questions, None).await;
    let own = search.digest();
    responses.iter().any(|it| matches!(it, Ok(Response::Digest(digest)) if *digest != own))
}
