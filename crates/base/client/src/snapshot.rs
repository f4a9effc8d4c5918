//! Receives the snapshot in the reply to SYNC or PSYNC.

use crate::Connection;
use crate::cluster::LinkError;

/// The mark behind a snapshot whose length is not known when it begins, in bytes.
const MARK: usize = 40;

/// How a snapshot ends.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum End {
    /// After so many bytes.
    After(u64),
    /// At these bytes, which are no part of it. The primary sends nothing behind them by itself.
    At(Vec<u8>),
}

/// A snapshot that a primary sends.
pub struct Snapshot {
    /// How it ends.
    pub end: End,
    /// Bytes held back because they may be the beginning of the end mark.
    held: Vec<u8>,
}

impl Snapshot {
    /// Reads how the reply to SYNC or PSYNC begins; `None`: there is no snapshot, and the stream
    /// goes on where it was.
    pub fn begin(connection: &mut Connection) -> Result<Option<Snapshot>, LinkError> {
        let line = read_line(connection)?;
        if line.starts_with(b"+CONTINUE") {
            return Ok(None);
        }
        Snapshot::after(line, connection).map(Some)
    }

    /// The snapshot of a reply whose first line has been read.
    pub fn after(mut line: Vec<u8>, connection: &mut Connection) -> Result<Snapshot, LinkError> {
        if line.starts_with(b"+FULLRESYNC") {
            line = read_line(connection)?;
        }
        let end = match line.strip_prefix(b"$") {
            None => return Err(LinkError::Sync(String::from_utf8_lossy(&line).into_owned())),
            Some(length) => match length.strip_prefix(b"EOF:") {
                Some(mark) if mark.len() == MARK => End::At(mark.to_vec()),
                _ => End::After(String::from_utf8_lossy(length).parse().unwrap_or_default()),
            },
        };
        Ok(Snapshot { end, held: Vec::new() })
    }

    /// The next bytes of it; `None`: that was all.
    pub fn next(&mut self, connection: &mut Connection) -> Result<Option<Vec<u8>>, LinkError> {
        match &mut self.end {
            End::After(0) => Ok(None),
            End::After(left) => {
                let mut piece = connection.receive_raw()?;
                let own = usize::try_from(*left).unwrap_or(usize::MAX).min(piece.len());
                connection.give_back(&piece.split_off(own));
                *left -= own as u64;
                Ok(Some(piece))
            }
            End::At(mark) => {
                self.held.extend(connection.receive_raw()?);
                if self.held.ends_with(mark) {
                    self.held.truncate(self.held.len() - MARK);
                    self.end = End::After(0);
                    return Ok(Some(std::mem::take(&mut self.held)));
                }
                let held = self.held.split_off(self.held.len().saturating_sub(MARK));
                Ok(Some(std::mem::replace(&mut self.held, held)))
            }
        }
    }
}

/// The next line that is not empty: primaries send empty ones while a snapshot is in the making.
pub fn read_line(connection: &mut Connection) -> Result<Vec<u8>, LinkError> {
    let mut text = Vec::new();
    loop {
        text.extend(connection.receive_raw()?);
        let blanks = text.iter().take_while(|byte| matches!(byte, b'\r' | b'\n')).count();
        text.drain(..blanks);
        if let Some(end) = text.iter().position(|&byte| byte == b'\n') {
            connection.give_back(&text[end + 1..]);
            text.truncate(end);
            return Ok(text.trim_ascii_end().to_vec());
        }
    }
}
