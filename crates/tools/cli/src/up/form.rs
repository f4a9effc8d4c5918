//! From separate nodes to a cluster, by the protocol.
//!
//! A new cluster is formed by [`create::form`].
//!
//! Nodes that join later ([`Formation::settle`]) are primaries as long as some are missing, and
//! replicas otherwise.

use std::time::{Duration, Instant};

use tessera_admin::create::{self, NewNodes, Stage};
use tessera_admin::plan::Step;
use tessera_admin::view::{self, SeenNode, Shard, myself};
use tessera_client::{ClientError, Reply, info_field, restore_functions};

use super::plan::Plan;
use super::process::Node;
use super::{UpError, WAIT_TIMEOUT, autopilot, durable};

/// How often nodes are asked whether something has come about.
const ASK_EVERY: Duration = Duration::from_millis(50);

/// How long a wait goes on before anything is said about it, and how often it is said again.
const FIRST_WORD: Duration = Duration::from_secs(2);
const NEXT_WORD: Duration = Duration::from_secs(5);

/// A year, which nobody waits.
const WITHOUT_END: Duration = Duration::from_secs(365 * 24 * 60 * 60);

/// Nodes that are to become, or to be, a cluster.
pub struct Formation<'a> {
    nodes: &'a mut [Node],
    deadline: Instant,
    interrupted: &'a dyn Fn() -> bool,
    /// Is called with what a long wait is for.
    progress: Option<&'a mut dyn FnMut(&str)>,
}

impl<'a> Formation<'a> {
    /// Every wait together may take so long.
    pub fn new(
        nodes: &'a mut [Node],
        timeout: Duration,
        interrupted: &'a dyn Fn() -> bool,
    ) -> Formation<'a> {
        Formation { nodes, deadline: Instant::now() + timeout, interrupted, progress: None }
    }

    /// Reports long waits to `progress`.
    pub(crate) fn reporting_to(self, progress: &'a mut dyn FnMut(&str)) -> Formation<'a> {
        Formation { progress: Some(progress), ..self }
    }

    /// Waits until every node replies.
    pub(crate) fn await_replies(&mut self) -> Result<(), UpError> {
        self.until("the node answers", |node| {
            Ok(match node.ask(&["PING"]) {
                Ok(_) => None,
                Err(error @ ClientError::Refused(_)) if !is_loading(&error) => return Err(error),
                Err(error) => Some(error.to_string()),
            })
        })
    }

    /// Makes them the cluster of the plan. If an earlier run `has_begun` with that, roles may have
    /// changed since, so the replicas are left to [`Formation::settle`].
    pub fn form(&mut self, plan: &Plan, has_begun: bool) -> Result<(), UpError> {
        if plan.autopilot {
            return autopilot::await_shape(self, plan);
        }
        let views = self.views()?;
        let mut steps = plan.layout().steps();
        steps.retain(|step| match step {
            // All slots are assigned before any nodes meet.
            Step::Serve { node, .. } => matches!(&views[*node][..], [own] if is_empty(own)),
            Step::Replicate { .. } => !has_begun,
            _ => true,
        });
        create::form(self, &steps)
    }

    /// Whether a node knows nobody, or is a primary without slots.
    pub(super) fn has_newcomers(&mut self) -> Result<bool, UpError> {
        let views = self.views()?;
        Ok(views.iter().any(|view| view.len() == 1 || myself(view).is_some_and(is_empty)))
    }

    /// Has a member of the cluster meet a new node.
    fn introduce(&mut self, member: u16, new: usize) -> Result<(), UpError> {
        let node = &self.nodes[new];
        let port = node.port.to_string();
        let bus = super::ports::bus_port(node.port, &node.files).to_string();
        self.command(member, &["CLUSTER", "MEET", "127.0.0.1", &port, &bus]).map(drop)
    }

    /// Has the nodes join that know nobody, and gives each primary its share of the replicas.
    pub(super) fn settle(&mut self, plan: &Plan) -> Result<(), UpError> {
        self.await_replies()?;
        if plan.autopilot {
            return self.await_acquaintance(plan.node_count().into());
        }
        let views = self.views()?;
        let known = views.iter().position(|view| view.len() > 1).unwrap_or_default() as u16;
        for index in (0..plan.node_count()).filter(|at| views[usize::from(*at)].len() == 1) {
            self.copy_functions(known, index)?;
            self.introduce(known, index.into())?;
        }
        self.await_acquaintance(plan.node_count().into())?;
        let views = self.views()?;
        let members: Vec<&SeenNode> = views.iter().filter_map(|view| myself(view)).collect();
        for (replica, primary) in share_replicas(&members, plan) {
            let (port, id) = (self.nodes[replica].port, &members[primary].id);
            // A primary that has given its slots away may have keys of theirs for another moment.
            self.until("the node can become a replica", |node| {
                let asked = (node.port == port).then(|| node.ask(&["CLUSTER", "REPLICATE", id]));
                Ok(asked.and_then(Result::err).map(|error| error.to_string()))
            })?;
        }
        Ok(())
    }

    /// Functions belong to no slot: each primary has all of them.
    fn copy_functions(&mut self, from: u16, to: u16) -> Result<(), UpError> {
        // Old servers have none.
        let functions = self.ask(from, &["FUNCTION", "DUMP"]);
        let Ok(Reply::Bulk(functions)) = functions else { return Ok(()) };
        let port = self.nodes[usize::from(to)].port;
        // With durable writes a new process holds its replies until earlier leases have ended.
        self.until("the new node serves", |node| {
            let asked = (node.port == port).then(|| node.ask(&["FUNCTION", "LIST"]));
            Ok(asked.and_then(Result::err).map(|error| error.to_string()))
        })?;
        let restored = restore_functions(&functions, |words| match self.ask(to, words) {
            Err(ClientError::Refused(why)) => Ok(Reply::Error(why.into_bytes())),
            reply => reply,
        });
        let source = match restored {
            Ok(Reply::Error(why)) => ClientError::Refused(String::from_utf8_lossy(&why).into()),
            Ok(_) => return Ok(()),
            Err(source) => source,
        };
        Err(UpError::Node { port, source })
    }

    /// Each node's view of the cluster.
    fn views(&mut self) -> Result<Vec<Vec<SeenNode>>, UpError> {
        let mut views = Vec::new();
        self.until("the node answers", |node| {
            views.push(node.cluster_nodes()?);
            Ok(None)
        })?;
        Ok(views)
    }

    /// Has a replica take over from its primary, without any loss, and waits until it has.
    pub(super) fn fail_over(&mut self, port: u16) -> Result<(), UpError> {
        let index = self.nodes.iter().position(|node| node.port == port);
        self.command(index.ok_or(UpError::NoSuchNode(port))? as u16, &["CLUSTER", "FAILOVER"])?;
        self.until("the replica has taken over", |node| {
            Ok((node.port == port && node.is_replica()).then(|| "it follows still".to_owned()))
        })
    }

    /// Waits until no slots are on their way, however long that takes.
    pub(super) fn await_end_of_moves(&mut self) -> Result<(), UpError> {
        self.deadline += WITHOUT_END;
        self.until("no slots are on their way", |node| {
            let reply = node.ask(&["CLUSTER", "GETSLOTMIGRATIONS"])?;
            let state = |one: &Reply| one.field("state").and_then(Reply::text).unwrap_or_default();
            let is_over = |state: &String| ["success", "failed", "cancelled"].contains(&&**state);
            let mut states = reply.array().unwrap_or_default().iter().map(state);
            Ok(states.find(|state| !is_over(state)).map(|state| format!("a migration is {state}")))
        })?;
        self.deadline = Instant::now() + WAIT_TIMEOUT;
        Ok(())
    }

    /// Waits until all nodes say the same of the shards, and gives them.
    pub(super) fn await_agreement(&mut self) -> Result<Vec<Shard>, UpError> {
        loop {
            let views = self.views()?;
            let mut shards: Vec<Vec<Shard>> = views.iter().map(|view| view::shards(view)).collect();
            if shards.windows(2).all(|pair| pair[0] == pair[1]) {
                return Ok(shards.swap_remove(0));
            }
            if (self.interrupted)() {
                return Err(UpError::Interrupted);
            }
            if Instant::now() > self.deadline {
                let what = "waiting until all nodes agree on who serves which slots".to_owned();
                return Err(UpError::Timeout { what });
            }
            std::thread::sleep(ASK_EVERY);
        }
    }

    /// Waits until every node has written its append-only file, however long that takes.
    pub(super) fn await_rewrites(&mut self) -> Result<(), UpError> {
        self.deadline += WITHOUT_END;
        self.until("the append-only file is written", |node| {
            let info = node.ask(&["INFO", "persistence"])?.text().unwrap_or_default();
            let is = |name: &str, value: &str| info_field(&info, name) == Some(value);
            if is("aof_rewrite_in_progress", "1") {
                Ok(Some("it is being written".to_owned()))
            } else if is("aof_last_bgrewrite_status", "err") {
                Err(ClientError::Refused("it cannot write its append-only file".to_owned()))
            } else {
                let is_due = is("aof_enabled", "0") || is("aof_rewrite_scheduled", "1");
                Ok(is_due.then(|| "it has not begun".to_owned()))
            }
        })
    }

    /// Waits until no node replies any more.
    pub(super) fn await_silence(&mut self) -> Result<(), UpError> {
        self.until("the node has ended", |node| {
            Ok(node.ask(&["PING"]).is_ok().then(|| "it answers still".to_owned()))
        })
    }

    /// Sends a command once, and waits for its reply until the deadline.
    fn ask<A: AsRef<[u8]>>(&mut self, index: u16, args: &[A]) -> Result<Reply, ClientError> {
        let keeps_waiting = || Instant::now() <= self.deadline && !(self.interrupted)();
        self.nodes[usize::from(index)].ask_while(args, &keeps_waiting)
    }

    pub(super) fn command(&mut self, index: u16, args: &[&str]) -> Result<String, UpError> {
        let port = self.nodes[usize::from(index)].port;
        match self.ask(index, args) {
            Ok(reply) => Ok(reply.text().unwrap_or_default()),
            Err(source) if !source.is_timeout() => Err(UpError::Node { port, source }),
            Err(_) if (self.interrupted)() => Err(UpError::Interrupted),
            Err(_) => Err(UpError::Timeout { what: format!("node {port} does not answer") }),
        }
    }

    /// Waits until every node knows every other by name and address.
    fn await_acquaintance(&mut self, count: usize) -> Result<(), UpError> {
        self.until("all nodes know each other", |node| {
            let seen = node.cluster_nodes()?;
            let known = seen.iter().filter(|node| !node.handshake && node.linked).count();
            Ok((known < count).then(|| format!("it knows {known} of {count} nodes")))
        })
    }

    /// Waits until every node says `cluster_state:ok`, sees all nodes well and as many replicas as
    /// planned, and every replica is connected to its primary. With durable writes it also waits
    /// until the promise holds in every shard and the replicas are in sync.
    pub fn await_ok(&mut self, plan: &Plan) -> Result<(), UpError> {
        let count = usize::from(plan.node_count());
        let replicas = usize::from(plan.node_count() - plan.masters);
        self.until("the cluster is up (cluster_state:ok)", move |node| {
            let state = node.field(&["CLUSTER", "INFO"], "cluster_state")?;
            if state != "ok" {
                return Ok(Some(format!("it says cluster_state:{state}")));
            }
            let seen = node.cluster_nodes()?;
            let well =
                seen.iter().filter(|node| node.linked && !node.failing && !node.handshake).count();
            if well < count {
                return Ok(Some(format!("it sees {well} of {count} nodes well")));
            }
            let following = seen.iter().filter(|node| node.primary.is_some()).count();
            // The user may have given autopilot another shape.
            if following < replicas && !plan.autopilot {
                return Ok(Some(format!("it sees {following} of {replicas} replicas")));
            }
            if seen.iter().any(|node| node.myself && node.primary.is_some()) {
                let link = node.field(&["INFO", "replication"], "master_link_status")?;
                return Ok((link != "up").then(|| format!("its link to its primary is {link}")));
            }
            Ok(None)
        })?;
        let lacking = if plan.durable { durable::lacking } else { durable::lacking_by_default };
        let mut eligible = Vec::new();
        self.until("the node answers", |node| {
            eligible.extend(durable::id_if_eligible(node)?);
            Ok(None)
        })?;
        self.until("writes are durable", |node| lacking(node, &eligible))
    }

    /// Waits until no primary lacks the durable writes of its shard, however long that takes. Only
    /// the user can accept their loss, and the nodes must run for that. `accepts_loss`: the user
    /// has done so already.
    pub(super) fn await_in_sync_copies(&mut self, accepts_loss: bool) -> Result<(), UpError> {
        let state = |node: &mut Node| node.field(&["INFO", "replication"], "sync_state");
        self.until("each primary has begun its term", |node| {
            Ok((state(node)? == "starting").then(|| "it is starting".to_owned()))
        })?;
        self.deadline += WITHOUT_END;
        self.until("each shard has an in-sync copy", |node| {
            if state(node)? != "waiting" {
                return Ok(None);
            }
            if accepts_loss {
                // A node with `target-sync-replicas auto` may have gone on by itself, and refuses.
                let _ = node.ask(&["CLUSTER", "FAILOVER", "TAKEOVER"]);
            }
            let advice = "CLUSTER FAILOVER TAKEOVER on it accepts their loss";
            Ok(Some(format!("it may lack acknowledged writes; {advice}")))
        })?;
        self.deadline = Instant::now() + WAIT_TIMEOUT;
        Ok(())
    }

    /// Asks each node in turn until it has nothing missing; a time-out's error says what is
    /// missing.
    pub(super) fn until(
        &mut self,
        what: &str,
        mut missing: impl FnMut(&mut Node) -> Result<Option<String>, ClientError>,
    ) -> Result<(), UpError> {
        let started = Instant::now();
        let mut report_at = started + FIRST_WORD;
        for node in self.nodes.iter_mut() {
            loop {
                if (self.interrupted)() {
                    return Err(UpError::Interrupted);
                }
                let lacking = match missing(node) {
                    Ok(None) => break,
                    Ok(Some(lacking)) => lacking,
                    Err(ClientError::Io(error)) => error.to_string(),
                    Err(error) if is_loading(&error) => error.to_string(),
                    Err(source) => return Err(UpError::Node { port: node.port, source }),
                };
                // If it replies, it was started again by hand.
                if let Some(status) = node.ended()
                    && let Err(ClientError::Io(_)) = node.ask(&["PING"])
                {
                    let (last_line, log) = (node.last_line(), node.files.log.clone());
                    return Err(UpError::NodeEnded { port: node.port, status, last_line, log });
                }
                let now = Instant::now();
                if now >= report_at
                    && let Some(progress) = &mut self.progress
                {
                    let waited = now.duration_since(started).as_secs();
                    progress(&format!(
                        "Waiting until {what}: node {}: {lacking} ({waited} s)",
                        node.port
                    ));
                    report_at = now + NEXT_WORD;
                }
                if now > self.deadline {
                    let what = format!("waiting until {what}; node {}: {lacking}", node.port);
                    return Err(UpError::Timeout { what });
                }
                std::thread::sleep(ASK_EVERY);
            }
        }
        Ok(())
    }
}

impl NewNodes for Formation<'_> {
    type Error = UpError;

    fn count(&self) -> usize {
        self.nodes.len()
    }

    fn id(&mut self, node: usize) -> Result<String, UpError> {
        self.command(node as u16, &["CLUSTER", "MYID"])
    }

    fn run(&mut self, node: usize, words: &[&str]) -> Result<(), UpError> {
        self.command(node as u16, words).map(drop)
    }

    fn try_run(&mut self, node: usize, words: &[&str]) -> Result<(), UpError> {
        match self.run(node, words) {
            Err(UpError::Node { source: ClientError::Refused(_), .. }) => Ok(()),
            outcome => outcome,
        }
    }

    fn meet(&mut self, node: usize) -> Result<(), UpError> {
        self.introduce(0, node)
    }

    fn await_join(&mut self) -> Result<(), UpError> {
        self.await_acquaintance(self.nodes.len())
    }

    fn begin(&mut self, _: Stage) {}
}

/// A primary that serves nothing.
fn is_empty(node: &SeenNode) -> bool {
    node.primary.is_none() && node.ranges.is_empty()
}

/// Assigns replicas to primaries, by index, so that each primary has as many as planned. Replicas
/// that already follow the right primary are left out.
fn share_replicas(members: &[&SeenNode], plan: &Plan) -> Vec<(usize, usize)> {
    let serves = |at: &usize| members[*at].primary.is_none() && !members[*at].ranges.is_empty();
    let (mut primaries, others): (Vec<usize>, Vec<usize>) = (0..members.len()).partition(serves);
    let empty = others.iter().copied().filter(|at| is_empty(members[*at]));
    let missing = usize::from(plan.masters).saturating_sub(primaries.len());
    primaries.extend(empty.take(missing).collect::<Vec<_>>());
    let mut counts = vec![0; primaries.len()];
    let mut free = Vec::new();
    for replica in others.into_iter().filter(|at| !primaries.contains(at)) {
        let follows = |at: &usize| members[replica].primary.as_ref() == Some(&members[*at].id);
        match primaries.iter().position(follows) {
            Some(primary) if counts[primary] < plan.replicas => counts[primary] += 1,
            _ => free.push(replica),
        }
    }
    let mut orders = Vec::new();
    for replica in free {
        let Some(neediest) = (0..primaries.len()).min_by_key(|at| counts[*at]) else { break };
        counts[neediest] += 1;
        orders.push((replica, primaries[neediest]));
    }
    orders
}

/// A node that loads its data will reply later.
fn is_loading(error: &ClientError) -> bool {
    matches!(error, ClientError::Refused(text) if text.starts_with("LOADING"))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Nodes as `primary` and `slots` say: whom each follows, and whether it has slots.
    fn orders(nodes: &[(Option<usize>, bool)], masters: u16) -> Vec<(usize, usize)> {
        let line = |(at, (primary, serves)): (usize, &(Option<usize>, bool))| {
            let role =
                primary.map_or("master -".to_owned(), |primary| format!("slave id{primary}"));
            let slots = if *serves { format!(" {at}") } else { String::new() };
            format!("id{at} 127.0.0.1:{at}@1{at} myself,{role} 0 0 1 connected{slots}")
        };
        let text: Vec<String> = nodes.iter().enumerate().map(line).collect();
        let seen = view::parse_nodes(&text.join("\n")).expect("nodes");
        let plan = Plan { masters, replicas: 1, port: 0, durable: false, autopilot: false };
        share_replicas(&seen.iter().collect::<Vec<_>>(), &plan)
    }

    #[test]
    fn each_primary_gets_its_share_of_the_replicas() {
        let (serves, new) = ((None, true), (None, false));
        let follows = |primary| (Some(primary), false);
        let three = [serves, serves, serves, follows(0), follows(1), follows(2)];
        assert_eq!(orders(&three, 3), []);
        // Two new nodes: the first becomes a primary, the second its replica.
        assert_eq!(orders(&[&three[..], &[new, new]].concat(), 4), [(7, 6)]);
        // A primary that has given its slots away follows one that has lost its replica.
        let shrunk = [serves, serves, serves, new, follows(0), follows(1)];
        assert_eq!(orders(&shrunk, 3), [(3, 2)]);
        let crowded = [serves, serves, serves, follows(0), follows(0), follows(1)];
        assert_eq!(orders(&crowded, 3), [(4, 2)]);
    }
}
