//! `--bigkeys` and `--memkeys`: walks through all keys, and shows the largest of each type.

use std::thread::sleep;

use tessera_client::Reply;

use super::super::options::{quoted, text};
use super::super::session::{Failure, Session};
use super::super::stop::Stop;
use super::super::{scan, screen};
use super::percent;

/// Types with the command that tells a key's size, and what that counts.
const TYPES: [(&str, &str, &str); 6] = [
    ("string", "STRLEN", "bytes"),
    ("list", "LLEN", "items"),
    ("set", "SCARD", "members"),
    ("hash", "HLEN", "fields"),
    ("zset", "ZCARD", "members"),
    ("stream", "XLEN", "entries"),
];

/// After so many keys there is a line, even if none of them is large.
const NOTE_EVERY: u64 = 1_000_000;

/// The keys of one type that were seen.
#[derive(Debug)]
struct Type {
    name: String,
    /// The command that tells a key's size; empty: there is none.
    command: &'static str,
    unit: &'static str,
    count: u64,
    total: u64,
    /// Its name in quotes, and its size.
    largest: Option<(String, u64)>,
}

impl Type {
    fn new(name: &str, command: &'static str, unit: &'static str) -> Type {
        Type { name: name.to_owned(), command, unit, count: 0, total: 0, largest: None }
    }
}

/// The numbers and sizes of the keys seen so far, by type.
pub(super) struct KeySizes {
    types: Vec<Type>,
    /// Count memory, and look at so many elements of each key; 0: as many as the server likes.
    memory: Option<i64>,
    sampled: u64,
    key_bytes: u64,
}

/// Walks through all keys. `memory`: sizes are those in memory, measured by so many elements.
pub(crate) fn run(session: &mut Session, memory: Option<i64>) -> Result<(), Failure> {
    let stop = Stop::at_interrupt()?;
    let mut survey = KeySizes::new(memory);
    let total = begin(session, "biggest")?;
    let (mut cursor, mut done) = (session.options.cursor, 0.0);
    for step in 1.. {
        done = percent(survey.sampled, total);
        let keys = scan::step(session, &mut cursor)?;
        survey.look_at(session, &keys, done)?;
        if cursor == 0 || stop.is_wanted() {
            break;
        }
        if step % 100 == 0 {
            sleep(session.options.interval);
        }
    }
    screen::print(survey.summary(stop.is_wanted().then_some(done)));
    if cursor != 0 {
        screen::print(format!("\nThe rest of the keys: --cursor {cursor}\n"));
    }
    Ok(())
}

/// Says what begins, and gives the number of keys. A replica serves reads of its keys, too.
pub(super) fn begin(session: &mut Session, looked_for: &str) -> Result<u64, Failure> {
    let total = match session.ask(&["DBSIZE"])? {
        Reply::Error(why) => {
            return Err(Failure::Said(format!("Couldn't determine DBSIZE: {}", text(&why))));
        }
        reply => reply.integer().and_then(|count| u64::try_from(count).ok()).unwrap_or(0),
    };
    screen::print(format!(
        "\n# Scanning the entire keyspace to find {looked_for} keys.\n\
         # -i 0.1 waits 0.1 seconds after every 100 steps, to spare the server.\n\n"
    ));
    // Outside of a cluster it is refused, and not needed.
    session.ask(&["READONLY"])?;
    Ok(total)
}

impl KeySizes {
    pub(super) fn new(memory: Option<i64>) -> KeySizes {
        let unit = |unit| if memory.is_some() { "bytes" } else { unit };
        let types = TYPES.map(|(name, command, what)| Type::new(name, command, unit(what)));
        KeySizes { types: types.into(), memory, sampled: 0, key_bytes: 0 }
    }

    /// The name of a type, and what its lengths count.
    pub(super) fn kind(&self, at: usize) -> (&str, &str) {
        (&self.types[at].name, self.types[at].unit)
    }

    /// Notes the sizes of some keys; `done`: how much of the walk is over, in percent.
    fn look_at(
        &mut self,
        session: &mut Session,
        keys: &[Vec<u8>],
        done: f64,
    ) -> Result<(), Failure> {
        let types = self.types_of(session, keys)?;
        let sizes = self.sizes_of(session, keys, &types, self.memory)?;
        let mut lines = String::new();
        for ((key, at), size) in keys.iter().zip(types).zip(sizes) {
            // It was deleted meanwhile.
            let Some(at) = at else { continue };
            let kind = &mut self.types[at];
            kind.count += 1;
            kind.total += size;
            self.key_bytes += key.len() as u64;
            self.sampled += 1;
            if size > kind.largest.as_ref().map_or(0, |(_, largest)| *largest) {
                let (name, key, unit) = (&kind.name, quoted(key), kind.unit);
                lines.push_str(&format!(
                    "[{done:05.2}%] Biggest {name:<6} found so far '{key}' with {size} {unit}\n"
                ));
                kind.largest = Some((key, size));
            }
            if self.sampled.is_multiple_of(NOTE_EVERY) {
                let sampled = self.sampled;
                lines.push_str(&format!("[{done:05.2}%] Sampled {sampled} keys so far\n"));
            }
        }
        if !lines.is_empty() {
            screen::print(lines);
        }
        Ok(())
    }

    /// For each key its place in `types`; `None`: it is gone.
    pub(super) fn types_of(
        &mut self,
        session: &mut Session,
        keys: &[Vec<u8>],
    ) -> Result<Vec<Option<usize>>, Failure> {
        let questions = keys.iter().map(|key| Some(vec![b"TYPE".to_vec(), key.clone()]));
        let mut found = Vec::new();
        for reply in ask_all(session, questions)? {
            let name = match reply {
                Some(Reply::Error(why)) => {
                    let why = text(&why);
                    return Err(Failure::Said(format!("TYPE returned an error: {why}")));
                }
                other => other.and_then(|name| name.text()).unwrap_or_default(),
            };
            if name == "none" {
                found.push(None);
                continue;
            }
            let known = self.types.iter().position(|kind| kind.name == name);
            found.push(Some(known.unwrap_or_else(|| {
                let unit = if self.memory.is_some() { "bytes" } else { "?" };
                self.types.push(Type::new(&name, "", unit));
                self.types.len() - 1
            })));
        }
        Ok(found)
    }

    /// The size of each key; 0 if nobody knows it. `memory`: as in [`KeySizes`].
    pub(super) fn sizes_of(
        &self,
        session: &mut Session,
        keys: &[Vec<u8>],
        types: &[Option<usize>],
        memory: Option<i64>,
    ) -> Result<Vec<u64>, Failure> {
        let question = |(key, at): (&Vec<u8>, &Option<usize>)| {
            let kind = &self.types[(*at)?];
            let word = |word: &str| word.as_bytes().to_vec();
            let question = match memory {
                None if kind.command.is_empty() => return None,
                None => vec![word(kind.command), key.clone()],
                Some(0) => vec![word("MEMORY"), word("USAGE"), key.clone()],
                Some(elements) => {
                    let elements = elements.to_string();
                    let samples = [word("SAMPLES"), word(&elements)];
                    [vec![word("MEMORY"), word("USAGE"), key.clone()], samples.into()].concat()
                }
            };
            Some(question)
        };
        let replies = ask_all(session, keys.iter().zip(types).map(question))?;
        let size = |reply: Option<Reply>| {
            let size = reply.and_then(|reply| reply.integer());
            size.and_then(|size| u64::try_from(size).ok()).unwrap_or(0)
        };
        Ok(replies.into_iter().map(size).collect())
    }

    /// The summary of the scan. `stopped_at`: how much of the walk was over, in percent.
    fn summary(&self, stopped_at: Option<f64>) -> String {
        let mut text = "\n-------- summary -------\n\n".to_owned();
        if let Some(done) = stopped_at {
            text.push_str(&format!("[{done:05.2}%] "));
        }
        let (sampled, bytes) = (self.sampled, self.key_bytes);
        let average = bytes as f64 / sampled.max(1) as f64;
        text.push_str(&format!(
            "Sampled {sampled} keys in the keyspace!\n\
             Total key length in bytes is {bytes} (avg len {average:.2})\n\n"
        ));
        for kind in &self.types {
            if let Some((key, size)) = &kind.largest {
                let (name, unit) = (&kind.name, kind.unit);
                text.push_str(&format!("Biggest {name:>6} found '{key}' has {size} {unit}\n"));
            }
        }
        text.push('\n');
        for Type { name, unit, count, total, .. } in &self.types {
            let share = percent(*count, sampled);
            let average = *total as f64 / (*count).max(1) as f64;
            text.push_str(&format!(
                "{count} {name}s with {total} {unit} ({share:05.2}% of keys, avg size \
                 {average:.2})\n"
            ));
        }
        text
    }
}

/// Sends all questions at once, and gives their replies in order.
pub(super) fn ask_all(
    session: &mut Session,
    questions: impl Iterator<Item = Option<Vec<Vec<u8>>>>,
) -> Result<Vec<Option<Reply>>, Failure> {
    let mut request = Vec::new();
    let mut is_asked = Vec::new();
    for question in questions {
        if let Some(words) = &question {
            tessera_client::encode(&mut request, words);
        }
        is_asked.push(question.is_some());
    }
    let connection = session.connection()?;
    connection.send_raw(&request)?;
    let mut replies = Vec::new();
    for asked in is_asked {
        replies.push(if asked { Some(connection.receive()?) } else { None });
    }
    Ok(replies)
}
