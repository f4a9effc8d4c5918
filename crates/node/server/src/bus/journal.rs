//! The journal beside nodes.conf: the way to disk for a promise that clients wait for.
//!
//! A cutover of slots needs three promises on disk in a row, and writes to the slots wait
//! meanwhile. Writing into the journal's allocated blocks is several times faster than replacing
//! nodes.conf (docs/internals/decisions.md). A record holds only what has changed, so the journal
//! also takes the saves of a large cluster. nodes.conf follows a little later. So the journal
//! matters only if the node ends before that.
//!
//! ```text
//! file:   "journal2" | record... | zeros
//! record: checksum (8) | length (4) | kind (1) | edits
//! ```
//!
//! Numbers are little-endian, and the CRC-64 covers the rest of its record. The edits
//! ([`tessera_persist::edits`]) change the text of the record before, which is empty at first. A
//! torn record ends the journal. A journal that is full is replaced as a whole.

use super::file::sibling_path;
use std::fs::{File, OpenOptions};
use std::io::{self, ErrorKind, Read};
use std::os::unix::fs::FileExt;
use std::path::{Path, PathBuf};
use tessera_persist::edits;
use tessera_rdb::Crc64;

const MAGIC: &[u8] = b"journal2";
/// The kind of a record whose text nodes.conf may lack...
const NEWER: u8 = 1;
/// ...and of one without edits, which says that nodes.conf is up to date.
const SAVED: u8 = 2;
const HEAD: usize = 13;
/// A new file has at least this many bytes, and room for so many times its text.
const LEAST_SIZE: usize = 128 << 10;
const TIMES_TEXT: usize = 4;
/// The longest text and the longest file that are read.
const LONGEST_TEXT: usize = 64 << 20;
const LONGEST_FILE: usize = TIMES_TEXT * LONGEST_TEXT;

pub(super) struct Journal {
    path: PathBuf,
    file: File,
    /// The text of the last record.
    text: Vec<u8>,
    /// The end of that record, and of the file. Both are 0 if the file must be replaced first.
    end: usize,
    size: usize,
    /// nodes.conf may lack the text.
    has_text: bool,
}

impl Journal {
    /// Opens the journal, and gives its text if it has one. `None`: there is no usable journal.
    ///
    /// # Errors
    /// If it cannot be read.
    pub(super) fn open(path: &Path) -> io::Result<Option<(Journal, Option<String>)>> {
        let file = match OpenOptions::new().read(true).write(true).open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };
        let mut bytes = Vec::new();
        (&file).take(file.metadata()?.len().min(LONGEST_FILE as u64)).read_to_end(&mut bytes)?;
        let (text, is_newer, end, size) = match read_halves(&bytes) {
            Some([]) => return Ok(None),
            Some(text) => (text.to_vec(), true, 0, 0),
            None if bytes.starts_with(MAGIC) => {
                let (text, is_newer, end) = replay(&bytes);
                (text, is_newer, end, bytes.len())
            }
            None => return Ok(None),
        };
        let newer = is_newer.then(|| String::from_utf8_lossy(&text).into_owned());
        // The last record may not have reached the disk before the last process ended.
        let journal = Journal { path: path.to_owned(), file, text, end, size, has_text: true };
        Ok(Some((journal, newer)))
    }

    /// Makes an empty journal. The caller syncs the directory.
    ///
    /// # Errors
    /// If it cannot be written.
    pub(super) fn create(path: &Path) -> io::Result<Journal> {
        Ok(Journal {
            path: path.to_owned(),
            file: create_file(path, MAGIC, LEAST_SIZE)?,
            text: Vec::new(),
            end: MAGIC.len(),
            size: LEAST_SIZE,
            has_text: false,
        })
    }

    /// Whether the next start may prefer the journal to nodes.conf.
    pub(super) fn has_text(&self) -> bool {
        self.has_text
    }

    /// Returns when the text is on disk.
    ///
    /// # Errors
    /// If it cannot be written. The journal then has it, or the one before.
    pub(super) fn write(&mut self, text: &str) -> io::Result<()> {
        if text.len() > LONGEST_TEXT {
            return Err(ErrorKind::FileTooLarge.into());
        }
        self.has_text = true;
        let record = encode(NEWER, &edits::between(&self.text, text.as_bytes()));
        if self.end + record.len() + HEAD > self.size {
            return self.replace(text.as_bytes(), &[]);
        }
        self.append(&record)?;
        self.text = text.into();
        Ok(())
    }

    /// Notes that nodes.conf is up to date.
    ///
    /// # Errors
    /// If that cannot be written.
    pub(super) fn empty(&mut self) -> io::Result<()> {
        let record = encode(SAVED, &[]);
        // The disk has just taken nodes.conf, and may be full when the journal is needed.
        if 2 * self.end >= self.size {
            self.replace(&self.text.clone(), &record)?;
        } else {
            self.append(&record)?;
        }
        self.has_text = false;
        Ok(())
    }

    fn append(&mut self, record: &[u8]) -> io::Result<()> {
        self.file.write_all_at(record, self.end as u64)?;
        self.file.sync_data()?;
        self.end += record.len();
        Ok(())
    }

    /// Begins a new file with the whole text, and perhaps another record.
    fn replace(&mut self, text: &[u8], then: &[u8]) -> io::Result<()> {
        let content = [MAGIC, &encode(NEWER, &edits::between(&[], text)), then].concat();
        let size = LEAST_SIZE.max(TIMES_TEXT * text.len());
        let temporary = sibling_path(&self.path, "tmp");
        let file = create_file(&temporary, &content, size)?;
        self.end = 0;
        self.size = 0;
        std::fs::rename(&temporary, &self.path)?;
        self.path.parent().map_or(Ok(()), tessera_platform::file::sync_directory)?;
        self.file = file;
        self.text = text.to_vec();
        self.end = content.len();
        self.size = size;
        Ok(())
    }
}

/// All blocks of the file are written, so that later writes allocate none.
fn create_file(path: &Path, content: &[u8], size: usize) -> io::Result<File> {
    let file = File::create(path)?;
    let mut bytes = content.to_vec();
    bytes.resize(size, 0);
    let written = file.write_all_at(&bytes, 0).and_then(|()| file.sync_all());
    written.inspect_err(|_| drop(std::fs::remove_file(path)))?;
    Ok(file)
}

fn encode(kind: u8, edits: &[u8]) -> Vec<u8> {
    let checked = [&(edits.len() as u32).to_le_bytes()[..], &[kind], edits].concat();
    [&Crc64::of(&checked).to_le_bytes(), &checked[..]].concat()
}

/// The kind and the edits of the first record; `None` if it is damaged.
fn decode(bytes: &[u8]) -> Option<(u8, &[u8])> {
    let (checksum, rest) = bytes.split_first_chunk()?;
    let (length, body) = rest.split_first_chunk()?;
    let (&kind, edits) = body.split_first()?;
    let edits = edits.get(..u32::from_le_bytes(*length) as usize)?;
    let checked = &bytes[checksum.len()..HEAD + edits.len()];
    let is_valid = matches!(kind, NEWER | SAVED) && Crc64::of(checked).to_le_bytes() == *checksum;
    is_valid.then_some((kind, edits))
}

/// The last text, whether nodes.conf may lack it, and the end of the last record.
fn replay(bytes: &[u8]) -> (Vec<u8>, bool, usize) {
    let mut text = Vec::new();
    let mut is_newer = false;
    let mut end = MAGIC.len();
    while let Some((kind, changes)) = decode(&bytes[end..]) {
        if kind == NEWER {
            let Some(new) = edits::apply(&text, changes, LONGEST_TEXT) else { break };
            text = new;
        }
        is_newer = kind == NEWER;
        end += HEAD + changes.len();
    }
    (text, is_newer, end)
}

/// The text in a journal of release 0.3.0 or earlier, which is empty if nodes.conf is up to date.
/// Of its two halves of 64 KiB, the valid one with the higher number counts.
///
/// ```text
/// half: checksum (8) | sequence number (8) | length (8) | text of nodes.conf | leftovers
/// ```
fn read_halves(bytes: &[u8]) -> Option<&[u8]> {
    fn decode(half: &[u8]) -> Option<(u64, &[u8])> {
        let word = |at: usize| Some(u64::from_le_bytes(*half.get(at * 8..)?.first_chunk()?));
        let text = half.get(24..)?.get(..usize::try_from(word(2)?).ok()?)?;
        let is_valid = Crc64::of(&half[8..24 + text.len()]) == word(0)? && word(1)? > 0;
        is_valid.then_some((word(1)?, text))
    }
    bytes.chunks(64 << 10).take(2).filter_map(decode).max().map(|(_, text)| text)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn text_of(path: &Path) -> Option<String> {
        Journal::open(path).expect("it can be read").expect("it is there").1
    }

    /// The file of 1,000 nodes, of which so many have failed.
    fn large_text(failed: usize) -> String {
        let flag = |number: usize| if number < failed { ",fail" } else { "" };
        let line =
            |it| format!("{it:040} 10.0.0.1:1@2,,shard-id={it:040} master{} - 0 1\n", flag(it));
        (0..1000).map(line).collect()
    }

    #[test]
    fn the_last_text_counts_also_across_starts() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        assert!(Journal::open(&path).unwrap().is_none());
        Journal::create(&path).unwrap();
        assert_eq!(text_of(&path), None);
        let large = ["a", "b", "c", "d", "e"].map(|letter| letter.repeat(LEAST_SIZE));
        for text in ["a long first one", "second", "", "fourth"]
            .into_iter()
            .chain(large.iter().map(String::as_str))
            .chain([""])
        {
            let mut journal = Journal::open(&path).unwrap().unwrap().0;
            if text.is_empty() { journal.empty() } else { journal.write(text) }.unwrap();
            assert_eq!(text_of(&path).as_deref(), Some(text).filter(|text| !text.is_empty()));
        }
    }

    #[test]
    fn a_record_holds_only_what_has_changed() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let mut journal = Journal::create(&path).unwrap();
        journal.write(&large_text(0)).unwrap();
        journal.empty().unwrap();
        for failed in 1..10 {
            let before = journal.end;
            journal.write(&large_text(failed)).unwrap();
            assert!((1..200).contains(&(journal.end - before)), "{}", journal.end - before);
        }
        assert_eq!(text_of(&path), Some(large_text(9)));
    }

    #[test]
    fn a_torn_write_leaves_the_text_before() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        let mut journal = Journal::create(&path).unwrap();
        ["first", "second"].into_iter().for_each(|text| journal.write(text).unwrap());
        let before = std::fs::read(&path).unwrap();
        let start = journal.end;
        journal.write("third!").unwrap();
        let after = std::fs::read(&path).unwrap();
        for cut in start..journal.end {
            std::fs::write(&path, [&after[..cut], &before[cut..]].concat()).unwrap();
            assert_eq!(text_of(&path).as_deref(), Some("second"), "{cut}");
        }
    }

    #[test]
    fn the_journal_of_an_older_release_is_read_and_replaced() {
        let half = |number: u64, text: &str| {
            let checked =
                [&number.to_le_bytes(), &(text.len() as u64).to_le_bytes(), text.as_bytes()];
            let mut half =
                [&Crc64::of(&checked.concat()).to_le_bytes()[..], &checked.concat()].concat();
            half.resize(64 << 10, 0);
            half
        };
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("journal");
        std::fs::write(&path, [half(2, "older"), half(3, "")].concat()).unwrap();
        assert!(Journal::open(&path).unwrap().is_none());
        std::fs::write(&path, [half(2, "older"), half(3, "newer")].concat()).unwrap();
        let (mut journal, text) = Journal::open(&path).unwrap().unwrap();
        assert_eq!(text.as_deref(), Some("newer"));
        journal.empty().unwrap();
        assert_eq!(text_of(&path), None);
    }

    #[test]
    fn nonsense_is_no_text() {
        for bytes in [&[][..], &[1; 7], &[0; 100], &[0xff; HEAD], &[0xff; 100], &[1; 1 << 16]] {
            assert_eq!(decode(bytes), None);
            assert_eq!(read_halves(bytes), None);
        }
    }
}
