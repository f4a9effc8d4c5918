//! The first line of a script or library: `#!lua name=… flags=…`.

bitflags::bitflags! {
    /// The flags that a script declares in its shebang line or its registration.
    #[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
    pub struct ScriptFlags: u8 {
        /// The script writes nothing.
        const NO_WRITES = 1;
        /// It may run when there is no memory left.
        const ALLOW_OOM = 1 << 1;
        /// It may run on a replica that has lost its primary.
        const ALLOW_STALE = 1 << 2;
        /// It may not run in a cluster.
        const NO_CLUSTER = 1 << 3;
        /// In a cluster it may use keys of several slots.
        const ALLOW_CROSS_SLOT_KEYS = 1 << 4;
    }
}

impl ScriptFlags {
    /// Names and flags, in the order of FUNCTION LIST.
    const NAMES: [(&'static str, ScriptFlags); 5] = [
        ("no-writes", ScriptFlags::NO_WRITES),
        ("allow-oom", ScriptFlags::ALLOW_OOM),
        ("allow-stale", ScriptFlags::ALLOW_STALE),
        ("no-cluster", ScriptFlags::NO_CLUSTER),
        ("allow-cross-slot-keys", ScriptFlags::ALLOW_CROSS_SLOT_KEYS),
    ];

    /// The flag with this name.
    pub fn named(name: &[u8]) -> Option<ScriptFlags> {
        let named = ScriptFlags::NAMES.iter().find(|(known, _)| known.as_bytes() == name)?;
        Some(named.1)
    }

    /// The names of those that are set.
    pub fn names(self) -> impl Iterator<Item = &'static str> {
        ScriptFlags::NAMES
            .into_iter()
            .filter(move |&(_, flag)| self.contains(flag))
            .map(|(name, _)| name)
    }
}

/// A first line, taken apart.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Shebang {
    /// Its words: `#!lua`, then options.
    pub words: Vec<Vec<u8>>,
    /// Its length in bytes, without the line break.
    pub len: usize,
}

impl Shebang {
    /// The first line of a text that begins with `#!`. `None`: it has no end, or quotes that do not
    /// close.
    pub fn of(text: &[u8]) -> Option<Shebang> {
        let len = text.iter().position(|&byte| byte == b'\n')?;
        let line = text[..len].strip_suffix(b"\r").unwrap_or(&text[..len]);
        Some(Shebang { words: split(line)?, len })
    }
}

/// The words of a line; quotes hold words together.
fn split(line: &[u8]) -> Option<Vec<Vec<u8>>> {
    let (mut words, mut word, mut quote) = (Vec::new(), None::<Vec<u8>>, None);
    for &byte in line {
        match (byte, quote) {
            (byte, Some(open)) if byte == open => quote = None,
            (byte, Some(_)) => word.get_or_insert_default().push(byte),
            (b'"' | b'\'', None) => {
                quote = Some(byte);
                word.get_or_insert_default();
            }
            (byte, None) if byte.is_ascii_whitespace() || byte == 0 => words.extend(word.take()),
            (byte, None) => word.get_or_insert_default().push(byte),
        }
    }
    words.extend(word);
    quote.is_none().then_some(words)
}

fn shown(bytes: &[u8]) -> String {
    String::from_utf8_lossy(bytes).into_owned()
}

/// Why a script's first line is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[allow(missing_docs, reason = "each variant's message says what it is")]
pub enum ShebangError {
    #[error("Invalid script shebang")]
    Unended,
    #[error("Invalid engine in script shebang")]
    InvalidEngine,
    #[error("Unexpected engine in script shebang: {0}")]
    UnknownEngine(String),
    #[error("Unknown lua shebang option: {0}")]
    UnknownOption(String),
    #[error("Unexpected flag in script shebang: {0}")]
    UnknownFlag(String),
}

/// The flags that a script's first line gives it, and the length of that line. `None`: it has no
/// such line, and is judged by what it does.
///
/// # Errors
/// If the line is invalid.
pub fn script_flags(body: &[u8]) -> Result<Option<(ScriptFlags, usize)>, ShebangError> {
    if !body.starts_with(b"#!") {
        return Ok(None);
    }
    if !body.contains(&b'\n') {
        return Err(ShebangError::Unended);
    }
    let Some(Shebang { words, len }) = Shebang::of(body) else {
        return Err(ShebangError::InvalidEngine);
    };
    let Some((engine, options)) = words.split_first() else {
        return Err(ShebangError::InvalidEngine);
    };
    if engine != b"#!lua" {
        return Err(ShebangError::UnknownEngine(shown(engine)));
    }
    let mut flags = ScriptFlags::default();
    for option in options {
        let Some(list) = option.strip_prefix(b"flags=") else {
            return Err(ShebangError::UnknownOption(shown(option)));
        };
        for name in list.split(|&byte| byte == b',').filter(|_| !list.is_empty()) {
            let flag =
                ScriptFlags::named(name).ok_or_else(|| ShebangError::UnknownFlag(shown(name)))?;
            flags |= flag;
        }
    }
    Ok(Some((flags, len)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn first_lines() {
        let flags = |body: &str| script_flags(body.as_bytes()).map_err(|error| error.to_string());
        assert_eq!(flags("return 1"), Ok(None));
        assert_eq!(flags("#!lua\nreturn 1"), Ok(Some((ScriptFlags::default(), 5))));
        let both = ScriptFlags::NO_WRITES | ScriptFlags::ALLOW_STALE;
        assert_eq!(flags("#!lua flags=no-writes,allow-stale\nx"), Ok(Some((both, 33))));
        for (body, error) in [
            ("#!lua", "Invalid script shebang"),
            ("#!not-lua\nx", "Unexpected engine in script shebang: #!not-lua"),
            ("#!lua badger=data\nx", "Unknown lua shebang option: badger=data"),
            ("#!lua flags=allow-what?\nx", "Unexpected flag in script shebang: allow-what?"),
            ("#!lua flags='a\nx", "Invalid engine in script shebang"),
        ] {
            assert_eq!(flags(body), Err(error.to_owned()), "{body}");
        }
    }
}
