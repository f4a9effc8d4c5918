//! The saved forms of a set: Redis' layout in `rdb`, and that of a slot migration in `parts`.
//!
//! Both begin with the same header:
//! 1. The dimension, the number of elements, the quantization + (M << 8), and flags.
//! 2. With [`HAS_PROJECTION`]: the input dimension, and the matrix as a text.
//!
//! Both list the nodes by their numbers and name the entry, so a loaded set changes exactly as the
//! saved one does. Loading never searches or quantizes.

pub(crate) mod parts;
pub(crate) mod rdb;

use crate::element::Element;
use crate::projection::Projection;
use crate::set::{DEFAULT_M, M_RANGE, VectorSet};
use tessera_datatype::{Item, Items, Progress, STEP_BYTES};
use tessera_vector::{Quantization, SharedIndex, StoredVector};

const HAS_PROJECTION: u64 = 1;
const HAS_ATTRIBUTES: u64 = 2;

/// The quantizations, by their numbers.
const QUANTIZATIONS: [Quantization; 3] =
    [Quantization::Float, Quantization::Byte, Quantization::Bit];

/// The most bytes that a number of a node usually takes.
const BYTES_PER_NUMBER: usize = 6;

type Put<'a> = &'a mut dyn FnMut(Item<'_>);
type Loaded<T> = Result<T, &'static str>;

fn save_header(set: &VectorSet, put: Put<'_>) {
    let index = set.index();
    let quantization = QUANTIZATIONS.iter().position(|&it| it == index.quantization());
    let flags = set.projection().map_or(0, |_| HAS_PROJECTION)
        | if set.with_attributes() > 0 { HAS_ATTRIBUTES } else { 0 };
    put(Item::Unsigned(index.dimension() as u64));
    put(Item::Unsigned(set.len().into()));
    put(Item::Unsigned((quantization.expect("all are listed") | set.m() << 8) as u64));
    put(Item::Unsigned(flags));
    if let Some(projection) = set.projection() {
        put(Item::Unsigned(projection.input_dimension() as u64));
        put(projection.item());
    }
}

/// The content of a header.
pub(crate) struct Header {
    /// A set without elements.
    pub(crate) set: VectorSet,
    len: u64,
    has_attributes: bool,
}

pub(crate) fn load_header(items: &mut Items) -> Loaded<Header> {
    let dimension = load_dimension(items)?;
    let len = items.unsigned()?;
    let parameters = items.unsigned()?;
    let flags = items.unsigned()?;
    let quantization = QUANTIZATIONS.get(usize::from(parameters as u8));
    let quantization = *quantization.ok_or("a vector set has an unknown quantization")?;
    let m = match usize::from((parameters >> 8) as u16) {
        // The first versions of Redis had no such option.
        0 => DEFAULT_M,
        m if M_RANGE.contains(&m) => m,
        _ => return Err("a vector set has an invalid M"),
    };
    let mut projection = None;
    if flags & HAS_PROJECTION != 0 {
        let input_dimension = load_dimension(items)?;
        let matrix = items.bytes()?;
        if matrix.len() != Projection::size(input_dimension, dimension) {
            return Err("a vector set's projection has the wrong size");
        }
        projection = Some(Projection::of_saved(input_dimension, &matrix));
    }
    let set = VectorSet::new(quantization, dimension, m, projection);
    Ok(Header { set, len, has_attributes: flags & HAS_ATTRIBUTES != 0 })
}

fn load_dimension(items: &mut Items) -> Loaded<usize> {
    let dimension = usize::try_from(items.unsigned()?).unwrap_or(0);
    let is_valid = (1..=SharedIndex::MAX_DIMENSION).contains(&dimension);
    if is_valid { Ok(dimension) } else { Err("a vector set has an invalid dimension") }
}

/// Shows the header if nothing has been saved yet, and then the nodes of one step. Returns whether
/// more follow.
fn save_step(
    set: &VectorSet,
    progress: &mut Progress,
    put: Put<'_>,
    save_node: fn(&VectorSet, u32, Put<'_>),
) -> bool {
    if progress.index == 0 {
        save_header(set, put);
    }
    let mut bytes = 0;
    while progress.index < set.len().into() && bytes < STEP_BYTES {
        save_node(set, progress.index as u32, &mut |item| {
            bytes += item.text_len() + BYTES_PER_NUMBER;
            put(item);
        });
        progress.index += 1;
    }
    progress.index < set.len().into()
}

/// Shows the name of a node, its attributes if they are wanted, and its vector.
fn save_texts(set: &VectorSet, node: u32, has_attributes: bool, put: Put<'_>) {
    let [name, attributes] = set.element(node).items();
    put(name);
    if has_attributes {
        put(attributes);
    }
    put(Item::Text(set.index().stored(node).bytes.into()));
}

/// The bits of a node's range << 32 | those of its norm.
fn scales(set: &VectorSet, node: u32) -> Item<'static> {
    let StoredVector { norm, range, .. } = set.index().stored(node);
    Item::Unsigned(u64::from(range.to_bits()) << 32 | u64::from(norm.to_bits()))
}

/// A node that is being loaded.
struct Node {
    element: Element,
    vector: Vec<u8>,
    /// Its links to earlier nodes, from layer 0 up.
    layers: Vec<Vec<u32>>,
}

impl Node {
    /// Reads what [`save_texts`] shows.
    fn load_texts(items: &mut Items, has_attributes: bool) -> Loaded<Node> {
        let name = items.bytes()?.into_owned();
        if name.len() > Element::MAX_NAME {
            return Err("a vector set has too long a name");
        }
        let attributes = if has_attributes { items.bytes()? } else { Default::default() };
        let element = Element::new(&name, &attributes);
        Ok(Node { element, vector: items.bytes()?.into_owned(), layers: Vec::new() })
    }

    /// Appends it to the set, with a number from [`scales`].
    fn add_to(self, set: &mut VectorSet, scales: u64, is_preferred_entry: bool) -> Loaded<()> {
        if set.find(self.element.name()).is_some() {
            return Err("a vector set has an element twice");
        }
        let norm = f32::from_bits(scales as u32);
        let range = f32::from_bits((scales >> 32) as u32);
        let vector = StoredVector { bytes: &self.vector, norm, range };
        set.index_mut().restore(vector, &self.layers, is_preferred_entry)?;
        set.push_element(self.element);
        Ok(())
    }
}

/// Shows the parameters, and the elements in the order of their names. The graph is left out,
/// because Redis draws its levels at random.
pub(crate) fn digest(set: &VectorSet, put: Put<'_>) {
    save_header(set, put);
    set.scan(b"", &mut |node| {
        save_texts(set, node, true, put);
        put(scales(set, node));
        true
    });
}
