//! Search: the threads that run it, and a client on each host that writes and queries documents.

use super::Ctx;
use super::conn::number_of;
use super::node::Node;
use super::oracle::Rule;
use super::oracle::documents::{Documents, Floor};
use crate::simulation::Simulation;
use std::sync::Arc;
use tessera_admin::verify::refusal;
use tessera_client::{Reply, ReplyParser};
use tessera_cluster::LinkId;

/// A client gives a request up after so many milliseconds.
const REPLY_TIMEOUT: u64 = 3000;
/// It begins a request at one in so many ticks.
const REQUEST_TICKS: u64 = 4;

const CREATE: &str = "FT.CREATE docs PREFIX 1 doc: SCHEMA n NUMERIC n AS word TEXT";
/// The second query needs the term statistics of all shards.
const LISTS: [&str; 2] = [
    "FT.SEARCH docs * RETURN 1 n LIMIT 0 100",
    "FT.SEARCH docs @n:[1,inf]|@word:1 RETURN 1 n LIMIT 0 100 DIALECT 2",
];
const SUMS: &str = "FT.AGGREGATE docs * GROUPBY 0 REDUCE COUNT 0 AS count REDUCE SUM 1 @n AS sum";
/// Across shards its first writes are tentative, and must never be seen.
const SCRIPT: &str = "for _, by in ipairs{1000, -999} do \
                      for _, key in ipairs(KEYS) do redis.call('hincrby', key, 'n', by) end end";

/// A request that is under way.
pub(crate) struct Pending {
    link: LinkId,
    sent_at: u64,
    request: Request,
    /// The replies that are still to come. The last one counts.
    missing: usize,
    parser: ReplyParser,
}

enum Request {
    Create,
    Write(Vec<usize>),
    List(Floor),
    Sums(Floor),
}

fn words(line: &str) -> Vec<String> {
    line.split(' ').map(|word| word.replace(',', " ")).collect()
}

/// The next request of a client, and its commands.
fn choose(documents: &mut Documents, ctx: &mut Ctx<'_>) -> (Request, Vec<Vec<String>>) {
    let first = ctx.rng.below(documents.keys.len() as u64) as usize;
    let keys = vec![first, (first + 1 + ctx.rng.below(6) as usize) % documents.keys.len()];
    let increment = |key: usize| words(&format!("HINCRBY {} n 1", documents.keys[key]));
    let (keys, commands) = match ctx.rng.below(8) {
        0..4 if !documents.has_index => return (Request::Create, vec![words(CREATE)]),
        kind @ 0..2 => {
            return (Request::List(documents.floor()), vec![words(LISTS[kind as usize])]);
        }
        2..4 => return (Request::Sums(documents.floor()), vec![words(SUMS)]),
        4..6 => (vec![first], vec![increment(first)]),
        6 => {
            let commands = [words("MULTI"), increment(keys[0]), increment(keys[1]), words("EXEC")];
            (keys, commands.to_vec())
        }
        _ => {
            let head = ["EVAL", SCRIPT, "2"].map(str::to_owned).into_iter();
            let command = head.chain(keys.iter().map(|&key| documents.keys[key].clone())).collect();
            (keys, vec![command])
        }
    };
    documents.begin_write(&keys);
    (Request::Write(keys), commands)
}

impl Node {
    /// Runs the search commands that wait, as the server's threads do.
    pub(crate) fn run_searches(&mut self, ctx: &mut Ctx<'_>) {
        let engine = Arc::clone(&self.engine);
        let jobs = std::mem::take(&mut self.host.noted().searches);
        for (client, mut job) in jobs {
            if !self.conns.keys().any(|link| number_of(*link) == client.id) {
                continue;
            }
            let before = engine.log.offset();
            // A thread may be slow to take a job.
            if ctx.rng.one_in(4) || !job.search(&engine, 0, &()) {
                self.host.noted().searches.push((client, job));
                continue;
            }
            self.note_append(before, ctx);
            assert!(job.send(&engine, 0, &client).is_none(), "a coordinator sends no MULTI");
            self.send_to_all(ctx);
            self.deliver_replies(ctx);
        }
    }

    /// Lets the indexes and the host's client go on.
    pub(super) fn tick_search(&mut self, ctx: &mut Ctx<'_>) {
        let Some(mut documents) = ctx.oracle.documents.take() else { return };
        if self.engine.search.is_used() && ctx.rng.one_in(3) {
            tessera_indexer::work(&self.engine, 0);
        }
        match self.search_request.take() {
            Some(pending) => self.await_search_reply(pending, &mut documents, ctx),
            None if ctx.rng.one_in(REQUEST_TICKS) && !ctx.oracle.are_searchers_stopped => {
                self.begin_search_request(&mut documents, ctx);
            }
            None => {}
        }
        ctx.oracle.documents = Some(documents);
    }

    fn begin_search_request(&mut self, documents: &mut Documents, ctx: &mut Ctx<'_>) {
        let (request, commands) = choose(documents, ctx);
        let (link, mut bytes) = (self.fresh_link(), Vec::new());
        commands.iter().for_each(|command| tessera_client::encode(&mut bytes, command));
        self.timed_replies.insert(link, Vec::new());
        let is_proxied = matches!(request, Request::Write(_)) || ctx.rng.one_in(2);
        let session = &mut self.accepted(link, ctx).session;
        if is_proxied {
            session.be_proxied();
        }
        let (missing, parser) = (commands.len(), ReplyParser::default());
        self.search_request = Some(Pending { link, sent_at: ctx.at, request, missing, parser });
        self.received(link, &bytes, ctx);
    }

    fn await_search_reply(
        &mut self,
        mut it: Pending,
        documents: &mut Documents,
        ctx: &mut Ctx<'_>,
    ) {
        it.parser.feed(&self.timed_replies.insert(it.link, Vec::new()).unwrap_or_default());
        while let Some(reply) = it.parser.next_reply().expect("a node speaks RESP") {
            it.missing -= 1;
            if it.missing == 0
                && let Err(why) = judge(documents, &it.request, &reply, ctx)
                && ctx.oracle.is_promised
                && ctx.oracle.lost.is_empty()
            {
                let text = format!("host {} replies {reply:?}: {why}", ctx.me.0);
                ctx.oracle.violated(Rule::Exact, ctx.at, text);
            }
        }
        if it.missing > 0 && ctx.at - it.sent_at < REPLY_TIMEOUT {
            self.search_request = Some(it);
        } else {
            self.timed_replies.remove(&it.link);
            self.forget(it.link);
        }
    }
}

fn judge(
    documents: &mut Documents,
    request: &Request,
    reply: &Reply,
    ctx: &mut Ctx<'_>,
) -> Result<(), String> {
    match (request, reply) {
        (Request::Create, Reply::Error(error)) => {
            documents.has_index |= error.starts_with(b"Index already exists");
        }
        (Request::Create, _) => {
            documents.has_index = true;
            documents.creators += 1;
            if documents.creators > 1 {
                return Err("the index was created before".to_owned());
            }
        }
        (Request::Write(keys), Reply::Error(error)) if refusal(error).is_some() => {
            documents.refuse(keys);
        }
        (Request::Write(_), Reply::Error(_)) => {}
        (Request::Write(keys), _) => documents.acknowledge(keys),
        (_, Reply::Error(error)) if error.starts_with(b"ERR") => {
            return Err("that is no error of an outage".to_owned());
        }
        (_, Reply::Error(_)) => {}
        (Request::List(floor), reply) => {
            ctx.oracle.counts.queries += 1;
            documents.check_list(floor, reply.array().unwrap_or_default())?;
        }
        (Request::Sums(floor), reply) => {
            ctx.oracle.counts.queries += 1;
            documents.check_sums(floor, reply.array().unwrap_or_default())?;
        }
    }
    Ok(())
}

impl Simulation {
    /// From now on each host has a client that writes and queries documents. The run has the
    /// workload of transactions, in whose slots the documents are.
    pub fn begin_searches(&mut self) {
        let documents = Documents::new(&self.slots_in_use());
        self.data.as_mut().expect("the run has data").oracle.documents = Some(documents);
    }
}
