//! The value of `maxmemory`: bytes, or a limit that the server derives from its machine.

use crate::value::{Bytes, Kind, Refused, Setting, single};

const AUTO: &[u8] = b"auto";

/// The limit on data.
#[derive(Clone, Copy, Debug, Eq)]
pub struct MaxMemory {
    /// The limit in effect; 0: none.
    pub bytes: u64,
    /// The server has chosen it. Such a limit only refuses writes, and is never stored.
    pub is_automatic: bool,
}

impl MaxMemory {
    /// The default, before a server has looked at its machine.
    pub(crate) const AUTO: MaxMemory = MaxMemory { bytes: 0, is_automatic: true };

    /// A limit that a person has set.
    pub const fn of(bytes: u64) -> MaxMemory {
        MaxMemory { bytes, is_automatic: false }
    }

    /// The bytes that a person has set, or 0.
    pub fn explicit(self) -> u64 {
        if self.is_automatic { 0 } else { self.bytes }
    }
}

impl PartialEq for MaxMemory {
    /// `auto` is the same setting on all machines.
    fn eq(&self, other: &MaxMemory) -> bool {
        (self.is_automatic, self.explicit()) == (other.is_automatic, other.explicit())
    }
}

impl Setting for MaxMemory {
    fn parse(previous: &Self, args: &[Vec<u8>], kind: &Kind) -> Result<Self, Refused> {
        if single(args)?.eq_ignore_ascii_case(AUTO) {
            return Ok(if previous.is_automatic { *previous } else { MaxMemory::AUTO });
        }
        let Bytes(bytes) = Bytes::parse(&Bytes(0), args, kind)?;
        // Tools write the reply of CONFIG GET back, which must not start evictions.
        let is_restated = bytes != 0 && bytes == previous.bytes;
        Ok(if is_restated { *previous } else { MaxMemory::of(bytes) })
    }

    fn show(&self) -> Vec<u8> {
        Bytes(self.bytes).show()
    }

    fn text(&self) -> Vec<u8> {
        if self.is_automatic { AUTO.to_vec() } else { self.show() }
    }

    fn lines(&self) -> Vec<Vec<u8>> {
        if self.is_automatic { vec![AUTO.to_vec()] } else { Bytes(self.bytes).lines() }
    }
}

#[cfg(test)]
mod tests {
    use crate::{Config, SetContext};

    #[test]
    fn an_automatic_limit_is_shown_as_a_number_and_never_written() {
        let mut automatic = Config::default();
        automatic.memory.maxmemory.bytes = 5000;
        assert_eq!(automatic.get(&["maxmemory"])[0].1, b"5000");
        for (value, bytes, line) in [
            ("5000", 5000, None),
            ("AUTO", 5000, None),
            ("5001", 5001, Some("maxmemory 5001")),
            ("0", 0, Some("maxmemory 0")),
        ] {
            let mut config = automatic.clone();
            config.set(&[("maxmemory", value)], SetContext::default()).expect("it is valid");
            assert_eq!(config.memory.maxmemory.bytes, bytes);
            let file = String::from_utf8(config.rewrite(b"")).expect("it is text");
            assert_eq!(file.lines().find(|it| it.starts_with("maxmemory")), line);
        }
    }
}
