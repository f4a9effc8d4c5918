//! INFO: the state of the server, by section.

pub(crate) mod key_sizes;
mod sections;

use super::{ALWAYS, SERVER};
use sections::SECTIONS;
pub use sections::human;
use std::fmt::{Display, Write};
use tessera_engine::wait::deferred::Task;
use tessera_engine::{CommandEntry, Cx, Db};
use tessera_metrics::{MetricValue, Metrics, Source};
use tessera_table::{Args, Categories, Done, Flags, Rights};

/// Room for the default sections.
const USUAL_BYTES: usize = 8 << 10;

pub(super) const INFO: CommandEntry = CommandEntry::new("info", -1, info)
    .flags(ALWAYS.union(Flags::WALKS))
    .rights(Rights::Administers)
    .categories(Categories::DANGEROUS)
    .tips(&["nondeterministic_output", "request_policy:all_shards", "response_policy:special"])
    .doc(SERVER, "1.0.0", "O(1)", "Describes the state of the server.", "[section [section ...]]");

/// One section of the text.
struct Section {
    /// Its name in the command, which in its heading begins with a capital.
    name: &'static str,
    heading: &'static str,
    /// Whether it is shown when none is asked for.
    usual: bool,
    /// Its lines.
    lines: fn(&mut Db<'_, '_>, &Source<'_>, &mut Lines),
}

/// The text of a section: a line for each name and its value.
#[derive(Default)]
struct Lines(String);

impl Lines {
    fn add(&mut self, name: impl AsRef<str>, value: impl Display) {
        self.0.push_str(name.as_ref());
        self.0.push(':');
        let _ = write!(self.0, "{value}");
        self.0.push_str("\r\n");
    }

    /// Moves the lines to `text` as a section.
    fn append_to(&mut self, text: &mut String, heading: &str) {
        if !text.is_empty() {
            text.push_str("\r\n");
        }
        text.extend(["# ", heading, "\r\n", &self.0]);
        self.0.clear();
    }

    /// Has a section say what one primary outside a cluster would: for the proxy port.
    fn show_one_server(&mut self, section: &str) {
        let is_of_replica = |name: &str| {
            [
                "master_host",
                "master_port",
                "master_link",
                "master_last_io",
                "master_sync",
                "slave",
                "replica_",
            ]
            .iter()
            .any(|prefix| name.starts_with(prefix))
        };
        let all = std::mem::take(&mut self.0);
        for (name, value) in all.split("\r\n").filter_map(|line| line.split_once(':')) {
            match (section, name) {
                ("cluster_info", _) => {}
                ("replication", _) if is_of_replica(name) => {}
                (_, "redis_mode" | "server_mode") => self.add(name, "standalone"),
                (_, "cluster_enabled") => self.add(name, 0),
                // The normal port of a replica would reply MOVED.
                (_, "connected_slaves") => self.add(name, 0),
                (_, "role") => self.add(name, "master"),
                _ => self.add(name, value),
            }
        }
    }

    /// Adds these metrics.
    fn metrics(&mut self, metrics: Metrics, source: &Source<'_>) {
        for metric in metrics {
            match metric.read(source) {
                MetricValue::Nothing => {}
                MetricValue::Whole(number) => {
                    self.0.push_str(metric.name);
                    self.0.push(':');
                    self.0.push_str(itoa::Buffer::new().format(number));
                    self.0.push_str("\r\n");
                    if metric.for_people {
                        self.0.extend([metric.name, "_human:", &human(number), "\r\n"]);
                    }
                }
                value => self.add(metric.name, value),
            }
        }
    }
}

/// The sections that are asked for.
fn wanted(args: Args<'_>) -> impl Fn(&Section) -> bool {
    let any = |word: &str| (1..args.len()).any(|at| args.is(at, word));
    let all = any("all") || any("everything");
    let usual = args.len() == 1 || any("default");
    let named: Vec<bool> = SECTIONS.iter().map(|section| any(section.name)).collect();
    move |section| {
        let at = SECTIONS.iter().position(|known| known.name == section.name);
        all || usual && section.usual || at.is_some_and(|at| named[at])
    }
}

/// The address of this node's normal port, for a tool that has connected to the proxy port. The
/// host is empty until the node has met another one.
fn normal_address(cx: &Cx<'_>) -> Option<String> {
    if !cx.session.is_proxied() {
        return None;
    }
    let view = cx.engine.host().routing()?;
    let node = view.myself();
    let host = node.ip.map(|ip| ip.to_string()).unwrap_or_default();
    let port = if cx.session.info.socket.tls { node.tls_port } else { node.port };
    (port != 0).then(|| format!("{host}:{port}"))
}

fn info(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let wanted = wanted(args);
    let status = cx.engine.host().status();
    let source = Source::new(cx.engine, &status, cx.config, cx.now);
    let mut text = String::with_capacity(USUAL_BYTES);
    let mut lines = Lines(String::with_capacity(USUAL_BYTES / 2));
    let is_sentinel = cx.config.sentinel.is_some();
    for section in SECTIONS.iter().filter(|it| wanted(it) && sections::exists(it, is_sentinel)) {
        (section.lines)(db, &source, &mut lines);
        if cx.session.is_proxied() || cx.session.remote.is_some() {
            lines.show_one_server(section.name);
        }
        if section.name == "cluster"
            && let Some(address) = normal_address(cx)
        {
            lines.add("proxy_node_address", address);
        }
        lines.append_to(&mut text, section.heading);
    }
    // This section walks through all keys, so neither `all` nor `everything` includes it.
    if !is_sentinel && (1..args.len()).any(|at| args.is(at, "keysizes")) {
        if cx.may_block {
            let append = key_sizes::append_in_background;
            return cx.defer(Task::KeySizes { other_sections: text, append });
        }
        key_sizes::append_now(db, &mut text)?;
    }
    cx.reply.verbatim("txt", text.as_bytes());
    Ok(())
}
