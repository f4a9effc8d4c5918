//! The file of the shared settings: a signature, then frames with a [`State`] each. The first has a
//! snapshot, and later ones have changes. The file is replaced when those outgrow the snapshot.
//!
//! ```text
//! frame: length (4, big-endian) | its complement (4) | start of the state's SHA-256 (8) | state
//! ```

use super::document::{Change, Document, Revision, Update};
use super::message::State;
use crate::versioned::{self, Unreadable};
use sha2::{Digest, Sha256};

const SIGNATURE: &[u8] = b"TESSERA-SETTINGS 1\n";
const HEADER_LEN: usize = 16;
/// The bytes that may be appended even to a small snapshot.
const MIN_APPENDED: usize = 64 << 10;

/// A write to the file of the shared settings, which holds secrets.
#[derive(Clone, PartialEq, Eq)]
pub enum SettingsSave {
    /// These bytes are added at the end.
    Append(Vec<u8>),
    /// These bytes replace the file atomically.
    Replace(Vec<u8>),
}

impl std::fmt::Debug for SettingsSave {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("SettingsSave")
    }
}

/// The file of the shared settings cannot be read.
#[derive(Clone, Copy, PartialEq, Eq, Debug, thiserror::Error)]
pub enum SettingsFileError {
    /// The file is damaged at this offset.
    #[error("the shared settings are damaged at byte {0}")]
    Damaged(usize),
    /// Its writer requires a reader of at least this version.
    #[error("the shared settings have format {0}, which needs a newer release")]
    Newer(u32),
}

/// The state of the file.
#[derive(Clone, Debug, Default)]
pub(super) struct SettingsFile {
    pub(super) revision: Revision,
    /// The bytes that may still be appended. None at first, since the tail may be torn.
    room: usize,
}

impl SettingsFile {
    /// The write that brings the file up to date.
    pub(super) fn save(
        &mut self,
        register: &str,
        pending: Option<Change>,
        document: &Document,
    ) -> SettingsSave {
        let update = document.changes_since(self.revision, usize::MAX);
        let mut state = State { register: register.to_owned(), pending, update };
        self.revision = document.revision;
        if state.update.is_some() && self.room > 0 {
            let bytes = frame(&versioned::encode(&state));
            self.room = self.room.saturating_sub(bytes.len());
            return SettingsSave::Append(bytes);
        }
        state.update = Some(document.snapshot());
        self.room = document.bytes.max(MIN_APPENDED);
        SettingsSave::Replace([SIGNATURE, &frame(&versioned::encode(&state))].concat())
    }
}

fn frame(body: &[u8]) -> Vec<u8> {
    let length = body.len() as u32;
    [&length.to_be_bytes()[..], &(!length).to_be_bytes(), &Sha256::digest(body)[..8], body].concat()
}

/// The body of the frame at the start of these bytes, if it is whole.
fn body_of(bytes: &[u8]) -> Option<&[u8]> {
    let (length, rest) = bytes.split_first_chunk::<4>()?;
    let (complement, rest) = rest.split_first_chunk::<4>()?;
    let (checksum, rest) = rest.split_first_chunk::<8>()?;
    let length = u32::from_be_bytes(*length);
    if length != !u32::from_be_bytes(*complement) {
        return None;
    }
    rest.get(..length as usize).filter(|body| Sha256::digest(body).starts_with(checksum))
}

/// The settings in a file, and its last state. A damaged last frame is an append that a crash has
/// interrupted, and on which nobody has relied.
pub(super) fn read(file: &[u8]) -> Result<(Document, State), SettingsFileError> {
    let mut rest = file.strip_prefix(SIGNATURE).ok_or(SettingsFileError::Damaged(0))?;
    let mut document = Document::default();
    let mut last = None;
    loop {
        let error = SettingsFileError::Damaged(file.len() - rest.len());
        let Some(body) = body_of(rest) else {
            let has_later_frame = (1..rest.len()).any(|at| body_of(&rest[at..]).is_some());
            return match last {
                Some(state) if !has_later_frame => Ok((document, state)),
                _ => Err(error),
            };
        };
        let mut state: State = versioned::decode(body).map_err(|why| match why {
            Unreadable::Malformed => error,
            Unreadable::Newer(version) => SettingsFileError::Newer(version),
        })?;
        match state.update.take().ok_or(error)? {
            Update::Snapshot(revision, entries) => document.replace(revision, entries),
            changes @ Update::Changes(_) => document.update(changes),
        }
        last = Some(state);
        rest = &rest[HEADER_LEN + body.len()..];
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A file with three changes, and where each of its frames ends.
    fn file() -> (Vec<u8>, Vec<usize>) {
        let mut writer = SettingsFile::default();
        let mut document = Document::default();
        let mut file = Vec::new();
        let mut ends = Vec::new();
        for number in 1..=3 {
            let revision = Revision { recoveries: 0, number, tag: 7 };
            let writes = [(vec![number as u8], Some(b"value".to_vec()))].into();
            document.apply(Change { previous: document.revision, revision, writes });
            let (SettingsSave::Append(bytes) | SettingsSave::Replace(bytes)) =
                writer.save("", None, &document);
            file.extend(bytes);
            ends.push(file.len());
        }
        (file, ends)
    }

    fn entries(file: &[u8]) -> Option<usize> {
        read(file).ok().map(|(document, _)| document.entries.len())
    }

    #[test]
    fn an_interrupted_append_is_ignored() {
        let (file, ends) = file();
        for length in 0..=file.len() {
            let whole = ends.iter().filter(|end| **end <= length).count();
            assert_eq!(entries(&file[..length]), (whole > 0).then_some(whole), "{length}");
        }
    }

    #[test]
    fn a_frame_of_a_later_release_is_read_or_refused_but_never_skipped() {
        let (file, _) = file();
        let read_with = |oldest_reader: u8| {
            let body = [1, b'r', 0, 1, 0, 0, 9, oldest_reader, 1, 5, 1, b'x'];
            read(&[&file[..], &frame(&body)].concat()).map(|(_, state)| state.register)
        };
        assert_eq!(read_with(1), Ok("r".to_owned()));
        assert_eq!(read_with(9), Err(SettingsFileError::Newer(9)));
    }

    #[test]
    fn damage_before_the_last_frame_is_an_error() {
        let (file, ends) = file();
        for at in 0..ends[1] {
            let mut damaged = file.clone();
            damaged[at] ^= 1;
            assert_eq!(entries(&damaged), None, "{at}");
        }
    }
}
