//! A vector set, whose index, elements and names change together.

use crate::element::{Element, Elements, element_of};
use crate::names::Names;
use crate::projection::Projection;
use crate::{commands, saved};
use std::ops::RangeInclusive;
use tessera_datatype::{Command, Counts, Cursor, DataType, Defrag, Item, Items, Progress};
use tessera_vector::{Quantization, SharedIndex};

/// The values of M that Redis allows.
pub(crate) const M_RANGE: RangeInclusive<usize> = 4..=4096;
pub(crate) const DEFAULT_M: usize = 16;

/// The approximate bytes of a node beyond its texts, for each of its two or three texts.
const OVERHEAD_PER_TEXT: usize = 100;

/// Named vectors, each with optional attributes.
#[derive(Clone, Debug)]
pub struct VectorSet {
    index: SharedIndex,
    /// The M that the set was created with.
    m: usize,
    projection: Option<Projection>,
    elements: Elements,
    names: Names,
    /// The number of elements that have attributes.
    with_attributes: usize,
    /// The sum of the elements' allocations.
    element_bytes: usize,
}

impl VectorSet {
    pub(crate) fn new(
        quantization: Quantization,
        dimension: usize,
        m: usize,
        projection: Option<Projection>,
    ) -> VectorSet {
        VectorSet {
            index: SharedIndex::new(quantization, dimension, m),
            m,
            projection,
            elements: Elements::new(1),
            names: Names::new(),
            with_attributes: 0,
            element_bytes: 0,
        }
    }

    /// The vectors and their graph.
    pub fn index(&self) -> &SharedIndex {
        &self.index
    }

    /// The index, for a loader that calls [`VectorSet::push_element`] for each node that it adds.
    pub(crate) fn index_mut(&mut self) -> &mut SharedIndex {
        &mut self.index
    }

    pub(crate) fn len(&self) -> u32 {
        self.index.len()
    }

    pub(crate) fn m(&self) -> usize {
        self.m
    }

    pub(crate) fn projection(&self) -> Option<&Projection> {
        self.projection.as_ref()
    }

    pub(crate) fn with_attributes(&self) -> usize {
        self.with_attributes
    }

    pub(crate) fn element(&self, node: u32) -> &Element {
        element_of(&self.elements, node)
    }

    /// The node that has this name.
    pub(crate) fn find(&self, name: &[u8]) -> Option<u32> {
        self.names.find(&self.elements, name)
    }

    /// Shows the nodes in the order of their names, from `start` on, until `see` returns false.
    pub(crate) fn scan(&self, start: &[u8], see: &mut dyn FnMut(u32) -> bool) {
        self.names.scan(&self.elements, start, see);
    }

    /// Adds an element or replaces its vector, and returns whether it is new. An element keeps its
    /// attributes unless others are given.
    pub(crate) fn add(
        &mut self,
        name: &[u8],
        components: &[f32],
        attributes: Option<&[u8]>,
        ef: usize,
    ) -> bool {
        let projected = self.projection.as_ref().map(|matrix| matrix.apply(components));
        let components = projected.as_deref().unwrap_or(components);
        let Some(node) = self.find(name) else {
            self.index.push(components, name, ef);
            self.push_element(Element::new(name, attributes.unwrap_or_default()));
            return true;
        };
        self.index.replace(node, components, name, ef);
        if let Some(attributes) = attributes {
            self.set_attributes(node, attributes);
        }
        false
    }

    /// Names the last node of the index. No other node has that name.
    pub(crate) fn push_element(&mut self, element: Element) {
        let node = self.elements.len() as u32;
        self.elements.push();
        self.replace_element(node, element);
        self.names.insert(&self.elements, node);
    }

    /// Replaces the attributes of a node. An empty text removes them.
    pub(crate) fn set_attributes(&mut self, node: u32, attributes: &[u8]) {
        self.replace_element(node, Element::new(self.element(node).name(), attributes));
    }

    /// Removes a node, and gives its number to the last one.
    pub(crate) fn remove(&mut self, node: u32) {
        let last = self.len() - 1;
        self.index.swap_remove(node);
        self.names.remove(&self.elements, element_of(&self.elements, node).name());
        if node != last {
            self.replace_element(node, self.element(last).clone());
            self.names.insert(&self.elements, node);
        }
        self.replace_element(last, Element::default());
        self.elements.pop();
    }

    /// Drops the nodes of a part that has failed to load, given the former size and entry.
    fn undo_part(&mut self, len: u32, entry: Option<u32>) {
        self.index.undo_restore(len, entry);
        for node in (len..self.elements.len() as u32).rev() {
            self.names.remove(&self.elements, element_of(&self.elements, node).name());
            self.replace_element(node, Element::default());
            self.elements.pop();
        }
    }

    fn replace_element(&mut self, node: u32, new: Element) {
        self.element_bytes += new.memory();
        self.with_attributes += usize::from(new.attributes().is_some());
        let old = std::mem::replace(&mut self.elements.row_mut(node as usize)[0], new);
        self.element_bytes -= old.memory();
        self.with_attributes -= usize::from(old.attributes().is_some());
    }
}

impl DataType for VectorSet {
    const NAME: &'static str = "vectorset";
    const VERSIONS: &'static [u16] = &[0];
    const COMMANDS: &'static [Command] = commands::COMMANDS;
    const HAS_PARTS: bool = true;
    const HAS_ATOMIC_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _samples: usize) -> usize {
        self.index.memory()
            + self.projection.as_ref().map_or(0, Projection::memory)
            + self.elements.memory()
            + self.element_bytes
            + Names::memory(self.elements.len())
    }

    fn allocated_for(item: &Item<'_>) -> usize {
        match item {
            Item::Text(_) | Item::Long(_) => item.text_len() + OVERHEAD_PER_TEXT,
            _ => 0,
        }
    }

    fn unshare(&mut self) {
        self.index.unshare();
        self.projection.iter_mut().for_each(Projection::unshare);
        self.names.unshare();
        for node in 0..self.len() {
            self.replace_element(node, self.element(node).unshared());
        }
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        // The cursor's limit counts the arrays that are done.
        loop {
            let has_more = match cursor.limit.checked_sub(SharedIndex::ARRAYS) {
                None => self.index.defrag(cursor.limit, &mut cursor.index, defrag),
                Some(0) => self.elements.defrag(&mut cursor.index, defrag, &mut |page, defrag| {
                    page.iter_mut().for_each(|element| element.defrag(defrag));
                }),
                Some(_) => return self.names.defrag(&mut cursor.path, defrag),
            };
            if !has_more {
                cursor.limit += 1;
                cursor.index = 0;
            }
            if defrag.is_spent() {
                return true;
            }
        }
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        saved::rdb::save(self, progress, put)
    }

    fn load(_version: u16, items: &mut Items) -> Result<Self, &'static str> {
        saved::rdb::load(items)
    }

    fn digest(&self, put: &mut dyn FnMut(Item<'_>)) {
        saved::digest(self, put);
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        saved::parts::save(self, progress, put)
    }

    fn load_first_part(items: &mut Items) -> Result<Self, &'static str> {
        let mut set = saved::load_header(items)?.set;
        saved::parts::load(&mut set, items)?;
        Ok(set)
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        let len = self.len();
        let entry = self.index.entry();
        saved::parts::load(self, items).inspect_err(|_| self.undo_part(len, entry))
    }
}
