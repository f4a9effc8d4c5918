//! Modes that measure a server, or look at samples of it.

pub(crate) mod cache;
pub(crate) mod hot_keys;
pub(crate) mod intrinsic;
pub(crate) mod key_stats;
pub(crate) mod keys;
pub(crate) mod latency;
pub(crate) mod spectrum;
pub(crate) mod statistics;

use std::thread::sleep;
use std::time::{Duration, Instant};

use tessera_client::Reply;

use super::format::Format;
use super::screen;
use super::session::{Failure, Session};

/// Time between two PINGs.
const PAUSE: Duration = Duration::from_millis(10);

/// Asks until there is a reply: if the connection breaks, it is made again, once a second.
fn ask_with_retries(session: &mut Session, words: &[&str]) -> Result<Reply, Failure> {
    let shows = session.options.output.format == Format::Terminal;
    let mut tries = 0;
    loop {
        match session.ask(words) {
            Ok(reply) => {
                if tries > 0 && shows {
                    screen::print("\r\x1b[0K");
                }
                return Ok(reply);
            }
            Err(Failure::Broken(_)) => {}
            Err(other) => return Err(other),
        }
        tries += 1;
        if shows {
            screen::print(format!("\r\x1b[0KReconnecting... {tries}\r"));
        }
        if session.connect().is_err() {
            sleep(Duration::from_secs(1));
        }
    }
}

/// How long a PING takes.
fn time_of_ping(session: &mut Session) -> Result<Duration, Failure> {
    let start = Instant::now();
    ask_with_retries(session, &["PING"])?;
    Ok(start.elapsed())
}

/// A part of a whole in percent; 0 of nothing.
fn percent(part: u64, whole: u64) -> f64 {
    if whole == 0 { 0.0 } else { part as f64 / whole as f64 * 100.0 }
}
