//! Values of the types that Redis has as modules. This crate knows them only by [`ModuleValue`].
//!
//! A capture is a copy of the value. So a type shares the parts of a large value between its
//! copies, and copies a part before it changes it.

mod aux_data;
mod capture;
mod items;

use crate::capture::{OldParts, Remains, ValuePart};
use crate::defrag::{Cursor, Defrag};
use crate::hasher::HashCode;
use crate::{Collection, Kind};
use capture::{Captures, Open};
use std::alloc::Layout;
use std::any::Any;
use std::borrow::Cow;
use std::fmt::{self, Debug};
use std::ptr::NonNull;
use std::sync::Arc;

pub use aux_data::{AuxItem, ModuleAux};
pub use capture::CopyCount;
pub use items::{Items, Text};

/// The characters of a type's name, by their six bits.
const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
const NAME_LEN: usize = 9;
const VERSION_BITS: u32 = 10;

/// The name of a type and the version of its layout, as RDB has them in one number.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ModuleId(pub u64);

impl ModuleId {
    /// Stands for arrays, which are values of this kind here, but have an RDB type of their own.
    ///
    /// Their items are the number of elements, and 1 with the last inserted index or else 0. Each
    /// element follows as its index and its value: a text, a signed number or a double.
    pub const ARRAY: ModuleId = ModuleId::new("array----", 0);

    /// # Panics
    /// Unless the name has nine letters, digits, `-` or `_`, and the version is below 1,024.
    pub const fn new(name: &str, version: u16) -> ModuleId {
        assert!(name.len() == NAME_LEN && version >> VERSION_BITS == 0);
        let (mut id, mut at) = (0, 0);
        while at < NAME_LEN {
            let mut code = 0;
            while ALPHABET[code] != name.as_bytes()[at] {
                code += 1;
            }
            (id, at) = (id << 6 | code as u64, at + 1);
        }
        ModuleId(id << VERSION_BITS | version as u64)
    }

    /// The version of the layout.
    pub fn version(self) -> u16 {
        (self.0 % (1 << VERSION_BITS)) as u16
    }

    /// Describes the module that writes auxiliary data of this type, for messages.
    pub fn describe_module(self) -> &'static str {
        match self.name().as_str() {
            "ft_index0" | "scdtype00" => "the module RediSearch",
            "Vk-Search" => "the module valkey-search",
            _ => "a module",
        }
    }

    /// The name of the type.
    pub fn name(self) -> String {
        let code = |at| (self.0 >> (VERSION_BITS as usize + 6 * at)) as usize % ALPHABET.len();
        (0..NAME_LEN).rev().map(|at| char::from(ALPHABET[code(at)])).collect()
    }
}

impl fmt::Display for ModuleId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "'{}' (version {})", self.name(), self.version())
    }
}

/// One of the items that such a value consists of in RDB.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "each variant's type says what it is")]
pub enum Item<'a> {
    Signed(i64),
    Unsigned(u64),
    Float(f32),
    Double(f64),
    Text(Cow<'a, [u8]>),
    /// Files hold it as they hold any other text.
    Long(LongText),
}

impl Item<'_> {
    /// The same item, independent of its value.
    pub fn into_owned(self) -> Item<'static> {
        match self {
            Item::Signed(number) => Item::Signed(number),
            Item::Unsigned(number) => Item::Unsigned(number),
            Item::Float(number) => Item::Float(number),
            Item::Double(number) => Item::Double(number),
            Item::Text(text) => Item::Text(text.into_owned().into()),
            Item::Long(text) => Item::Long(text),
        }
    }

    /// The length of a text in bytes, or 0 for a number.
    pub fn text_len(&self) -> usize {
        match self {
            Item::Text(text) => text.len(),
            Item::Long(text) => text.bytes_left(),
            _ => 0,
        }
    }
}

/// The bytes of a piece of a [`LongText`]. With its reference counts, it fills 64 KiB.
pub const PIECE: usize = (64 << 10) - 2 * size_of::<usize>();

trait Pieces: Iterator<Item = Arc<[u8]>> + Send + Sync {
    fn copy(&self) -> Box<dyn Pieces>;
}

impl<T: Iterator<Item = Arc<[u8]>> + Clone + Send + Sync + 'static> Pieces for T {
    fn copy(&self) -> Box<dyn Pieces> {
        Box::new(self.clone())
    }
}

/// A text that is produced and consumed in pieces, so that it is never copied as a whole.
///
/// In a text from a file, every piece but the last has exactly [`PIECE`] bytes.
pub struct LongText {
    left: usize,
    pieces: Box<dyn Pieces>,
}

impl LongText {
    /// A text of `len` bytes. No piece may be empty.
    pub fn new(
        len: usize,
        pieces: impl Iterator<Item = Arc<[u8]>> + Clone + Send + Sync + 'static,
    ) -> LongText {
        LongText { left: len, pieces: Box::new(pieces) }
    }

    /// The total length of the remaining pieces.
    pub fn bytes_left(&self) -> usize {
        self.left
    }

    /// Joins the remaining pieces.
    pub fn into_vec(self) -> Vec<u8> {
        let mut text = Vec::with_capacity(self.left);
        self.for_each(|piece| text.extend_from_slice(&piece));
        text
    }
}

impl Iterator for LongText {
    type Item = Arc<[u8]>;

    fn next(&mut self) -> Option<Arc<[u8]>> {
        // The length is written before the pieces, so a mismatch would corrupt the file.
        let Some(piece) = self.pieces.next() else {
            assert_eq!(self.left, 0, "a text is shorter than announced");
            return None;
        };
        self.left = self.left.checked_sub(piece.len()).expect("a text is longer than announced");
        Some(piece)
    }
}

impl Clone for LongText {
    fn clone(&self) -> LongText {
        LongText { left: self.left, pieces: self.pieces.copy() }
    }
}

impl Debug for LongText {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} bytes", self.left)
    }
}

/// Commands that build a value, each as its words.
pub type Rebuild = Box<dyn Iterator<Item = Vec<Vec<u8>>> + Send>;

/// Items are equal if a file holds the same for them. So floats compare by their bits, NaN too.
impl PartialEq for Item<'_> {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Item::Signed(a), Item::Signed(b)) => a == b,
            (Item::Unsigned(a), Item::Unsigned(b)) => a == b,
            (Item::Float(a), Item::Float(b)) => a.to_bits() == b.to_bits(),
            (Item::Double(a), Item::Double(b)) => a.to_bits() == b.to_bits(),
            (Item::Text(a), Item::Text(b)) => a == b,
            (Item::Long(long), other) | (other, Item::Long(long)) => {
                Item::Text(long.clone().into_vec().into()) == *other
            }
            _ => false,
        }
    }
}

/// The progress of a walk over a value that does not change meanwhile. The default is the
/// beginning, and each type gives the numbers its own meaning.
#[derive(Clone, Copy, Default, PartialEq, Eq, Debug)]
pub struct Progress {
    /// The part of the value.
    pub phase: usize,
    /// The position within that part.
    pub index: u64,
    /// The position within a nested part.
    pub offset: u64,
}

/// A type, as far as files are read.
#[derive(Clone, Copy, Debug)]
pub struct Loader {
    /// The type's name with each version that is read.
    pub reads: fn(ModuleId) -> bool,
    /// Makes a value of the items of this version. The error says what is wrong with them.
    pub load: fn(u16, Items) -> Result<Module, &'static str>,
}

/// A value of such a type.
pub trait ModuleValue: Any + Debug + Send + Sync {
    /// The name that TYPE answers.
    fn type_name(&self) -> &'static str;
    /// The type and the layout that [`ModuleValue::save`] writes.
    fn id(&self) -> ModuleId;
    /// The bytes of its allocations, as [`Collection::memory`].
    fn memory(&self, samples: usize) -> usize;
    /// The bytes that it has allocated so far. A sparse value grows to [`ModuleValue::memory`].
    fn allocated(&self) -> usize {
        self.memory(0)
    }
    /// A copy. That of a large value takes no time to speak of.
    fn copy(&self) -> Module;
    /// A copy that is only to be saved. It may be slow to read, if that makes changes cheaper.
    fn capture(&mut self) -> Module {
        self.copy()
    }
    /// Copies every part that it shares, so that it takes all of [`ModuleValue::allocated`].
    fn unshare(&mut self) {}
    /// As [`Collection::defrag`], for the parts that no copy shares. The cursor's phase is taken.
    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool;
    /// Shows its next items in RDB. Returns whether more follow.
    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool;
    /// Shows all its items in RDB.
    fn save_all(&self, put: &mut dyn FnMut(Item<'_>)) {
        let mut progress = Progress::default();
        while self.save(&mut progress, put) {}
    }
    /// Shows the items that DEBUG DIGEST hashes.
    fn digest(&self, put: &mut dyn FnMut(Item<'_>)) {
        self.save_all(put);
    }
    /// The answer to OBJECT ENCODING.
    fn encoding(&self) -> &'static str {
        "raw"
    }
    /// Short commands that build it under a key, if its type has such commands.
    fn rebuild(&self, _key: &[u8]) -> Option<Rebuild> {
        None
    }
    /// Shows the other keys that commands on it may use.
    fn linked_keys(&self, _see: &mut dyn FnMut(&[u8])) {}
    /// Adapts a copy to the key that it is about to get.
    fn store_as(&mut self, _key: &[u8]) {}
    /// Asks for the memory that a command is going to read first.
    fn prefetch(&self);
}

/// The allocation of a value. It begins with the way to a pointer that knows the value's type, so
/// an entry needs only its address.
#[repr(C)]
struct Holder<T: ?Sized> {
    widen: fn(NonNull<u8>) -> NonNull<Holder<dyn ModuleValue>>,
    captures: Option<Box<Captures>>,
    value: T,
}

/// A value of any such type.
pub struct Module(NonNull<u8>);

// SAFETY: it owns its holder as a box would, and all in there is `Send` and `Sync`.
unsafe impl Send for Module {}
// SAFETY: as above.
unsafe impl Sync for Module {}

impl Module {
    /// Takes a value of some type.
    pub fn new<T: ModuleValue>(value: T) -> Module {
        let widen = |address: NonNull<u8>| address.cast::<Holder<T>>() as NonNull<Holder<_>>;
        let holder = Box::new(Holder { widen, captures: None, value });
        Module(NonNull::from(Box::leak(holder)).cast())
    }

    #[inline]
    fn pointer(&self) -> NonNull<Holder<dyn ModuleValue>> {
        // SAFETY: it points to a holder, whose first fields do not depend on the value's type.
        let widen = unsafe { (*self.0.cast::<Holder<()>>().as_ptr()).widen };
        widen(self.0)
    }

    #[inline]
    fn holder(&self) -> &Holder<dyn ModuleValue> {
        // SAFETY: the holder lives as long as this does.
        unsafe { self.pointer().as_ref() }
    }

    #[inline]
    fn holder_mut(&mut self) -> &mut Holder<dyn ModuleValue> {
        // SAFETY: the holder lives as long as this does, and this is its only owner.
        unsafe { self.pointer().as_mut() }
    }

    /// The value.
    #[inline]
    pub fn value(&self) -> &dyn ModuleValue {
        &self.holder().value
    }

    /// See [`ModuleValue::unshare`].
    pub fn unshare(&mut self) {
        self.holder_mut().value.unshare();
    }

    /// See [`ModuleValue::store_as`].
    pub fn store_as(&mut self, key: &[u8]) {
        self.holder_mut().value.store_as(key);
    }

    /// Whether a snapshot may have a copy. Changes then call [`Module::count_old_parts`].
    #[inline]
    pub fn has_copies(&self) -> bool {
        self.holder().captures.is_some()
    }

    /// Reports that a change has left at most so many bytes to the copies of snapshots.
    pub fn count_old_parts(&mut self, bytes: usize) {
        self.holder_mut().captures.take_if(|captures| !captures.count(bytes));
    }

    fn open_capture(&self) -> Option<&Open> {
        self.holder().captures.as_ref()?.open.as_deref()
    }

    /// The value, if it has this type.
    #[inline]
    pub fn get<T: ModuleValue>(&self) -> Option<&T> {
        (self.value() as &dyn Any).downcast_ref()
    }

    /// The value, to be changed, if it has this type.
    #[inline]
    pub fn get_mut<T: ModuleValue>(&mut self) -> Option<&mut T> {
        (&mut self.holder_mut().value as &mut dyn Any).downcast_mut()
    }
}

impl Drop for Module {
    fn drop(&mut self) {
        self.count_old_parts(usize::MAX);
        // SAFETY: the pointer came from a box, and this is its only owner.
        drop(unsafe { Box::from_raw(self.pointer().as_ptr()) });
    }
}

impl Clone for Module {
    fn clone(&self) -> Module {
        self.value().copy()
    }
}

impl Debug for Module {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.value().fmt(f)
    }
}

// SAFETY: the parts are the one pointer, and the form is 0.
unsafe impl Collection for Module {
    const KIND: Kind = Kind::Module;

    fn into_parts(self) -> (u8, NonNull<u8>) {
        (0, std::mem::ManuallyDrop::new(self).0)
    }

    unsafe fn from_parts(_: u8, pointer: NonNull<u8>) -> Module {
        Module(pointer)
    }

    /// Such a value is one element, and never empty.
    fn len(&self) -> usize {
        1
    }

    fn memory(&self, samples: usize) -> usize {
        size_of_val(self.holder()) + self.value().memory(samples)
    }

    fn free_effort(&self) -> usize {
        1 + self.memory(1) / 1024
    }

    fn extent(&self) -> usize {
        0
    }

    fn fit(&mut self) {}

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        // A snapshot knows a captured value by its address.
        if std::mem::replace(&mut cursor.phase, 1) == 0 && self.is_capturable() {
            let layout = Layout::for_value(self.holder());
            // SAFETY: the holder came from a box with this layout, and this is its only owner.
            self.0 = unsafe { defrag.block(self.0, layout) };
        }
        self.holder_mut().value.defrag(cursor, defrag)
    }

    fn is_capturable(&self) -> bool {
        self.open_capture().is_none()
    }

    fn begin_capture(&mut self, old_parts: OldParts) {
        let copy = self.holder_mut().value.capture();
        self.holder_mut().captures.get_or_insert_default().begin(copy, old_parts);
    }

    fn capture_step(&mut self, _: usize, see: &mut dyn FnMut(ValuePart<'_>)) -> bool {
        let Open { copy, count } = self.open_capture().expect("it is captured");
        see(ValuePart::Module(copy.as_ref().expect("it is not given up"), count));
        false
    }

    fn end_capture(&mut self) -> Remains {
        Remains::of(self.holder_mut().captures.as_mut().and_then(|captures| captures.open.take()))
    }

    fn encoding(&self) -> &'static str {
        self.value().encoding()
    }

    fn prefetch(&self, step: u8, _: HashCode) -> bool {
        match step {
            0 => crate::table::prefetch(self.0.as_ptr()),
            _ => self.value().prefetch(),
        }
        step == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

    #[derive(Clone, Debug, PartialEq)]
    struct Numbers(Vec<u64>, Arc<()>);

    impl ModuleValue for Numbers {
        fn type_name(&self) -> &'static str {
            "numbers--"
        }

        fn id(&self) -> ModuleId {
            ModuleId::new(self.type_name(), 1)
        }

        fn memory(&self, _: usize) -> usize {
            8 * self.0.capacity()
        }

        fn copy(&self) -> Module {
            Module::new(self.clone())
        }

        fn save(&self, _: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
            self.0.iter().for_each(|&number| put(Item::Unsigned(number)));
            false
        }

        fn defrag(&mut self, _: &mut Cursor, defrag: &mut Defrag) -> bool {
            defrag.vec(&mut self.0);
            false
        }

        fn prefetch(&self) {}
    }

    #[test]
    fn an_id_is_that_of_redis() {
        let id = ModuleId::new("ReJSON-RL", 3);
        assert_eq!(id.0, 0x45e2_5238_df91_2c03);
        assert_eq!(id.to_string(), "'ReJSON-RL' (version 3)");
    }

    #[test]
    fn floats_are_equal_if_their_bits_are() {
        assert_eq!(Item::Double(f64::NAN), Item::Double(f64::NAN));
        assert_eq!(Item::Float(f32::NAN), Item::Float(f32::NAN));
        assert_ne!(Item::Double(0.0), Item::Double(-0.0));
        assert_ne!(Item::Double(1.0), Item::Float(1.0));
    }

    #[test]
    fn a_capture_shows_the_value_as_it_was_and_keeps_its_address() {
        let alive = Arc::new(());
        let numbers = |list: &[u64]| Numbers(list.to_vec(), Arc::clone(&alive));
        let mut module = Module::new(numbers(&[1]));
        let moves = |module: &mut Module| {
            let address = module.0;
            assert!(!module.defrag(&mut Cursor::default(), &mut Defrag::new(|_| true)));
            module.0 != address
        };
        assert!(moves(&mut module));
        module.begin_capture(OldParts::default());
        assert!(!moves(&mut module));
        module.get_mut::<Numbers>().expect("its type").0.push(2);
        let mut shown = None;
        module.capture_step(0, &mut |part| {
            let ValuePart::Module(old, _) = part else { panic!("{part:?}") };
            shown = old.get::<Numbers>().cloned();
        });
        assert_eq!(shown, Some(numbers(&[1])));
        drop(module.end_capture());
        assert!(module.is_capturable() && module.get() == Some(&numbers(&[1, 2])));
        drop((module, shown));
        assert_eq!(Arc::strong_count(&alive), 1, "every copy is dropped");
    }

    #[test]
    fn old_parts_count_until_the_writer_has_dropped_its_copy() {
        let total = Arc::new(AtomicU64::new(0));
        let counted = || total.load(Relaxed);
        let mut module = Module::new(Numbers(vec![0; 100_000], Arc::new(())));
        module.begin_capture(OldParts::within(&total));
        assert_eq!(counted(), 0);
        module.count_old_parts(80_000);
        assert!((80_000..100_000).contains(&counted()));

        let mut of_writer = None;
        module.capture_step(0, &mut |part| {
            let ValuePart::Module(_, count) = part else { panic!("{part:?}") };
            of_writer = Some(count.clone());
        });
        drop(module.end_capture());
        module.count_old_parts(80_000);
        assert!((160_000..200_000).contains(&counted()));

        // Another reader does not end the count of the first.
        module.begin_capture(OldParts::default());
        drop(module.end_capture());
        drop(module);
        assert!((800_000..1_000_000).contains(&counted()), "the copy keeps everything");
        drop(of_writer);
        assert_eq!(counted(), 0);
    }

    #[test]
    fn a_capture_that_is_given_up_frees_its_copy_at_once() {
        let alive = Arc::new(());
        let mut module = Module::new(Numbers(vec![0; 100_000], Arc::clone(&alive)));
        let limit = Arc::new(crate::CopyLimit::new(|| false));
        module.begin_capture(OldParts::default().with_limit(Some(&limit)));
        module.count_old_parts(1000);
        assert_eq!(Arc::strong_count(&alive), 3);
        module.count_old_parts(500_000);
        assert_eq!(Arc::strong_count(&alive), 2);
        assert!(!module.is_capturable(), "the snapshot still knows it by its address");
    }

    #[test]
    fn a_value_stops_counting_when_its_copies_are_gone() {
        let mut module = Module::new(Numbers(vec![0], Arc::new(())));
        module.begin_capture(OldParts::default());
        module.count_old_parts(1);
        assert!(module.has_copies());
        drop(module.end_capture());
        module.count_old_parts(1);
        assert!(!module.has_copies());
    }
}
