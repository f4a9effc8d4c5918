//! Standard output. If nobody reads it any more, the program ends as others do: by SIGPIPE.

use std::io::{self, ErrorKind, Write as _};

use signal_hook::consts::SIGPIPE;

/// Writes and shows it at once.
pub fn print(text: impl AsRef<[u8]>) {
    let mut out = io::stdout().lock();
    let written = out.write_all(text.as_ref()).and_then(|()| out.flush());
    if let Err(error) = written {
        if error.kind() == ErrorKind::BrokenPipe {
            let _ = signal_hook::low_level::emulate_default_handler(SIGPIPE);
        }
        std::process::exit(1);
    }
}
