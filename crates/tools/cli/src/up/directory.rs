//! The directory of a cluster.
//!
//! ```text
//! tessera-data/
//! ├── tessera-up.conf    says that `up` made this directory, and the plan
//! ├── tessera-up.lock    locked while an `up` runs here
//! ├── tessera-up.scale   locked while `up scale` changes the plan
//! ├── tls/               certificates, if the cluster speaks TLS
//! └── 7000/              a node, named by its port
//!     ├── redis.conf     written once; the user may edit it
//!     ├── nodes.conf     written by the node, with a lock and a journal beside it
//!     └── server.log     what the node prints
//! ```
//!
//! The marker is written before anything else and says `formed yes` only once the cluster is
//! formed. Clients may write before that, so the next run finishes a cluster whose nodes have run,
//! and makes it anew only if none has. Later only `up scale` changes the plan ([`Shared`]), and the
//! `up` that runs follows it.

use std::fs::{self, File, TryLockError};
use std::io::{Read as _, Write as _};
use std::os::unix::fs::{MetadataExt as _, OpenOptionsExt as _};
use std::path::{Path, PathBuf};
use std::time::SystemTime;

use super::certificates::Certificates;
use super::plan::Plan;
use super::process::Node;
use super::{Options, UpError, durable, ports, proxy, sentinel};
use crate::secret;

pub(super) const MARKER: &str = "tessera-up.conf";
pub(super) const LOCK: &str = "tessera-up.lock";
const SCALE_LOCK: &str = "tessera-up.scale";
/// The second line of the lock file, if the nodes run without persistence.
const MEMORY_ONLY: &str = "no-persistence";
const FIRST_LINE: &str = "# Made by `up`. What stands beside this file is removed by --reset.";

/// The files of one node.
#[derive(Clone, Debug)]
pub struct NodeFiles {
    /// The node's directory.
    pub dir: PathBuf,
    /// Its configuration.
    pub config: PathBuf,
    /// The file that its output goes to.
    pub log: PathBuf,
    /// The certificates of its cluster, if that speaks TLS.
    pub certificates: Option<Certificates>,
}

/// The content of the directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Found {
    /// Nothing to go on with; a cluster is to be made by this plan.
    Nothing(Plan),
    /// A cluster whose nodes have run, but may lack slots, members or replicas.
    Begun(Plan),
    /// A cluster that was formed.
    Formed(Plan),
}

/// A directory that this process has locked.
#[derive(Debug)]
pub struct Directory {
    root: PathBuf,
    /// Nodes that still run although no `up` does.
    left: Vec<Node>,
    /// The marker as it was when the plan was last taken from it.
    marker: Option<Version>,
    /// The lock lasts as long as this file is open.
    _lock: File,
}

/// By which plan a cluster is to be made; `None`: the directory holds one that is to be resumed.
pub(super) fn plan_for(options: &Options) -> Result<Option<Plan>, UpError> {
    let marker = read_marker(&root_of(options)?)?;
    match marker {
        Some(marker) if marker.has_run && !options.reset => Ok(None),
        marker => asked(options, marker.as_ref()).map(Some),
    }
}

/// A reset keeps what the options do not change.
fn asked(options: &Options, marker: Option<&Marker>) -> Result<Plan, UpError> {
    let before = marker.filter(|marker| marker.has_run).map(|marker| &marker.plan);
    Plan::asked(options, before)
}

pub(super) fn root_of(options: &Options) -> Result<PathBuf, UpError> {
    std::path::absolute(&options.dir).map_err(UpError::file(&options.dir))
}

impl Directory {
    /// Makes or finds the directory, and locks it. With `reset`, or if a former run started no
    /// node, what `up` had made there is removed.
    ///
    /// A directory that is locked is refused before ports are looked at: they are in use there.
    pub fn open(options: &Options) -> Result<(Directory, Found), UpError> {
        let root = root_of(options)?;
        let version = version(&root);
        let marker = read_marker(&root)?;
        if marker.is_none() && !is_empty_or_absent(&root)? {
            return Err(UpError::NotOurs(root));
        }
        let kept = marker.as_ref().filter(|marker| marker.has_run && !options.reset);
        if let Some(marker) = kept
            && differs(options, &marker.plan)
        {
            return Err(UpError::Different { dir: root, found: marker.plan.clone() });
        }
        if kept.is_some() && options.tls && Certificates::find(&root).is_none() {
            return Err(UpError::Plain(root));
        }
        if options.autopilot && kept.is_some_and(|marker| !marker.plan.autopilot) {
            return Err(UpError::Manual(root));
        }
        let asked = asked(options, marker.as_ref())?;
        let locked = root.join(LOCK).exists().then(|| lock(&root, LOCK)).transpose()?;
        let left = marker.as_ref().map_or(Vec::new(), |marker| left(&root, &marker.plan, options));
        if kept.is_none() && !left.is_empty() {
            return Err(still_running(root, left, marker.is_some_and(|marker| marker.has_run)));
        }
        // Ports are looked at before anything is written or removed.
        let there: Vec<u16> = left.iter().map(|node| node.port).collect();
        kept.map_or(&asked, |marker| &marker.plan).check_ports(&there)?;
        fs::create_dir_all(&root).map_err(UpError::file(&root))?;
        let mut locked = locked.map_or_else(|| lock(&root, LOCK), Ok)?;
        if !options.persistence {
            // `up start` starts a node as this process would.
            writeln!(locked, "{MEMORY_ONLY}").map_err(UpError::file(root.join(LOCK)))?;
        }
        let directory = Directory { _lock: locked, left, marker: version, root };
        match marker {
            Some(marker) if marker.formed && !options.reset => {
                Ok((directory, Found::Formed(marker.plan)))
            }
            Some(marker) if marker.has_run && !options.reset => {
                Ok((directory, Found::Begun(marker.plan)))
            }
            Some(marker) => {
                directory.remove_nodes(&marker.plan)?;
                Ok((directory, Found::Nothing(asked)))
            }
            None => Ok((directory, Found::Nothing(asked))),
        }
    }

    /// The nodes that still run although the `up` that has started them does not.
    pub(crate) fn take_left(&mut self) -> Vec<Node> {
        std::mem::take(&mut self.left)
    }

    /// The files of the node with this port.
    pub fn node(&self, port: u16) -> NodeFiles {
        files_of(&self.root, port)
    }

    /// The plan, if it was written again since it was last taken.
    pub(crate) fn new_plan(&mut self) -> Option<Plan> {
        let now = version(&self.root);
        if now == self.marker {
            return None;
        }
        self.marker = now;
        Some(read_marker(&self.root).ok()??.plan)
    }

    /// Writes the marker and the nodes' directories, certificates and configurations.
    ///
    /// With `metrics` the nodes know more than Redis. Each listens for monitoring, has a proxy port
    /// and 16 databases, and they share a secret and their settings.
    pub fn prepare(&self, plan: &Plan, options: &Options) -> Result<(), UpError> {
        write_marker(&self.root, plan, false)?;
        if options.tls {
            Certificates::in_directory(&self.root).make(SystemTime::now())?;
        }
        let secret = if options.metrics { Some(random_secret()?) } else { None };
        let mut more = options.config.clone();
        if plan.durable {
            more.insert(0, format!("{} {}", durable::DIRECTIVE, durable::ALL_REPLICAS));
            // After a reboot a node trusts its append-only file only if every write was synced.
            more.insert(0, "appendfsync always".to_owned());
        } else if options.durable == Some(false) {
            more.insert(0, format!("{} 0", durable::DIRECTIVE));
        }
        for port in plan.ports() {
            let files = self.node(port);
            fs::create_dir_all(&files.dir).map_err(UpError::file(&files.dir))?;
            let metrics = plan.metrics_port(port).filter(|_| options.metrics);
            let mut more = more.clone();
            if options.metrics {
                let proxy = format!("{} {}", proxy::directive(&files), proxy::usual_port(port));
                more.splice(..0, [proxy, "cluster-databases 16".to_owned()]);
            }
            let text = node_config(port, metrics, secret.as_deref(), &files, &more);
            write_config(&files.config, text.as_bytes())?;
        }
        Ok(())
    }

    /// Makes new certificates if there are some that run out soon. Whether it did so.
    pub(crate) fn renew_certificates(&self) -> Result<bool, UpError> {
        let certificates = Certificates::find(&self.root);
        certificates.map_or(Ok(false), |files| files.renew_if_due(SystemTime::now()))
    }

    /// Notes the plan, and whether its cluster is formed.
    pub(crate) fn mark(&mut self, plan: &Plan, is_formed: bool) -> Result<(), UpError> {
        write_marker(&self.root, plan, is_formed)?;
        self.marker = version(&self.root);
        Ok(())
    }

    /// Removes what a node has left that is no part of the cluster any more.
    pub(crate) fn remove_node(&self, port: u16) -> Result<(), UpError> {
        remove(&self.node(port).dir)
    }

    /// Removes the directories of the plan's nodes and the certificates, nothing else.
    fn remove_nodes(&self, plan: &Plan) -> Result<(), UpError> {
        let certificates = Certificates::in_directory(&self.root).dir;
        let mut dirs = plan.ports().map(|port| self.node(port).dir).chain([certificates]);
        dirs.try_for_each(|dir| remove(&dir))
    }
}

/// The number of nodes that a node's cluster has now.
pub(super) fn node_count(files: &NodeFiles) -> Option<usize> {
    Some(read_marker(files.dir.parent()?).ok()??.plan.node_count().into())
}

/// Writes a new node's redis.conf. It holds secrets, so only its owner may read it.
pub(super) fn write_config(path: &Path, text: &[u8]) -> Result<(), UpError> {
    let file = File::options().write(true).create(true).truncate(true).mode(0o600).open(path);
    file.and_then(|mut file| file.write_all(text)).map_err(UpError::file(path))
}

/// Replaces a directive's lines in a redis.conf by one at its end, or by none. A crash leaves the
/// old file or the new one.
pub(super) fn set_directive(path: &Path, name: &str, value: Option<&str>) -> Result<(), UpError> {
    let text = read_text(path).map_err(UpError::file(path))?;
    let lines = text.trim_ascii_end().split(|&byte| byte == b'\n');
    let mut lines: Vec<&[u8]> = lines.filter(|line| !is_directive(line, name)).collect();
    let last = value.map_or(String::new(), |value| format!("{name} {value}\n"));
    lines.push(last.as_bytes());
    let aside = path.with_extension("conf.new");
    write_config(&aside, &lines.join(&b'\n'))?;
    let replace = || {
        fs::set_permissions(&aside, fs::metadata(path)?.permissions())?;
        File::open(&aside)?.sync_all()?;
        fs::rename(&aside, path)
    };
    replace().map_err(UpError::file(path))
}

/// Removes a directory, if it is there.
pub(super) fn remove(dir: &Path) -> Result<(), UpError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
            Err(UpError::file(dir)(error))
        }
        _ => Ok(()),
    }
}

/// A directory whose nodes another `up` runs, and whose plan this process may change.
#[derive(Debug)]
pub(super) struct Shared {
    root: PathBuf,
    /// The plan at the start.
    pub(super) plan: Plan,
    /// Nobody else changes the plan as long as this file is open.
    _lock: File,
}

impl Shared {
    /// Finds the cluster that an `up` runs in the directory.
    pub(super) fn open(options: &Options) -> Result<Shared, UpError> {
        let root = root_of(options)?;
        let runs = is_locked(&root);
        if !read_marker(&root)?.is_some_and(|marker| marker.formed && runs) {
            return Err(UpError::NotRunning(root));
        }
        let lock = lock(&root, SCALE_LOCK)?;
        // Another one may have changed it until now.
        let marker = read_marker(&root)?.ok_or_else(|| UpError::NotRunning(root.clone()))?;
        Ok(Shared { plan: marker.plan, _lock: lock, root })
    }

    /// The files of the node with this port.
    pub(super) fn node(&self, port: u16) -> NodeFiles {
        files_of(&self.root, port)
    }

    /// Prepares the nodes that the plan has more than before, and writes it. They are configured as
    /// the first node is.
    pub(super) fn prepare(&self, plan: &Plan) -> Result<(), UpError> {
        let there: Vec<u16> = self.plan.ports().collect();
        plan.check_ports(&there)?;
        let first = self.node(plan.port);
        let has_proxy = proxy::configured_port(&first) != Some(0);
        let first = read_text(&first.config).map_err(UpError::file(&first.config))?;
        for port in plan.ports().filter(|port| !there.contains(port)) {
            let files = self.node(port);
            remove(&files.dir)?;
            fs::create_dir_all(&files.dir).map_err(UpError::file(&files.dir))?;
            let text = config_like(&first, plan, port, has_proxy, &files);
            write_config(&files.config, &text)?;
        }
        ports::move_buses(plan.ports(), |port| self.node(port))?;
        self.write(plan)
    }

    /// Writes the plan, which the other `up` follows from then on.
    pub(super) fn write(&self, plan: &Plan) -> Result<(), UpError> {
        write_marker(&self.root, plan, true)
    }
}

/// The text of a node's redis.conf for another node.
fn config_like(text: &[u8], plan: &Plan, port: u16, has_proxy: bool, files: &NodeFiles) -> Vec<u8> {
    let own = [
        ("port", if files.certificates.is_none() { port } else { 0 }.to_string()),
        ("tls-port", port.to_string()),
        ("cluster-port", "0".to_owned()),
        ("dir", quoted(&files.dir)),
        ("metrics-port", plan.metrics_port(port).unwrap_or_default().to_string()),
        (proxy::directive(files), if has_proxy { proxy::usual_port(port) } else { 0 }.to_string()),
        // The first entry of a name counts, so this turns off the other kind of proxy port.
        ("proxy-port", "0".to_owned()),
        ("tls-proxy-port", "0".to_owned()),
    ];
    let line = |line: &[u8]| match own.iter().find(|(name, _)| is_directive(line, name)) {
        Some((name, value)) => format!("{name} {value}\n").into_bytes(),
        None => line.to_vec(),
    };
    text.split_inclusive(|&byte| byte == b'\n').flat_map(line).collect()
}

/// Written aside and renamed, so that a crash leaves the old marker or the new one.
fn write_marker(root: &Path, plan: &Plan, formed: bool) -> Result<(), UpError> {
    let path = root.join(MARKER);
    let aside = root.join(format!("{MARKER}.new"));
    let formed = if formed { "yes" } else { "no" };
    let text = format!("{FIRST_LINE}\n{}formed {formed}\n", plan.to_text());
    fs::write(&aside, text).map_err(UpError::file(&aside))?;
    fs::rename(&aside, &path).map_err(UpError::file(&path))
}

/// The identity of a marker file: its modification time and its inode number.
type Version = (SystemTime, u64);

fn version(root: &Path) -> Option<Version> {
    let marker = fs::metadata(root.join(MARKER)).ok()?;
    Some((marker.modified().ok()?, marker.ino()))
}

fn files_of(root: &Path, port: u16) -> NodeFiles {
    let dir = root.join(port.to_string());
    let certificates = Certificates::find(root);
    NodeFiles { config: dir.join("redis.conf"), log: dir.join("server.log"), certificates, dir }
}

/// The nodes of the plan that run.
fn left(root: &Path, plan: &Plan, options: &Options) -> Vec<Node> {
    plan.ports().filter_map(|port| Node::adopt(port, files_of(root, port), options)).collect()
}

/// A node of the cluster in the directory, which another `up` runs.
pub(super) fn running(options: &Options, port: u16) -> Result<Node, UpError> {
    let root = root_of(options)?;
    let marker = read_marker(&root)?.filter(|marker| marker.plan.has(port));
    let node = marker.and_then(|_| Node::adopt(port, files_of(&root, port), options));
    node.ok_or(UpError::NoSuchNode(port))
}

/// A formed cluster, as a process sees it that does not run it.
#[derive(Debug)]
pub(super) struct Visited {
    pub(super) root: PathBuf,
    pub(super) plan: Plan,
    /// The options by which its nodes are started.
    pub(super) options: Options,
}

impl Visited {
    /// Finds the cluster in the directory, whether it runs or not.
    pub(super) fn open(options: &Options) -> Result<Visited, UpError> {
        let root = root_of(options)?;
        let marker = read_marker(&root)?.filter(|marker| marker.formed);
        let plan = marker.ok_or_else(|| UpError::NoCluster(root.clone()))?.plan;
        let lock = fs::read_to_string(root.join(LOCK)).unwrap_or_default();
        let is_memory_only = lock.contains(MEMORY_ONLY)
            && (is_locked(&root) || !left(&root, &plan, options).is_empty());
        let persistence = options.persistence && !is_memory_only;
        Ok(Visited { root, plan, options: Options { persistence, ..options.clone() } })
    }

    /// The files of the node with this port.
    pub(super) fn node(&self, port: u16) -> NodeFiles {
        files_of(&self.root, port)
    }

    /// The process id of the `up` that runs the cluster.
    pub(super) fn supervisor(&self) -> Option<u32> {
        let lock = fs::read_to_string(self.root.join(LOCK)).ok();
        holder(&lock.filter(|_| is_locked(&self.root))?)
    }
}

pub(super) fn still_running(dir: PathBuf, mut left: Vec<Node>, formed: bool) -> UpError {
    let ports = left.iter().map(|node| node.port).collect();
    let pids = left.iter_mut().filter_map(Node::pid).collect();
    UpError::StillRunning { dir, ports, pids, formed }
}

struct Marker {
    plan: Plan,
    formed: bool,
    /// A node has run, so the directory may hold data.
    has_run: bool,
}

/// Whether a node has written files of its own. One that rejects its configuration writes none.
fn has_own_files(files: &NodeFiles) -> bool {
    let mut entries = fs::read_dir(&files.dir).into_iter().flatten().flatten();
    entries.any(|entry| ![&files.config, &files.log].contains(&&entry.path()))
}

/// The marker, `None` if there is none; a file of its name which `up` has not written belongs to
/// another program.
fn read_marker(root: &Path) -> Result<Option<Marker>, UpError> {
    if root.join(sentinel::files::MARKER).exists() {
        return Err(UpError::HoldsSentinels(root.to_owned()));
    }
    let path = root.join(MARKER);
    let text = match read_text(&path) {
        Ok(text) => String::from_utf8_lossy(&text).into_owned(),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
        Err(error) if error.kind() == std::io::ErrorKind::NotADirectory => {
            return Err(UpError::NotOurs(root.to_owned()));
        }
        Err(source) => return Err(UpError::File { path, source }),
    };
    let plan = Plan::from_text(&text).filter(|_| text.contains(FIRST_LINE));
    match (plan, marker_value(&text, "formed")) {
        (Some(plan), Some(word @ ("yes" | "no"))) => {
            let formed = word == "yes";
            let has_run = formed || plan.ports().any(|port| has_own_files(&files_of(root, port)));
            Ok(Some(Marker { plan, formed, has_run }))
        }
        _ => Err(UpError::NotOurs(root.to_owned())),
    }
}

/// The value of a line of the marker. A comment may follow it.
pub(super) fn marker_value<'t>(text: &'t str, name: &str) -> Option<&'t str> {
    text.lines().find_map(|line| {
        let mut words = line.split('#').next()?.split_whitespace();
        words.next().filter(|word| *word == name).and(words.next())
    })
}

/// Reads a file that the user may have saved with any editor.
pub(super) fn read_text(path: &Path) -> std::io::Result<Vec<u8>> {
    tessera_config::text::read(File::open(path)?)
}

/// Whether a line of a redis.conf sets this directive.
pub(super) fn is_directive(line: &[u8], name: &str) -> bool {
    let first = line.trim_ascii_start().split(u8::is_ascii_whitespace).next();
    first.is_some_and(|word| word.eq_ignore_ascii_case(name.as_bytes()))
}

/// Whether the options name something else than what is there.
fn differs(options: &Options, found: &Plan) -> bool {
    let other = |asked: Option<u16>, found: u16| asked.is_some_and(|asked| asked != found);
    other(options.masters, found.masters)
        || other(options.replicas, found.replicas)
        || other(options.port, found.port)
}

pub(super) fn is_empty_or_absent(root: &Path) -> Result<bool, UpError> {
    match fs::read_dir(root) {
        Ok(mut entries) => Ok(entries.all(|entry| entry.is_ok_and(|e| e.file_name() == LOCK))),
        Err(error) if error.kind() == std::io::ErrorKind::NotFound => Ok(true),
        Err(error) if error.kind() == std::io::ErrorKind::NotADirectory => Ok(false),
        Err(source) => Err(UpError::File { path: root.to_owned(), source }),
    }
}

/// Whether an `up` runs in the directory.
fn is_locked(root: &Path) -> bool {
    let is_held = |file: File| matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock));
    File::open(root.join(LOCK)).is_ok_and(is_held)
}

/// The process id in the text of a lock file.
fn holder(text: &str) -> Option<u32> {
    text.lines().next()?.trim().parse().ok()
}

/// Locks a file of this name, which is there for nothing else.
pub(super) fn lock(root: &Path, name: &str) -> Result<File, UpError> {
    let path = root.join(name);
    let mut open = File::options();
    open.create(true).read(true).write(true).truncate(false);
    let mut file = open.open(&path).map_err(UpError::file(&path))?;
    match file.try_lock() {
        Ok(()) => {
            // For the message of the next one that comes here.
            let said = file.set_len(0).and_then(|()| writeln!(file, "{}", std::process::id()));
            said.map_err(UpError::file(&path))?;
            Ok(file)
        }
        Err(TryLockError::WouldBlock) => {
            let mut text = String::new();
            let pid = file.read_to_string(&mut text).ok().and_then(|_| holder(&text));
            Err(UpError::Busy { dir: root.to_owned(), pid })
        }
        Err(TryLockError::Error(source)) => Err(UpError::File { path, source }),
    }
}

/// A secret that nobody guesses.
fn random_secret() -> Result<String, UpError> {
    secret::random_secret().map_err(UpError::file(Path::new(secret::RANDOM_DEVICE)))
}

/// A path as redis.conf has it.
pub(super) fn quoted(path: &Path) -> String {
    format!("\"{}\"", path.display().to_string().replace('\\', r"\\").replace('"', "\\\""))
}

fn node_config(
    port: u16,
    metrics: Option<u16>,
    secret: Option<&str>,
    files: &NodeFiles,
    more: &[String],
) -> String {
    let ports = match &files.certificates {
        None => format!("port {port}\n"),
        Some(certificates) => certificates.directives(port),
    };
    let dir = quoted(&files.dir);
    let mut text = format!(
        "# A node of a cluster that `up` has made. Written once: edit it as you like.\n\
         {ports}bind 127.0.0.1\ndir {dir}\n\
         cluster-enabled yes\ncluster-config-file nodes.conf\n\
         # Every write is kept on disk. Snapshots besides would write everything twice.\n\
         appendonly yes\nsave \"\"\n"
    );
    if let Some(port) = metrics {
        text.push_str(&format!("metrics-port {port}\n"));
    }
    if let Some(secret) = secret {
        text.push_str("# Servers of other makes may join from addresses in cluster-bus-trusted.\n");
        text.push_str(&format!("cluster-bus-secret {secret}\ncluster-shared-settings yes\n"));
    }
    for line in more {
        text.push_str(line);
        text.push('\n');
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Ports that nothing here listens on are found once, so that the plans below are possible.
    fn options(dir: &Path) -> Options {
        let port = std::net::TcpListener::bind("127.0.0.1:0")
            .and_then(|listener| listener.local_addr())
            .expect("a free port")
            .port();
        Options {
            program: "true".into(),
            program_args: Vec::new(),
            persistence: true,
            metrics: true,
            tls: false,
            durable: None,
            autopilot: false,
            masters: None,
            replicas: Some(0),
            // Bus ports stay below those that the system gives to outgoing connections.
            port: Some(port % 10_000 + 11_000),
            dir: dir.to_owned(),
            reset: false,
            config: vec!["timeout 1".to_owned()],
        }
    }

    fn open(options: &Options) -> Result<(Directory, Found), UpError> {
        Directory::open(options)
    }

    fn asked_of(options: &Options) -> Plan {
        Plan::asked(options, None).expect("possible")
    }

    #[test]
    fn a_directory_is_made_resumed_and_reset() {
        let temp = tempfile::tempdir().expect("a directory");
        let mut options = options(&temp.path().join("new"));
        let plan = asked_of(&options);
        let (directory, found) = open(&options).expect("it is made");
        assert_eq!(found, Found::Nothing(plan.clone()));
        directory.prepare(&plan, &options).expect("writable");
        let config = directory.node(plan.port).config;
        let text = fs::read_to_string(&config).expect("written");
        assert!(text.ends_with("timeout 1\n") && text.contains("cluster-enabled yes"), "{text}");
        let metrics = format!("\nmetrics-port {}\n", plan.port + 11_000);
        assert!(text.contains(&metrics) && text.contains("\ncluster-bus-secret "), "{text}");
        let error = open(&options).expect_err("it is locked").to_string();
        let who = format!("another `up` (process {}) runs in ", std::process::id());
        assert!(error.starts_with(&who), "{error}");

        // No node has run, so the next run begins again.
        drop(directory);
        let (directory, found) = open(&options).expect("ours");
        assert_eq!(found, Found::Nothing(plan.clone()));
        assert!(!config.exists());

        directory.prepare(&plan, &options).expect("writable");
        fs::write(config.with_file_name("nodes.conf"), "").expect("writable");
        drop(directory);
        let (mut directory, found) = open(&options).expect("ours");
        assert_eq!(found, Found::Begun(plan.clone()));

        directory.mark(&plan, true).expect("writable");
        drop(directory);
        options.port = None;
        let (directory, found) = open(&options).expect("ours");
        assert_eq!(found, Found::Formed(plan.clone()));

        drop(directory);
        options.tls = true;
        assert!(matches!(open(&options), Err(UpError::Plain(_))));
        options.tls = false;
        options.masters = Some(5);
        assert!(matches!(open(&options), Err(UpError::Different { .. })));
        options.reset = true;
        fs::write(options.dir.join("mine.txt"), "mine").expect("writable");
        let (_directory, found) = open(&options).expect("ours");
        assert_eq!(found, Found::Nothing(Plan { masters: 5, ..plan }), "the ports are kept");
        assert!(!config.exists());
        assert!(options.dir.join("mine.txt").exists(), "only what `up` made is removed");
    }

    #[test]
    fn files_that_an_editor_has_saved_mean_the_same() {
        let temp = tempfile::tempdir().expect("a directory");
        let plan = Plan { masters: 3, replicas: 0, port: 7000, durable: true, autopilot: false };
        let marker = format!("\u{feff}{FIRST_LINE}\n{}formed yes\n", plan.to_text());
        let config = "\u{feff}PORT\t7000\nrequirepass old\n RequirePass \"a b\"\n";
        let files = files_of(temp.path(), 7001);
        fs::create_dir(&files.dir).expect("writable");
        let ways: [fn(&str) -> Vec<u8>; 4] = [
            |text| text.replace('\n', "\r\n").into(),
            |text| text.replace('\n', "\r").into(),
            |text| text.replace('\n', " # note\n").into(),
            |text| text.encode_utf16().flat_map(u16::to_le_bytes).collect(),
        ];
        for save in ways {
            fs::write(temp.path().join(MARKER), save(&marker)).expect("writable");
            let read = read_marker(temp.path()).expect("ours").expect("it is there");
            assert!(read.formed && read.plan == plan);
            fs::write(&files.config, save(config)).expect("writable");
            assert_eq!(super::super::process::password(&files).expect("it has one"), b"a b");
            let text = read_text(&files.config).expect("a text");
            let like = config_like(&text, &plan, 7001, true, &files);
            assert!(like.starts_with(b"port 7001\nrequirepass old"));
        }
    }

    #[test]
    fn what_is_not_ours_is_left_alone() {
        let temp = tempfile::tempdir().expect("a directory");
        let mut options = options(temp.path());
        options.reset = true;
        fs::write(temp.path().join("letter.txt"), "dear").expect("writable");
        assert!(matches!(open(&options), Err(UpError::NotOurs(_))));
        fs::write(temp.path().join(MARKER), "masters 3\nreplicas 1\nport 7000\n")
            .expect("writable");
        assert!(matches!(open(&options), Err(UpError::NotOurs(_))));
        options.dir = temp.path().join("letter.txt");
        assert!(matches!(open(&options), Err(UpError::NotOurs(_))));
        assert!(temp.path().join("letter.txt").exists());
    }
}
