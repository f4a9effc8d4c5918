//! Changes of the values that a path has selected. All are made, or none.

use crate::document::{Edit, Owned};
use crate::write::string_text_len;
use crate::{Document, Error, Limits, Match, Node, Place, Shape};
use smallvec::SmallVec;
use std::borrow::Cow;
use std::ops::Range;

/// The approximate bytes that one change duplicates in a copy: a page of chunks.
pub(crate) const UNSHARED_BYTES: usize = 32 << 10;
/// The growth in bytes after which the remaining changes are estimated before they are made.
const FORECAST_AFTER: usize = 64 << 10;

/// A change of one value.
#[derive(Debug, Clone)]
pub enum Change<'a> {
    /// Another value takes its place.
    Replace(Cow<'a, Document>),
    /// A merge patch (RFC 7396) is applied to it.
    Merge(&'a Document),
    /// An object gets a member with a new name.
    Add(&'a [u8], &'a Document),
    /// An array gets values before this position.
    Insert(usize, &'a [Document]),
    /// An array loses the value at this position.
    Remove(usize),
    /// An array keeps only these positions.
    Keep(Range<usize>),
    /// Its parent loses it. It must not be the root, nor be selected twice.
    Delete,
}

/// Changes that have been checked, and cannot fail.
#[derive(Debug)]
pub struct Pending<'a>(pub(crate) Step<'a>);

#[derive(Debug)]
pub(crate) enum Step<'a> {
    One(Place, Change<'a>),
    /// A copy with several changes, and the memory that it shares with the values of the changes.
    Whole(Document, usize),
}

impl Pending<'_> {
    /// The most memory that is allocated already, and is new to the document.
    #[inline]
    pub(crate) fn linked_memory(&self) -> usize {
        match &self.0 {
            Step::One(_, change) => change.linked_memory(),
            Step::Whole(copy, linked) => copy.own_memory() + linked,
        }
    }

    /// Makes the changes in the document that they were prepared for.
    #[inline]
    pub fn apply(self, document: &mut Document) {
        match self.0 {
            Step::One(place, change) => change.apply(document, &place),
            Step::Whole(copy, _) => *document = copy,
        }
    }
}

/// Asks `plan` for the change of each match, and for a result. Returns the changes, if there are
/// any, and the results in the order of the matches.
///
/// Several changes are made in a copy, from the document's end to its beginning, and inner values
/// first. No change moves the place of a later one then. `plan` may be asked twice for a match.
///
/// # Errors
/// If `plan` fails, or the document would exceed a limit.
pub fn prepare<'c, R, E: From<Error>>(
    document: &Document,
    matches: &[Match<'_>],
    limits: &Limits,
    mut plan: impl FnMut(Node<'_>) -> Result<(Option<Change<'c>>, R), E>,
) -> Result<(Option<Pending<'c>>, SmallVec<R, 1>), E> {
    if let [only] = matches {
        let (change, result) = plan(only.node)?;
        let Some(change) = change else { return Ok((None, SmallVec::from([result]))) };
        change.check_depth(only.place.len(), limits)?;
        change.check_size(document, only.node, limits)?;
        if let Change::Insert(..) = change {
            limits.work(document).spend(change.shifts(document, &only.place))?;
        }
        return Ok((
            Some(Pending(Step::One(only.place.clone(), change))),
            SmallVec::from([result]),
        ));
    }
    let mut work = limits.work(document);
    let each = size_of::<usize>() + 2 * size_of::<Option<R>>();
    work.reserve(matches.iter().map(|it| it.memory() + each).sum())?;
    let size = document.node().memory();
    work.reserve(size.min(matches.len() * UNSHARED_BYTES))?;
    let is_limited = limits.growth != usize::MAX;
    let mut needs_forecast = is_limited;

    let order = last_first(matches);
    let mut results: Vec<Option<R>> = matches.iter().map(|_| None).collect();
    let (mut copy, mut is_changed, mut linked) = (document.clone(), false, 0);
    for (done, &at) in order.iter().enumerate() {
        let place = &matches[at].place;
        let target = copy.node().at(place);
        let (change, result) = plan(target)?;
        results[at] = Some(result);
        let Some(change) = change else { continue };
        change.check_size(&copy, target, limits)?;
        work.spend(change.steps() + change.shifts(&copy, place))?;
        change.check_depth(place.len(), limits)?;
        let mut growth = copy.node().memory().saturating_sub(size);
        if growth > FORECAST_AFTER && std::mem::take(&mut needs_forecast) {
            let later = order[done + 1..].iter().map(|&at| matches[at].node);
            let added = later.filter_map(|node| Some(plan(node).ok()?.0?.growth(node)));
            growth = growth.saturating_add_signed(added.sum());
        }
        if growth > limits.growth {
            return Err(Error::Growth.into());
        }
        if growth > work.bytes {
            return Err(Error::Memory.into());
        }
        if is_limited && is_changed {
            change.apply_unshared(&mut copy, place);
        } else {
            linked += change.linked_memory();
            change.apply(&mut copy, place);
        }
        is_changed = true;
    }
    let pending = is_changed.then_some(Pending(Step::Whole(copy, linked)));
    Ok((pending, results.into_iter().flatten().collect()))
}

/// The indexes of the matches, from the document's end to its beginning.
fn last_first(matches: &[Match<'_>]) -> Vec<usize> {
    let mut order: Vec<usize> = (0..matches.len()).collect();
    order.sort_by(|&left, &right| matches[right].place.cmp(&matches[left].place));
    order
}

impl Change<'_> {
    /// The values that it brings.
    pub(crate) fn values(&self) -> &[Document] {
        match self {
            Change::Replace(value) => std::slice::from_ref(value),
            Change::Merge(value) | Change::Add(_, value) => std::slice::from_ref(value),
            Change::Insert(_, values) => values,
            Change::Remove(_) | Change::Keep(_) | Change::Delete => &[],
        }
    }

    /// The memory of its values that a document shares, instead of copying them.
    #[inline]
    fn linked_memory(&self) -> usize {
        let linked = self.values().iter().filter(|value| !matches!(value.0, Owned::Packed(_)));
        linked.map(|value| value.node().memory()).sum()
    }

    /// A low estimate of the memory that it adds, in bytes.
    fn growth(&self, target: Node<'_>) -> isize {
        let added: usize = self.values().iter().map(|value| value.node().memory()).sum();
        match self {
            Change::Replace(_) | Change::Merge(_) => added as isize - target.memory() as isize,
            _ => added as isize,
        }
    }

    /// Applies it with private copies of its values. Shared ones would take their memory later,
    /// in commands that do not check for it.
    fn apply_unshared(self, document: &mut Document, place: &[u32]) {
        if self.values().iter().all(|value| matches!(value.0, Owned::Packed(_))) {
            return self.apply(document, place);
        }
        let mut values = self.values().to_vec();
        values.iter_mut().for_each(Document::unshare);
        let change = match self {
            Change::Replace(_) => Change::Replace(Cow::Borrowed(&values[0])),
            Change::Merge(_) => Change::Merge(&values[0]),
            Change::Add(name, _) => Change::Add(name, &values[0]),
            Change::Insert(position, _) => Change::Insert(position, &values),
            Change::Remove(_) | Change::Keep(_) | Change::Delete => self,
        };
        change.apply(document, place);
    }

    /// Its work, beside that of finding its place.
    fn steps(&self) -> usize {
        self.values().iter().map(|value| 1 + value.node().text_len() / 8).sum()
    }

    /// The work of renumbering the entries behind those that it inserts or removes.
    fn shifts(&self, whole: &Document, place: &[u32]) -> usize {
        /// The entries of a large array that are renumbered in one step.
        const AT_ONCE: usize = 1 << 15;
        let (count, position, parent) = match (self, place) {
            (Change::Insert(position, values), _) => (values.len(), *position, place),
            (Change::Delete, [parent @ .., position]) => (1, *position as usize, parent),
            _ => return 0,
        };
        count * (whole.node().at(parent).len().saturating_sub(position) / AT_ONCE)
    }

    fn check_depth(&self, level: usize, limits: &Limits) -> Result<(), Error> {
        let level = level + usize::from(matches!(self, Change::Add(..) | Change::Insert(..)));
        let is_too_deep = |value: &Document| {
            let depth = value.node().depth();
            depth > 0 && level + depth > limits.depth
        };
        if self.values().iter().any(is_too_deep) { Err(Error::Depth) } else { Ok(()) }
    }

    /// A patch counts as if it only added, and each new entry as if it had a comma.
    pub(crate) fn check_size(
        &self,
        whole: &Document,
        target: Node<'_>,
        limits: &Limits,
    ) -> Result<(), Error> {
        let name = if let Change::Add(name, _) = self { string_text_len(name) + 1 } else { 0 };
        let total = |len: &dyn Fn(Node<'_>) -> usize| {
            let values = self.values().iter().map(|value| len(value.node()) + 1);
            len(whole.node()) + name + values.sum::<usize>()
        };
        if self.values().is_empty() || total(&|node| node.text_bound()) <= limits.text_len {
            return Ok(());
        }
        let gone = if let Change::Replace(_) = self { target.text_len() + 1 } else { 0 };
        let fits = total(&|node| node.text_len()) - gone <= limits.text_len;
        if fits { Ok(()) } else { Err(Error::Size) }
    }

    pub(crate) fn apply(self, document: &mut Document, place: &[u32]) {
        let len = |document: &Document| document.node().at(place).len();
        match self {
            Change::Replace(value) => document.edit(place, &Edit::Replace(value.node())),
            Change::Merge(patch) => merge(document, &mut place.into(), patch.node()),
            Change::Add(name, value) => {
                document.edit(place, &Edit::Insert(len(document), name, value.node()));
            }
            Change::Insert(position, values) => {
                for (position, value) in (position..).zip(values) {
                    document.edit(place, &Edit::Insert(position, &[], value.node()));
                }
            }
            Change::Remove(position) => document.edit(place, &Edit::Remove(position..position + 1)),
            Change::Keep(range) => {
                document.edit(place, &Edit::Remove(range.end..len(document)));
                document.edit(place, &Edit::Remove(0..range.start));
            }
            Change::Delete => {
                let (&position, parent) = place.split_last().expect("the root is not deleted");
                Change::Remove(position as usize).apply(document, parent);
            }
        }
    }
}

fn merge(document: &mut Document, place: &mut Place, patch: Node<'_>) {
    if !patch.is_object() {
        return document.edit(place, &Edit::Replace(patch));
    }
    if !document.node().at(place).is_object() {
        document.edit(place, &Edit::Replace(Document::of(Shape::Object).node()));
    }
    for (name, value) in patch.entries() {
        let target = document.node().at(place);
        let position = match (target.member(name), value.shape()) {
            (None, Shape::Null) => continue,
            (Some((position, _)), Shape::Null) => {
                document.edit(place, &Edit::Remove(position..position + 1));
                continue;
            }
            (Some((position, _)), _) => position,
            (None, _) => {
                let end = target.len();
                document.edit(place, &Edit::Insert(end, name, Document::of(Shape::Null).node()));
                end
            }
        };
        place.push(position as u32);
        merge(document, place, value);
        place.pop();
    }
}
