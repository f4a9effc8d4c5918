//! Files of commands and manifests: reading gives an error or what was written, says up to where a
//! file is valid, and takes memory in proportion to it.

use crate::{Meter, Vary};
use std::io::{self, Read};
use std::sync::LazyLock;
use tessera_persist::{CommandReader, Event, Manifest, ReadError, Start, Tail};

/// The memory that reading takes beside the data: twice the portion that is read at a time.
const FIXED_BYTES: usize = 2 << 20;
/// A byte of the file is held in a buffer that has grown by doubling; and the position of an empty
/// argument, of 8 bytes, in lists that have grown so, stands for 6 bytes of the file.
const HELD_MAX: usize = 16;

static FILES: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    let (id, other) = ("0a".repeat(20), "1b".repeat(20));
    let set = "*3\r\n$3\r\nSET\r\n$3\r\nkey\r\n$5\r\nvalue\r\n";
    let select = "*2\r\n$6\r\nSELECT\r\n$1\r\n3\r\n";
    let (multi, exec) = ("*1\r\n$5\r\nMULTI\r\n", "*1\r\n$4\r\nexec\r\n");
    [
        format!("#MODULE-DIALECT:3\r\n#HISTORY:{id}:77:3\r\n{select}{set}#TS:1700000000\r\n{set}{multi}{set}{set}{exec}"),
        format!("#HISTORY:{id}:1:0:{other}:1\r\n*2\r\n$6\r\nSELECT\r\n$1\r\n0\r\n{set}#HISTORY:{other}:34:-\r\n{set}"),
        format!("{select}{set}#TS:1\r\n#other\r\n{multi}{select}{exec}*1\r\n$0\r\n\r\n"),
        format!("{set}\0\0\0\0\0\0\0\0\0\0\0\0\0\0\0"),
        format!("*3\r\n$3\r\nSET\r\n$1\r\nk\r\n$300\r\n{}\r\n{set}", "\r\n*1\0\0\0".repeat(43) + "\0\0\0\0\0\0\0\0\0\0\0"),
    ]
    .map(String::into_bytes)
    .to_vec()
});

static MANIFESTS: LazyLock<Vec<Vec<u8>>> = LazyLock::new(|| {
    [
        "file appendonly.aof.2.base.rdb seq 2 type b\n\
         file appendonly.aof.1.base.rdb seq 1 type h\n\
         file appendonly.aof.1.incr.aof seq 1 type h startoffset 0 endoffset 77\n\
         file appendonly.aof.2.incr.aof seq 2 type i startoffset 77\n",
        "# by hand\nFILE \"a \\x41\\n\" Seq 9 type i newkey 'new value'\r\n",
        "file a seq 1 type b\n",
    ]
    .map(|text| text.as_bytes().to_vec())
    .to_vec()
});

/// A file that gives what it has piece by piece.
struct Pieces<'a>(std::vec::IntoIter<&'a [u8]>, &'a [u8]);

impl Read for Pieces<'_> {
    fn read(&mut self, out: &mut [u8]) -> io::Result<usize> {
        if self.1.is_empty() {
            self.1 = self.0.next().unwrap_or_default();
        }
        self.1.read(out)
    }
}

/// The result of reading a file: the bytes of its commands, the other events as text, and the end.
#[derive(PartialEq, Debug)]
struct Seen {
    commands: Vec<u8>,
    others: Vec<String>,
    error: Option<String>,
    tail: Tail,
}

fn read(source: impl Read, len: usize, most: usize) -> Seen {
    let mut reader = CommandReader::new(source, Start::of(len as u64));
    let (mut commands, mut others) = (Vec::new(), Vec::new());
    let error = loop {
        let before = reader.tail();
        match reader.next(most) {
            Ok(None) => break None,
            Ok(Some(Event::Commands(batch))) => {
                for command in batch.commands() {
                    assert!(command.args().all(|arg| arg.len() <= command.bytes.len()));
                    assert!(!command.spans.is_empty());
                    commands.extend_from_slice(command.bytes);
                }
            }
            Ok(Some(event)) => others.push(format!("{event:?}")),
            Err(ReadError::Io(error)) => panic!("{error}"),
            Err(error) => {
                let (ReadError::Truncated { valid_up_to } | ReadError::Corrupt { valid_up_to, .. }) =
                    error
                else {
                    unreachable!("as above")
                };
                assert_eq!(valid_up_to, reader.tail().len);
                break Some(error.to_string());
            }
        }
        assert!(reader.tail().len >= before.len && reader.tail().len <= len as u64);
    };
    assert!(!matches!(reader.next(most), Ok(Some(_))), "nothing follows the end");
    Seen { commands, others, error, tail: reader.tail() }
}

/// Files of commands, read whole and in pieces; what is valid of them is a whole file.
pub fn aof_files(bytes: &[u8]) {
    let mut vary = Vary::new(bytes);
    let most = 1 + usize::from(vary.byte() % 40);
    let input = vary.input(&FILES);
    let meter = Meter::start();
    let mut reader = CommandReader::new(&input[..], Start::of(input.len() as u64));
    while let Ok(Some(_)) = reader.next(most) {}
    drop(reader);
    let allowed = FIXED_BYTES + HELD_MAX * input.len();
    assert!(meter.peak() <= allowed, "{} bytes for {}", meter.peak(), input.len());
    let whole = read(&input[..], input.len(), most);
    let pieces = vary.cut(&input);
    let again = read(Pieces(pieces.into_iter(), &[]), input.len(), 1);
    assert_eq!(whole, again, "read in pieces");
    let valid = &input[..whole.tail.len as usize];
    let cut = read(valid, valid.len(), most);
    assert_eq!((cut.error, cut.tail), (None, whole.tail), "cut to what is valid");
}

/// Manifests; those that are read are written and read back.
pub fn aof_manifests(bytes: &[u8]) {
    let input = Vary::new(bytes).input(&MANIFESTS);
    let lines = input.split(|byte| b"\r\n".contains(byte)).count();
    match Manifest::parse(&input) {
        Err(error) => assert!(error.line <= lines, "{error}"),
        Ok(manifest) => {
            let text = manifest.format();
            if !text.is_empty() {
                let read = Manifest::parse(text.as_bytes());
                assert_eq!(read, Ok(manifest), "{text}");
            }
        }
    }
}

/// The edits in the journal of nodes.conf: any bytes give a text within the limit or none, and the
/// edits between two texts lead from one to the other.
pub fn journal_edits(bytes: &[u8]) {
    use tessera_persist::edits::{apply, between};
    let (old, other) = bytes.split_at(bytes.len() / 2);
    assert!(apply(old, other, 1000).is_none_or(|text| text.len() <= 1000));
    assert_eq!(apply(old, &between(old, bytes), usize::MAX).as_deref(), Some(bytes));
}
