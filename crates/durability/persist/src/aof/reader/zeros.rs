//! Files that end with zeros: after a crash, some file systems have noted the new length of a file,
//! but not its last bytes.

use super::CommandReader;
use std::io::{ErrorKind, Read, Result};
use tessera_resp::{RequestParser, Step};

impl<R: Read> CommandReader<R> {
    /// Whether what the buffer begins with is the beginning of a command or annotation, and
    /// everything behind that is zeros, to the end of the file. Reading cannot go on afterward.
    pub(super) fn ends_in_zeros(&mut self) -> Result<bool> {
        let bytes = &self.buffer[self.taken..self.filled];
        let zeros = bytes.iter().rev().take_while(|&&byte| byte == 0).count();
        let mut begun = bytes[..bytes.len() - zeros].to_vec();
        Ok(zeros > 0 && self.is_unfinished(&mut begun) && self.is_rest_zero()?)
    }

    fn is_unfinished(&self, begun: &mut [u8]) -> bool {
        match begun.first() {
            None => true,
            Some(b'#') => !begun.contains(&b'\n'),
            Some(b'*') => {
                let step = RequestParser::new().next(begun, self.limits, &mut Vec::new());
                matches!(step, Ok(Step::Incomplete { .. }))
            }
            Some(_) => false,
        }
    }

    fn is_rest_zero(&mut self) -> Result<bool> {
        let mut portion = [0; 16 << 10];
        loop {
            match self.source.read(&mut portion) {
                Ok(0) => return Ok(true),
                Ok(count) if portion[..count].iter().all(|&byte| byte == 0) => {}
                Ok(_) => return Ok(false),
                Err(error) if error.kind() == ErrorKind::Interrupted => {}
                Err(error) => return Err(error),
            }
        }
    }
}
