//! The directory of `up --sentinel`.
//!
//! ```text
//! tessera-data/
//! ├── tessera-up-sentinel.conf   says that `up --sentinel` made this directory, and the first port
//! ├── tessera-up.lock            locked while an `up` runs here
//! ├── 7000/                      a server: redis.conf, server.log and its data
//! └── 7003/                      a Sentinel: sentinel.conf and server.log
//! ```

use std::fs::{self, File};
use std::ops::RangeInclusive;
use std::path::Path;

use super::{NAME, SENTINELS, SERVERS};
use crate::up::directory::{self, LOCK, NodeFiles, marker_value, read_text, set_directive};
use crate::up::process::Node;
use crate::up::taken::check_port;
use crate::up::{Options, UpError};

/// The file that marks the directory. It says `formed yes` once all other files are written.
pub(in crate::up) const MARKER: &str = "tessera-up-sentinel.conf";

const DEFAULT_PORT: u16 = 7000;

/// A directory that this process has locked.
pub(super) struct Directory {
    /// Whether an earlier run has made it.
    pub(super) resumed: bool,
    /// The lock lasts as long as this file is open.
    _lock: File,
}

impl Directory {
    /// Makes or finds the directory, and locks it. Gives the servers and then the Sentinels. Only
    /// the nodes that a killed `up` has left are running. A refusal removes nothing.
    pub(super) fn open(options: &Options) -> Result<(Directory, Vec<Node>), UpError> {
        let root = directory::root_of(options)?;
        let found = read_marker(&root)?;
        let before = found.map(|(first, _)| first);
        let first = options.port.or(before).unwrap_or(DEFAULT_PORT);
        let is_formed = found.is_some_and(|(_, is_formed)| is_formed);
        let resumed = is_formed && !options.reset;
        if let Some(port) = before.filter(|port| resumed && *port != first) {
            return Err(UpError::OtherPorts { dir: root, port });
        }
        let mut nodes = nodes_from(first, &root, options)?;
        let locked = root.join(LOCK).exists().then(|| directory::lock(&root, LOCK)).transpose()?;
        let mut old = Vec::new();
        if resumed {
            nodes.iter_mut().for_each(Node::adopt_running);
        } else if let Some(before) = before {
            old = nodes_from(before, &root, options)?;
            old.iter_mut().for_each(Node::adopt_running);
            let left: Vec<Node> = old.extract_if(.., |node| node.pid().is_some()).collect();
            if !left.is_empty() {
                return Err(directory::still_running(root, left, is_formed));
            }
        }
        for node in &mut nodes {
            if node.pid().is_none() {
                check_port(node.port, false)?;
            }
        }
        fs::create_dir_all(&root).map_err(UpError::file(&root))?;
        let lock = locked.map_or_else(|| directory::lock(&root, LOCK), Ok)?;
        if !resumed {
            write_marker(&root, before.unwrap_or(first), "no")?;
            old.iter().try_for_each(|node| directory::remove(&node.files.dir))?;
            write_marker(&root, first, "no")?;
            nodes.iter().try_for_each(|node| write_config(node, first, options))?;
            write_marker(&root, first, "yes")?;
        }
        Ok((Directory { resumed, _lock: lock }, nodes))
    }
}

/// Whether a run with these options resumes the processes of an earlier one.
pub(in crate::up) fn resumes(options: &Options) -> Result<bool, UpError> {
    let found = read_marker(&directory::root_of(options)?)?;
    Ok(found.is_some_and(|(_, is_formed)| is_formed) && !options.reset)
}

/// The first port, and whether all files were written. `None`: the directory is empty or absent.
fn read_marker(root: &Path) -> Result<Option<(u16, bool)>, UpError> {
    let path = root.join(MARKER);
    if root.join(directory::MARKER).exists() {
        return Err(UpError::HoldsCluster(root.to_owned()));
    }
    if directory::is_empty_or_absent(root)? {
        return Ok(None);
    }
    if !path.exists() {
        return Err(UpError::NotOurs(root.to_owned()));
    }
    let text = read_text(&path).map_err(UpError::file(&path))?;
    let text = String::from_utf8_lossy(&text);
    let port = marker_value(&text, "port").and_then(|port| port.parse().ok());
    match (port, marker_value(&text, "formed")) {
        (Some(port), Some(word @ ("yes" | "no"))) => Ok(Some((port, word == "yes"))),
        _ => Err(UpError::NotOurs(root.to_owned())),
    }
}

/// Writes aside and renames, so that a crash leaves the old marker or the new one.
fn write_marker(root: &Path, first: u16, formed: &str) -> Result<(), UpError> {
    let (path, aside) = (root.join(MARKER), root.join(format!("{MARKER}.new")));
    let text = format!("# Made by `up --sentinel`.\nport {first}\nformed {formed}\n");
    fs::write(&aside, text).and_then(|()| fs::rename(&aside, &path)).map_err(UpError::file(&path))
}

fn ports_from(first: u16) -> Result<RangeInclusive<u16>, UpError> {
    let last = first.checked_add(SERVERS + SENTINELS - 1).filter(|_| first > 0);
    Ok(first..=last.ok_or(UpError::NoSixPorts(first))?)
}

fn nodes_from(first: u16, root: &Path, options: &Options) -> Result<Vec<Node>, UpError> {
    // A failover has the servers rewrite their files, with the arguments of that run. So a run with
    // persistence must undo an earlier --no-persistence.
    let appends = if options.persistence { "yes" } else { "no" };
    let node = |port: u16| {
        let is_server = port - first < SERVERS;
        let name = if is_server { "redis.conf" } else { "sentinel.conf" };
        let dir = root.join(port.to_string());
        let (config, log) = (dir.join(name), dir.join("server.log"));
        let files = NodeFiles { dir, config, log, certificates: None };
        let share = crate::up::memory::arguments(&files, SERVERS.into());
        let share = share.iter().map(String::as_str).filter(|_| options.metrics);
        let arguments: Vec<&str> = match is_server {
            true => ["--appendonly", appends].into_iter().chain(share).collect(),
            false => vec!["--sentinel"],
        };
        Node::standalone(port, files, options, &arguments)
    };
    Ok(ports_from(first)?.map(node).collect())
}

/// The value of --password, quoted for a configuration file.
pub(super) fn asked_password(options: &Options) -> Option<&str> {
    options.config.iter().find_map(|line| line.strip_prefix("requirepass "))
}

fn write_config(node: &Node, first: u16, options: &Options) -> Result<(), UpError> {
    let (port, dir) = (node.port, &node.files.dir);
    let mut lines = vec![
        "# Made by `up --sentinel`. A failover rewrites this file.".to_owned(),
        format!("port {port}\nbind 127.0.0.1\ndir {}", directory::quoted(dir)),
    ];
    if port - first < SERVERS {
        lines.push("appendonly yes\nsave \"\"\nrepl-diskless-sync-delay 0".to_owned());
        lines.extend(options.config.iter().cloned());
    } else {
        lines.push(format!("sentinel monitor {NAME} 127.0.0.1 {first} {}", SENTINELS / 2 + 1));
        lines.push(format!("sentinel down-after-milliseconds {NAME} 5000"));
        lines.push(format!("sentinel failover-timeout {NAME} 10000"));
        if let Some(password) = asked_password(options) {
            lines.push(format!("requirepass {password}\nsentinel auth-pass {NAME} {password}"));
        }
    }
    fs::create_dir_all(dir).map_err(UpError::file(dir))?;
    directory::write_config(&node.files.config, (lines.join("\n") + "\n").as_bytes())
}

/// The port of the primary, by the Sentinel's file that has the newest config epoch.
pub(super) fn recorded_primary(sentinels: &[Node]) -> Option<u16> {
    let record = |sentinel: &Node| {
        let text = read_text(&sentinel.files.config).ok()?;
        let (mut epoch, mut primary) = (0_u64, None::<u16>);
        for line in String::from_utf8_lossy(&text).lines() {
            match line.split_whitespace().map(|word| word.trim_matches('"')).collect::<Vec<_>>()[..]
            {
                ["sentinel", "monitor", NAME, _, port, ..] => primary = port.parse().ok(),
                ["sentinel", "config-epoch", NAME, number, ..] => epoch = number.parse().ok()?,
                _ => {}
            }
        }
        Some((epoch, primary?))
    };
    sentinels.iter().filter_map(record).max().map(|(_, port)| port)
}

/// Writes a server's role into its file. A server that was down during a failover would otherwise
/// start as a second primary, and take writes that are lost.
pub(super) fn set_primary(server: &Node, primary: u16) -> Result<(), UpError> {
    let address = (server.port != primary).then(|| format!("127.0.0.1 {primary}"));
    set_directive(&server.files.config, "replicaof", address.as_deref())
}
