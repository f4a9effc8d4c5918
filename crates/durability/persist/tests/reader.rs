//! Tests of the command reader: its output, and how much of a file it reports as valid.

use proptest::prelude::*;
use std::io::Read;
use tessera_log::{Identity, ReplId, encode_command};
use tessera_persist::{
    Checksum, CommandReader, Event, LogEnd, ReadError, Start, Tail, check_commands,
    correct_checksums,
};
use tessera_slot::Offset;

fn id() -> String {
    "ab".repeat(20)
}

fn identity() -> Identity {
    Identity::new(ReplId::parse(id().as_bytes()).expect("40 digits"))
}

/// Lines that begin with `#` are annotations, the others commands.
fn file(lines: &[&str]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for line in lines {
        if line.starts_with('#') {
            bytes.extend_from_slice(format!("{line}\r\n").as_bytes());
        } else {
            encode_command(&mut bytes, &line.split(' ').collect::<Vec<_>>());
        }
    }
    bytes
}

/// Gives at most so many bytes at a time.
struct Pieces<'a>(&'a [u8], usize);

impl Read for Pieces<'_> {
    fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
        let most = self.1.min(out.len());
        self.0.read(&mut out[..most])
    }
}

/// Everything that a file gives, as text; how reading has ended, and the tail.
fn read(bytes: &[u8], piece: usize, most: usize) -> (Vec<String>, Result<(), ReadError>, Tail) {
    let mut reader = CommandReader::new(Pieces(bytes, piece), Start::of(bytes.len() as u64));
    let mut seen = Vec::new();
    let end = loop {
        match reader.next(most) {
            Ok(None) => break Ok(()),
            Ok(Some(Event::Time(seconds))) => seen.push(format!("time {seconds}")),
            Ok(Some(Event::ModuleDialect(number))) => seen.push(format!("dialect {number}")),
            Ok(Some(Event::OwnChanges)) => seen.push("own changes".to_owned()),
            Ok(Some(Event::Mark(mark))) => seen.push(format!("mark {} {}", mark.offset.0, mark.db)),
            Ok(Some(Event::Commands(batch))) => {
                assert!((1..=most).contains(&batch.commands().len()));
                seen.extend(batch.commands().map(|command| {
                    let args: Vec<_> = command.args().map(String::from_utf8_lossy).collect();
                    args.join(" ")
                }));
            }
            Err(error) => break Err(error),
        }
    };
    assert!(!matches!(reader.next(most), Ok(Some(_))), "nothing follows the end");
    (seen, end, reader.tail())
}

fn tail(bytes: &[u8]) -> Tail {
    let (_, end, tail) = read(bytes, 1 << 20, 32);
    end.expect("it is whole");
    tail
}

#[test]
fn commands_marks_and_times_come_in_order() {
    let mark = format!("#HISTORY:{}:500:2", id());
    let lines = ["#other", &mark, "SELECT 2", "SET a 1", "#other", "PING", "#TS:77", "SET b 1"];
    let bytes = file(&lines);
    for (piece, most) in [(1, 1), (3, 2), (1 << 20, 32)] {
        let (seen, end, tail) = read(&bytes, piece, most);
        assert!(end.is_ok());
        assert_eq!(seen, ["mark 500 2", "SELECT 2", "SET a 1", "PING", "time 77", "SET b 1"]);
        let position = 500 + file(&["SET a 1", "PING", "SET b 1"]).len() as u64;
        assert_eq!(tail.position, Some((identity(), Offset(position))), "without annotations");
        assert_eq!((tail.len, tail.db), (bytes.len() as u64, 2));
    }
}

#[test]
fn a_mark_in_the_middle_says_where_the_log_stands() {
    let first = format!("#HISTORY:{}:500:0", id());
    let select = file(&["SELECT 0"]).len();
    assert_eq!(select, 23);
    for (offset, is_right) in [(527, true), (526, false), (0, false)] {
        let second = format!("#HISTORY:{}:{offset}:-", id());
        let bytes = file(&[&first, "SELECT 0", "SET a 1", &second, "SET b 1"]);
        let (_, end, tail) = read(&bytes, 1 << 20, 32);
        assert_eq!(end.is_ok(), is_right, "{offset}: {end:?}");
        let expected = if is_right { 554 } else { 527 };
        assert_eq!(tail.position.map(|(_, offset)| offset.0), Some(expected));
    }
}

#[test]
fn a_log_goes_on_in_the_next_file() {
    let go_on = |lines: &[&str], before: u64| {
        let bytes = file(lines);
        let position = Some((identity(), Offset(before)));
        let start = Start { position, ..Start::of(bytes.len() as u64) };
        let mut reader = CommandReader::new(&bytes[..], start);
        loop {
            match reader.next(32) {
                Ok(Some(_)) => {}
                Ok(None) => return Ok(reader.tail().position.map(|(_, offset)| offset.0)),
                Err(error) => return Err(error.to_string()),
            }
        }
    };
    let mark = format!("#HISTORY:{}:500:0", id());
    assert_eq!(go_on(&[&mark, "SELECT 0", "SET a 1"], 500), Ok(Some(527)));
    assert_eq!(go_on(&[], 500), Ok(Some(500)), "an empty file changes nothing");
    assert_eq!(go_on(&["SET a 1"], 500), Ok(None), "another server's file");
    assert_eq!(go_on(&["SET a 1", &mark, "SELECT 0"], 9), Ok(Some(500)), "known again by a mark");
    let gap = go_on(&[&mark, "SELECT 0"], 499).unwrap_err();
    assert!(gap.contains("offset 500") && gap.contains("ends at 499"), "{gap}");
}

#[test]
fn the_selected_database_is_known() {
    for (lines, db) in [
        (&["SELECT 3", "SET a 1"][..], 3),
        (&["select 4"], 4),
        (&["SET a 1"], 0),
        (&["MULTI", "SELECT 5", "EXEC"], 5),
    ] {
        assert_eq!(tail(&file(lines)).db, db, "{lines:?}");
    }
    // Only what is valid counts.
    let (_, end, tail) = read(&file(&["SELECT 1", "MULTI", "SELECT 5"]), 1 << 20, 32);
    assert!(matches!(end, Err(ReadError::Truncated { valid_up_to: 23 })), "{end:?}");
    assert_eq!((tail.len, tail.db), (23, 1));
}

#[test]
fn a_fault_is_reported() {
    let good = file(&["SET a 1"]);
    let unselected = format!("#HISTORY:{}:5:1\r\n", id());
    let wrong = format!("#HISTORY:{}:5:1\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n2\r\n", id());
    let long = format!("#{}\r\n", "x".repeat(1022));
    for (bytes, what) in [
        ("PING\r\n", "not with 'P'"),
        ("\r\n", "begins with '*'"),
        ("*0\r\n", "without a name"),
        ("*-1\r\n", "without a name"),
        ("*1\r\n:1\r\n", "expected '$'"),
        ("*x\r\n", "invalid multibulk length"),
        ("*1\r\n$-1\r\n", "invalid bulk length"),
        ("*1\r\n$4\r\nPINGxx", "does not end with its line"),
        ("*1\r\n$4\r\nPING\r\t", "does not end with its line"),
        ("*1\r\t$4\r\nPING\r\n", "does not end with its line"),
        ("*1\r\n$4\r\tPING\r\n", "does not end with its line"),
        ("*1\r\n$4\r\nEXEC\r\n", "EXEC without MULTI"),
        ("*1\r\n$5\r\nMULTI\r\n*1\r\n$5\r\nmulti\r\n", "MULTI within MULTI"),
        ("*2\r\n$6\r\nSELECT\r\n$1\r\nx\r\n", "number of a database"),
        ("#HISTORY:x\r\n", "cannot be read"),
        (&format!("{unselected}*1\r\n$4\r\nPING\r\n"), "SELECT that it announces"),
        (&format!("{unselected}#TS:1\r\n"), "SELECT that it announces"),
        (&wrong, "SELECT that it announces"),
        (&format!("*1\r\n$5\r\nMULTI\r\n{unselected}"), "within a transaction"),
        (&long, "too long"),
    ] {
        let bytes = [&good[..], bytes.as_bytes()].concat();
        let (seen, end, tail) = read(&bytes, 1 << 20, 32);
        assert_eq!(seen[0], "SET a 1");
        let Err(ReadError::Corrupt { valid_up_to, what: found, .. }) = end else {
            panic!("{what}: {end:?}");
        };
        assert!(found.contains(what), "{found}");
        assert_eq!((valid_up_to, tail.len), (27, 27), "{what}");
    }
}

#[test]
fn a_file_that_is_cut_short_is_valid_up_to_its_last_whole_atomic_batch() {
    let mark = format!("#HISTORY:{}:500:2", id());
    let batches: [&[&str]; 6] = [
        &[&mark, "SELECT 2"],
        &["SET a 1"],
        &["#TS:77"],
        &["MULTI", "SET b 1", "SET c 1", "EXEC"],
        &["#HISTORY-OF-OTHERS:5"],
        &["SET d 1"],
    ];
    let mut ends = vec![0];
    let mut bytes = Vec::new();
    for batch in batches {
        bytes.extend_from_slice(&file(batch));
        ends.push(bytes.len());
    }
    for len in 0..=bytes.len() {
        let valid = ends.iter().filter(|end| **end <= len).max().expect("0");
        for zeros in [0, 1, 500] {
            let cut = [&bytes[..len], &vec![0; zeros]].concat();
            for (piece, most) in [(7, 1), (1 << 20, 32)] {
                let (_, end, tail) = read(&cut, piece, most);
                assert_eq!(tail.len, *valid as u64, "{len} and {zeros} zeros");
                match end {
                    Ok(()) => assert!(len == *valid && zeros == 0),
                    Err(ReadError::Truncated { valid_up_to }) => assert_eq!(valid_up_to, tail.len),
                    Err(error) => panic!("{len} and {zeros} zeros: {error}"),
                }
            }
        }
    }
}

#[test]
fn zeros_before_something_else_are_no_cut() {
    for zeros in [1, 100, 1 << 20] {
        let bytes = [&file(&["SET a 1"])[..], &vec![0; zeros], &file(&["SET b 1"])].concat();
        let (_, end, _) = read(&bytes, 1 << 20, 32);
        assert!(matches!(end, Err(ReadError::Corrupt { at: 27, .. })), "{zeros}: {end:?}");
    }
}

#[test]
fn lengths_beyond_the_end_are_not_read_for() {
    struct Endless<'a>(&'a [u8]);
    impl Read for Endless<'_> {
        fn read(&mut self, out: &mut [u8]) -> std::io::Result<usize> {
            assert!(!self.0.is_empty(), "it reads on");
            self.0.read(out)
        }
    }
    let bytes = b"*1\r\n$4000000000\r\nxyz";
    let mut reader = CommandReader::new(Endless(bytes), Start::of(bytes.len() as u64));
    assert!(matches!(reader.next(32), Err(ReadError::Truncated { valid_up_to: 0 })));
    let limited = Start { max_bulk: 100, ..Start::of(1 << 40) };
    let mut reader = CommandReader::new(&b"*1\r\n$101\r\n"[..], limited);
    assert!(matches!(reader.next(32), Err(ReadError::Corrupt { .. })));
}

#[test]
fn the_part_behind_a_preamble_is_read() {
    let bytes = [b"REDIS0011 and so on".to_vec(), file(&["SET a 1"])].concat();
    let start = Start { from: 19, ..Start::of(bytes.len() as u64) };
    let mut reader = CommandReader::new(&bytes[19..], start);
    assert!(matches!(reader.next(32), Ok(Some(Event::Commands(_)))));
    assert!(matches!(reader.next(32), Ok(None)));
    let tail = reader.tail();
    assert_eq!((tail.len, tail.position, tail.db), (46, None, 0));
}

#[test]
fn a_file_is_cut_at_a_time() {
    let lines = ["SET a 1", "#TS:10", "SET b 1", "#TS:20", "MULTI", "#TS:30", "SET c 1", "EXEC"];
    let bytes = file(&lines);
    let up_to = |count: usize| Some(file(&lines[..count]).len() as u64);
    for (until, cut) in [
        (None, None),
        (Some(9), up_to(1)),
        (Some(10), up_to(3)),
        (Some(19), up_to(3)),
        // Not within the transaction.
        (Some(20), up_to(4)),
        (Some(30), None),
    ] {
        let check =
            check_commands(&bytes[..], Start::of(bytes.len() as u64), until, |_| ()).unwrap();
        assert_eq!((check.cut, check.fault), (cut, None), "{until:?}");
        assert_eq!(check.valid_up_to, cut.unwrap_or(bytes.len() as u64));
    }
}

#[test]
fn lines_are_counted_as_the_protocol_has_them() {
    let bytes = [&file(&["#TS:1", "SET foo hello"])[..], b"!!!"].concat();
    let check = check_commands(&bytes[..], Start::of(bytes.len() as u64), None, |_| ()).unwrap();
    assert_eq!(check.line, 8);
    let (at, what) = check.fault.expect("it is wrong");
    assert_eq!((at, check.valid_up_to), (40, 40));
    assert!(what.contains("'!'"), "{what}");
    let open = file(&["SET a 1", "MULTI", "SET b 1"]);
    let check = check_commands(&open[..], Start::of(open.len() as u64), None, |_| ()).unwrap();
    assert_eq!(
        check.fault.map(|(_, what)| what).as_deref(),
        Some("Reached EOF before reading EXEC for MULTI")
    );
    assert_eq!(check.valid_up_to, 27);
}

proptest! {
    #[test]
    fn any_commands_in_any_pieces(
        commands in proptest::collection::vec(
            proptest::collection::vec(proptest::collection::vec(any::<u8>(), 0..40), 1..5), 0..20),
        piece in 1..2000_usize,
        most in 1..40_usize,
    ) {
        let mut bytes = Vec::new();
        for command in &commands {
            // No word of these has a meaning for the reader.
            let name = vec![b'x'; 1 + command[0].len()];
            let args: Vec<&[u8]> = std::iter::once(&name[..])
                .chain(command[1..].iter().map(Vec::as_slice)).collect();
            encode_command(&mut bytes, &args);
        }
        let mut reader = CommandReader::new(Pieces(&bytes, piece), Start::of(bytes.len() as u64));
        let mut given = Vec::new();
        while let Some(event) = reader.next(most).unwrap() {
            let Event::Commands(batch) = event else { panic!("there are commands only") };
            for command in batch.commands() {
                prop_assert_eq!(command.spans.len(), commands[given.len()].len());
                given.push(command.bytes.to_vec());
            }
        }
        prop_assert_eq!(given.concat(), bytes.clone());
        prop_assert_eq!(reader.tail().len, bytes.len() as u64);
    }

    #[test]
    fn any_bytes_are_read_or_refused(
        bytes in proptest::collection::vec(any::<u8>(), 0..300),
        piece in 1..40_usize,
    ) {
        let (seen, end, tail) = read(&bytes, piece, 3);
        prop_assert!(tail.len <= bytes.len() as u64);
        let whole = read(&bytes, 1 << 20, 3);
        prop_assert_eq!((seen, format!("{end:?}"), tail), (whole.0, format!("{:?}", whole.1), whole.2));
    }
}

/// A file with a checksum after each of these parts.
fn with_checksums(parts: &[&[&str]]) -> Vec<u8> {
    let mut bytes = Vec::new();
    for part in parts {
        bytes.extend(file(part));
        let mut checksum = Checksum::default();
        checksum.update(&bytes);
        bytes.extend(checksum.to_line());
    }
    bytes
}

/// Reads to the end, in pieces of this size.
fn outcome(bytes: &[u8], piece: usize) -> Result<Tail, ReadError> {
    let mut reader = CommandReader::new(Pieces(bytes, piece), Start::of(bytes.len() as u64));
    while reader.next(2)?.is_some() {}
    Ok(reader.tail())
}

const CHECKED: &[&[&str]] =
    &[&["#TS:1", "SET balance 1000"], &["MULTI", "SET a 1"], &["EXEC", "SET b 22"]];

#[test]
fn no_flipped_bit_before_the_last_checksum_goes_unnoticed() {
    let sound = with_checksums(CHECKED);
    let covered = sound.len() - Checksum::default().to_line().len();
    for piece in [1, 7, 1000] {
        assert_eq!(outcome(&sound, piece).expect("it is sound").len, sound.len() as u64);
    }
    for (at, bit) in (0..covered - 1).flat_map(|at| (0..8).map(move |bit| (at, bit))) {
        let mut damaged = sound.clone();
        damaged[at] ^= 1 << bit;
        let found = outcome(&damaged, 50);
        let is_damage =
            matches!(found, Err(ReadError::Mismatch { .. } | ReadError::Corrupt { .. }));
        assert!(is_damage, "bit {bit} of byte {at}: {found:?}");
    }
}

#[test]
fn a_torn_end_is_no_damage_and_leaves_the_checksum_of_the_rest() {
    let sound = with_checksums(CHECKED);
    for len in 0..sound.len() {
        let mut reader = CommandReader::new(Pieces(&sound[..len], 9), Start::of(len as u64));
        let end = loop {
            match reader.next(2) {
                Ok(Some(_)) => {}
                end => break end.map(drop),
            }
        };
        assert!(matches!(end, Ok(()) | Err(ReadError::Truncated { .. })), "{len}: {end:?}");
        let mut expected = Checksum::default();
        expected.update(&sound[..reader.tail().len as usize]);
        assert_eq!(reader.tail().checksum, expected, "{len}");
    }
}

#[test]
fn an_edited_file_is_valid_up_to_the_checksum_before_the_edit_until_it_is_accepted() {
    let sound = String::from_utf8(with_checksums(CHECKED)).expect("it is text");
    let mut edited = sound.replace("\r\n22\r\n", "\r\n33\r\n").into_bytes();
    let start = Start::of(edited.len() as u64);
    let check = check_commands(&edited[..], start, None, |_| {}).expect("it is in memory");
    assert!(check.is_mismatch);
    // The second checksum stands within a transaction.
    assert_eq!(check.valid_up_to, with_checksums(&CHECKED[..1]).len() as u64);

    edited = sound.replace("1000", "9000").into_bytes();
    let source = edited.clone();
    let correct = |at: u64, line: &[u8]| {
        edited[at as usize..][..line.len()].copy_from_slice(line);
        Ok(())
    };
    correct_checksums(&source[..], start, correct).expect("it is in memory");
    let parts = [&["#TS:1", "SET balance 9000"][..], CHECKED[1], CHECKED[2]];
    assert_eq!(edited, with_checksums(&parts));
}

/// The backlog of at most so many bytes that these files give.
fn backlog(files: &[Vec<u8>], most: u64, piece: usize) -> Vec<u8> {
    let (mut log_end, mut position) = (LogEnd::new(most), None);
    for bytes in files {
        let start = Start { position, ..Start::of(bytes.len() as u64) };
        let mut reader = CommandReader::new(Pieces(bytes, piece), start);
        *reader.log_end() = log_end;
        while let Ok(Some(_)) = reader.next(3) {}
        (log_end, position) = (std::mem::take(reader.log_end()), reader.tail().position);
    }
    position.map_or_else(Vec::new, |(_, end)| log_end.until(end))
}

#[test]
fn commands_of_another_server_are_no_backlog() {
    let mark = format!("#HISTORY:{}:500:-", id());
    assert_eq!(backlog(&[file(&["SET a 1"])], 1000, 7), b"");
    assert_eq!(backlog(&[file(&["SET a 1", &mark, "DEL a"])], 1000, 7), file(&["DEL a"]));
}

proptest! {
    #[test]
    fn the_backlog_is_the_end_of_the_log_after_its_last_placeholder(
        steps in prop::collection::vec((0..8u8, 0..200usize), 0..30),
        most in 0..2000u64,
        piece in 1..300usize,
        is_torn: bool,
    ) {
        let start = |offset| file(&[&format!("#HISTORY:{}:{offset}:0", id()), "SELECT 0"]);
        let (mut files, mut log, mut exact_from) = (vec![start(0)], Vec::new(), 0);
        for (kind, len) in steps {
            let set = format!("SET k {}", "v".repeat(len));
            let bytes = match kind {
                0 => file(&["#TS:1"]),
                1 => {
                    files.push(start(log.len()));
                    continue;
                }
                2 => file(&["PING "]),
                3 => file(&["PING", "PING note"]),
                4 => file(&["MULTI", &set, "EXEC"]),
                _ => file(&[&set]),
            };
            files.last_mut().unwrap().extend(&bytes);
            log.extend(bytes.iter().filter(|_| kind != 0));
            exact_from = if kind == 2 { log.len() } else { exact_from };
        }
        let torn = if is_torn { file(&["MULTI", "SET lost 1"]) } else { Vec::new() };
        files.last_mut().unwrap().extend(&torn);
        let len = (log.len() - exact_from).min((most as usize).saturating_sub(torn.len()));
        prop_assert_eq!(backlog(&files, most, piece), &log[log.len() - len..]);
    }
}
