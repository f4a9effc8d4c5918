//! The name and the attributes of an element.

use std::ops::Range;
use std::sync::Arc;
use tessera_datatype::{Defrag, Item, LongText, PIECE, STEP_BYTES, SharedRows};

/// The bytes that hold the length of the name.
const LENGTH: usize = size_of::<u32>();

/// One allocation with the name's length, the name and the attributes. The default fills unused
/// rows.
#[derive(Clone, Default, Debug)]
pub(crate) struct Element(Option<Arc<[u8]>>);

/// The elements by the numbers of their nodes.
pub(crate) type Elements = SharedRows<Element>;

/// The element of a node.
pub(crate) fn element_of(elements: &Elements, node: u32) -> &Element {
    &elements.row(node as usize)[0]
}

impl Element {
    /// The longest name.
    pub(crate) const MAX_NAME: usize = u32::MAX as usize;

    /// An element. Empty attributes stand for none.
    pub(crate) fn new(name: &[u8], attributes: &[u8]) -> Element {
        let length = u32::try_from(name.len()).expect("the caller limits the name");
        Element(Some([&length.to_le_bytes(), name, attributes].concat().into()))
    }

    fn parts(&self) -> (&[u8], &[u8]) {
        match self.0.as_deref().and_then(<[u8]>::split_first_chunk) {
            Some((length, rest)) => rest.split_at(u32::from_le_bytes(*length) as usize),
            None => (&[], &[]),
        }
    }

    pub(crate) fn name(&self) -> &[u8] {
        self.parts().0
    }

    pub(crate) fn attributes(&self) -> Option<&[u8]> {
        Some(self.parts().1).filter(|text| !text.is_empty())
    }

    /// The name and the attributes, as they are saved.
    pub(crate) fn items(&self) -> [Item<'_>; 2] {
        let bytes = self.0.as_ref().expect("the row is in use");
        let end_of_name = LENGTH + self.name().len();
        [text_item(bytes, LENGTH..end_of_name), text_item(bytes, end_of_name..bytes.len())]
    }

    /// The bytes of its allocation, with the reference counts and the allocator's rounding.
    pub(crate) fn memory(&self) -> usize {
        self.0
            .as_ref()
            .map_or(0, |bytes| (2 * size_of::<usize>() + bytes.len()).next_multiple_of(16))
    }

    /// A copy that shares nothing.
    pub(crate) fn unshared(&self) -> Element {
        Element(self.0.as_deref().map(Arc::from))
    }

    pub(crate) fn defrag(&mut self, defrag: &mut Defrag) {
        if let Some(bytes) = &mut self.0 {
            defrag_bytes(bytes, defrag);
        }
    }
}

/// Moves bytes out of a sparse span, unless they are shared or too many for one step.
pub(crate) fn defrag_bytes(bytes: &mut Arc<[u8]>, defrag: &mut Defrag) {
    let is_movable = Arc::strong_count(bytes) == 1 && bytes.len() <= STEP_BYTES;
    if is_movable && defrag.wants(bytes.as_ptr(), bytes.len()) {
        *bytes = Arc::from(&**bytes);
    }
}

/// A part of `bytes` as an item, which is written in pieces if it is long.
pub(crate) fn text_item(bytes: &Arc<[u8]>, range: Range<usize>) -> Item<'_> {
    if range.len() <= STEP_BYTES {
        return Item::Text(bytes[range].into());
    }
    let bytes = Arc::clone(bytes);
    let end = range.end;
    let piece = move |start: usize| Arc::from(&bytes[start..end.min(start + PIECE)]);
    Item::Long(LongText::new(range.len(), range.step_by(PIECE).map(piece)))
}
