//! Carries out the core's effects: nodes.conf is written first, then the rest of the batch follows.

use crate::marks::Mark;
use crate::net::{self, HostId};
use crate::process::SaveFault;
use crate::simulation::{Happening, Simulation};
use tessera_cluster::{Batch, ClusterState, Effect, Event, LogLevel, PrimaryLink, RoutingView};
use tessera_slot::{Millis, Offset, SlotSet};

/// The most events that the core takes between two saves.
const EVENTS_PER_SAVE: usize = 64;

/// Two batches as one, which waits for the disk once.
fn share_save(mut first: Batch, second: Batch) -> Batch {
    if let Some(mut save) = second.save {
        save.durable |= first.save.is_some_and(|before| before.durable);
        first.save = Some(save);
    }
    first.then.extend(second.then);
    first
}

impl Simulation {
    pub(crate) fn carry_out(&mut self, host: HostId) {
        loop {
            let disk_delay = self.hosts[host].disk_delay;
            let Some(process) = &mut self.hosts[host].process else { return };
            process.queue_batches();
            if process.saving.is_some() {
                return;
            }
            let Some(batch) = process.batches.pop_front() else {
                process.has_acted = false;
                break;
            };
            process.link_at_decision = process.primary_link;
            let saves_settings = batch.then.iter().any(|it| matches!(it, Effect::SaveSettings(_)));
            let is_durable = saves_settings || batch.save.as_ref().is_some_and(|save| save.durable);
            if disk_delay > 0 && is_durable {
                process.saving = Some(process.batches.drain(..).fold(batch, share_save));
                let generation = self.hosts[host].generation;
                let at = self.now + disk_delay;
                return self.schedule(at, host, generation, Happening::Saved);
            }
            self.finish(host, batch);
        }
        self.invariants.after_step(host, &self.hosts, self.now, self.seed);
        let Some(process) = &self.hosts[host].process else { return };
        let due = self.moment_of(host, process.cluster.next_timeout());
        if due < process.tick_at {
            self.schedule_tick(host, due);
        }
    }

    /// Whether the core on a host takes no commands now, and its events pile up.
    pub fn is_busy(&self, host: HostId) -> bool {
        let machine = &self.hosts[host];
        machine.paused || machine.process.as_ref().is_some_and(|process| process.saving.is_some())
    }

    pub(crate) fn saved(&mut self, host: HostId) {
        let machine = &mut self.hosts[host];
        if machine.paused {
            let (at, generation) = (self.now + 10, machine.generation);
            return self.schedule(at, host, generation, Happening::Saved);
        }
        let Some(batch) = machine.process.as_mut().and_then(|process| process.saving.take()) else {
            return;
        };
        self.finish(host, batch);
        self.carry_out(host);
        if !self.is_busy(host) && self.hosts[host].disk_delay > 0 {
            self.take_packets_together(host);
        }
        self.deliver_inbox(host);
    }

    /// As in the server, the packets that have arrived during a save share the next one.
    fn take_packets_together(&mut self, host: HostId) {
        let now = self.clock(host);
        let machine = &mut self.hosts[host];
        let Some(process) = &mut machine.process else { return };
        let is_for_core = |event: &&Event| !net::link_of(event).is_some_and(net::is_data);
        let count = machine.inbox.iter().take(EVENTS_PER_SAVE).take_while(is_for_core).count();
        for event in machine.inbox.drain(..count) {
            process.cluster.handle(now, event);
        }
        self.carry_out(host);
    }

    fn finish(&mut self, host: HostId, batch: Batch) {
        if self.save(host, &batch) {
            self.apply(host, batch.then);
        }
    }

    /// Writes nodes.conf; false if the process has died over it.
    fn save(&mut self, host: HostId, batch: &Batch) -> bool {
        let Some(save) = &batch.save else { return true };
        let fault = if save.durable { self.hosts[host].save_fault.take() } else { None };
        if fault == Some(SaveFault::Before) {
            self.kill(host);
            return false;
        }
        let disk = &mut self.hosts[host].disk;
        disk.file = Some(save.text.clone());
        if save.durable {
            disk.synced = Some(save.text.clone());
            self.invariants.saved_durably(host, &save.text);
        }
        if fault == Some(SaveFault::After) {
            self.kill(host);
            return false;
        }
        true
    }

    /// The core learns something from another thread than the one that may wait for the disk.
    pub(crate) fn report_at_once(&mut self, host: HostId, event: Event) {
        let now = self.clock(host);
        if let Some(process) = &mut self.hosts[host].process {
            process.cluster.handle(now, event);
            self.carry_out(host);
        }
    }

    pub(crate) fn effect(&mut self, host: HostId, effect: Effect) {
        let has_data = self.data.is_some();
        match effect {
            Effect::OpenLink { link, addr } => self.open(self.end(host, link), addr),
            Effect::CloseLink { link } => self.close(self.end(host, link)),
            Effect::Send { link, bytes } => {
                self.invariants.sent(&bytes, &self.hosts[host], self.seed);
                self.send(self.end(host, link), bytes);
            }
            Effect::Follow { host: ip, from_elsewhere, .. } => {
                self.hosts[host].has_changed_shard |= from_elsewhere;
                self.data_effect(host, &effect);
                self.follow(host, ip.and_then(net::host_at));
            }
            Effect::Routing(ref view) => {
                self.data_effect(host, &effect);
                self.route(host, view);
            }
            Effect::SetSlots(ref changes) => {
                if let Some(process) = &mut self.hosts[host].process {
                    process.set_slots(changes);
                }
                self.data_effect(host, &effect);
            }
            Effect::Resolve { host: name, port } => self.resolve(host, name, port),
            Effect::Promote => self.promote(host),
            Effect::SaveSettings(save) => self.save_settings(host, save),
            Effect::ApplySettings { revision, changes } => {
                self.apply_settings(host, revision, changes)
            }
            Effect::SettingsChanged { ticket, outcome } => {
                self.answer_change(host, ticket, outcome)
            }
            Effect::HoldLogins(is_held) => self.hold_logins(host, is_held),
            Effect::PauseWrites { .. } if !has_data => {
                let Some(process) = &mut self.hosts[host].process else { return };
                process.writes_paused = true;
                let offset = Offset(process.offset);
                let generation = self.hosts[host].generation;
                let event = Event::WritesPaused { offset, stamp: Millis(0) };
                self.schedule(self.now + 1, host, generation, Happening::Event(event));
            }
            Effect::ResumeWrites if !has_data => {
                if let Some(process) = &mut self.hosts[host].process {
                    process.writes_paused = false;
                }
            }
            // The server limits the lines with a topic. A large cluster has millions of them.
            Effect::Log { topic: Some(_), .. } if self.hosts.len() > 100 => {}
            Effect::Log { level, text, .. } => {
                if level >= LogLevel::Notice {
                    self.note(host, text.as_str());
                }
                if text.contains("restarts from its best copy") {
                    self.judge_salvage(host, &text);
                }
                self.read_log_line(host, &text);
            }
            Effect::DropKeys(_)
            | Effect::DropAllKeys
            | Effect::InSync(_)
            | Effect::RepeatMigrations(_)
            | Effect::CloseSlots(_)
            | Effect::CheckSlot(_)
            | Effect::SetAside(_)
            | Effect::PauseWrites { .. }
            | Effect::ResumeWrites => self.data_effect(host, &effect),
            _ => {}
        }
    }

    fn route(&mut self, host: HostId, view: &RoutingView) {
        let Some(process) = &mut self.hosts[host].process else { return };
        let is_primary = view.my_primary().is_none();
        process.serves = if view.state == ClusterState::Ok && is_primary {
            process.cluster.claims().slots.clone()
        } else {
            SlotSet::EMPTY
        };
    }

    fn promote(&mut self, host: HostId) {
        self.marks.hit(Mark::Promotion);
        // With durable writes a replica outside the set may have more, and must not win.
        if !self.is_durable() {
            self.invariants.promoted(host, &self.hosts, self.now, self.seed);
        }
        if self.data.is_some() {
            self.judge_promotion(host);
        }
        self.stop_replicating(host);
    }

    /// A replica becomes a primary: by an election, or by leaving its shard and its data.
    pub(crate) fn stop_replicating(&mut self, host: HostId) {
        if self.data.is_some() {
            self.data_effect(host, &Effect::Promote);
        }
        if let Some(process) = &mut self.hosts[host].process {
            process.following = None;
            // From here on the data does not change.
            if process.primary_link == PrimaryLink::Incomplete {
                process.primary_link = PrimaryLink::Down { since: None };
            }
        }
    }
}
