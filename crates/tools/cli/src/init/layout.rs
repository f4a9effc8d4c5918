//! The hosts, nodes and ports of a cluster. The first run decides them, and stores them as JSON.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::str::FromStr;

use rustls::pki_types::DnsName;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use tessera_admin::survival::LONE_PRIMARY_RISK;

use super::InitError;

/// The format that is written, and the highest that is read. Fields may be added within a format.
const FORMAT: u64 = 1;
const PROXY_OFFSET: usize = 1000;
const BUS_OFFSET: usize = 10_000;
const PORT: u16 = 6379;
const METRICS_PORT: u16 = 9121;

/// A host as the command line names it.
#[derive(Clone, Debug)]
pub(super) struct Host {
    pub(super) name: String,
    pub(super) zone: Option<String>,
}

impl FromStr for Host {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Host, &'static str> {
        let Some((name, zone)) = text.split_once('=') else {
            return Ok(Host { name: host_name(text)?, zone: None });
        };
        let is_plain = |byte: u8| byte.is_ascii_alphanumeric() || b"-_.".contains(&byte);
        if !(1..=255).contains(&zone.len()) || !zone.bytes().all(is_plain) {
            return Err("a zone consists of letters, digits, dashes, underscores and dots");
        }
        Ok(Host { name: host_name(name)?, zone: Some(zone.to_owned()) })
    }
}

/// A name or an address in its usual spelling, which is also safe as the name of a folder.
pub(super) fn host_name(text: &str) -> Result<String, &'static str> {
    let bare = text.strip_prefix('[').and_then(|it| it.strip_suffix(']')).unwrap_or(text);
    match bare.parse::<IpAddr>() {
        Ok(ip) if ip.is_unspecified() || ip.is_multicast() => Err("no host has this address"),
        Ok(ip) => Ok(ip.to_string()),
        Err(_) if text.contains([',', ';', ' ', '\t', '\r', '\n']) => {
            Err("each host is an argument of its own, without commas, spaces or line breaks")
        }
        Err(_) if text.contains(':') => Err("a host has no port here. Use --port"),
        Err(_) if !text.is_ascii() => {
            Err("the name has a character that is not ASCII, which may be an invisible one")
        }
        Err(_) if text.contains('_') || DnsName::try_from(text).is_err() => {
            Err("a host is an IP address, or a name of letters, digits, dashes and dots")
        }
        Err(_) => Ok(text.trim_end_matches('.').to_ascii_lowercase()),
    }
}

pub(super) fn is_address(host: &str) -> bool {
    host.parse::<IpAddr>().is_ok()
}

fn absolute(path: &str) -> Result<String, &'static str> {
    // `include` would take these characters for a pattern.
    match path.starts_with('/') && !path.contains(['*', '?', '[', '\\']) {
        true => Ok(path.trim_end_matches('/').to_owned()),
        false => Err("it takes an absolute path without wildcards"),
    }
}

/// The options of the first run.
#[derive(Debug, clap::Args)]
pub(super) struct Choices {
    /// Shards [default: one for each host]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=16_384))]
    shards: Option<u16>,
    /// Replicas of each shard [default: 2]
    #[arg(long, alias = "cluster-replicas", value_name = "N")]
    #[arg(value_parser = clap::value_parser!(u8).range(1..=16))]
    replicas: Option<u8>,
    /// Refuse writes that fewer replicas would have [default: 1, or 0 with --replicas 1]
    #[arg(long, value_name = "N")]
    min_sync_replicas: Option<u8>,
    /// The port of each host's first node. Its proxy port is 1000 above [default: 6379]
    #[arg(long)]
    port: Option<u16>,
    /// The metrics port of each host's first node. It does not follow --port [default: 9121]
    #[arg(long, value_name = "PORT")]
    metrics_port: Option<u16>,
    /// Another name or address for all certificates, such as a load balancer's; may be repeated
    #[arg(long = "name", value_name = "NAME", value_parser = host_name)]
    names: Vec<String>,
    /// Where each host will have its folder's files [default: /etc/tessera]
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    config_dir: Option<String>,
    /// Where each node will have a data directory named after its port [default: /var/lib/tessera]
    #[arg(long, value_name = "DIR", value_parser = absolute)]
    data_dir: Option<String>,
}

/// The contents of cluster.json. Later releases must read them.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Layout {
    pub(super) first_hosts: Vec<String>,
    pub(super) shards: u16,
    pub(super) replicas: u8,
    #[serde(default)]
    pub(super) min_sync_replicas: u8,
    pub(super) port: u16,
    #[serde(default = "default_metrics_port")]
    pub(super) metrics_port: u16,
    pub(super) names: Vec<String>,
    pub(super) config_dir: String,
    pub(super) data_dir: String,
}

fn default_metrics_port() -> u16 {
    METRICS_PORT
}

/// The ports of one node.
pub(super) struct Ports {
    pub(super) client: usize,
    pub(super) proxy: usize,
    pub(super) bus: usize,
    pub(super) metrics: usize,
}

impl Layout {
    pub(super) fn new(hosts: &[Host], choices: &Choices) -> Result<Layout, InitError> {
        let replicas = choices.replicas.unwrap_or(2);
        let layout = Layout {
            first_hosts: hosts.iter().map(|host| host.name.clone()).collect(),
            shards: choices.shards.unwrap_or(u16::try_from(hosts.len()).unwrap_or(u16::MAX)),
            replicas,
            // Two copies with a minimum would refuse writes while either is down.
            min_sync_replicas: choices.min_sync_replicas.unwrap_or((replicas > 1).into()),
            port: choices.port.unwrap_or(PORT),
            metrics_port: choices.metrics_port.unwrap_or(METRICS_PORT),
            names: choices.names.clone(),
            config_dir: choices.config_dir.as_deref().unwrap_or("/etc/tessera").to_owned(),
            data_dir: choices.data_dir.as_deref().unwrap_or("/var/lib/tessera").to_owned(),
        };
        layout.check()?;
        layout.check_hosts(hosts)?;
        Ok(layout)
    }

    pub(super) fn to_json(&self) -> Value {
        let mut json = json!(self);
        json["format"] = json!(FORMAT);
        json
    }

    /// Reads cluster.json. Release 0.3.0 writes format 1 without naming it.
    pub(super) fn from_json(text: &[u8]) -> Result<Layout, String> {
        let json: Value = serde_json::from_slice(text).map_err(|why| why.to_string())?;
        if let Some(format) = json.get("format")
            && format.as_u64().is_none_or(|format| format > FORMAT)
        {
            return Err(format!(
                "it has format {format}, and this program reads up to {FORMAT}; use a newer one"
            ));
        }
        // Errors from the text name their line.
        serde_json::from_slice(text).map_err(|why| why.to_string())
    }

    pub(super) fn check(&self) -> Result<(), InitError> {
        if self.first_hosts.len() < 3 {
            return Err(InitError::TooFewHosts);
        }
        if self.copies() > self.first_hosts.len() {
            return Err(InitError::TooManyCopies { copies: self.copies() });
        }
        if self.min_sync_replicas > self.replicas {
            return Err(InitError::TooFewReplicas(self.min_sync_replicas));
        }
        let mut taken = BTreeSet::new();
        for port in self.nodes().flat_map(|it| [it.client, it.proxy, it.bus, it.metrics]) {
            if !(1..=u16::MAX.into()).contains(&port) || !taken.insert(port) {
                let Layout { port, metrics_port, .. } = *self;
                return Err(InitError::Ports { port, metrics_port, nodes: self.nodes().count() });
            }
        }
        Ok(())
    }

    /// Clients are redirected either to names or to addresses, and the certificates must match.
    pub(super) fn check_hosts(&self, hosts: &[Host]) -> Result<(), InitError> {
        let mut seen = BTreeSet::new();
        for Host { name, .. } in hosts {
            if is_address(name) == self.has_names() {
                return Err(InitError::MixedHosts);
            }
            if !seen.insert(name) {
                return Err(InitError::Repeated(name.clone()));
            }
        }
        Ok(())
    }

    /// A later run may repeat the options of the first, but not change them.
    pub(super) fn check_choices(&self, choices: &Choices) -> Result<(), InitError> {
        const SHAPE: &str = "Use `tessera cluster config` to reshape a running cluster";
        const NAMES: &str = "Add the name to cluster.json, and run init with --renew";
        const FILES: &str = "Leave it out, and edit the new host's files instead";
        let differs = |new: &Option<String>, old: &str| new.as_ref().is_some_and(|it| it != old);
        let minimum = choices.min_sync_replicas;
        let changes = [
            ("--min-sync-replicas", minimum.is_some_and(|it| it != self.min_sync_replicas), SHAPE),
            ("--shards", choices.shards.is_some_and(|it| it != self.shards), SHAPE),
            ("--replicas", choices.replicas.is_some_and(|it| it != self.replicas), SHAPE),
            ("--name", choices.names.iter().any(|it| !self.names.contains(it)), NAMES),
            ("--port", choices.port.is_some_and(|it| it != self.port), FILES),
            (
                "--metrics-port",
                choices.metrics_port.is_some_and(|it| it != self.metrics_port),
                FILES,
            ),
            ("--config-dir", differs(&choices.config_dir, &self.config_dir), FILES),
            ("--data-dir", differs(&choices.data_dir, &self.data_dir), FILES),
        ];
        match changes.into_iter().find(|(_, is_changed, _)| *is_changed) {
            Some((option, _, remedy)) => Err(InitError::Settled { option, remedy }),
            None => Ok(()),
        }
    }

    pub(super) fn has_names(&self) -> bool {
        !is_address(&self.first_hosts[0])
    }

    /// Whether the ports suggest a second cluster, which the first one's metrics ports would stop.
    pub(super) fn may_share_metrics_ports(&self) -> bool {
        self.port != PORT && self.metrics_port == METRICS_PORT
    }

    /// The harm that the failure of one host can do; `None`: there is none.
    pub(super) fn risk(&self) -> Option<&'static str> {
        if self.min_sync_replicas == 0 {
            return Some(LONE_PRIMARY_RISK);
        }
        let risk = "A shard refuses writes while one of its copies is down.";
        (self.min_sync_replicas == self.replicas).then_some(risk)
    }

    fn copies(&self) -> usize {
        1 + usize::from(self.replicas)
    }

    /// The nodes of one host. All hosts have the same number, and any left over are spares.
    pub(super) fn nodes(&self) -> impl Iterator<Item = Ports> {
        let count = (usize::from(self.shards) * self.copies()).div_ceil(self.first_hosts.len());
        (0..count).map(|index| self.node(index))
    }

    pub(super) fn node(&self, index: usize) -> Ports {
        let client = usize::from(self.port) + index;
        Ports {
            client,
            proxy: client + PROXY_OFFSET,
            bus: client + BUS_OFFSET,
            metrics: usize::from(self.metrics_port) + index,
        }
    }
}
