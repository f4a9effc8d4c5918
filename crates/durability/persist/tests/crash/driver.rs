//! Does at random what the server does.

use super::chance::Chance;
use super::found::{self, Found, base_of};
use super::log::Log;
use tessera_persist::simulated::{Faults, SimulatedDisk};
use tessera_persist::{Action, AofDir, AofWriter, BaseKind, DataFile, DiskFile, Flush};
use tessera_slot::Offset;

const DIR: &str = "appendonlydir";
const FILE: &str = "appendonly.aof";

/// Crashes and restarts of one case.
const LIVES: usize = 4;

/// Steps of one life at most.
const STEPS: usize = 60;

/// The minimum that the files must hold.
#[derive(Clone, Copy, Debug)]
struct Promise {
    number: u64,
    offset: Offset,
    /// How many names the replication log had.
    names: usize,
}

pub(crate) struct Driver {
    chance: Chance,
    disk: SimulatedDisk,
    faults: Faults,
    writer: Option<AofWriter<SimulatedDisk>>,
    /// The replication logs that may be found: the current one last.
    logs: Vec<Log>,
    promise: Option<Promise>,
    /// The snapshot that is under way: its replication log and offset.
    snapshot: Option<(u64, Offset)>,
    time: u64,
    next_number: u64,
    /// A sync that is under way on another thread.
    syncing: Option<Flush<SimulatedDisk>>,
    /// The files must hold the replication log of this number up to here, since it was written and
    /// only the process has ended.
    written: Option<(u64, Offset)>,
}

impl Driver {
    pub(crate) fn new(seed: u64, faults: Faults) -> Driver {
        let mut chance = Chance(seed);
        let disk = SimulatedDisk::new(chance.below(usize::MAX) as u64);
        let first = Log::new(1, &mut chance);
        Driver {
            chance,
            disk,
            faults,
            writer: None,
            logs: vec![first],
            promise: None,
            snapshot: None,
            time: 1000,
            next_number: 2,
            syncing: None,
            written: None,
        }
    }

    pub(crate) fn run(mut self) {
        for _ in 0..LIVES {
            self.start();
            let steps = self.chance.below(STEPS);
            // All ends within a step, or between two.
            let calls = self.chance.below(150) as u64;
            self.disk.end_after(self.chance.once_in(2).then_some(calls));
            for _ in 0..steps {
                if self.disk.is_down() {
                    break;
                }
                self.step();
                self.note_promise();
            }
            let writer = self.writer.take().filter(|writer| writer.durable().is_some());
            let written = writer.map(|writer| self.present().last_end(writer.written()));
            let written = written.map(|offset| (self.present().number, offset));
            self.syncing = None;
            // The machine has crashed, or the process was killed. Right after a failed sync, which
            // could not be made good, the latter is more than any file survives.
            if self.chance.once_in(4) && !self.disk.has_lost() {
                self.disk.kill();
                self.written = written;
            } else {
                self.disk.crash();
            }
        }
        self.start();
    }

    /// Opens what is there, compares it with the replication logs, and goes on.
    fn start(&mut self) {
        self.disk.set_faults(Faults::default());
        self.snapshot = None;
        let mut dir = AofDir::open(self.disk.clone(), DIR, FILE).unwrap_or_else(|error| {
            panic!("what a crash leaves can be opened: {error}");
        });
        let found = found::read(&dir, &self.disk);
        self.compare(found.as_ref());
        if let Some((number, offset)) = self.written.take() {
            let found = found.as_ref().expect("there was a base");
            assert!(found.number == number && found.end() >= offset, "a kill has lost writes");
        }
        dir.remove_leftovers().expect("there are no faults");
        self.disk.set_faults(self.faults);
        let Some(found) = found else {
            let first = self.logs.last_mut().expect("there is one");
            first.cut(first.mark().offset);
            self.start_afresh(dir);
            return;
        };
        self.resume(&found);
    }

    fn resume(&mut self, found: &Found) {
        let end = found.end();
        self.logs.retain(|log| log.number == found.number);
        let chance = &mut self.chance;
        let present = self.logs.last_mut().expect("it was compared");
        let uncut = present.clone();
        present.cut(end);
        // Keep the identities up to the one that was found. A primary then takes a new one.
        let known = present.identities.iter().position(|name| *name == found.identity());
        present.identities.truncate(known.expect("it was compared") + 1);
        if chance.once_in(2) {
            present.rename(chance);
        }
        let now = present.mark();
        present.may_be_found = false;
        for _ in 0..20 {
            let dir = AofDir::open(self.disk.clone(), DIR, FILE).expect("it has been opened");
            match AofWriter::resume(dir, &found.tail, now) {
                Ok(writer) => {
                    self.writer = Some(writer);
                    self.note_promise();
                    return;
                }
                Err(fault) if fault.action == Action::Sync => {
                    // The data that was read may be lost; the data in memory is not. Until it is on
                    // disk, all that was written before may be found. The manifest is on disk.
                    let (number, offset) = (found.number, found.base);
                    if self.promise.is_none_or(|promise| promise.number != number) {
                        self.promise = Some(Promise { number, offset, names: 1 });
                    }
                    let next = Log::new(self.next_number, &mut self.chance);
                    self.next_number += 1;
                    self.logs = vec![uncut, next];
                    let dir = AofDir::open(self.disk.clone(), DIR, FILE).expect("as above");
                    self.start_afresh(dir);
                    return;
                }
                Err(fault) => assert_ne!(self.faults, Faults::default(), "{fault}"),
            }
        }
        panic!("resuming fails again and again");
    }

    fn start_afresh(&mut self, dir: AofDir<SimulatedDisk>) {
        let start = self.present().mark();
        self.writer = Some(AofWriter::start_fresh(dir, start));
        self.snapshot = Some((self.present().number, start.offset));
    }

    fn present(&self) -> &Log {
        self.logs.last().expect("there is one")
    }

    /// Checks that the files hold at least the promised data.
    fn compare(&self, found: Option<&Found>) {
        let Some(found) = found else {
            assert!(self.promise.is_none(), "nothing was found of {:?}", self.promise);
            return;
        };
        let log = self.logs.iter().find(|log| log.number == found.number);
        let log = log.expect("a history that was written");
        found::check(found, log);
        match self.promise {
            Some(promise) if promise.number == found.number => {
                assert!(found.end() >= promise.offset, "{:?} of {promise:?}", found.end());
                let names = &log.identities;
                let known = names.iter().position(|name| *name == found.identity());
                assert!(known >= Some(promise.names - 1), "an old name was found");
            }
            // The change to a new replication log was under way.
            _ => assert!(log.may_be_found, "the wrong history was found"),
        }
    }

    fn note_promise(&mut self) {
        let Some(writer) = &self.writer else { return };
        assert!(writer.synced() <= writer.written());
        if let Some(offset) = writer.durable() {
            assert!(offset <= writer.synced());
            let log = self.logs.last().expect("there is one");
            // A partly written command or transaction is not recovered at all.
            let offset = log.last_end(offset);
            let before = self.promise.filter(|promise| promise.number == log.number);
            let names = before.map_or(1, |promise| promise.names);
            assert!(before.is_none_or(|before| before.offset <= offset), "a promise was broken");
            self.promise = Some(Promise { number: log.number, offset, names });
            self.logs.drain(..self.logs.len() - 1);
        }
    }

    fn step(&mut self) {
        let step = self.chance.below(22);
        // Only one sync runs at a time. Writes go on meanwhile, and so may a rewrite.
        if matches!(step, 10..13 | 18..) {
            self.end_sync();
        }
        match step {
            0..6 => {
                let times = self.chance.below(5);
                let log = self.logs.last_mut().expect("there is one");
                (0..times).for_each(|_| log.append(&mut self.chance));
            }
            6..10 => drop(self.write(true)),
            10..13 => self.sync(),
            13 => {
                self.time += self.chance.below(2) as u64;
                if self.write(false) {
                    let time = self.time;
                    self.writer().annotate_time(time);
                }
            }
            14 => self.rename(),
            15 => self.begin_rewrite(),
            16 | 17 => self.install(),
            20 | 21 => self.begin_sync(),
            18 if self.chance.once_in(3) => self.replace_log(),
            _ => {
                let removes_history = self.chance.once_in(2);
                self.writer().set_removes_history(removes_history);
            }
        }
    }

    fn writer(&mut self) -> &mut AofWriter<SimulatedDisk> {
        self.writer.as_mut().expect("it was started")
    }

    /// Writes the replication log up to its end, or a part of it. False: the disk has failed.
    fn write(&mut self, in_part: bool) -> bool {
        let log = self.logs.last().expect("there is one");
        let writer = self.writer.as_mut().expect("it was started");
        let from = writer.written();
        let mut to = log.end();
        if in_part && self.chance.once_in(2) {
            to = from.plus(self.chance.below((to.0 - from.0) as usize + 1) as u64);
        }
        let is_written = match to == log.end() {
            true => writer.write_checked(log.between(from, to)).is_ok(),
            false => writer.write(log.between(from, to)).is_ok(),
        };
        assert!(!is_written || writer.written() == to);
        is_written
    }

    fn sync(&mut self) {
        if !self.write(false) {
            return;
        }
        let names = self.present().identities.len();
        if self.writer().sync().is_ok() {
            self.note_promise();
            let is_durable = self.writer().durable().is_some();
            if let Some(promise) = self.promise.as_mut().filter(|_| is_durable) {
                promise.names = names;
                assert_eq!(promise.offset, self.logs.last().expect("there is one").end());
            }
        }
    }

    /// A sync begins on another thread, and what comes next is written meanwhile.
    fn begin_sync(&mut self) {
        self.syncing = self.writer().begin_sync().ok();
    }

    fn end_sync(&mut self) {
        if let Some(flush) = self.syncing.take() {
            let _ = self.writer().end_sync(flush.run(DiskFile::sync));
            self.note_promise();
        }
    }

    /// The replication log gets another name, which the writer hears at once, however far it is.
    fn rename(&mut self) {
        let log = self.logs.last_mut().expect("there is one");
        log.rename(&mut self.chance);
        let (identity, at) = (log.identity(), log.end());
        self.writer().rename_log(identity, at);
    }

    fn begin_rewrite(&mut self) {
        if self.writer().is_changing_files() || self.writer().is_without_base() {
            self.end_sync();
        }
        if self.writer().is_changing_files() {
            return;
        }
        let log = self.logs.last().expect("there is one");
        let writer = self.writer.as_mut().expect("it was started");
        // The writer need not be at the end of the replication log.
        let start = log.some_mark(writer.written(), &mut self.chance);
        if writer.write(log.between(writer.written(), start.offset)).is_err() {
            return;
        }
        self.snapshot = None;
        if self.writer().rotate(start).is_ok() {
            self.snapshot = Some((self.present().number, start.offset));
        }
    }

    fn install(&mut self) {
        if self.writer().is_flushing_files() {
            self.end_sync();
        }
        let is_expected = self.writer().expects_base();
        let Some((number, offset)) = self.snapshot.filter(|_| is_expected) else { return };
        let places = ["temp-rewriteaof-bg-1.aof", "appendonlydir/temp-rewriteaof-bg-1.aof"];
        let temporary = places[self.chance.below(2)];
        let mut file = match DataFile::create(self.disk.clone(), temporary, false) {
            Ok(file) => file,
            Err(_) => return,
        };
        if file.write(&base_of(number, offset)).is_err() || file.keep().is_err() {
            return;
        }
        self.snapshot = None;
        self.logs.last_mut().expect("there is one").may_be_found = true;
        let kind = if self.chance.once_in(2) { BaseKind::Rdb } else { BaseKind::Aof };
        self.writer().offer_base(temporary, kind);
    }

    fn replace_log(&mut self) {
        let log = Log::new(self.next_number, &mut self.chance);
        self.next_number += 1;
        let start = log.mark();
        let promised = self.promise.map(|promise| promise.number);
        self.logs.retain(|other| Some(other.number) == promised || other.may_be_found);
        self.logs.push(log);
        self.snapshot = Some((self.present().number, start.offset));
        self.writer().start_over(start);
    }
}
