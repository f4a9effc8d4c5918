//! A filter is read and written in chunks: BF.SCANDUMP and BF.LOADCHUNK.

use super::NOT_FOUND;
use crate::filter::Filter;
use crate::format;
use tessera_collections::canonical_integer;
use tessera_collections::module::{PIECE, Rebuild};
use tessera_datatype::{Call, Done, Error};

/// The most bytes of a chunk that is read.
const CHUNK: usize = 1 << 20;
const BAD_DATA: Error = Error::new("ERR received bad data");

pub(super) fn scandump(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let found = call.read(args[1], |filter: &Filter, cx| {
        let cursor =
            canonical_integer(args[2]).ok_or(Error::new("Second argument must be numeric"))?;
        let (next, chunk) = match format::locate(filter, cursor) {
            None if cursor == 0 => (1, format::header(filter).into()),
            None => (0, [][..].into()),
            Some((layer, at)) => {
                let bitmap = &filter.layers[layer].bitmap;
                let len = CHUNK.min(bitmap.len() - at);
                (cursor + len as i64, bitmap.read(at, len))
            }
        };
        cx.reply().array(2);
        cx.reply().integer(next);
        cx.reply().bulk(&chunk);
        Ok(())
    });
    found?.ok_or(NOT_FOUND)
}

/// The calls of BF.LOADCHUNK that build a filter.
pub(crate) fn rebuild(filter: &Filter, key: &[u8]) -> Rebuild {
    let key = key.to_vec();
    let command = move |cursor: usize, chunk: &[u8]| {
        vec![b"BF.LOADCHUNK".into(), key.clone(), cursor.to_string().into(), chunk.into()]
    };
    let mut cursor = 1;
    let header = command(cursor, &format::header(filter));
    let layers: Vec<_> = filter.layers.iter().map(|layer| layer.bitmap.pieces()).collect();
    let zeros = vec![0; PIECE];
    let chunks = layers.into_iter().flatten().filter_map(move |block| {
        cursor += block.len();
        // The header has already created the unused blocks.
        (!zeros.starts_with(&block)).then(|| command(cursor, &block))
    });
    Box::new(std::iter::once(header).chain(chunks))
}

/// The cursor is the one that came with the chunk, so it points behind it.
pub(super) fn loadchunk(call: &mut Call<'_>, args: &[&[u8]]) -> Done {
    let (key, chunk) = (args[1], args[3]);
    let cursor =
        canonical_integer(args[2]).ok_or(Error::new("ERR Second argument must be numeric"))?;
    let found = call.hold::<Filter, _>(key, |mut filter, _| {
        let start = cursor.saturating_sub(chunk.len() as i64);
        if start < 0 {
            return Err(BAD_DATA);
        }
        let place = filter.with(|filter| format::locate(filter, start));
        let (layer, at) = place.ok_or(Error::new("ERR invalid offset - no link found"))?;
        if chunk.len() > filter.with(|filter| filter.layers[layer].bitmap.len()) - at {
            return Err(Error::new("ERR invalid chunk - Too big for current filter"));
        }
        filter.edit(0, |filter| filter.layers[layer].bitmap.write(at, chunk));
        Ok(())
    })?;
    match found {
        Some(()) => {}
        None if cursor == 1 => {
            let filter = format::of_header(chunk).map_err(|_| BAD_DATA)?;
            super::add::store(call, key, filter, 0)?;
        }
        None => return Err(NOT_FOUND),
    }
    let cx = call.cx();
    cx.changed(1);
    cx.notify("bloom.loadchunk", key);
    cx.reply().ok();
    Ok(())
}
