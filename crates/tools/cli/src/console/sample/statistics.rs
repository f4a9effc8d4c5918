//! `--stat`: what a server does, a line each second.

use std::thread::sleep;
use std::time::Duration;

use tessera_client::{Reply, info_field};

use super::super::options::text;
use super::super::screen;
use super::super::session::{Failure, Session};
use super::ask_with_retries;

/// After so many lines the heading is shown again.
const HEADING_EVERY: usize = 20;

const HEADING: &str = "\
------- data ------ --------------------- load -------------------- - child -
keys       mem      clients blocked requests            connections          
";

/// Shows lines without end.
pub(crate) fn run(session: &mut Session) -> Result<(), Failure> {
    let interval = session.interval_or(Duration::from_secs(1));
    let mut requests = None;
    for line in 0.. {
        let info = match ask_with_retries(session, &["INFO"])? {
            Reply::Error(why) => return Err(Failure::Said(format!("ERROR: {}", text(&why)))),
            reply => reply.text().unwrap_or_default(),
        };
        let heading = if line % HEADING_EVERY == 0 { HEADING } else { "" };
        screen::print(format!("{heading}{}\n", row(&info, &mut requests)));
        sleep(interval);
    }
    Ok(())
}

/// One line; `requests` is the number of them that the line before had.
fn row(info: &str, requests: &mut Option<i64>) -> String {
    let field = |name| info_field(info, name).and_then(|value| value.parse().ok()).unwrap_or(0);
    let databases = info.lines().filter(|line| line.starts_with("db"));
    let keys = databases.filter_map(|line| {
        let (_, count) = line.split_once(":keys=")?;
        count.split(',').next()?.parse::<i64>().ok()
    });
    let total = field("total_commands_processed");
    let more = total - requests.replace(total).unwrap_or(total);
    let busy = [
        ("rdb_bgsave_in_progress", "SAVE"),
        ("aof_rewrite_in_progress", "AOF"),
        ("loading", "LOAD"),
    ];
    let busy: Vec<&str> =
        busy.iter().filter(|(name, _)| field(name) != 0).map(|(_, word)| *word).collect();
    format!(
        "{:<11}{:<8} {:<8}{:<8}{:<19} {:<12}{}",
        keys.sum::<i64>(),
        human(field("used_memory")),
        field("connected_clients"),
        field("blocked_clients"),
        format!("{total} (+{more})"),
        field("total_connections_received"),
        busy.join("+"),
    )
}

/// A number of bytes for people: `1.50M`.
fn human(bytes: i64) -> String {
    let mut amount = bytes as f64;
    let mut units = ["B", "K", "M", "G", "T"].iter();
    while let Some(unit) = units.next() {
        if amount < 1024.0 || units.len() == 0 {
            return match *unit {
                "B" => format!("{bytes}B"),
                unit => format!("{amount:.2}{unit}"),
            };
        }
        amount /= 1024.0;
    }
    String::new()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_row_sums_up_info() {
        let info = "used_memory:1572864\r\nconnected_clients:2\r\nblocked_clients:1\r\n\
                    total_commands_processed:150\r\ntotal_connections_received:9\r\n\
                    rdb_bgsave_in_progress:1\r\nloading:0\r\ndb0:keys=5,expires=1\r\n\
                    db3:keys=2,expires=0\r\n";
        let mut requests = Some(100);
        let expected = "7          1.50M    2       1       150 (+50)           9           SAVE";
        assert_eq!(row(info, &mut requests), expected);
        assert_eq!(requests, Some(150));
    }

    #[test]
    fn bytes_have_units() {
        for (bytes, expected) in
            [(0, "0B"), (1023, "1023B"), (1024, "1.00K"), (3 << 30, "3.00G"), (5 << 50, "5120.00T")]
        {
            assert_eq!(human(bytes), expected);
        }
    }
}
