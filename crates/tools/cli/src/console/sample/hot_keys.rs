//! `--hotkeys`: walks through all keys, and shows those that are used most. Servers count that only
//! if they evict by it (`maxmemory-policy` with `lfu`).

use std::thread::sleep;

use tessera_client::Reply;

use super::super::options::{quoted, text};
use super::super::session::{Failure, Session};
use super::super::stop::Stop;
use super::super::{scan, screen};
use super::keys::{ask_all, begin};
use super::percent;

/// Walks through all keys, until the end or Ctrl-C, and shows so many.
pub(crate) fn run(session: &mut Session, shown: usize) -> Result<(), Failure> {
    let stop = Stop::at_interrupt()?;
    let total = begin(session, "hot")?;
    // The hottest first.
    let mut hottest: Vec<(i64, String)> = Vec::new();
    let (mut cursor, mut sampled, mut done) = (0, 0, 0.0);
    for step in 1.. {
        done = percent(sampled, total);
        let keys = scan::step(session, &mut cursor)?;
        let question =
            |key: &Vec<u8>| Some(vec![b"OBJECT".to_vec(), b"FREQ".to_vec(), key.clone()]);
        for (key, reply) in keys.iter().zip(ask_all(session, keys.iter().map(question))?) {
            sampled += 1;
            let count = match reply {
                Some(Reply::Error(why)) => {
                    return Err(Failure::Said(format!("Error: {}", text(&why))));
                }
                // It was deleted meanwhile, or was never used.
                other => other.and_then(|count| count.integer()).unwrap_or(0),
            };
            let place = hottest.partition_point(|(other, _)| *other >= count);
            if count > 0 && place < shown {
                let key = quoted(key);
                screen::print(format!(
                    "[{done:05.2}%] Hot key '{key}' found so far with counter {count}\n"
                ));
                hottest.insert(place, (count, key));
                hottest.truncate(shown);
            }
        }
        if cursor == 0 || stop.is_wanted() {
            break;
        }
        if step % 100 == 0 {
            sleep(session.options.interval);
        }
    }
    let stopped = if stop.is_wanted() { format!("[{done:05.2}%] ") } else { String::new() };
    let mut summary =
        format!("\n-------- summary -------\n\n{stopped}Sampled {sampled} keys in the keyspace!\n");
    for (count, key) in hottest {
        summary.push_str(&format!("hot key found with counter: {count}\tkeyname: {key}\n"));
    }
    screen::print(summary);
    Ok(())
}
