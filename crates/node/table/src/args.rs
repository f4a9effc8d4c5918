//! The arguments of a command.

use serde::de::{Error, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use serde_bytes::Bytes;
use smallvec::SmallVec;
use tessera_memory::Scope;
use tessera_resp::Span;
use tessera_store::{NewValue, SharedBytes, Value};

/// The arguments of a command, its name first: positions in the bytes in which it arrived.
#[derive(Clone, Copy)]
pub struct Args<'a> {
    command: &'a [u8],
    spans: &'a [Span],
    /// A large argument that may be kept where it is.
    large: Option<&'a SharedBytes>,
}

impl<'a> Args<'a> {
    /// The arguments at `spans` of a command which begins where `command` begins.
    #[inline]
    pub fn new(command: &'a [u8], spans: &'a [Span]) -> Args<'a> {
        Args { command, spans, large: None }
    }

    /// The same arguments, of which `large` may be one. A key and the log then share its bytes.
    #[inline]
    pub fn with_large(self, large: Option<&'a SharedBytes>) -> Args<'a> {
        Args { large, ..self }
    }

    /// The argument of [`Args::with_large`].
    #[inline]
    pub fn large(self) -> Option<&'a SharedBytes> {
        self.large
    }

    /// One argument as the string of one key.
    #[inline]
    pub fn string(self, index: usize) -> NewValue<'a> {
        match (self.at(index), self.large) {
            (arg, Some(large)) if std::ptr::eq(arg, &**large) => {
                NewValue::Owned(Value::Boxed(large.clone()))
            }
            (arg, _) => NewValue::String(arg),
        }
    }

    /// How many there are, the name included.
    #[inline]
    pub fn len(self) -> usize {
        self.spans.len()
    }

    /// Whether there is nothing, not even a name.
    pub fn is_empty(self) -> bool {
        self.spans.is_empty()
    }

    /// One argument.
    ///
    /// # Panics
    /// If there are not so many; the command's arity has been checked.
    #[inline]
    pub fn at(self, index: usize) -> &'a [u8] {
        self.spans[index].of(self.command)
    }

    /// One argument, if there are so many.
    pub fn get(self, index: usize) -> Option<&'a [u8]> {
        self.spans.get(index).map(|span| span.of(self.command))
    }

    /// Whether an argument is this word, in any case. `word` is lower-case.
    #[inline]
    pub fn is(self, index: usize, word: &str) -> bool {
        self.get(index).is_some_and(|arg| arg.eq_ignore_ascii_case(word.as_bytes()))
    }

    /// The arguments from `start` on.
    pub fn from(self, start: usize) -> impl ExactSizeIterator<Item = &'a [u8]> + Clone {
        let command = self.command;
        self.spans[start.min(self.spans.len())..].iter().map(move |span| span.of(command))
    }

    /// The arguments from `start` to before `end`.
    pub fn range(self, start: usize, end: usize) -> impl ExactSizeIterator<Item = &'a [u8]> {
        let command = self.command;
        self.spans[start..end].iter().map(move |span| span.of(command))
    }

    /// The arguments from `start` on as a command of their own.
    pub fn tail(self, start: usize) -> Args<'a> {
        Args { spans: &self.spans[start.min(self.spans.len())..], ..self }
    }

    /// The arguments before `end`.
    pub fn head(self, end: usize) -> Args<'a> {
        Args { spans: &self.spans[..end], ..self }
    }

    /// All arguments as a list of slices.
    pub fn to_vec(self) -> Vec<&'a [u8]> {
        self.from(0).collect()
    }

    /// Calls `take` with all arguments. Short commands, which are nearly all, need no allocation.
    #[inline]
    pub fn with_words<T>(self, take: impl FnOnce(&[&[u8]]) -> T) -> T {
        const FEW: usize = 8;
        let mut few: [&[u8]; FEW] = [&[]; FEW];
        match few.get_mut(..self.len()) {
            Some(few) => {
                few.iter_mut().zip(self.from(0)).for_each(|(place, arg)| *place = arg);
                take(few)
            }
            None => {
                // The list is not data, even if the handler of a write asks for it.
                let scope = Scope::working();
                let all = self.to_vec();
                drop(scope);
                take(&all)
            }
        }
    }

    /// The bytes of a whole request, if it came as a RESP array. The parser accepts only the
    /// canonical form, which is also that of the log. Other arguments begin with their first word.
    #[inline]
    pub fn as_array(self) -> Option<&'a [u8]> {
        let is_array = self.command.first() == Some(&b'*') && self.spans[0].start > 0;
        is_array.then_some(self.command)
    }

    /// Bytes of the request as a client has sent it.
    #[inline]
    pub fn wire_len(self) -> usize {
        self.command.len()
    }

    /// Bytes of all arguments together.
    pub fn bytes(self) -> usize {
        self.spans.iter().map(|span| span.len as usize).sum()
    }
}

/// A copy of a command's arguments, for a call that runs later. A short one needs no allocation.
#[derive(PartialEq, Eq, Debug, Default)]
pub struct OwnedArgs {
    /// The arguments, one behind the other.
    bytes: SmallVec<u8, 64>,
    spans: SmallVec<Span, 4>,
}

/// A derived clone would copy the bytes one by one, unless it is fully optimized.
impl Clone for OwnedArgs {
    fn clone(&self) -> OwnedArgs {
        OwnedArgs::new(self.args())
    }
}

impl OwnedArgs {
    /// A copy of these arguments.
    pub fn new(args: Args<'_>) -> OwnedArgs {
        let mut owned = OwnedArgs::default();
        owned.append(args);
        owned
    }

    /// Adds copies of these arguments.
    #[inline]
    pub fn append(&mut self, args: Args<'_>) {
        let OwnedArgs { bytes, spans } = self;
        bytes.reserve_exact(args.bytes());
        spans.reserve_exact(args.len());
        for arg in args.from(0) {
            // Below 4 GiB together: they came as one request, whose positions are 32 bits wide.
            spans.push(Span { start: bytes.len() as u32, len: arg.len() as u32 });
            bytes.extend_from_slice_copy(arg);
        }
    }

    /// Adds a copy of one argument.
    #[inline]
    pub fn push(&mut self, arg: &[u8]) {
        self.spans.push(Span { start: self.bytes.len() as u32, len: arg.len() as u32 });
        self.bytes.extend_from_slice_copy(arg);
    }

    /// The arguments.
    #[inline]
    pub fn args(&self) -> Args<'_> {
        Args::new(&self.bytes, &self.spans)
    }

    /// The bytes of the arguments and of their positions.
    pub fn memory(&self) -> usize {
        self.bytes.len() + size_of_val(&*self.spans)
    }
}

impl Serialize for OwnedArgs {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.collect_seq(self.args().from(0).map(Bytes::new))
    }
}

impl<'de> Deserialize<'de> for OwnedArgs {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<OwnedArgs, D::Error> {
        deserializer.deserialize_seq(Words)
    }
}

struct Words;

impl<'de> Visitor<'de> for Words {
    type Value = OwnedArgs;

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("the words of a command")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut words: A) -> Result<OwnedArgs, A::Error> {
        let mut owned = OwnedArgs::default();
        while let Some(word) = words.next_element::<&[u8]>()? {
            owned.push(word);
        }
        match owned.args().is_empty() {
            true => Err(A::Error::invalid_length(0, &self)),
            false => Ok(owned),
        }
    }
}
