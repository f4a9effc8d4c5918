//! VADD, VREM and VSETATTR.

use super::arguments::{self, INVALID_VECTOR, number, take_vector};
use crate::element::Element;
use crate::projection::Projection;
use crate::set::{DEFAULT_M, M_RANGE, VectorSet};
use tessera_datatype::words::{Words, is};
use tessera_datatype::{Call, Context, Done, Error};
use tessera_vector::{Quantization, SharedIndex};

const DEFAULT_EF: usize = 200;

/// The largest matrix that a client can ask for. Every vector is multiplied by all of it.
const PROJECTION_BYTES_MAX: usize = 256 << 20;

/// The arguments of VADD.
struct Addition<'a> {
    /// The dimension after REDUCE.
    reduced: Option<usize>,
    components: Vec<f32>,
    name: &'a [u8],
    quantization: Quantization,
    m: usize,
    ef: usize,
    attributes: Option<&'a [u8]>,
}

impl<'a> Addition<'a> {
    fn parse(mut rest: Words<'a>) -> Result<Addition<'a>, Error> {
        let mut reduced = None;
        if rest.eat("REDUCE") {
            let dimension = rest.next().and_then(|word| number(word, 1..=usize::MAX));
            reduced = Some(dimension.ok_or(INVALID_VECTOR)?);
        }
        let components = take_vector(&mut rest).ok_or(INVALID_VECTOR)?;
        if reduced.is_some_and(|reduced| reduced > components.len()) {
            return Err(INVALID_VECTOR);
        }
        let mut addition = Addition {
            reduced,
            components,
            name: rest.next().ok_or(Error::Arity)?,
            quantization: Quantization::Byte,
            m: DEFAULT_M,
            ef: DEFAULT_EF,
            attributes: None,
        };
        if addition.name.len() > Element::MAX_NAME {
            return Err(Error::new("ERR element name is too long"));
        }
        while let Some(option) = rest.next() {
            addition.parse_option(option, &mut rest)?;
        }
        Ok(addition)
    }

    fn parse_option(&mut self, option: &[u8], rest: &mut Words<'a>) -> Done {
        const INVALID: Error = Error::new("ERR invalid option after element");
        let mut value = || rest.next().ok_or(INVALID);
        if is(option, "EF") {
            self.ef = arguments::ef(value()?)?;
        } else if is(option, "M") {
            self.m = number(value()?, M_RANGE).ok_or(Error::new("ERR invalid M"))?;
        } else if is(option, "SETATTR") {
            self.attributes = Some(value()?);
        } else if is(option, "NOQUANT") {
            self.quantization = Quantization::Float;
        } else if is(option, "Q8") {
            self.quantization = Quantization::Byte;
        } else if is(option, "BIN") {
            self.quantization = Quantization::Bit;
        } else if !is(option, "CAS") {
            // CAS only chooses the thread on which Redis searches.
            return Err(INVALID);
        }
        Ok(())
    }

    /// Checks that it fits an existing set. As in Redis, the defaults of options must fit too.
    fn check(&self, set: &VectorSet) -> Done {
        let given = self.components.len();
        let dimension = set.index().dimension();
        if self.quantization != set.index().quantization() {
            return Err(Error::new("ERR asked quantization mismatch with existing vector set"));
        }
        if self.m != set.m() {
            return Err(Error::new("ERR asked M value mismatch with existing vector set"));
        }
        match set.projection().map(Projection::input_dimension) {
            None if given != dimension => Err(arguments::dimension_mismatch(given, dimension)),
            None if self.reduced.is_some() => {
                Err(Error::new("ERR cannot add projection to existing set without projection"))
            }
            Some(_) if self.reduced != Some(dimension) => {
                Err(arguments::dimension_mismatch(given, dimension))
            }
            Some(input) if given != input => Err(arguments::input_mismatch(given, input)),
            _ if set.len() == SharedIndex::MAX_LEN => Err(Error::new("ERR vector set is full")),
            _ => Ok(()),
        }
    }

    /// An empty set with its parameters.
    fn new_set(&self, cx: &mut dyn Context) -> Result<VectorSet, Error> {
        let given = self.components.len();
        let mut projection = None;
        if let Some(reduced) = self.reduced {
            let size = Projection::size(given, reduced);
            if size > PROJECTION_BYTES_MAX && !cx.is_replayed() {
                return Err(Error::new("ERR the projection matrix would exceed 256 MiB"));
            }
            cx.check_growth(size)?;
            projection = Some(Projection::new(given, reduced));
        }
        Ok(VectorSet::new(self.quantization, self.reduced.unwrap_or(given), self.m, projection))
    }

    /// Returns whether the element is new.
    fn apply(&self, set: &mut VectorSet) -> bool {
        set.add(self.name, &self.components, self.attributes, self.ef)
    }
}

pub(super) fn vadd(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let key = args[1];
    let addition = Addition::parse(Words::new(&args[2..]))?;
    let is_new = if call.peek(key, |set, _| addition.check(set))?.is_some() {
        call.edit(key, |set, _| Ok(addition.apply(set)))? == Some(true)
    } else {
        let mut set = addition.new_set(call.cx())?;
        addition.apply(&mut set);
        call.create(key, set)?;
        true
    };
    // An update is a change too, although Redis 8.8 does not propagate it.
    call.cx().changed(1);
    call.cx().reply().boolean(is_new);
    Ok(())
}

pub(super) fn vrem(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let size = change_element(call, args, &|set, node| set.remove(node))?;
    if size == Some(0) {
        call.delete(args[1]);
    }
    Ok(())
}

pub(super) fn vsetattr(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    change_element(call, args, &|set, node| set.set_attributes(node, args[3])).map(drop)
}

/// Changes the element that follows the key, and replies whether it exists. If so, returns the size
/// of the set afterward.
fn change_element(
    call: &mut Call<'_>,
    args: &[&[u8]],
    change: &dyn Fn(&mut VectorSet, u32),
) -> Result<Option<u32>, Error> {
    let node = call.peek(args[1], |set: &VectorSet, _| Ok(set.find(args[2])))?.flatten();
    call.cx().reply().boolean(node.is_some());
    let Some(node) = node else { return Ok(None) };
    call.edit(args[1], |set, cx| {
        change(set, node);
        cx.changed(1);
        Ok(set.len())
    })
}
