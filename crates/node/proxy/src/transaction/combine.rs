//! Commands that combine the values of several nodes, such as SINTER, ZRANGESTORE and RENAME.
//!
//! The owners first tell the sizes. The command then has a dry run at the owner of its largest
//! source, with as much of the other keys as its result needs.

use super::Setback;
use super::steps::Steps;
use crate::reply;
use crate::task::{Failure, lost_link, name};
use std::collections::{BTreeMap, BTreeSet};
use tessera_peer::wire::{
    Call, Excerpt, Extent, KeyCopy, MEMORY_PER_BYTE, Name, Step, Stepped, TOO_MANY_BYTES,
};
use tessera_slot::NodeId;

/// Each full megabyte of the combined values adds so many milliseconds to the hold time. The sum
/// is at most half of that for each megabyte of `proxy-max-copy-bytes`.
const TIME_PER_MEGABYTE: u64 = 200;
/// About so many bytes of values are copied in a millisecond.
const BYTES_PER_MILLISECOND: u64 = 32 << 10;
/// Samples and dry runs share a round trip up to so many bytes of values.
const ROUND_TRIP_BYTES: u64 = 1 << 20;
/// Large samples may take this part of what `proxy-max-copy-bytes` still allows.
const SAMPLES_PART: u64 = 256;

type Excerpts = BTreeMap<Name, Excerpt>;

/// The keys whose values a call reads, in their order. It overwrites the others, or leaves them.
fn sources(call: &Call) -> Vec<Name> {
    let mut keys = call.keys();
    match name(call) {
        "msetnx" | "msetex" => keys.clear(),
        "rename" | "renamenx" | "copy" | "move" | "sort" | "georadius" | "georadiusbymember" => {
            keys.truncate(1);
        }
        name if matches!(name, "bitop" | "bitroarop") || name.ends_with("store") => {
            let destination = call.args().at(if name.ends_with("store") { 1 } else { 2 });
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
    /// Runs the assigned calls, and then has a dry run of each of these independent commands.
    /// `is_final_read`: the transaction only reads, and ends with them.
    pub(super) async fn run_dry(
        &mut self,
        calls: &[&Call],
        is_final_read: bool,
    ) -> Result<Vec<Stepped>, Setback> {
        let keys = BTreeSet::from_iter(calls.iter().flat_map(|call| call.keys()));
        let samples = self.fetch(keys.iter(), self.extent_of_samples(calls, &keys)).await?;
        let mut results = Vec::with_capacity(calls.len());
        while let rest @ [_, ..] = &calls[results.len()..] {
            let mut steps = Vec::new();
            let mut sent = Vec::new();
            let mut bytes = 0;
            while steps.len() < rest.len() && bytes < ROUND_TRIP_BYTES {
                let call = rest[steps.len()];
                let (host, remote_keys, memory) = self.gather(call, &samples).await?;
                let payloads: usize = remote_keys.iter().map(|copy| copy.payload.len()).sum();
                bytes += memory + payloads as u64;
                sent.push(payloads);
                let remote_keys = Some(remote_keys);
                steps.push((
                    host,
                    Step { calls: vec![call.clone()], remote_keys, ..self.new_step() },
                ));
            }
            self.is_final_read = is_final_read && steps.len() == rest.len();
            let stepped = self.exchange(steps).await?;
            for ((call, sent), (host, mut result)) in rest.iter().zip(sent).zip(stepped) {
                if !self.attempt.transaction.writes {
                    result.effects.clear();
                }
                self.count_dry_run(call, host, sent, &result.effects)?;
                results.push(result);
            }
        }
        Ok(results)
    }

    /// Assigns the effects of a dry run, and returns its reply.
    pub(super) fn assign_effects(&mut self, result: Stepped) -> Result<Vec<u8>, Setback> {
        self.attempt.assign_events(result.events);
        for effect in result.effects {
            if !self.is_scripted {
                self.count_effect(&effect)?;
            }
            self.attempt.assign(self.owner_of(&effect)?, effect);
        }
        Ok(reply::body(&result.replies).to_vec())
    }

    /// Where round trips take long, sources are copied whole if that is quicker than asking again.
    fn extent_of_samples(&self, calls: &[&Call], keys: &BTreeSet<Name>) -> Extent {
        let links = &self.attempt.task.hub().links;
        let used = keys.iter().map(|key| self.attempt.link(self.attempt.places[key]));
        let millis = used.map(|link| links.round_trip(link)).max().unwrap_or(0);
        if millis == 0 || calls.iter().all(|call| sources(call).len() < 2) {
            return Extent::Sample;
        }
        let bytes = (millis * BYTES_PER_MILLISECOND).min(ROUND_TRIP_BYTES);
        let uses: usize = calls.iter().map(|call| call.keys().len()).sum();
        Extent::SampleUpTo(bytes.min(self.room / SAMPLES_PART) / uses as u64)
    }

    /// Returns the node for a command's dry run, the copies that it needs, and the memory of the
    /// values that it combines.
    async fn gather(
        &mut self,
        call: &Call,
        samples: &Excerpts,
    ) -> Result<(NodeId, Vec<KeyCopy>, u64), Setback> {
        let mut excerpts = Excerpts::new();
        for key in call.keys() {
            excerpts.entry(key).or_insert_with_key(|key| samples[key].clone());
        }
        let sources = sources(call);
        let largest = sources.iter().max_by_key(|name| excerpts[name].memory);
        let host = self.attempt.places[largest.or(excerpts.keys().next()).expect("it has keys")];
        let pivot = pivot(call, &sources, &excerpts);
        let memory = match pivot {
            Some(pivot) => excerpts[pivot].memory,
            None => sources.iter().map(|name| excerpts[name].memory).sum(),
        };
        // Serializing a value that cannot travel would only stall its node.
        if matches!(name(call), "rename" | "copy") && memory / MEMORY_PER_BYTE > self.room {
            return Err(Failure::refused(TOO_MANY_BYTES).into());
        }
        self.allow_time_for(memory);
        self.complete(&sources, pivot, host, &mut excerpts).await?;
        excerpts.retain(|name, _| self.attempt.places[name] != host);
        Ok((host, excerpts.into_values().map(|it| it.copy).collect(), memory))
    }

    /// Counts the bytes that were `sent` for a dry run, and those that its effects send back.
    fn count_dry_run(
        &mut self,
        call: &Call,
        host: NodeId,
        sent: usize,
        effects: &[Call],
    ) -> Result<(), Setback> {
        let has_sources = !sources(call).is_empty();
        let mut returned = 0;
        for effect in effects {
            if has_sources && self.owner_of(effect)? != host {
                returned += effect.args().bytes();
            }
        }
        self.attempt.task.count(|stats| &stats.dry_runs, 1);
        self.attempt.task.count(|stats| &stats.copied_bytes, (sent + returned) as u64);
        let room = self.room.checked_sub(sent.max(returned) as u64);
        self.room = room.ok_or_else(|| Failure::refused(TOO_MANY_BYTES))?;
        Ok(())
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
        let copies = self.run_assigned(Vec::from_iter(steps)).await?;
        let excerpts: Excerpts = copies.into_iter().map(|it| (it.copy.name.clone(), it)).collect();
        if excerpts.keys().eq(wanted) { Ok(excerpts) } else { Err(lost_link().into()) }
    }

    /// Extends the intents for values of so much `memory`, from the next round trip on.
    fn allow_time_for(&mut self, memory: u64) {
        if self.may_extend() {
            let most = self.attempt.task.hub().config.proxy.max_copy_bytes.0 >> 20;
            let time = u64::from(self.extra_time) + (memory >> 20) * TIME_PER_MEGABYTE;
            self.extra_time = time.min(most * TIME_PER_MEGABYTE / 2) as u32;
        }
    }
}
