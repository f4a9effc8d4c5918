//! `backup`: fetches the snapshots of all primaries, as one cut of the cluster.
//!
//! `cut.rs` makes the snapshots begin, `fetch.rs` receives them, and `files.rs` adds the rest.
//! `output.rs` keeps earlier backups whole until all of the new one has arrived.

mod cut;
mod fetch;
mod files;
mod output;
mod record;
mod replaced;
mod retention;
mod shared;

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{Duration, Instant};

use tessera_client::reason;
use tessera_slot::{Slot, SlotSet};

use super::check::{Verdict, check};
use super::manifest::{Cut, Manifest, NODES};
use super::nodes::LiveCluster;
use super::{Context, Error, Event, Obstacle, Place};
use crate::storage::Location;
use output::Output;

/// How long a node may take to reply.
const REPLY_TIMEOUT: Duration = Duration::from_secs(5);
/// How long attempts may fail in a row. That is enough for a failover.
const PATIENCE: Duration = Duration::from_secs(60);
/// The attempts that are made in any case, and before a primary that does not reply is left out.
const LEAST_ATTEMPTS: u32 = 8;
/// How often the transfer may break off.
const MOST_TRANSFERS: u32 = 5;
/// How often nodes without a cut of their own are paused.
const MOST_PAUSES: u32 = 4;

/// Why an attempt has given no backup.
enum Setback {
    /// A node has failed, or slots have moved.
    Changed(String),
    /// The snapshots have not begun while writes waited.
    Late(String),
    /// A snapshot has not arrived.
    Torn(String),
    /// Another attempt would fail too.
    Fatal(Error),
}

impl<E: Into<Error>> From<E> for Setback {
    fn from(error: E) -> Setback {
        match error.into() {
            Error::Stopped => Setback::Fatal(Error::Stopped),
            error => Setback::Changed(error.to_string()),
        }
    }
}

/// A backup over its attempts.
struct Backup {
    output: Output,
    /// The addresses at which the cluster may be found.
    places: Vec<(String, u16)>,
    /// The slots that had a primary, or a replica to replace it.
    slots: SlotSet,
    verdict: Option<Verdict>,
    /// The nodes' own values of the directive that a paused cut changes, by their ids.
    delays: BTreeMap<String, String>,
    attempts: u32,
    /// The attempts that were late. Each lets writes wait longer.
    late: u32,
    /// The best kind of cut that the last attempt could try.
    kind: Cut,
    /// A cut is given up.
    is_separate: bool,
}

/// Writes a backup to `s3://bucket/prefix`, or to a directory, which is made if need be.
pub fn run(cx: &Context<'_>, entry: &Place, place: &Path) -> Result<(), Error> {
    let cx = &Context { connector: cx.connector.with_timeout(REPLY_TIMEOUT), ..*cx };
    let warn = |warning: String| cx.warn(&warning);
    let destination = Location::named(place, cx.options.uses_instance_credentials, warn)
        .map_err(Error::InvalidStorage)?;
    let mut cluster = LiveCluster::load(cx, entry)?;
    let output = open(cx, &mut cluster, destination)?;
    let path = output.folder.to_string();
    let has_replica = |id: &String| cluster.nodes.iter().any(|it| it.primary.as_ref() == Some(id));
    let replaceable = cluster.missing.iter().filter(|node| has_replica(&node.id));
    let owned = cluster.nodes.iter().map(|node| &node.slots);
    let mut backup = Backup {
        output,
        places: cluster.nodes.iter().map(|node| (node.host.clone(), node.port)).collect(),
        slots: owned.chain(replaceable.map(|node| &node.slots)).flat_map(SlotSet::iter).collect(),
        verdict: None,
        delays: BTreeMap::new(),
        attempts: 0,
        late: 0,
        kind: Cut::Consistent,
        is_separate: false,
    };
    let manifest = match backup.persist(cx, cluster) {
        Err(Error::Stopped) => return Err(Error::BackupStopped),
        outcome => outcome?,
    };
    let removed = backup.output.remove_older(cx, &manifest);
    if manifest.is_partial() {
        return Err(Obstacle::BackupPartial { path }.into());
    }
    if backup.verdict.is_some_and(|verdict| !verdict.is_well) {
        cx.warn(
            "Cluster seems to have some problems, please be aware of it if you're going to restore \
             this backup.",
        );
    }
    cx.ok(&format!("Backup created into: {path}"));
    removed.map_err(|error| Obstacle::OldBackupStays { path, why: reason(&error) }.into())
}

/// Checks the storage before any write has to wait for the backup.
fn open(
    cx: &Context<'_>,
    cluster: &mut LiveCluster,
    destination: Location,
) -> Result<Output, Error> {
    let path = destination.to_string();
    if let Err(error) = destination.create_folder() {
        return Err(Obstacle::NoDirectory { path, why: reason(&error) }.into());
    }
    let unusable = |error| Obstacle::NoStorage { path: path.clone(), why: reason(&error) };
    destination.list().map_err(unusable)?;
    cx.operator.defer_termination()?;
    let output = match cx.options.keep {
        Some(keep) => Output::dated(cx, &destination, &shared::claim(cluster), keep),
        None => Output::replacing(destination),
    };
    Ok(output.map_err(unusable)?)
}

impl Backup {
    /// Makes attempts until one succeeds.
    fn persist(&mut self, cx: &Context<'_>, cluster: LiveCluster) -> Result<Manifest, Error> {
        let (mut loaded, mut since) = (Ok(cluster), None);
        let (mut transfers, mut said) = (0, String::new());
        loop {
            let outcome = loaded.map_err(Setback::from).and_then(|it| self.attempt(cx, it));
            let mut rest = Duration::from_millis(100);
            self.attempts += 1;
            let why = match outcome {
                Ok(manifest) => return Ok(manifest),
                Err(Setback::Fatal(failure)) => return Err(failure),
                Err(Setback::Changed(why)) => why,
                Err(Setback::Late(why)) => {
                    // Writes run for most of the time, even if no attempt succeeds.
                    rest = 8 * cut::wait_after(self.late);
                    self.late += 1;
                    self.is_separate |= self.kind == Cut::Paused && self.late >= MOST_PAUSES;
                    why
                }
                Err(Setback::Torn(why)) => {
                    (transfers, since) = (transfers + 1, None);
                    why
                }
            };
            let is_overdue = since.get_or_insert_with(Instant::now).elapsed() > PATIENCE
                && self.attempts >= LEAST_ATTEMPTS;
            if is_overdue && !self.is_separate && self.is_ill(cx) {
                // Any backup is better than none if the cluster stays broken.
                (self.is_separate, self.slots, since) = (true, SlotSet::EMPTY, None);
            } else if is_overdue || transfers >= MOST_TRANSFERS {
                return Err(Obstacle::NoBackup { why }.into());
            }
            if said != why {
                cx.warn(&format!("Starting again: {why}"));
                said = why;
            }
            if let Err(error) = self.output.discard() {
                cx.warn(&format!("Cannot remove the files of that attempt: {}", reason(&error)));
            }
            std::thread::sleep(rest);
            cx.check_stop()?;
            loaded = self.load(cx);
        }
    }

    /// The cluster, from the first node that replies.
    fn load(&mut self, cx: &Context<'_>) -> Result<LiveCluster, Error> {
        // The first look has said which nodes are gone.
        let cx = &Context { expects_faults: true, ..cx.clone() };
        let cluster = LiveCluster::load(cx, &self.places[0]);
        self.places.rotate_left(usize::from(cluster.is_err()));
        cluster
    }

    /// Whether the cluster has problems now.
    fn is_ill(&mut self, cx: &Context<'_>) -> bool {
        let verdict = self.load(cx).and_then(|mut it| check(cx, &mut it, true, false));
        self.verdict = verdict.ok();
        self.verdict.is_some_and(|verdict| !verdict.is_well)
    }

    /// Whether slots have a primary that does not reply. A backup never replaces one that has slots
    /// which it lacks.
    fn is_partial(&self, cluster: &LiveCluster) -> Result<bool, Setback> {
        let is_lacking = |slot| !cluster.nodes.iter().any(|node| node.slots.contains(slot));
        let gone = cluster.missing.iter().find(|node| node.slots.iter().any(is_lacking));
        let replaces_more = match Manifest::read(&self.output.folder) {
            Ok(Some(earlier)) => {
                let mut shards = earlier.files.iter().filter_map(|file| file.shard.as_ref());
                shards.any(|shard| shard.slots.iter().any(is_lacking))
            }
            Ok(None) => gone.is_some() && self.output.folder.list()?.has(NODES),
            Err(_) => gone.is_some(),
        };
        // A dated backup that lacks slots must not evict one that has them.
        let needs_all = self.output.claim().is_some();
        let why = match gone {
            Some(gone) => format!("primary {} does not reply", gone.place),
            None if replaces_more || needs_all && Slot::all().any(is_lacking) => {
                "some slots have no primary".to_owned()
            }
            None => return Ok(false),
        };
        if self.attempts < LEAST_ATTEMPTS || self.slots.iter().any(is_lacking) {
            return Err(Setback::Changed(why));
        }
        if cluster.nodes.iter().all(|node| node.slots.is_empty()) {
            return Err(Setback::Fatal(Error::NoData { why }));
        }
        if replaces_more {
            return Err(Setback::Fatal(Error::WouldLackShard {
                why,
                path: self.output.folder.to_string(),
            }));
        }
        Ok(true)
    }

    fn attempt(&mut self, cx: &Context<'_>, mut cluster: LiveCluster) -> Result<Manifest, Setback> {
        let verdict = match self.verdict {
            Some(verdict) => verdict,
            None => *self.verdict.insert(check(cx, &mut cluster, false, false)?),
        };
        let is_partial = self.is_partial(&cluster)?;
        let is_separate = self.is_separate || is_partial;
        let shared = shared::settings(&mut cluster)?;
        let mut sources = cut::prepare(cx, &mut cluster, is_separate, &mut self.delays)?;
        self.kind = cut::kind_of(&sources);
        let mut taken = cut::take(&mut cluster, &mut sources, &self.slots, self.late)?;
        if is_partial {
            taken.kind = Cut::Partial;
        }
        let output = &mut self.output;
        let mut listed = fetch::all(cx, &mut cluster, sources, output)?;
        let problems = if verdict.is_well { 0 } else { verdict.problems };
        listed.push(files::put_nodes(cx, &cluster, problems, output).map_err(Setback::Fatal)?);
        let manifest =
            files::complete(cx, listed, &shared, &taken, output).map_err(Setback::Fatal)?;
        cx.report(Event::Saved(&manifest, &output.folder.to_string(), taken.held));
        say_kind(cx, &taken);
        record::time_of(cx, &cluster, &manifest);
        Ok(manifest)
    }
}

fn say_kind(cx: &Context<'_>, taken: &cut::Taken) {
    let (held, spread) = (taken.held.as_millis().max(1), taken.spread.as_millis().max(1));
    match taken.kind {
        Cut::Consistent => cx.ok(&format!(
            "The snapshots are one consistent cut of the cluster. Writes waited {held} ms at most."
        )),
        Cut::Paused => cx.warn(&format!(
            "Not all primaries take a consistent cut, so writes were paused for {held} ms. The \
             snapshots are of one moment, but a key that was moving may be in two files."
        )),
        Cut::Partial => cx.warn(
            "The backup is PARTIAL: it lacks the shards whose primaries do not reply. The other \
             snapshots are not one cut.",
        ),
        Cut::Separate => cx.warn(&format!(
            "The snapshots are not one cut, since writes could not be held back. They began within \
             {spread} ms of each other."
        )),
    }
}
