//! A filter is read and written in chunks: CF.SCANDUMP and CF.LOADCHUNK.
//!
//! The first chunk is the header, and the others are bytes of the layers. The cursor that comes
//! with a chunk is 1 more than the bytes of layers up to the chunk's end.

use super::{EXISTS, NOT_FOUND};
use crate::Cuckoo;
use crate::arguments::{done, exists};
use tessera_collections::canonical_integer;
use tessera_datatype::{Call, Done, Error};

/// The most bytes of a chunk that is read.
const CHUNK_BYTES: usize = 1 << 20;
const INVALID_POSITION: Error = Error::new("Invalid position");

pub(super) fn scandump(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let cursor = canonical_integer(args[2]).and_then(|it| usize::try_from(it).ok());
    let cursor = cursor.ok_or(INVALID_POSITION)?;
    let found = call.read(args[1], |filter: &Cuckoo, _| Ok(chunk_at(filter, cursor)));
    let chunk = found?.ok_or(NOT_FOUND)?;
    let reply = call.cx().reply();
    reply.array(2);
    if let Some((next, bytes)) = chunk {
        reply.integer(next as i64);
        reply.bulk(&bytes);
    } else {
        reply.integer(0);
        reply.null();
    }
    Ok(())
}

/// The next cursor and the chunk. As in Redis, an empty filter does not even have a header.
fn chunk_at(filter: &Cuckoo, cursor: usize) -> Option<(usize, Vec<u8>)> {
    if filter.items == 0 {
        return None;
    }
    if cursor == 0 {
        return Some((1, filter.header()));
    }
    let (at, offset) = filter.locate(cursor - 1)?;
    let layer = &filter.layers[at];
    let len = CHUNK_BYTES.min(layer.bytes() - offset);
    Some((cursor + len, layer.read(offset, len)))
}

pub(super) fn loadchunk(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let key = args[1];
    let chunk = args[3];
    let cursor = canonical_integer(args[2]).filter(|it| *it != 0).ok_or(INVALID_POSITION)?;
    if cursor == 1 {
        return load_header(call, key, chunk);
    }
    let found = call.peek(key, |filter: &Cuckoo, _| Ok(place_of(filter, cursor, chunk.len())));
    let (layer, offset) = found?.ok_or(NOT_FOUND)?.ok_or(Error::new("Couldn't load chunk!"))?;
    call.edit(key, |filter: &mut Cuckoo, _| {
        filter.layers[layer].write(offset, chunk);
        Ok(())
    })?;
    done(call.cx())
}

/// The layer and the offset of a chunk, if it fits there.
fn place_of(filter: &Cuckoo, cursor: i64, len: usize) -> Option<(usize, usize)> {
    let start = usize::try_from(cursor).ok()?.checked_sub(len + 1)?;
    let (layer, offset) = filter.locate(start)?;
    (len > 0 && filter.layers[layer].has_room(offset, len)).then_some((layer, offset))
}

fn load_header(call: &mut Call<'_>, key: &[u8], header: &[u8]) -> Done {
    if exists::<Cuckoo>(call, key)? {
        return Err(EXISTS);
    }
    let header = header.try_into().map_err(|_| Error::new("Invalid header"))?;
    let (mut filter, layers) = Cuckoo::of_header(header);
    let bytes = filter.check_layers(layers).map_err(|_| Error::new("Couldn't create filter!"))?;
    call.cx().check_growth(bytes + layers * size_of_val(&filter))?;
    (0..layers).for_each(|_| filter.grow());
    call.create(key, filter)?;
    done(call.cx())
}
