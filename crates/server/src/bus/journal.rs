//! The journal beside nodes.conf: the way to disk for a promise that clients wait for.
//!
//! A cutover of slots needs three promises on disk in a row, and writes to the slots wait
//! meanwhile. Overwriting the journal in place is several times faster than replacing nodes.conf
//! (docs/internals/decisions.md). nodes.conf follows some milliseconds later, and the journal is
//! then empty again. So it matters only if the node ends before nodes.conf could be written. The
//! journal also takes the many saves of a reshard, which nodes.conf then follows a few times a
//! second.
//!
//! The file has two halves, which are written in turn. A torn write leaves the other one whole.
//!
//! ```text
//! half: checksum (8) | sequence number (8) | length (8) | text of nodes.conf | leftovers
//! ```
//!
//! Numbers are little-endian. The CRC-64 covers the sequence number, the length and the text. The
//! valid half with the higher number counts. An empty text says that nodes.conf is up to date.

use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::Path;
use tessera_rdb::Crc64;

/// The bytes of a half. They hold the lines of about 250 nodes.
const HALF: usize = 64 << 10;
const WORD: usize = size_of::<u64>();
const HEAD: usize = 3 * WORD;

pub(super) struct Journal {
    file: File,
    /// The sequence number of the next record.
    next: u64,
    /// The file may have a text.
    has_text: bool,
}

impl Journal {
    /// Opens the journal, and gives its text if it has one. `None`: there is no journal yet.
    ///
    /// # Errors
    /// If it cannot be read.
    pub(super) fn open(path: &Path) -> io::Result<Option<(Journal, Option<String>)>> {
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let mut bytes = Vec::new();
        (&file).take(2 * HALF as u64).read_to_end(&mut bytes)?;
        let (number, text) = bytes.chunks(HALF).filter_map(decode).max().unwrap_or_default();
        let text = (!text.is_empty()).then(|| String::from_utf8_lossy(text).into_owned());
        let next = number.wrapping_add(1);
        // An empty record may not have reached the disk before the last process ended.
        Ok(Some((Journal { file, next, has_text: true }, text)))
    }

    /// Makes an empty journal. All its blocks are written, so that later writes allocate none.
    /// The caller syncs the directory.
    ///
    /// # Errors
    /// If it cannot be written.
    pub(super) fn create(path: &Path) -> io::Result<Journal> {
        let file = File::create(path)?;
        let written = file.write_all_at(&vec![0; 2 * HALF], 0).and_then(|()| file.sync_all());
        written.inspect_err(|_| drop(std::fs::remove_file(path)))?;
        Ok(Journal { file, next: 1, has_text: false })
    }

    /// Whether the next start may prefer the journal to nodes.conf.
    pub(super) fn has_text(&self) -> bool {
        self.has_text
    }

    /// Returns when the text is on disk. An empty text empties the journal.
    ///
    /// # Errors
    /// If the text is too long, or cannot be written. The journal then has it, or the one before.
    pub(super) fn write(&mut self, text: &str) -> io::Result<()> {
        if HEAD + text.len() > HALF {
            return Err(ErrorKind::FileTooLarge.into());
        }
        self.has_text = true;
        self.file.write_all_at(&encode(self.next, text), self.next % 2 * HALF as u64)?;
        self.file.sync_data()?;
        (self.next, self.has_text) = (self.next.wrapping_add(1), !text.is_empty());
        Ok(())
    }
}

fn encode(number: u64, text: &str) -> Vec<u8> {
    let len = text.len() as u64;
    let checked = [&number.to_le_bytes(), &len.to_le_bytes(), text.as_bytes()].concat();
    [&Crc64::of(&checked).to_le_bytes(), &checked[..]].concat()
}

/// The sequence number and the text of a half; `None` if it is damaged.
fn decode(half: &[u8]) -> Option<(u64, &[u8])> {
    let word = |at: usize| Some(u64::from_le_bytes(*half.get(at * WORD..)?.first_chunk()?));
    let (checksum, number, len) = (word(0)?, word(1)?, usize::try_from(word(2)?).ok()?);
    let text = half.get(HEAD..)?.get(..len)?;
    (Crc64::of(&half[WORD..HEAD + len]) == checksum).then_some((number, text))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(path: &Path) -> Option<String> {
        Journal::open(path).expect("it can be read").expect("it is there").1
    }

    #[test]
    fn the_last_text_counts_also_across_starts() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        assert!(Journal::open(&path).unwrap().is_none());
        Journal::create(&path).unwrap();
        assert_eq!(text_of(&path), None);
        for text in ["a long first one", "second", "", "fourth", ""] {
            Journal::open(&path).unwrap().unwrap().0.write(text).unwrap();
            assert_eq!(text_of(&path).as_deref(), Some(text).filter(|text| !text.is_empty()));
        }
    }

    #[test]
    fn a_torn_write_leaves_the_text_before() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let mut journal = Journal::create(&path).unwrap();
        ["first", "second"].into_iter().for_each(|text| journal.write(text).unwrap());
        let before = std::fs::read(&path).unwrap();
        journal.write("third!").unwrap();
        let after = std::fs::read(&path).unwrap();
        for cut in HALF..HALF + HEAD + "third!".len() {
            std::fs::write(&path, [&after[..cut], &before[cut..]].concat()).unwrap();
            assert_eq!(text_of(&path).as_deref(), Some("second"), "{cut}");
        }
    }

    #[test]
    fn nonsense_is_no_text() {
        for half in [&[][..], &[1; 7], &[0xff; HEAD], &[0xff; 100], &[1; HALF]] {
            assert_eq!(decode(half), None);
        }
    }
}
