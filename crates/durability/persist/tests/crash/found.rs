//! The data that a restart finds in the files.

use super::log::Log;
use tessera_log::Identity;
use tessera_persist::simulated::SimulatedDisk;
use tessera_persist::{
    AofDir, AofFile, CommandReader, Disk, Event, FileKind, LogMark, ReadError, Start, Tail,
};
use tessera_slot::Offset;

/// The contents of the files.
pub(crate) struct Found {
    /// The replication log's number, as the base says.
    pub(crate) number: u64,
    /// Where the base stands in it.
    pub(crate) base: Offset,
    /// The bytes of the replication log behind that.
    pub(crate) log: Vec<u8>,
    /// The final state of the last reader.
    pub(crate) tail: Tail,
}

impl Found {
    /// The offset at which the files end.
    pub(crate) fn end(&self) -> Offset {
        self.base.plus(self.log.len() as u64)
    }

    /// The names that the last mark gives.
    pub(crate) fn identity(&self) -> Identity {
        self.tail.position.expect("each increment begins with a mark").0
    }
}

/// The content of a base: which replication log, and where in it.
pub(crate) fn base_of(number: u64, offset: Offset) -> Vec<u8> {
    let mut bytes = Vec::new();
    let args = ["BASE".to_owned(), number.to_string(), offset.0.to_string()];
    tessera_log::encode_command(&mut bytes, &args);
    bytes
}

/// Reads all files; `None` if there is nothing.
pub(crate) fn read(dir: &AofDir<SimulatedDisk>, disk: &SimulatedDisk) -> Option<Found> {
    let (first, increments) = dir.files().split_first()?;
    assert_eq!(first.kind, FileKind::Base, "there is a base in front");
    let (number, base) = read_base(first, disk);
    let mut found = Found { number, base, log: Vec::new(), tail: Tail::of_rdb(0) };
    for file in increments {
        read_increment(file, disk, &mut found);
    }
    assert_eq!(found.tail.position.map(|(_, offset)| offset), Some(found.end()));
    Some(found)
}

fn reader(file: &AofFile, disk: &SimulatedDisk) -> CommandReader<impl std::io::Read> {
    let source = disk.read(&file.name, 0).expect("it is there");
    CommandReader::new(source, Start::of(file.len))
}

fn read_base(file: &AofFile, disk: &SimulatedDisk) -> (u64, Offset) {
    let mut reader = reader(file, disk);
    let Ok(Some(Event::Commands(batch))) = reader.next(2) else { panic!("{} is empty", file.name) };
    let command = batch.commands().next().expect("a batch has commands");
    let args: Vec<&[u8]> = command.args().collect();
    let number = |arg: &[u8]| std::str::from_utf8(arg).unwrap().parse().unwrap();
    assert_eq!((args.len(), args[0]), (3, &b"BASE"[..]));
    let base = (number(args[1]), Offset(number(args[2])));
    assert!(matches!(reader.next(2), Ok(None)), "{} is cut short", file.name);
    base
}

fn read_increment(file: &AofFile, disk: &SimulatedDisk, found: &mut Found) {
    let mut reader = reader(file, disk);
    let mut first_mark: Option<LogMark> = None;
    // The bytes of a transaction count when its EXEC is there.
    let mut atomic: Vec<u8> = Vec::new();
    loop {
        let is_after_mark = first_mark.is_some();
        match reader.next(3) {
            Ok(Some(Event::Mark(mark))) => {
                assert_eq!(mark.offset, found.end(), "{}", file.name);
                first_mark.get_or_insert(mark);
                if !is_after_mark {
                    // The SELECT that belongs to the mark.
                    let Ok(Some(Event::Commands(batch))) = reader.next(1) else { break };
                    let command = batch.commands().next().expect("a batch has commands");
                    let select: Vec<&[u8]> = command.args().collect();
                    let db = mark.db.to_string();
                    assert_eq!(select, [b"SELECT", db.as_bytes()]);
                }
            }
            Ok(Some(Event::Time(_) | Event::OwnChanges | Event::ModuleDialect(_))) => {
                assert!(is_after_mark)
            }
            Ok(Some(Event::Commands(batch))) => {
                assert!(is_after_mark, "{} begins without a mark", file.name);
                batch.commands().for_each(|command| atomic.extend_from_slice(command.bytes));
                if let Some((_, offset)) = reader.tail().position {
                    let count = (offset.0 - found.end().0) as usize;
                    found.log.extend(atomic.drain(..count.min(atomic.len())));
                }
            }
            Ok(None) => break,
            Err(ReadError::Truncated { valid_up_to }) => {
                assert!(file.is_last, "{} is cut short and not the last", file.name);
                assert_eq!(valid_up_to, reader.tail().len);
                break;
            }
            Err(error) => panic!("{}: {error}", file.name),
        }
    }
    found.tail = reader.tail();
    assert!(first_mark.is_some(), "{} says where it begins", file.name);
}

/// Whether what was found is a part of this replication log, and ends where an append ends.
pub(crate) fn check(found: &Found, log: &Log) {
    assert_eq!(found.number, log.number);
    assert!(found.end() <= log.end(), "more was found than was written");
    assert!(found.log == log.between(found.base, found.end()), "other bytes were found");
    assert_eq!(Some(found.tail.db), log.db_at(found.end()), "at {:?}", found.end());
    assert!(log.identities.contains(&found.identity()), "a name that it never had");
}
