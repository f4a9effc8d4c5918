//! Sends commands to the owners of their slots, and notes the slots whose writes may be lost.
//!
//! [`Pipeline::send`] is for commands that replace a whole key, so their order does not matter.
//! Each node has one batch of them in flight while the next is filled. [`Pipeline::call`] waits for
//! its replies on a second connection. It sends the parts of large values, and repeats the commands
//! of a batch that were redirected or refused for the moment.

use std::collections::BTreeMap;
use std::io::{self, BufWriter, Write};
use std::time::Instant;

use tessera_client::cluster::Link;
use tessera_client::{Connection, Fault, Redirection, Reply};
use tessera_slot::{Slot, SlotSet};

use super::commands::Commands;
use super::links::{IDLE, Links, RETRY_EVERY};
use super::{Error, shown};
use crate::ops::text;

/// A batch is sent at this many bytes.
const BATCH_BYTES: usize = 128 << 10;

/// The most commands in flight on a connection. Their replies must fit into the socket's buffers.
const BATCH_COMMANDS: usize = 1024;

/// The errors of a node that has not run the command, and may do so soon.
const TRANSIENT: [&str; 7] =
    ["TRYAGAIN", "CLUSTERDOWN", "LOADING", "BUSY", "MASTERDOWN", "NOREPLICAS", "READONLY"];

/// The error for a write that may or may not last.
const UNCOMMITTED: &str = "UNCOMMITTED";

/// The slot and the database of a key.
pub(super) type Address = (Slot, u32);

/// Whether running a command twice changes the result.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Repeat {
    Harmless,
    Harmful,
}

/// Commands for one key, which can be written more than once.
pub(super) trait Request {
    fn count(&self) -> usize;
    fn write(&mut self, index: usize, out: &mut dyn Write) -> io::Result<()>;
    /// The beginning of a command, for messages.
    fn head(&self, index: usize) -> &[u8];
}

impl Request for Commands {
    fn count(&self) -> usize {
        self.len()
    }

    fn write(&mut self, index: usize, out: &mut dyn Write) -> io::Result<()> {
        out.write_all(self.get(index))
    }

    fn head(&self, index: usize) -> &[u8] {
        self.get(index)
    }
}

pub(super) struct Pipeline {
    pub(super) links: Links,
    /// By the index of the node.
    lanes: Vec<Lane>,
    /// The nodes that have got writes in any round: their identities then, and the slots.
    written: BTreeMap<usize, (Option<String>, SlotSet)>,
    /// The slots that must be written again.
    lost: SlotSet,
    /// The first reason for a loss in this round.
    why_lost: Option<String>,
}

/// The traffic to one node in one round.
struct Lane {
    link: Option<Link>,
    /// The database after the last command of `filling`.
    database: u32,
    /// When `sent` was sent, and the database after it.
    last_sent: (Instant, u32),
    filling: Batch,
    sent: Batch,
    /// The slots that the node has got writes for.
    written: SlotSet,
}

#[derive(Default)]
struct Batch {
    commands: Commands,
    /// For each command; `None` for SELECT.
    addresses: Vec<Option<Address>>,
}

impl Lane {
    fn new() -> Lane {
        let (filling, sent) = Default::default();
        Lane {
            link: None,
            database: 0,
            last_sent: (Instant::now(), 0),
            filling,
            sent,
            written: SlotSet::EMPTY,
        }
    }

    /// Reads the replies to the batch in flight, and sends the next. Gives the refused commands.
    fn exchange(&mut self, links: &Links, node: usize) -> Result<Vec<Refused>, Error> {
        let link = match &mut self.link {
            Some(link) => link,
            none => none.insert(links.connect(node)?),
        };
        let mut refused = Vec::new();
        for (index, &address) in self.sent.addresses.iter().enumerate() {
            if let Some(why) = link.connection.receive_error()? {
                let mut command = Commands::default();
                command.push(self.sent.commands.get(index));
                refused.push(Refused { address, command, why: text(why.trim_ascii_end()) });
            }
        }
        let (time, database) =
            std::mem::replace(&mut self.last_sent, (Instant::now(), self.database));
        if time.elapsed() >= IDLE {
            *link = links.connect(node)?;
            link.select(database)?;
        }
        link.connection.send_raw(&self.filling.commands.bytes)?;
        std::mem::swap(&mut self.filling, &mut self.sent);
        self.filling.commands.clear();
        self.filling.addresses.clear();
        Ok(refused)
    }
}

/// A command of a batch whose reply was an error.
struct Refused {
    address: Option<Address>,
    command: Commands,
    why: String,
}

/// The first error among the replies to some commands.
struct Stumble {
    index: usize,
    why: String,
    /// A later command has run all the same.
    is_overtaken: bool,
}

impl Pipeline {
    pub(super) fn new(links: Links) -> Pipeline {
        Pipeline {
            links,
            lanes: Vec::new(),
            written: BTreeMap::new(),
            lost: SlotSet::EMPTY,
            why_lost: None,
        }
    }

    /// Whether a slot will be written again, so that more writes in this round are of no use.
    pub(super) fn is_lost(&self, slot: Slot) -> bool {
        self.lost.contains(slot)
    }

    fn lane(&mut self, node: usize) -> &mut Lane {
        if self.lanes.len() <= node {
            self.lanes.resize_with(node + 1, Lane::new);
        }
        &mut self.lanes[node]
    }

    /// Queues the one command that `add` adds. It must be harmless to repeat.
    pub(super) fn send(
        &mut self,
        (slot, database): Address,
        add: impl FnOnce(&mut Commands),
    ) -> Result<(), Error> {
        let node = self.links.owner(slot);
        let Lane { filling, database: selected, written, .. } = self.lane(node);
        if std::mem::replace(selected, database) != database {
            filling.commands.add(&[b"SELECT", itoa::Buffer::new().format(database).as_bytes()]);
            filling.addresses.push(None);
        }
        add(&mut filling.commands);
        filling.addresses.push(Some((slot, database)));
        assert_eq!(filling.commands.len(), filling.addresses.len(), "one command was added");
        written.insert(slot);
        if filling.commands.bytes.len() >= BATCH_BYTES || filling.commands.len() >= BATCH_COMMANDS {
            self.flush(node)?;
        }
        Ok(())
    }

    fn flush(&mut self, node: usize) -> Result<(), Error> {
        let refused = match self.lanes[node].exchange(&self.links, node) {
            Ok(refused) => refused,
            Err(failure) => {
                self.lose_node(node, &failure.to_string());
                return Ok(());
            }
        };
        for Refused { address, mut command, why } in refused {
            let is_passing = is_transient(&why) || Redirection::read(why.as_bytes()).is_some();
            let Some(address) = address.filter(|_| is_passing) else {
                return Err(self.refusal(node, command.get(0), &why));
            };
            self.call(address, &mut command, Repeat::Harmless)?;
        }
        Ok(())
    }

    /// Runs commands in order, and follows redirections. False: the slot is lost for this round.
    pub(super) fn call(
        &mut self,
        (slot, database): Address,
        request: &mut dyn Request,
        repeat: Repeat,
    ) -> Result<bool, Error> {
        let (mut next, mut asked, mut failures) = (0, None, 0);
        let mut progressed = Instant::now();
        while next < request.count() && !self.is_lost(slot) {
            let node = asked.unwrap_or_else(|| self.links.owner(slot));
            let range = next..request.count().min(next + BATCH_COMMANDS);
            self.lane(node).written.insert(slot);
            let outcome = (self.links.connection(node, database)).and_then(|link| {
                Ok(exchange(&mut link.connection, request, range.clone(), asked.is_some())?)
            });
            let Stumble { index, why, is_overtaken } = match outcome {
                Ok(Some(stumble)) => stumble,
                Ok(None) => {
                    (next, progressed) = (range.end, Instant::now());
                    continue;
                }
                Err(failure) => {
                    self.lose_node(node, &failure.to_string());
                    break;
                }
            };
            let to = Redirection::read(why.as_bytes());
            if (to.is_none() && !is_transient(&why)) || progressed.elapsed() > self.links.timeout {
                return Err(self.refusal(node, request.head(index), &why));
            }
            if repeat == Repeat::Harmful && (is_overtaken || why.starts_with(UNCOMMITTED)) {
                self.lost.insert(slot);
                self.why_lost.get_or_insert(format!("{}: {why}", self.links.place(node)));
            }
            (next, asked, failures) = (index, None, failures + 1);
            // Two redirections in a row are usual. More mean that the nodes disagree.
            if to.is_none() || failures > 2 {
                std::thread::sleep(RETRY_EVERY);
            }
            if let Some(to) = to {
                let target = self.links.client.follow(node, slot, &to);
                asked = to.asks.then_some(target);
            }
        }
        Ok(!self.is_lost(slot))
    }

    /// Runs a command without keys on one node. False: the node is lost for this round.
    pub(super) fn call_node(&mut self, node: usize, words: &[&[u8]]) -> Result<bool, Error> {
        let begun = Instant::now();
        loop {
            let (why, is_gone) = match self.links.try_ask(node, words) {
                Ok(Reply::Error(why)) => (text(&why), why.starts_with(b"READONLY")),
                Ok(_) => return Ok(true),
                Err(error) => (error.to_string(), true),
            };
            if is_gone {
                self.lose_node(node, &why);
                return Ok(false);
            }
            if !is_transient(&why) || begun.elapsed() > self.links.timeout {
                let (place, name) = (self.links.place(node), text(&words[..2].join(&b' ')));
                return Err(Error::Said(format!("{place} refuses {name}: {why}")));
            }
            std::thread::sleep(RETRY_EVERY);
        }
    }

    /// Gives a node up for this round. Its successor may lack even writes that it has acknowledged.
    fn lose_node(&mut self, node: usize, why: &str) {
        let lane = std::mem::replace(self.lane(node), Lane::new());
        let owned = Slot::all().filter(|&slot| self.links.owner(slot) == node);
        let (_, earlier) = self.written.remove(&node).unwrap_or_default();
        let written = lane.written.iter().chain(earlier.iter());
        self.lost = self.lost.iter().chain(owned).chain(written).collect();
        self.links.client.disconnect(node);
        let why = why.trim_start_matches("Error: ");
        self.why_lost.get_or_insert(format!("Lost {} ({why})", self.links.place(node)));
    }

    /// Waits for all replies. Gives the slots that must be written again, with the reason.
    pub(super) fn end_round(&mut self) -> Result<Option<(SlotSet, String)>, Error> {
        // The first flush sends the last batch, and the second reads its replies.
        for _ in 0..2 {
            for node in 0..self.lanes.len() {
                let Lane { filling, sent, .. } = &self.lanes[node];
                if filling.commands.len() + sent.commands.len() > 0 {
                    self.flush(node)?;
                }
            }
        }
        for (node, lane) in self.lanes.iter().enumerate().filter(|(_, it)| !it.written.is_empty()) {
            let first = || (self.links.discovered_identity(node), SlotSet::EMPTY);
            let (_, slots) = self.written.entry(node).or_insert_with(first);
            *slots = slots.iter().chain(lane.written.iter()).collect();
        }
        for (node, (before, _)) in self.written.clone() {
            match self.links.identity(node) {
                Ok(None) => self.lose_node(node, "it is no primary any more"),
                Ok(now) if before.is_some() && now != before => {
                    self.lose_node(node, "it has restarted or was replaced");
                }
                Ok(now) => drop(self.written.entry(node).and_modify(|entry| entry.0 = now)),
                Err(error) => self.lose_node(node, &error.to_string()),
            }
        }
        self.lanes.clear();
        let lost = std::mem::replace(&mut self.lost, SlotSet::EMPTY);
        Ok(self.why_lost.take().map(|why| (lost, why)))
    }

    /// The error for a command that a node will not run.
    fn refusal(&self, node: usize, command: &[u8], why: &str) -> Error {
        // The lines are the count of words, and then each word behind its length.
        let mut lines = command.splitn(5, |&byte| byte == b'\n').map(<[u8]>::trim_ascii_end);
        let name = text(lines.nth(2).unwrap_or_default());
        let len = lines.next().and_then(|line| text(line.get(1..)?).parse().ok()).unwrap_or(0);
        let key = shown(lines.next().and_then(|rest| rest.get(..len)).unwrap_or_default());
        let advice = match why.split(' ').next() {
            Some("OOM") => " Raise its maxmemory, or add shards.",
            Some("NOPERM") => " The user needs the right to write all keys.",
            _ => "",
        };
        let (place, why) = (self.links.place(node), why.trim_end_matches('.'));
        Error::Said(format!("{place} refuses {name} {key}: {why}.{advice}"))
    }
}

pub(super) fn is_transient(why: &str) -> bool {
    why.split(' ').next().is_some_and(|code| code == UNCOMMITTED || TRANSIENT.contains(&code))
        && !why.contains("may lack this data type")
}

/// Sends some commands of a request, and reads all their replies.
fn exchange(
    connection: &mut Connection,
    request: &mut dyn Request,
    range: std::ops::Range<usize>,
    asks: bool,
) -> Result<Option<Stumble>, Fault> {
    let mut out = BufWriter::new(Sending(connection));
    for index in range.clone() {
        if asks {
            out.write_all(Redirection::ASKING)?;
        }
        request.write(index, &mut out)?;
    }
    out.flush()?;
    drop(out);
    let mut first: Option<Stumble> = None;
    for index in range {
        if asks {
            connection.receive()?;
        }
        match (connection.receive()?, &mut first) {
            (Reply::Error(why), None) => {
                first = Some(Stumble { index, why: text(&why), is_overtaken: false });
            }
            (Reply::Error(why), Some(first)) => {
                first.is_overtaken |= why.starts_with(UNCOMMITTED.as_bytes());
            }
            (_, Some(first)) => first.is_overtaken = true,
            (_, None) => {}
        }
    }
    Ok(first)
}

/// A connection as a writer.
struct Sending<'a>(&'a mut Connection);

impl Write for Sending<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.send_raw(bytes).map(|()| bytes.len()).map_err(io::Error::other)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}
