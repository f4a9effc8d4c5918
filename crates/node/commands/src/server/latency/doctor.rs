//! The report of LATENCY DOCTOR: slow events, with advice.

use tessera_engine::observe::latency::Series;
use tessera_engine::{Cx, Db};
use tessera_table::{Args, Done};

/// The explanation and advice for each event.
const ADVICE: &[(&str, &str)] = &[
    (
        "command",
        "Commands took long by themselves. SLOWLOG GET names them. Ask for fewer elements at a time: \
         SCAN and its like instead of KEYS, ranges instead of whole values.",
    ),
    (
        "fast-command",
        "Commands that have little to do took long: the machine was busy with something else. Look \
         for other processes on its cores, for swapping, and for values of many megabytes.",
    ),
    (
        "expire-cycle",
        "Many keys expired at the same time. Give them times to live that differ a little. \
         active-expire-effort says how much time is spent on them at once.",
    ),
    (
        "eviction-cycle",
        "Memory was short, and making room took long. Raise maxmemory, or lower \
         maxmemory-eviction-tenacity.",
    ),
    (
        "aof-write",
        "The disk took long to take the append-only file in. Look for others that write to it.",
    ),
    (
        "aof-fsync-always",
        "The disk took long to keep what clients have written, and appendfsync always has them wait \
         for it. A faster disk helps, or appendfsync everysec.",
    ),
];

pub(super) fn doctor(_: &mut Db<'_, '_>, cx: &mut Cx<'_>, _: Args<'_>) -> Done {
    let events = cx.engine.observed.latency.all();
    let threshold = cx.config.observe.latency_monitor_threshold;
    cx.reply.verbatim("txt", report(&events, threshold).as_bytes());
    Ok(())
}

fn report(events: &[(&'static str, Series)], threshold: u64) -> String {
    if events.is_empty() && threshold == 0 {
        return "Nothing is known: delays are not recorded. CONFIG SET latency-monitor-threshold \
                <milliseconds> turns that on.\n"
            .to_owned();
    }
    if events.is_empty() {
        return format!("Nothing has taken {threshold} milliseconds or longer.\n");
    }
    let mut text = String::new();
    for (number, (event, series)) in (1..).zip(events) {
        let samples = series.samples.len() as u64;
        let mean = series.samples.iter().map(|sample| sample.took).sum::<u64>() / samples;
        let first = series.samples.front().map_or(0, |sample| sample.time);
        let seconds = series.latest().time.saturating_sub(first) / samples;
        text.push_str(&format!(
            "{number}. {event}: {samples} delays, {mean} ms on average, {} ms at most, one in {seconds} \
             seconds.\n",
            series.longest
        ));
        if let Some((_, advice)) = ADVICE.iter().find(|(known, _)| known == event) {
            text.push_str(&format!("   {advice}\n"));
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;
    use tessera_engine::observe::latency::Sample;

    #[test]
    fn it_names_what_was_slow_and_what_helps() {
        let samples = [Sample { time: 10, took: 100 }, Sample { time: 30, took: 300 }].into();
        let text =
            report(&[("command", Series { samples, longest: 900, ..Series::default() })], 100);
        let first = "1. command: 2 delays, 200 ms on average, 900 ms at most, one in 10 seconds.\n";
        assert!(text.starts_with(first) && text.contains("SLOWLOG GET"), "{text}");
        assert!(report(&[], 0).contains("latency-monitor-threshold"));
        assert!(report(&[], 5).contains("5 milliseconds"));
    }
}
