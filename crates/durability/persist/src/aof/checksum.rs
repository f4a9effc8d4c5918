//! The checksums in a file of commands.
//!
//! The annotation `#CRC:` has 16 hexadecimal digits: the CRC-64 (as in RDB files) of all commands
//! and annotations before it in its file. One ends each write, so it covers every command that was
//! acknowledged. Only the last write of a killed process, or of another server, follows the last.
//!
//! `#AFTER:` near the start of an increment repeats the last checksum of the increment before it.

use crc_fast::{CrcAlgorithm, Digest};
use std::io::Write;

const PREFIX: &str = "#CRC:";
const DIGITS: usize = 16;
/// The bytes of the annotation, with CR and LF.
pub(super) const LINE_LEN: usize = PREFIX.len() + DIGITS + 2;

/// The checksum of the bytes of a file so far.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Checksum(u64);

impl Checksum {
    /// Adds the next bytes.
    pub fn update(&mut self, bytes: &[u8]) {
        let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc64Redis, self.0);
        digest.update(bytes);
        self.0 = digest.finalize();
    }

    /// The annotation that may follow these bytes.
    pub fn to_line(self) -> [u8; LINE_LEN] {
        let mut line = [0; LINE_LEN];
        write!(&mut line[..], "{PREFIX}{:016x}\r\n", self.0).expect("the line has that length");
        line
    }

    /// The annotation of an increment whose predecessor ends with this checksum.
    pub(super) fn to_successor_line(self) -> String {
        format!("#AFTER:{:016x}\r\n", self.0)
    }

    /// Reads [`Checksum::to_line`]; `None` if this is another line.
    pub(super) fn parse(line: &[u8]) -> Option<Checksum> {
        let digits = line.strip_prefix(PREFIX.as_bytes())?.strip_suffix(b"\r\n")?;
        if digits.len() != DIGITS || !digits.iter().all(u8::is_ascii_hexdigit) {
            return None;
        }
        u64::from_str_radix(str::from_utf8(digits).ok()?, 16).ok().map(Checksum)
    }

    /// Whether one of the lines in these bytes is a checksum.
    pub(super) fn is_among(bytes: &[u8]) -> bool {
        let is_line = |at: &[u8]| at[0] == b'\n' && Checksum::parse(&at[1..]).is_some();
        bytes.windows(LINE_LEN + 1).any(is_line)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_checksum_is_that_of_rdb_files_however_the_bytes_are_split() {
        let mut sum = Checksum::default();
        [&b"1234"[..], b"", b"56789"].into_iter().for_each(|bytes| sum.update(bytes));
        assert_eq!(&sum.to_line(), b"#CRC:e9c6d914c4b8d9ca\r\n");
        assert_eq!(Checksum::parse(&sum.to_line()), Some(sum));
    }
}
