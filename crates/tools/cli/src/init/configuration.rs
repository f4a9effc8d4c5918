//! The configuration files: one for the cluster, one for each node, and one for the tools.

use std::collections::BTreeSet;

use tessera_config::split_args;

use super::layout::{Host, Layout, Ports};
use crate::console::options::quoted;

pub(super) const COMMON: &str = "common.conf";
pub(super) const TOOLS: &str = "tools.conf";

fn installed(layout: &Layout, file: &str) -> String {
    quoted(format!("{}/{file}", layout.config_dir).as_bytes())
}

/// The lines that all nodes have.
pub(super) fn common(layout: &Layout, password: &str, bus_secret: &str) -> String {
    let Layout { shards, replicas, .. } = layout;
    let minimum = match layout.min_sync_replicas {
        0 => String::new(),
        count => format!("min-sync-replicas {count}\n"),
    };
    let share = crate::memory_percent(layout.nodes().count());
    let endpoint = if layout.has_names() { "hostname" } else { "ip" };
    let certificate = installed(layout, "node.crt");
    let key = installed(layout, "node.key");
    let authority = installed(layout, "ca.crt");
    format!(
        "\
# The lines that all nodes have. A value set with `tessera cluster config` outranks them.
cluster-enabled yes
cluster-autopilot yes
cluster-balance yes
cluster-shards {shards}
cluster-replicas {replicas}
cluster-node-timeout 5000
cluster-databases 16
cluster-preferred-endpoint-type {endpoint}

# An acknowledged write is on the disks of all in-sync copies.
target-sync-replicas -1
{minimum}appendonly yes
appendfsync always
save \"\"

# Without maxmemory, a node refuses writes before it outgrows this share of its host's memory.
maxmemory-auto-percent {share}

requirepass {password}
primaryauth {password}
cluster-bus-secret {bus_secret}

# Only TLS is served. Clients need no certificate of their own.
port 0
tls-cert-file {certificate}
tls-key-file {key}
tls-ca-cert-file {authority}
tls-auth-clients no
tls-cluster yes
tls-replication yes
tls-auto-reload-interval 30
"
    )
}

/// The file that one node starts with.
pub(super) fn node(
    layout: &Layout,
    host: &Host,
    ports: &Ports,
    seeds: &BTreeSet<String>,
) -> String {
    let Ports { client, proxy, bus, metrics } = ports;
    let name = &host.name;
    let common = installed(layout, COMMON);
    let dir = quoted(format!("{}/{client}", layout.data_dir).as_bytes());
    let announced = if layout.has_names() { "hostname" } else { "ip" };
    let seed = |host: &String| match host.contains(':') {
        true => format!(" [{host}]:{}", layout.port),
        false => format!(" {host}:{}", layout.port),
    };
    let seeds: String = seeds.iter().map(seed).collect();
    let mut text = format!(
        "\
# The service tessera@{client} on {name}. Its cluster bus listens on port {bus}.
include {common}
dir {dir}
tls-port {client}
tls-proxy-port {proxy}
metrics-port {metrics}
cluster-announce-{announced} {name}
cluster-seeds{seeds}
"
    );
    if layout.has_names() {
        text += &format!("cluster-host-id {name}\n");
    }
    if let Some(zone) = &host.zone {
        text += &format!("availability-zone {zone}\n");
    }
    text
}

/// The zone that a file sets, which the operator may have edited.
pub(super) fn zone(text: &[u8]) -> Option<String> {
    let zone = |line: &[u8]| match &split_args(line).ok()?[..] {
        [name, zone] if name.eq_ignore_ascii_case(b"availability-zone") => {
            Some(String::from_utf8_lossy(zone).into_owned())
        }
        _ => None,
    };
    text.rsplit(|byte| *byte == b'\n').find_map(zone)
}

/// The options with which the tools connect.
pub(super) fn tools(layout: &Layout, password: &str) -> String {
    let host = &layout.first_hosts[0];
    let port = layout.port;
    let fallback = |host| format!("--fallback {host}:{port}\n");
    let fallbacks: String = layout.first_hosts.iter().map(fallback).collect();
    format!(
        "\
# The tools read this file if --options or the variable TESSERA_OPTIONS names it.
--tls
--cacert ca.crt
--pass {password}
{fallbacks}-c
-p {port}
-h {host}
"
    )
}

/// A copy of those options for a host, whose tools begin at its own node.
pub(super) fn tools_on(host: &Host, tools: &[u8]) -> Vec<u8> {
    let lines = tools.trim_ascii_end().split(|byte| *byte == b'\n');
    let mut lines: Vec<&[u8]> = lines.filter(|line| !line.starts_with(b"-h ")).collect();
    let own = format!("-h {}\n", host.name);
    lines.push(own.as_bytes());
    lines.join(&b'\n')
}
