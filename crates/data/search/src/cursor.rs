//! The cursors of FT.AGGREGATE.
//!
//! A cursor holds the remaining rows of a finished request on the node that coordinated it. Later
//! writes, slot moves and failovers of other nodes therefore do not affect what it returns.
//!
//! Each cursor owns a reservation in the budget of working memory. An idle one is dropped when
//! others need that memory ([`Cursors::review`]).

use crate::answer::{Content, CursorOptions, Layout, write_count};
use crate::args::{Args, integer, is, wrong_arity};
use crate::error::shown;
use crate::value::Row;
use crate::{Answer, Error};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tessera_memory::{Budget, Consumer, Owner, Pressure, Reservation};
use tessera_resp::Reply;

/// The cursors of a node at most.
const CURSORS_MAX: usize = 8192;
/// A cursor that has not been read for so many milliseconds may have to give way. This is well
/// below the longest wait for memory, and above the time that a client needs for a batch.
const IDLE_MS: u64 = 2000;
/// While others wait, the cursors of one client keep at most this part of the budget.
const CLIENT_PART: u64 = 2;

/// The user of a cursor, and the time of the call.
#[derive(Debug, Clone, Copy)]
pub struct Caller<'a> {
    /// The ACL user. Only the user who has opened a cursor can use it.
    pub user: &'a [u8],
    /// A digest of the keys that the user may read; `None`: all keys of the index. A cursor has
    /// rows of the keys that its user could read when it was opened.
    pub rights: Option<u64>,
    /// The name of the index, and not of an alias.
    pub index: &'a [u8],
    /// The time in milliseconds.
    pub now_ms: u64,
}

/// The memory that a query leaves to its cursor.
#[derive(Debug)]
pub struct CursorRoom {
    /// The query's reservation.
    pub reservation: Reservation,
    /// The client.
    pub owner: Owner,
    /// The bytes that the allocator has counted for the answer.
    pub allocated: usize,
}

/// The open cursors of a node.
#[derive(Default)]
pub struct Cursors {
    open: Vec<Cursor>,
    /// The cursors that have given way, without their rows, so that a read can say why.
    dropped: VecDeque<Cursor>,
    /// For [`Budget::demand`].
    seen: u64,
}

/// The cursors of one user on one node, for FT.INFO.
#[derive(Clone, Copy, Default)]
pub(crate) struct CursorCounts {
    pub(crate) all: usize,
    pub(crate) of_index: usize,
    /// `INDEX_CURSOR_LIMIT`.
    pub(crate) max: usize,
}

struct Cursor {
    id: u64,
    user: Vec<u8>,
    rights: Option<u64>,
    index: Vec<u8>,
    options: CursorOptions,
    expires_ms: u64,
    layout: Arc<Layout>,
    total: u64,
    rows: std::vec::IntoIter<Row>,
    read_at_ms: u64,
    /// The bytes of the rows, now and at first.
    memory: usize,
    first_memory: usize,
    room: CursorRoom,
}

impl Cursor {
    fn is_of(&self, caller: Caller<'_>) -> bool {
        self.user == caller.user && self.index == caller.index
    }

    /// Writes the next batch, and tells whether rows are left.
    fn read(&mut self, now_ms: u64, reply: &mut Reply) -> bool {
        let batch: Vec<Row> = self.rows.by_ref().take(self.options.count).collect();
        // The list of all rows keeps its size.
        self.memory -= batch.iter().map(|row| row.memory() - size_of::<Row>()).sum::<usize>();
        self.read_at_ms = now_ms;
        self.expires_ms = now_ms.saturating_add(self.options.idle_ms);
        let has_more = self.rows.len() > 0;
        reply.array(2);
        self.layout.write(self.total, &batch, reply);
        write_count(if has_more { self.id } else { 0 }, reply);
        drop(batch);
        if has_more {
            let overhead = self.room.allocated as f64 / self.first_memory as f64;
            self.room.reservation.force((self.memory as f64 * overhead.max(1.0)) as usize);
        }
        has_more
    }

    /// Whether it is beyond the budget, and finds no room within.
    fn stays_beyond(&mut self) -> bool {
        let reservation = &mut self.room.reservation;
        reservation.resize_within(reservation.bytes()).is_ok() && reservation.is_beyond()
    }
}

impl Cursors {
    /// Writes the first batch of an answer that wants a cursor, and keeps the rest under `id`,
    /// which must be positive and unused.
    pub fn open(
        &mut self,
        answer: Answer,
        id: u64,
        mut room: CursorRoom,
        caller: Caller<'_>,
        reply: &mut Reply,
    ) -> Result<(), Error> {
        let Content::Rows(table) = answer.0 else { return Err(Error::unsupported("WITHCURSOR")) };
        let options = table.layout.cursor().ok_or_else(|| Error::unsupported("WITHCURSOR"))?;
        let memory = table.rows.iter().map(Row::memory).sum();
        self.expire(caller.now_ms);
        if table.rows.len() > options.count {
            self.check_room(caller, options.cursors_max)?;
            room.reservation.pass_to(Consumer::Cursors, room.owner);
        }
        let mut cursor = Cursor {
            id,
            user: caller.user.to_vec(),
            rights: caller.rights,
            index: caller.index.to_vec(),
            options,
            expires_ms: 0,
            layout: table.layout,
            total: table.total,
            rows: table.rows.into_iter(),
            read_at_ms: 0,
            memory,
            first_memory: memory,
            room,
        };
        if cursor.read(caller.now_ms, reply) {
            self.open.push(cursor);
        }
        Ok(())
    }

    fn check_room(&self, caller: Caller<'_>, max: usize) -> Result<(), Error> {
        if self.open.iter().filter(|cursor| cursor.is_of(caller)).count() >= max {
            return Err(Error::new(format!(
                "INDEX_CURSOR_LIMIT of {max} has been reached for an index"
            )));
        }
        if self.open.len() >= CURSORS_MAX {
            return Err(Error::new(format!(
                "Could not allocate a cursor: a node keeps at most {CURSORS_MAX} cursors"
            )));
        }
        Ok(())
    }

    /// Adds the caller's cursors to an answer of FT.INFO.
    pub fn count_into(&self, answer: &mut Answer, caller: Caller<'_>) {
        let Content::Info(info) = &mut answer.0 else { return };
        let own = self.open.iter().filter(|it| it.user == caller.user);
        let own = own.filter(|cursor| caller.now_ms <= cursor.expires_ms);
        info.cursors.all = own.clone().count();
        info.cursors.of_index = own.filter(|cursor| cursor.index == caller.index).count();
    }

    /// Whether a cursor of this number is open.
    pub fn contains(&self, id: u64) -> bool {
        self.open.iter().any(|cursor| cursor.id == id)
    }

    /// The cursor that an FT.CURSOR command line names.
    pub fn id_of(args: &[&[u8]]) -> Option<u64> {
        u64::try_from(integer(args.get(3)?)?).ok()
    }

    /// Runs a whole FT.CURSOR command line: READ, DEL or GC.
    pub fn command(
        &mut self,
        args: &[&[u8]],
        caller: Caller<'_>,
        reply: &mut Reply,
    ) -> Result<(), Error> {
        let [_, action, _, _, options @ ..] = args else { return Err(wrong_arity(args)) };
        let id = Cursors::id_of(args).ok_or_else(|| Error::new("Bad cursor ID"))?;
        let is_due = |it: &&Cursor| it.is_of(caller) && it.expires_ms < caller.now_ms;
        let due = self.open.iter().filter(is_due).count();
        self.expire(caller.now_ms);
        let position = self.open.iter().position(|it| it.id == id && it.is_of(caller));
        if is(action, "READ") {
            let mut options = Args::new(options);
            let count = if options.eat("COUNT") { options.count("COUNT")? } else { 0 };
            if let Some(arg) = options.next() {
                return Err(Error::new(format!("Unknown argument `{}`", shown(arg))));
            }
            let position = position.ok_or_else(|| self.absence(id, caller))?;
            let cursor = &mut self.open[position];
            if caller.rights.is_some() && caller.rights != cursor.rights {
                return Err(Error::new("NOPERM The user's keys have changed since the query"));
            }
            if count > 0 {
                cursor.options.count = count;
            }
            if !cursor.read(caller.now_ms, reply) {
                self.open.swap_remove(position);
            }
        } else if is(action, "DEL") {
            let dropped = self.dropped.iter().position(|it| it.id == id && it.is_of(caller));
            match (position, dropped) {
                (Some(position), _) => drop(self.open.swap_remove(position)),
                (None, Some(position)) => drop(self.dropped.remove(position)),
                (None, None) => return Err(Error::new("Cursor does not exist")),
            }
            reply.ok();
        } else if is(action, "GC") {
            write_count(due as u64, reply);
        } else {
            return Err(Error::new("Unknown subcommand"));
        }
        Ok(())
    }

    /// The error for a read of a cursor that is not open. Clients match on its beginning.
    fn absence(&self, id: u64, caller: Caller<'_>) -> Error {
        let why = match self.dropped.iter().any(|it| it.id == id && it.is_of(caller)) {
            true => ". It was idle and was dropped, because the node needed its memory",
            false => "",
        };
        Error::new(format!("Cursor not found, id: {id}{why}"))
    }

    /// Deletes the cursors that have been idle for too long.
    pub fn expire(&mut self, now_ms: u64) {
        self.open.retain(|cursor| now_ms <= cursor.expires_ms);
        self.dropped.retain(|cursor| now_ms <= cursor.expires_ms);
    }

    /// Deletes the expired cursors, and the idlest one whose memory is needed. Returns whether
    /// there was one. Memory that it frees may be enough, so the next call decides about the next.
    pub fn review(&mut self, budget: &Budget, now_ms: u64) -> bool {
        self.expire(now_ms);
        let Some(position) = self.victim(budget, now_ms) else { return false };
        let mut cursor = self.open.remove(position);
        cursor.rows = Vec::new().into_iter();
        cursor.room.reservation.force(0);
        if self.dropped.len() == CURSORS_MAX {
            self.dropped.pop_front();
        }
        self.dropped.push_back(cursor);
        true
    }

    fn victim(&mut self, budget: &Budget, now_ms: u64) -> Option<usize> {
        let is_idle = |cursor: &Cursor| now_ms.saturating_sub(cursor.read_at_ms) >= IDLE_MS;
        let others_wait = budget.demand(&mut self.seen) > 0;
        if !self.open.iter().any(is_idle) {
            return None;
        }
        let pressure = budget.pressure();
        if pressure < Pressure::Overrun && !others_wait {
            return None;
        }
        let mut of_client = BTreeMap::<u64, u64>::new();
        for CursorRoom { reservation, owner, .. } in self.open.iter().map(|it| &it.room) {
            let within = if reservation.is_beyond() { 0 } else { reservation.bytes() };
            *of_client.entry(owner.0).or_default() += within as u64;
        }
        let share = budget.size() / CLIENT_PART;
        self.open.sort_by_key(|cursor| cursor.read_at_ms);
        self.open.iter_mut().take_while(|cursor| is_idle(cursor)).position(|cursor| {
            match (pressure, cursor.room.reservation.is_beyond()) {
                (Pressure::Critical, _) | (Pressure::Overrun, false) => true,
                (_, true) => others_wait && cursor.stays_beyond(),
                (_, false) => of_client[&cursor.room.owner.0] > share,
            }
        })
    }

    /// Deletes the cursors of an index.
    pub fn drop_index(&mut self, name: &[u8]) {
        self.open.retain(|cursor| cursor.index != name);
        self.dropped.retain(|cursor| cursor.index != name);
    }
}
