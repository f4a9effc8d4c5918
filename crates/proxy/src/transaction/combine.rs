//! Commands that combine the values of several nodes, such as SINTER, ZRANGESTORE and RENAME.
//!
//! The owners first tell the sizes. The command then has a dry run at the owner of its largest
//! source, with as much of the other keys as its result needs.

use super::Setback;
use super::steps::Steps;
use crate::reply;
use crate::task::{Failure, lost_link, name};
use std::collections::{BTreeMap, BTreeSet};
use tessera_engine::wire::{
    Call, Excerpt, Extent, KeyCopy, MEMORY_PER_BYTE, Name, Step, Stepped, TOO_MANY_BYTES,
};
use tessera_slot::NodeId;

/// At the default hold time, each full megabyte of the combined values adds so many milliseconds.
const TIME_PER_MEGABYTE: u64 = 100;

type Excerpts = BTreeMap<Name, Excerpt>;

/// The keys whose values a call reads, in their order. It overwrites the others, or leaves them.
fn sources(call: &Call) -> Vec<Name> {
    let mut keys = call.keys();
    match name(call) {
        // A blocking move gets here only to be refused.
        "msetnx" | "msetex" | "blmove" | "brpoplpush" => keys.clear(),
        "rename" | "renamenx" | "copy" | "move" | "sort" | "georadius" | "georadiusbymember" => {
            keys.truncate(1);
        }
        name if name == "bitop" || name.ends_with("store") => {
            let destination = call.args().at(if name == "bitop" { 2 } else { 1 });
            if let Some(position) = keys.iter().position(|name| name.key == destination) {
                keys.remove(position);
            }
        }
        _ => {}
    }
    keys
}

/// The source that has all members of the result, so that the others need only be probed.
fn pivot<'n>(call: &Call, sources: &'n [Name], excerpts: &Excerpts) -> Option<&'n Name> {
    match name(call).trim_end_matches("store").trim_end_matches("card") {
        "sinter" | "zinter" => sources.iter().min_by_key(|name| excerpts[name].memory),
        "sdiff" | "zdiff" => sources.first(),
        _ => None,
    }
}

impl Steps<'_, '_, '_> {
    /// Runs a command whose keys are held. `is_last`: no later step needs to see its writes.
    pub(super) async fn combine(&mut self, call: &Call, is_last: bool) -> Result<Vec<u8>, Setback> {
        let keys = BTreeSet::from_iter(call.keys());
        let mut excerpts = self.fetch(keys.iter(), Extent::Sample).await?;
        let sources = sources(call);
        let largest = sources.iter().max_by_key(|name| excerpts[name].memory);
        let host = self.attempt.places[largest.or(keys.first()).expect("it has keys")];
        let pivot = pivot(call, &sources, &excerpts);
        let memory = match pivot {
            Some(pivot) => excerpts[pivot].memory,
            None => sources.iter().map(|name| excerpts[name].memory).sum(),
        };
        // Serializing a value that cannot travel would only stall its node.
        if matches!(name(call), "rename" | "copy") && memory / MEMORY_PER_BYTE > self.room {
            return Err(Failure::refused(TOO_MANY_BYTES).into());
        }
        // A result that later steps need is stored twice.
        self.allow_time_for(if is_last { memory } else { 2 * memory }).await?;
        self.complete(&sources, pivot, host, &mut excerpts).await?;
        excerpts.retain(|name, _| self.attempt.places[name] != host);
        let guests: Vec<KeyCopy> = excerpts.into_values().map(|excerpt| excerpt.copy).collect();
        let sent: usize = guests.iter().map(|copy| copy.payload.len()).sum();
        let step = Step { calls: vec![call.clone()], guests: Some(guests), ..self.new_step() };
        let Stepped { replies, mut effects, events, .. } = self.exchange_one(host, step).await?;
        if !self.attempt.transaction.writes {
            effects.clear();
        }
        let mut returned = 0;
        for effect in &effects {
            if !sources.is_empty() && self.owner_of(effect)? != host {
                returned += effect.args().bytes();
            }
        }
        self.attempt.task.count(|stats| &stats.copied_bytes, (sent + returned) as u64);
        let room = self.room.checked_sub(sent.max(returned) as u64);
        self.room = room.ok_or_else(|| Failure::refused(TOO_MANY_BYTES))?;
        self.attempt.assign_events(events);
        if is_last {
            for effect in effects {
                self.add_effect(self.owner_of(&effect)?, effect)?;
            }
        } else {
            self.run_plain(&effects).await?;
        }
        Ok(reply::body(&replies).to_vec())
    }

    fn owner_of(&self, effect: &Call) -> Result<NodeId, Setback> {
        let owner = effect.keys().first().and_then(|key| self.attempt.places.get(key).copied());
        owner.ok_or(lost_link().into())
    }

    /// Replaces the samples of the sources that are not at the `host` by what the result needs.
    async fn complete(
        &mut self,
        sources: &[Name],
        pivot: Option<&Name>,
        host: NodeId,
        excerpts: &mut Excerpts,
    ) -> Result<(), Setback> {
        let is_lacking =
            |name: &&Name| !excerpts[name].is_whole && self.attempt.places[name] != host;
        let mut lacking: BTreeSet<&Name> = sources.iter().filter(is_lacking).collect();
        if lacking.is_empty() {
            return Ok(());
        }
        // Probing with a larger set would send more than a copy.
        let is_larger =
            |name: &&Name| pivot.is_some_and(|it| excerpts[name].memory > excerpts[it].memory);
        let probed: Vec<&Name> = lacking.extract_if(.., is_larger).collect();
        let pivot = if probed.is_empty() { None } else { pivot };
        lacking.extend(pivot.filter(|pivot| !excerpts[pivot].is_whole));
        excerpts.extend(self.fetch(lacking.into_iter(), Extent::Whole).await?);
        if let Some(pivot) = pivot {
            let extent = Extent::Members(excerpts[pivot].copy.payload.clone());
            excerpts.extend(self.fetch(probed.into_iter(), extent).await?);
        }
        Ok(())
    }

    async fn fetch<'n>(
        &mut self,
        names: impl Iterator<Item = &'n Name>,
        extent: Extent,
    ) -> Result<Excerpts, Setback> {
        let mut steps = BTreeMap::<NodeId, Step>::new();
        let mut wanted = Vec::new();
        for name in names {
            let new_step = || Step { extent: extent.clone(), ..self.new_step() };
            steps
                .entry(self.attempt.places[name])
                .or_insert_with(new_step)
                .copies
                .push(name.clone());
            wanted.push(name);
        }
        let mut excerpts = Excerpts::new();
        for (_, stepped) in self.exchange(steps).await? {
            for excerpt in stepped.copies {
                excerpts.insert(excerpt.copy.name.clone(), excerpt);
            }
        }
        if excerpts.keys().eq(wanted) { Ok(excerpts) } else { Err(lost_link().into()) }
    }

    /// Extends the intents for values of so much `memory`, unless the operator has set their time.
    async fn allow_time_for(&mut self, memory: u64) -> Result<(), Setback> {
        let limits = self.attempt.task.hub().config.proxy.clone();
        if memory >> 20 == 0 || !self.attempt.may_hold_longer() {
            return Ok(());
        }
        let time = u64::from(self.extra_time) + (memory >> 20) * TIME_PER_MEGABYTE;
        self.extra_time = time.min((limits.max_copy_bytes.0 >> 20) * TIME_PER_MEGABYTE) as u32;
        self.broadcast(self.new_step()).await
    }
}
