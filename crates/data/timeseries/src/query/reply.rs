//! The reply to a query, from the parts of all shards.

use super::part::{Entry, for_each_row, row_bytes};
use super::{FoundSeries, Grouping, Labels, Query, Samples};
use crate::aggregate::{Accumulator, Aggregator};
use crate::number::{reply_row, reply_sample};
use crate::range::{EMPTY_MAX, TOO_MANY_EMPTY};
use crate::{Sample, packed};
use std::collections::BTreeSet;
use tessera_datatype::Done;
use tessera_resp::{Protocol, Reply};

impl Query {
    /// Merges the parts, and replies. A key that several parts have counts once.
    ///
    /// # Errors
    /// If EMPTY would make the reply too large. Nothing has been replied then.
    pub fn finish(&self, parts: Vec<FoundSeries>, reply: &mut Reply) -> Done {
        if parts.iter().fold(0, |sum, part| part.empty_values.saturating_add(sum)) > EMPTY_MAX {
            return Err(TOO_MANY_EMPTY);
        }
        let mut entries: Vec<_> = parts.iter().flat_map(FoundSeries::entries).collect();
        sort(&mut entries, |entry| entry.key);
        entries.dedup_by_key(|entry| entry.key);
        if let Samples::Range { excludes_empty: true, .. } = self.samples {
            entries.retain(|entry| !entry.rows.is_empty());
        }
        if self.lists_labels() {
            let wants_names = matches!(self.labels, Labels::DistinctNames);
            let labels = entries.iter().flat_map(|entry| packed::pairs(entry.labels));
            let texts: BTreeSet<_> =
                labels.map(|it| if wants_names { it.0 } else { it.1 }).collect();
            reply.set(texts.len());
            texts.iter().for_each(|text| reply.bulk(text));
        } else if let Some(grouping) = &self.grouping {
            sort(&mut entries, group_of);
            let groups = entries.chunk_by(|one, other| group_of(one) == group_of(other));
            reply_pairs(reply, groups.clone().count());
            groups.for_each(|group| self.reply_group(reply, grouping, group));
        } else if self.reads_samples() {
            reply_pairs(reply, entries.len());
            entries.iter().for_each(|entry| self.reply_series(reply, entry));
        } else {
            reply.set(entries.len());
            entries.iter().for_each(|entry| reply.bulk(entry.key));
        }
        Ok(())
    }

    fn reply_series(&self, reply: &mut Reply, entry: &Entry<'_>) {
        let Samples::Range { range, .. } = &self.samples else {
            let mut last = None;
            for_each_row(entry.rows, 1, &mut |time, row| {
                last = Some(Sample { time, value: row[0] })
            });
            reply_head(reply, entry.key, 2);
            self.reply_labels(reply, entry.labels);
            return reply_sample(reply, last);
        };
        reply_head(reply, entry.key, 3);
        self.reply_labels(reply, entry.labels);
        let aggregators = range.aggregators();
        reply_list(reply, "aggregators", &mut aggregators.iter().map(|it| it.word().as_bytes()));
        let width = aggregators.len().max(1);
        reply.array(entry.rows.len() / row_bytes(width));
        for_each_row(entry.rows, width, &mut |time, values| reply_row(reply, time, values));
    }

    fn reply_group(&self, reply: &mut Reply, grouping: &Grouping, group: &[Entry<'_>]) {
        let value = group_of(&group[0]);
        let reducer = grouping.reducer.word().as_bytes();
        let keys: Vec<_> = group.iter().map(|entry| entry.key).collect();
        let mut labels = Vec::new();
        let mut put = |texts: &[&[u8]]| texts.iter().for_each(|it| packed::put(&mut labels, it));
        put(&[&grouping.label, value]);
        if reply.protocol != Protocol::Resp3 || matches!(self.labels, Labels::Selected(_)) {
            put(&[b"__reducer__", reducer, b"__source__", &keys.join(&b',')]);
        }
        reply_head(reply, &[&grouping.label[..], value].join(&b'='), 4);
        self.reply_labels(reply, &labels);
        reply_list(reply, "reducers", &mut [reducer].into_iter());
        reply_list(reply, "sources", &mut keys.into_iter());
        let samples = grouping.reduce(group);
        reply.array(samples.len());
        samples.into_iter().for_each(|sample| reply_sample(reply, Some(sample)));
    }

    fn reply_labels(&self, reply: &mut Reply, labels: &[u8]) {
        let Labels::Selected(names) = &self.labels else {
            reply_pairs(reply, packed::pairs(labels).count());
            return packed::pairs(labels).for_each(|it| reply_label(reply, it.0, Some(it.1)));
        };
        reply_pairs(reply, names.len());
        for name in names {
            match packed::pairs(labels).find(|label| label.0.eq_ignore_ascii_case(name)) {
                Some((name, value)) => reply_label(reply, name, Some(value)),
                None => reply_label(reply, name, None),
            }
        }
    }
}

impl Grouping {
    /// One sample for each time that a series of the group has.
    fn reduce(&self, group: &[Entry<'_>]) -> Vec<Sample> {
        let mut samples = Vec::new();
        for entry in group {
            for_each_row(entry.rows, 1, &mut |time, row| {
                samples.push(Sample { time, value: row[0] })
            });
        }
        samples.sort_by_key(|sample| if self.is_reversed { !sample.time } else { sample.time });
        let reduce = |run: &[Sample]| {
            let mut accumulator = Accumulator::new(self.reducer);
            accumulator.add(run);
            let is_sum = self.reducer == Aggregator::Sum;
            let empty = if is_sum { f64::NAN } else { accumulator.empty_result() };
            Sample { time: run[0].time, value: accumulator.result().unwrap_or(empty) }
        };
        samples.chunk_by(|one, other| one.time == other.time).take(self.count).map(reduce).collect()
    }
}

fn sort<'a>(entries: &mut [Entry<'a>], by: fn(&Entry<'a>) -> &'a [u8]) {
    entries.sort_by_key(by);
}

/// The value of the label of GROUPBY, which is the only one that such an entry has.
fn group_of<'a>(entry: &Entry<'a>) -> &'a [u8] {
    packed::pairs(entry.labels).next().unwrap_or_default().1
}

/// Starts a map in RESP3, or an array with one element for each pair.
pub(crate) fn reply_pairs(reply: &mut Reply, len: usize) {
    if reply.protocol == Protocol::Resp3 { reply.map(len) } else { reply.array(len) }
}

pub(crate) fn reply_label(reply: &mut Reply, name: &[u8], value: Option<&[u8]>) {
    if reply.protocol != Protocol::Resp3 {
        reply.array(2);
    }
    reply.bulk(name);
    match value {
        Some(value) => reply.bulk(value),
        None => reply.null(),
    }
}

/// Starts a series, which has so many fields in RESP3. In RESP2 it has labels and samples.
fn reply_head(reply: &mut Reply, name: &[u8], fields: usize) {
    if reply.protocol == Protocol::Resp3 {
        reply.bulk(name);
        reply.array(fields);
    } else {
        reply.array(3);
        reply.bulk(name);
    }
}

/// Adds a field that only RESP3 has.
fn reply_list(reply: &mut Reply, name: &str, texts: &mut dyn ExactSizeIterator<Item = &[u8]>) {
    if reply.protocol == Protocol::Resp3 {
        reply.map(1);
        reply.bulk(name.as_bytes());
        reply.array(texts.len());
        texts.for_each(|text| reply.bulk(text));
    }
}
