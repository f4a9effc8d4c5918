//! The configuration that `tessera cluster init` writes, and the nearest one of Redis and Valkey.

use std::process::Command;
use std::sync::Arc;

use anyhow::{Context, Result, ensure};
use tempfile::TempDir;
use tessera_cli::Disk;
use tessera_client::ConnectOptions;
use tessera_config::split_args;
use tessera_config::table::tls::Tls;
use tessera_tls::tool_config;

use crate::server::{Access, Program};

/// `init` needs three hosts. All servers of a benchmark use the files of the first.
const HOSTS: [&str; 3] = ["127.0.0.1", "127.0.0.2", "127.0.0.3"];

/// The directives of `init` that Redis and Valkey have too.
const OF_PEERS: [&str; 12] = [
    "appendfsync",
    "appendonly",
    "cluster-node-timeout",
    "masterauth",
    "requirepass",
    "save",
    "tls-auth-clients",
    "tls-ca-cert-file",
    "tls-cert-file",
    "tls-cluster",
    "tls-key-file",
    "tls-replication",
];

/// The files of a cluster with one shard and one replica.
pub(crate) struct Production {
    /// The words of each line that all nodes have.
    directives: Vec<Vec<String>>,
    pub(crate) access: Access,
    _files: TempDir,
}

impl Production {
    /// Has `tessera` write them.
    pub(crate) fn init(tessera: &Program) -> Result<Production> {
        let files = TempDir::new()?;
        let root = files.path().join("cluster");
        let host = root.join(HOSTS[0]);
        let mut init = Command::new(&tessera.path);
        init.args(["cluster", "init", "--shards", "1", "--replicas", "1", "--config-dir"]);
        init.args([&host, &root]);
        let output = init.args(HOSTS).output().with_context(|| tessera.name.clone())?;
        let complaint = String::from_utf8_lossy(&output.stderr);
        ensure!(output.status.success(), "{} cluster init failed: {complaint}", tessera.name);

        let directives = directives(&std::fs::read_to_string(host.join("common.conf"))?)?;
        let value = |name: &str| {
            let line = directives.iter().find(|words| words[0] == name);
            line.and_then(|words| words.get(1).cloned()).with_context(|| format!("no {name}"))
        };
        let trust = Tls { ca_cert_file: value("tls-ca-cert-file")?, ..Tls::default() };
        let tls = Some((Arc::new(tool_config(&trust, false, &Disk)?), None));
        let access = Access {
            connect_options: ConnectOptions { tls, ..ConnectOptions::default() },
            password: Some(value("requirepass")?),
        };
        Ok(Production { directives, access, _files: files })
    }

    /// Tessera with all of the directives.
    pub(crate) fn ours(&self, tessera: &Program) -> Program {
        with_directives(tessera, self.directives.iter())
    }

    /// A peer with those that it has.
    pub(crate) fn peer(&self, peer: &Program) -> Program {
        let is_known = |words: &&Vec<String>| OF_PEERS.contains(&words[0].as_str());
        with_directives(peer, self.directives.iter().filter(is_known))
    }
}

fn directives(file: &str) -> Result<Vec<Vec<String>>> {
    let mut directives = Vec::new();
    for line in file.lines().filter(|line| !line.is_empty() && !line.starts_with('#')) {
        let words = split_args(line.as_bytes()).ok().with_context(|| format!("bad line {line}"))?;
        let words = words.into_iter().map(String::from_utf8);
        let mut words = words.collect::<Result<Vec<_>, _>>()?;
        if words[0] == "primaryauth" {
            // All three servers know the older name.
            words[0] = "masterauth".to_owned();
        }
        directives.push(words);
    }
    Ok(directives)
}

/// The program's own arguments come last, so they override the directives.
fn with_directives<'a>(program: &Program, lines: impl Iterator<Item = &'a Vec<String>>) -> Program {
    let mut extra = Vec::new();
    for words in lines {
        extra.push(format!("--{}", words[0]));
        extra.extend_from_slice(&words[1..]);
    }
    extra.extend_from_slice(&program.extra);
    Program { extra, ..program.clone() }
}
