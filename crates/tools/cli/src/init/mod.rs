//! `tessera cluster init`: writes the files of a cluster for several hosts. It contacts no host.
//!
//! `layout.rs` decides the nodes and their ports, `configuration.rs` has the texts of the files,
//! and `directory.rs` stores them with the certificates.

mod configuration;
mod directory;
mod layout;
#[cfg(test)]
mod tests;

use std::ffi::{OsStr, OsString};
use std::io;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};
use std::process::ExitCode;
use std::time::SystemTime;

use clap::Parser;
use tessera_client::reason;
use tessera_config::text::BOM;

use directory::Directory;
use layout::{Host, Layout};

/// Write configuration, certificates and secrets for a durable cluster with autopilot and TLS.
///
/// Each host gets a folder in DIR. Run it again with more hosts to add them. Existing folders are
/// kept as they are.
#[derive(Debug, Parser)]
#[command(name = "tessera cluster init", no_binary_name = true)]
struct InitArgs {
    /// The directory to write to. Keep it: it has the key that signs the certificates
    dir: PathBuf,
    /// Names or IP addresses under which clients and the other hosts reach the hosts
    #[arg(value_name = "HOST[=ZONE]", required_unless_present = "renew")]
    hosts: Vec<Host>,
    /// Issue new certificates for these hosts, or for all. The old files are kept beside them
    #[arg(long)]
    renew: bool,
    /// Print the result as JSON
    #[arg(long)]
    json: bool,
    #[command(flatten, next_help_heading = "For a new cluster")]
    choices: layout::Choices,
}

#[derive(Debug, thiserror::Error)]
enum InitError {
    #[error("{}: {}", path.display(), reason(source))]
    File { path: PathBuf, source: io::Error },
    #[error("{} exists, and init overwrites nothing", .0.display())]
    Exists(PathBuf),
    #[error("{} has no cluster.json, so it is not a directory that init has written", .0.display())]
    NoCluster(PathBuf),
    #[error(
        "a new cluster needs a directory and at least three hosts, so that it survives the loss of \
         one. To add a host, name the directory of the first run"
    )]
    TooFewHosts,
    #[error("the host {0} is named twice")]
    Repeated(String),
    #[error("the host {0} has no folder, so it has no certificate to renew")]
    UnknownHost(String),
    #[error("the hosts of a cluster must all be names, or all be IP addresses")]
    MixedHosts,
    #[error("{copies} copies of each shard need at least {copies} hosts")]
    TooManyCopies { copies: usize },
    #[error(
        "--min-sync-replicas {0} needs --replicas {0} or more, or every write would be refused"
    )]
    TooFewReplicas(u8),
    #[error(
        "the client, proxy, bus and metrics ports of {nodes} nodes on a host do not fit with \
         --port {port} and --metrics-port {metrics_port}. Choose other ports, or fewer shards"
    )]
    Ports { port: u16, metrics_port: u16, nodes: usize },
    #[error(
        "{} has {present}, and init changes no existing file. To put the host into the zone \
         {zone}, write `availability-zone {zone}` into each PORT.conf, there and on the host, and \
         restart its nodes",
        file.display()
    )]
    OtherZone { file: PathBuf, present: String, zone: String },
    #[error("{option} differs from the first run. {remedy}")]
    Settled { option: &'static str, remedy: &'static str },
    #[error("ca.crt and ca.key are not a pair that init has written, so it cannot sign with them")]
    ForeignAuthority,
    #[error("ca.crt expires before a new certificate would. Run init with --renew first")]
    AuthorityExpires,
    #[error("cannot generate a key or certificate: {0}")]
    Generate(#[from] io::Error),
}

impl InitError {
    fn file(path: &Path) -> impl FnOnce(io::Error) -> InitError {
        move |source| InitError::File { path: path.to_owned(), source }
    }
}

/// The result of a run, with the hosts by their names.
#[derive(Debug, Default, serde::Serialize)]
struct Outcome {
    added: Vec<String>,
    kept: Vec<String>,
    renewed: Vec<String>,
    authority_renewed: bool,
}

/// Runs the command with the words after `init`.
pub(crate) fn main(args: impl IntoIterator<Item = OsString>) -> ExitCode {
    let args = InitArgs::parse_from(without_file_marks(args));
    let result = run(&args, SystemTime::now());
    match &result {
        Ok((_, outcome)) if args.json => {
            println!("{:#}", serde_json::json!({ "ok": true, "problems": [], "hosts": outcome }));
        }
        Err(error) if args.json => {
            println!("{:#}", serde_json::json!({ "ok": false, "problems": [error.to_string()] }));
        }
        Ok((layout, outcome)) => explain(&args.dir, layout, outcome),
        Err(error) => eprintln!("error: {error}"),
    }
    if result.is_ok() { ExitCode::SUCCESS } else { ExitCode::FAILURE }
}

/// Removes what a shell leaves in the words of `$(cat hosts.txt)` if Windows has saved the file:
/// the byte order mark, and the CR of each line, empty ones included.
fn without_file_marks(args: impl IntoIterator<Item = OsString>) -> Vec<OsString> {
    // The shell drops the NUL bytes of UTF-16, which leaves ASCII.
    const MARKS: [&[u8]; 3] = [BOM, b"\xff\xfe", b"\xfe\xff"];
    let clean = |word: OsString| {
        let bytes = word.as_bytes();
        let rest = MARKS.iter().find_map(|mark| bytes.strip_prefix(*mark)).unwrap_or(bytes);
        let rest = rest.strip_suffix(b"\r").unwrap_or(rest);
        (!rest.is_empty() || bytes.is_empty()).then(|| OsStr::from_bytes(rest).to_owned())
    };
    args.into_iter().filter_map(clean).collect()
}

fn run(args: &InitArgs, now: SystemTime) -> Result<(Layout, Outcome), InitError> {
    let directory = match Directory::open(&args.dir)? {
        Some(directory) => directory,
        None if args.renew => return Err(InitError::NoCluster(args.dir.clone())),
        None => Directory::create(&args.dir, Layout::new(&args.hosts, &args.choices)?, now)?,
    };
    directory.layout.check_choices(&args.choices)?;
    directory.layout.check_hosts(&args.hosts)?;
    directory.check_zones(&args.hosts)?;
    let outcome = match args.renew {
        true => directory.renew(&args.hosts, now)?,
        false => directory.add(&args.hosts, now)?,
    };
    Ok((directory.layout, outcome))
}

/// Says what was written, and what to do with it.
fn explain(dir: &Path, layout: &Layout, outcome: &Outcome) {
    let path = |name: &str| dir.join(name).display().to_string();
    let installed = &layout.config_dir;
    for host in &outcome.kept {
        println!("Kept {}, which exists.", path(host));
    }
    for host in &outcome.added {
        println!("Wrote {}.", path(host));
    }
    for host in &outcome.renewed {
        println!("Renewed {}/node.crt.", path(host));
    }
    if !outcome.renewed.is_empty() {
        println!("\nCopy each folder's node.crt and ca.crt to {installed} on its host.");
        println!("The nodes load them within a minute.");
    }
    if outcome.authority_renewed {
        println!("{} is new too. Give it to all clients before the old one ends.", path("ca.crt"));
    }
    if outcome.added.is_empty() {
        return;
    }
    let units: Vec<String> = layout.nodes().map(|it| format!("tessera@{}", it.client)).collect();
    let tools = path(configuration::TOOLS);
    println!("\n1. Copy each folder's files to {installed} on its host, for the user tessera.");
    println!("2. On each host, run: systemctl enable --now {}", units.join(" "));
    println!("3. Check the cluster: tessera cluster status --options {tools}");
    println!("\nClients need TLS with {}, and the password in {tools}.", path("ca.crt"));
    let first = layout.node(0);
    println!("They connect to port {}, or as cluster clients to {}.", first.proxy, first.client);
    let metrics: Vec<String> = layout.nodes().map(|it| it.metrics.to_string()).collect();
    println!("Metrics and health checks are on the port(s) {}.", metrics.join(", "));
    if layout.may_share_metrics_ports() {
        println!("These do not follow --port. A second cluster on a host needs --metrics-port.");
    }
    if let Some(risk) = layout.risk() {
        println!("\n{risk}");
        println!("With --replicas 2 --min-sync-replicas 1, any one host may fail in any way.");
    }
}
