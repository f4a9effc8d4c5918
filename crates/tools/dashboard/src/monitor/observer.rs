//! The thread that puts the readings of all nodes together.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::{Duration, Instant};

use tessera_admin::survey::{NodeStatus, Survey};
use tessera_admin::view::SeenNode;
use tessera_admin::watch::{Look, Outcome, Past, WatchView};

use super::overview::Picture;
use super::probe::{Deployment, Probe, Reading};
use super::{Member, SAMPLE_EVERY, SECOND, Shared, Snapshot};
use crate::failure::{Code, Failure};
use crate::link::{Credentials, Place};

/// How long after the probes the observer wakes.
const DELAY: Duration = Duration::from_millis(60);

/// For how many ticks nodes may differ about the slots before that is a finding.
const SETTLES: u64 = 5 * SECOND;

/// For how many ticks a new node may be silent before it is shown as not answering.
const FIRST_REPLY_TIMEOUT: u64 = 3;

/// The most nodes that are followed.
const NODES_MAX: usize = 1000;

/// The latest reading of each node, or why there is none, by node id.
pub(super) type Readings = BTreeMap<String, Result<Reading, Failure>>;

pub(super) struct Observer {
    shared: Arc<Shared>,
    /// By node id. The first has an empty id until it has replied.
    probes: BTreeMap<String, Probe>,
    /// The probe of the seed, while no member replies.
    fallback: Option<Probe>,
    /// The addresses that the members announce.
    announced: BTreeMap<String, Place>,
    past: Past,
    /// The nodes as they were when the last one replied.
    last_survey: Survey,
    /// The layout that each node has reported, and the tick of the last change among them.
    layouts: (Vec<u64>, u64),
    deployment: Deployment,
    last_contact: Option<u64>,
    /// The time of the monitor's start, in milliseconds since 1970.
    started_ms: u64,
}

impl Observer {
    pub(super) fn new(shared: Arc<Shared>, first: Place) -> std::io::Result<Observer> {
        let probes = BTreeMap::from([(String::new(), Probe::start(Arc::clone(&shared), first)?)]);
        Ok(Observer {
            shared,
            probes,
            fallback: None,
            announced: BTreeMap::new(),
            past: Past::default(),
            last_survey: Survey::default(),
            layouts: (Vec::new(), 0),
            deployment: Deployment::Cluster,
            last_contact: None,
            started_ms: crate::now_ms(),
        })
    }

    pub(super) fn run(mut self) {
        let mut next_sample = SAMPLE_EVERY;
        while let Some(tick) = self.shared.await_tick(DELAY) {
            let is_sampled = tick >= next_sample;
            if !is_sampled && !self.shared.is_watched(tick) {
                continue;
            }
            let mut readings = self.readings();
            let reference = reference(&readings).cloned();
            // A single node may have lost the user in a restart, so the others must agree.
            let is_refusal =
                |one: &Result<_, Failure>| one.as_ref().is_err_and(|why| why.code == Code::Login);
            if reference.is_none()
                && readings.len() >= self.probes.len()
                && readings.values().any(is_refusal)
            {
                self.shared.has_ended.store(true, Relaxed);
            }
            if let Some(reference) = &reference {
                self.learn(reference, &readings);
                self.note_departures(reference);
                self.ask_again(reference, &readings, tick);
                self.add_overdue(&mut readings, tick);
            } else if matches!(readings.get(""), Some(Err(why)) if why.code == Code::Unreachable) {
                self.try_next_member();
            }
            // The first snapshot has all nodes.
            let is_complete = self.probes.keys().all(|id| readings.contains_key(id));
            if is_complete || self.shared.snapshot.lock().is_some() {
                self.publish(&readings, reference.as_ref(), tick);
            }
            if is_sampled {
                next_sample = (tick / SAMPLE_EVERY + 1) * SAMPLE_EVERY;
                let nodes = readings.values().flatten();
                let nodes = nodes.map(|one| (one.figures, one.report.status.replica_of.is_none()));
                self.shared.history.lock().add(crate::now_ms(), &nodes.collect::<Vec<_>>());
            }
        }
    }

    /// Replaces the first node, which has fallen silent before it has named the others.
    fn try_next_member(&mut self) {
        let Some(probe) = self.probes.get_mut("") else { return };
        let members = self.shared.gateway.members.lock().clone();
        let later = members.iter().skip_while(|place| **place != probe.place);
        if let Some(place) = later.chain(&members).find(|place| **place != probe.place)
            && let Ok(next) = Probe::start(Arc::clone(&self.shared), place.clone())
        {
            *probe = next;
        }
    }

    fn readings(&mut self) -> Readings {
        let read = |(id, probe): (&String, &Probe)| {
            let reading = probe.latest()?.and_then(|reading| {
                let is_itself = id.is_empty() || reading.report.status.id == *id;
                let other = || Code::Unreachable.because("Another node has its address now.");
                is_itself.then_some(reading).ok_or_else(other)
            });
            Some((id.clone(), reading))
        };
        let mut readings: Readings = self.probes.iter().filter_map(read).collect();
        if readings.values().any(Result::is_ok) {
            self.fallback = None;
        } else if !readings.is_empty() {
            readings.extend(self.find_cluster().map(|reading| (String::new(), Ok(reading))));
        }
        readings
    }

    /// Looks for the cluster when no member replies: at the seed, and then at the old addresses,
    /// where it may have been created again with new ids.
    fn find_cluster(&mut self) -> Option<Reading> {
        match self.shared.gateway.fallback() {
            None => self.fallback = None,
            Some(seed) if self.fallback.is_none() => {
                self.fallback = Probe::start(Arc::clone(&self.shared), seed.clone()).ok();
            }
            Some(_) => {}
        }
        if let Some(probe) = &self.fallback
            && let Ok(reading) = probe.latest()?
        {
            return Some(reading);
        }
        self.probes.values().find_map(|probe| probe.latest()?.ok())
    }

    /// Records the addresses of nodes that have left, if there is a password to keep from them.
    fn note_departures(&mut self, reference: &Reading) {
        if self.shared.credentials == Credentials::anonymous() {
            return;
        }
        let mut before = std::mem::take(&mut self.announced);
        for node in reference.seen.iter().filter(|node| !node.handshake).take(NODES_MAX) {
            let place = match before.remove(&node.id) {
                Some(last_known) if node.port == 0 => last_known,
                _ => Place { host: node.host.clone(), port: node.port },
            };
            self.announced.insert(node.id.clone(), place);
        }
        let mut departed = self.shared.gateway.departed.lock();
        departed.extend(before.into_values());
        for place in self.announced.values() {
            departed.remove(place);
        }
    }

    /// Counts the nodes whose first reply is late as not answering, so they delay no snapshot.
    fn add_overdue(&self, readings: &mut Readings, tick: u64) {
        for (id, probe) in &self.probes {
            if tick >= probe.begun + FIRST_REPLY_TIMEOUT && !readings.contains_key(id) {
                let late = Code::Unreachable.because(format!("{}: no answer yet", probe.place));
                readings.insert(id.clone(), Err(late));
            }
        }
    }

    /// Starts and ends probes, so that each member has one. Passwords go to no other address.
    fn learn(&mut self, reference: &Reading, readings: &Readings) {
        let (status, mut old) = (&reference.report.status, std::mem::take(&mut self.probes));
        for node in reference.seen.iter().filter(|node| !node.handshake).take(NODES_MAX) {
            let is_up = readings.get(&node.id).is_some_and(Result::is_ok);
            let place = Place { host: node.host_or(&status.host).to_owned(), port: node.port };
            // The address at which a node has replied is better than the one that it announces.
            let place = Place::parse(&status.place).filter(|_| node.myself).unwrap_or(place);
            let kept = old.remove(&node.id);
            let probe = kept.filter(|probe| is_up || node.port == 0 || probe.place == place);
            let start = || Probe::start(Arc::clone(&self.shared), place).ok();
            let probe = probe.or_else(|| (node.port != 0).then(start)?);
            self.probes.extend(probe.map(|probe| (node.id.clone(), probe)));
        }
        self.deployment = reference.deployment;
    }

    /// Has those nodes describe the cluster again whose description may be out of date.
    fn ask_again(&self, reference: &Reading, readings: &Readings, tick: u64) {
        let is_up = |node: &SeenNode| readings.get(&node.id).is_some_and(Result::is_ok);
        let oldest = (2 * SECOND).max(readings.len() as u64 * SECOND / 10);
        for (id, probe) in &self.probes {
            let Some(Ok(reading)) = readings.get(id) else { continue };
            let is_in_doubt = reading.layout != reference.layout
                || reading.report.status.has_open_slots
                || reading.seen.iter().any(|node| !node.linked && is_up(node));
            let limit = match reading.deployment {
                Deployment::Cluster if is_in_doubt => SECOND,
                Deployment::Cluster if self.shared.is_watched(tick) => oldest,
                _ => 5 * oldest,
            };
            if tick.saturating_sub(reading.seen_at) >= limit {
                probe.want_nodes();
            }
        }
    }

    /// Whether the nodes describe one cluster, or are still hearing of a change.
    fn agrees(&mut self, readings: &Readings, tick: u64) -> bool {
        let layouts: Vec<u64> = readings.values().flatten().map(|one| one.layout).collect();
        if layouts != self.layouts.0 {
            self.layouts = (layouts, tick);
        }
        let (layouts, changed) = &self.layouts;
        if layouts.windows(2).all(|pair| pair[0] == pair[1]) || tick < changed + SETTLES {
            return true;
        }
        let owners = readings.values().flatten().map(|reading| {
            let serving = reading.seen.iter().filter(|node| !node.ranges.is_empty());
            serving.map(|node| (&node.id, &node.ranges)).collect::<BTreeMap<_, _>>()
        });
        owners.collect::<Vec<_>>().windows(2).all(|pair| pair[0] == pair[1])
    }

    fn view(&mut self, readings: &Readings, reference: Option<&Reading>, at: Instant) -> WatchView {
        let outcome = |(id, probe): (&String, &Probe)| {
            let reply = readings.get(id)?.as_ref().map_err(drop).map(|reading| {
                let mut report = reading.report.clone();
                if reference.is_some_and(|one| one.report.status.id == *id) {
                    report.seen = reading.seen.to_vec();
                }
                report
            });
            let id = Some(id.clone()).filter(|id| !id.is_empty());
            Some(Outcome { id, place: probe.place.to_string(), reply })
        };
        let outcomes = self.probes.iter().filter_map(outcome).collect();
        let mut view = self.past.take(Look { at, outcomes });
        if readings.values().any(Result::is_ok) {
            self.last_survey = view.survey.clone();
        } else {
            // The last report of a replaced primary still claims its slots.
            view.survey = self.last_survey.clone();
            view.down =
                view.survey.nodes.iter().map(|node| (node.id.clone(), "no answer")).collect();
        }
        view
    }

    fn publish(&mut self, readings: &Readings, reference: Option<&Reading>, tick: u64) {
        let at = Instant::now();
        let view = self.view(readings, reference, at);
        let member = |node: &NodeStatus| {
            Some(Member {
                id: node.id.clone(),
                place: self.probes.get(&node.id)?.place.clone(),
                is_primary: node.replica_of.is_none(),
                is_up: !view.down.contains_key(&node.id),
                slots: node.slots.clone(),
            })
        };
        let members: Vec<Member> = view.survey.nodes.iter().filter_map(member).collect();
        let (up, down): (Vec<_>, Vec<_>) = members.iter().partition(|one| one.is_up);
        if !up.is_empty() {
            self.last_contact = Some(crate::now_ms());
            if self.deployment == Deployment::Cluster {
                let places = up.iter().chain(&down).map(|one| one.place.clone());
                *self.shared.gateway.members.lock() = places.collect();
            }
        }
        let picture = Picture {
            view: &view,
            readings,
            agrees: self.agrees(readings, tick),
            deployment: self.deployment,
            last_contact: self.last_contact,
            taken: Duration::from_millis(self.started_ms) + (at - self.shared.started),
        };
        let is_standalone = self.deployment == Deployment::Standalone;
        let snapshot = Snapshot { overview: picture.json(), members, is_standalone };
        *self.shared.snapshot.lock() = Some(Arc::new(snapshot));
        self.shared.published.notify_all();
    }
}

/// The description of the cluster that is believed: the newest of those that have the most common
/// number of members. A node that has left knows only itself.
fn reference(readings: &Readings) -> Option<&Reading> {
    let mut votes: BTreeMap<usize, usize> = BTreeMap::new();
    for reading in readings.values().flatten() {
        *votes.entry(reading.seen.len()).or_default() += 1;
    }
    let described = readings.values().flatten().filter(|one| !one.seen.is_empty());
    described.max_by_key(|one| {
        let epochs = one.seen.iter().map(|node| node.epoch).max();
        (votes[&one.seen.len()], one.seen.len(), epochs, one.seen_at)
    })
}
