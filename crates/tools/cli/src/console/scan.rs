//! Walks through the keys of a server by SCAN, for `--scan` and the modes that look at keys.

use tessera_client::Reply;

use super::format::Format;
use super::options::{quoted, text};
use super::screen;
use super::session::{Failure, Session};
use super::stop::Stop;

/// The next keys, and where the walk goes on; 0: it is over.
pub(crate) fn step(session: &mut Session, cursor: &mut u64) -> Result<Vec<Vec<u8>>, Failure> {
    let mut command = vec![b"SCAN".to_vec(), cursor.to_string().into_bytes()];
    if let Some(pattern) = &session.options.pattern {
        command.extend([b"MATCH".to_vec(), pattern.clone()]);
    }
    command.extend([b"COUNT".to_vec(), session.options.count.to_string().into_bytes()]);
    match session.ask(&command)? {
        Reply::Error(why) => Err(Failure::Said(format!("SCAN error: {}", text(&why)))),
        Reply::Array(parts) => {
            let next = parts.first().and_then(Reply::text).and_then(|text| text.parse().ok());
            let keys = parts.get(1).and_then(Reply::array);
            let (Some(next), Some(keys)) = (next, keys) else {
                return Err(Failure::Said("SCAN answers no cursor and keys".to_owned()));
            };
            *cursor = next;
            Ok(keys.iter().filter_map(Reply::bytes).map(<[u8]>::to_vec).collect())
        }
        _ => Err(Failure::Said("SCAN answers no list".to_owned())),
    }
}

/// Lists the keys, until the end or Ctrl-C.
pub(crate) fn list(session: &mut Session) -> Result<(), Failure> {
    let stop = Stop::at_interrupt()?;
    let mut cursor = session.options.cursor;
    loop {
        let mut lines = Vec::new();
        for key in step(session, &mut cursor)? {
            match session.options.output.format {
                Format::Terminal => lines.extend(quoted(&key).bytes()),
                _ => lines.extend(key),
            }
            lines.push(b'\n');
        }
        if !lines.is_empty() {
            screen::print(lines);
        }
        std::thread::sleep(session.options.interval);
        if cursor == 0 || stop.is_wanted() {
            return Ok(());
        }
    }
}
