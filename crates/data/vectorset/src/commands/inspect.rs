//! The commands that describe a set or one of its elements.

use super::similar::score;
use crate::projection::Projection;
use crate::set::VectorSet;
use tessera_datatype::words::is;
use tessera_datatype::{Call, Context, Done, Error};
use tessera_vector::Quantization;

fn quantization_name(set: &VectorSet) -> &'static str {
    match set.index().quantization() {
        Quantization::Float => "f32",
        Quantization::Byte => "int8",
        Quantization::Bit => "bin",
    }
}

pub(super) fn vdim(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let dimension = call.read(args[1], |set: &VectorSet, _| Ok(set.index().dimension()))?;
    call.cx().reply().integer(dimension.ok_or(Error::new("ERR key does not exist"))? as i64);
    Ok(())
}

pub(super) fn vinfo(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |set: &VectorSet, cx| {
        let index = set.index();
        let numbers = [
            ("hnsw-m", set.m()),
            ("vector-dim", index.dimension()),
            ("projection-input-dim", set.projection().map_or(0, Projection::input_dimension)),
            ("size", set.len() as usize),
            ("max-level", index.entry().map_or(0, |entry| index.level(entry))),
            ("attributes-count", set.with_attributes()),
            // Redis shows two internal counters here. Sets have no ids, and nodes reuse theirs.
            ("vset-uid", 0),
            ("hnsw-max-node-uid", set.len() as usize),
        ];
        let reply = cx.reply();
        reply.map(1 + numbers.len());
        reply.simple("quant-type");
        reply.simple(quantization_name(set));
        for (name, number) in numbers {
            reply.simple(name);
            reply.integer(number as i64);
        }
        Ok(())
    })?;
    if found.is_none() {
        call.cx().reply().null_array();
    }
    Ok(())
}

/// Lets `describe` reply about the element that follows the key. The reply is null without one.
fn describe_element(
    call: &mut Call<'_>,
    args: &[&[u8]],
    describe: &dyn Fn(&VectorSet, u32, &mut dyn Context),
) -> Done {
    let found = call.read(args[1], |set: &VectorSet, cx| {
        Ok(set.find(args[2]).map(|node| describe(set, node, cx)))
    })?;
    if found.flatten().is_none() {
        call.cx().reply().null();
    }
    Ok(())
}

pub(super) fn vgetattr(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    describe_element(call, args, &|set, node, cx| match set.element(node).attributes() {
        Some(attributes) => cx.reply().bulk(attributes),
        None => cx.reply().null(),
    })
}

pub(super) fn vemb(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let options = &args[3..];
    if !options.iter().all(|option| is(option, "RAW")) {
        return Err(Error::new("ERR invalid option"));
    }
    describe_element(call, args, if options.is_empty() { &reply_components } else { &reply_raw })
}

fn reply_components(set: &VectorSet, node: u32, cx: &mut dyn Context) {
    let components = set.index().components(node);
    cx.reply().array(components.len());
    for component in components {
        cx.reply_double(component.into());
    }
}

fn reply_raw(set: &VectorSet, node: u32, cx: &mut dyn Context) {
    let vector = set.index().stored(node);
    let has_range = set.index().quantization() == Quantization::Byte;
    cx.reply().array(3 + usize::from(has_range));
    cx.reply().simple(quantization_name(set));
    cx.reply().bulk(vector.bytes);
    cx.reply_double(vector.norm.into());
    if has_range {
        cx.reply_double(vector.range.into());
    }
}

pub(super) fn vlinks(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let with_scores = match args[3..] {
        [] => false,
        [option] if is(option, "WITHSCORES") => true,
        _ => return Err(Error::Arity),
    };
    describe_element(call, args, &|set, node, cx| {
        let index = set.index();
        cx.reply().array(index.level(node) + 1);
        for layer in (0..=index.level(node)).rev() {
            let neighbors = index.neighbors(node, layer);
            if with_scores {
                cx.reply().map(neighbors.len());
            } else {
                cx.reply().array(neighbors.len());
            }
            for &other in neighbors {
                cx.reply().bulk(set.element(other).name());
                if with_scores {
                    // Redis rounds these scores to single precision, unlike those of VSIM.
                    cx.reply_double((score(index.distance(node, other)) as f32).into());
                }
            }
        }
    })
}
