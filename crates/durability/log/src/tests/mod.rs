//! loom runs the real log with two writers and a reader, in the orders and with the stale values
//! that Rust's memory model allows. Arm shows many of them, and x86-64 hides them.
//!
//! A run fails if a byte is written twice, if a read does not happen after its write, or if the
//! reader gets anything but the writes at the offsets that their writers were told.
//!
//! Not covered: spilling and the reuse of chunks, which mutexes and `Arc` order.

use loom::thread;

use crate::sync::WRITERS;
use crate::{Log, Reader, ReplId, encode_command};

/// One append.
#[derive(Clone, Copy)]
enum Write {
    /// A command in this database, with a value of this many bytes.
    Copied(u32, usize),
    /// A command in database 0 that becomes a chunk of its own, and so ends the last one early.
    Shared,
}

const SMALL: Write = Write::Copied(0, 1);

/// A finished write: the end of the log after it, its database, and the command.
type Written = (u64, u32, Vec<u8>);

impl Write {
    fn apply(self, log: &Log, key: &str) -> Written {
        let (db, len) = match self {
            Write::Copied(db, len) => (db, len),
            Write::Shared => (0, 1),
        };
        let mut command = Vec::new();
        encode_command(&mut command, &["SET", key, &"v".repeat(len)]);
        let end = match self {
            Write::Copied(..) => {
                let mut batch = crate::WriteBatch::default();
                batch.push_encoded(db as usize, &command);
                log.append_batch(&mut batch)
            }
            Write::Shared => log.append(|to| to.encoded(db, command.clone())),
        };
        (end.0, db, command)
    }
}

/// The stream that these writes make up.
fn stream_of(mut writes: Vec<Written>) -> Vec<u8> {
    writes.sort();
    let mut stream = Vec::new();
    let mut selected = None;
    for (end, db, command) in writes {
        if selected.replace(db) != Some(db) {
            encode_command(&mut stream, &["SELECT", &db.to_string()]);
        }
        stream.extend_from_slice(&command);
        assert_eq!(stream.len() as u64, end, "the offset that the writer was told");
    }
    stream
}

/// Reads the next bytes. False: there are none.
fn read_once(reader: &mut Reader, seen: &mut Vec<u8>) -> bool {
    let bytes = reader.peek().expect("the log is not replaced");
    let count = bytes.len();
    seen.extend_from_slice(bytes);
    reader.advance(count);
    count > 0
}

/// Runs a read and two writes at the same time. One is `new`, a thread's first write. The other is
/// a small one, by a thread whose view of the log may be outdated.
fn check(new: Write) {
    let mut builder = loom::model::Builder::new();
    builder.preemption_bound = Some(2);
    builder.check(move || {
        // Its initialization would order the threads.
        let _ = &*WRITERS;
        let name = ReplId::from_random([0; 20]);
        let log = Log::new(name, 1 << 16);
        log.activate(name);
        let (_, mut reader) = log.start_full_sync();
        // The first write opens a chunk, and the second gives this thread its view.
        let mut writes = vec![SMALL.apply(&log, "first"), SMALL.apply(&log, "second")];
        // The reader has its chunk from now on, so it does not take the log's mutex again.
        let mut seen = Vec::new();
        read_once(&mut reader, &mut seen);

        let writing = thread::spawn({
            let log = log.clone();
            move || new.apply(&log, "new")
        });
        let reading = thread::spawn(move || {
            read_once(&mut reader, &mut seen);
            (reader, seen)
        });
        writes.push(SMALL.apply(&log, "old"));
        writes.push(writing.join().unwrap());
        let (mut reader, mut seen) = reading.join().unwrap();

        while read_once(&mut reader, &mut seen) {}
        assert!(seen == stream_of(writes), "the reader got {}", seen.escape_ascii());
    });
}

#[test]
fn a_reader_sees_reserved_bytes_only_after_they_are_copied() {
    check(SMALL);
}

#[test]
fn a_writer_notices_that_another_database_was_selected() {
    check(Write::Copied(1, 1));
}

#[test]
fn a_write_continues_in_the_next_chunk() {
    // The first chunk has 16 KiB.
    check(Write::Copied(0, 16 << 10));
}

#[test]
fn nobody_uses_the_rest_of_a_chunk_that_was_ended_early() {
    check(Write::Shared);
}
