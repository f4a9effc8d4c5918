//! A filter is read and written in chunks: BF.SCANDUMP and BF.LOADCHUNK.

use super::filter::Filter;
use super::{BLOOM, NOT_FOUND, WRITE, format};
use crate::modules::keys;
use tessera_collections::module::{PIECE, Rebuild};
use tessera_engine::{CommandEntry, Cx, Db, EventClass};
use tessera_table::values::integer;
use tessera_table::{Args, Done, Fail, Flags, KeyUse};

/// The most bytes of a chunk that is read.
const CHUNK: usize = 1 << 20;
const BAD_DATA: &str = "ERR received bad data";
const EACH_BYTE: &str = "O(N) for N bytes";

pub(super) const SCANDUMP: CommandEntry = CommandEntry::new("bf.scandump", 3, scandump)
    .flags(Flags::READONLY)
    .keys(1, 1, 1)
    .doc(BLOOM, "8.0.0", EACH_BYTE, "Returns the next chunk of a Bloom filter.", "key iterator");
pub(super) const LOADCHUNK: CommandEntry = CommandEntry::new("bf.loadchunk", 4, loadchunk)
    .flags(WRITE)
    .keys(1, 1, 1)
    .uses(&[KeyUse::RW_UPDATE])
    .doc(
        BLOOM,
        "8.0.0",
        EACH_BYTE,
        "Restores a chunk returned by BF.SCANDUMP.",
        "key iterator data",
    );

fn scandump(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let filter = keys::read::<Filter>(db, db.key(args.at(1), 0))?.ok_or(Fail::text(NOT_FOUND))?;
    let cursor = integer(args.at(2)).map_err(|_| Fail::text("Second argument must be numeric"))?;
    filter.with(|filter| {
        let (next, chunk) = match format::locate(filter, cursor) {
            None if cursor == 0 => (1, format::header(filter).into()),
            None => (0, [][..].into()),
            Some((layer, at)) => {
                let bitmap = &filter.layers[layer].bitmap;
                let len = CHUNK.min(bitmap.len() - at);
                (cursor + len as i64, bitmap.read(at, len))
            }
        };
        cx.reply.array(2);
        cx.reply.integer(next);
        cx.reply.bulk(&chunk);
    });
    Ok(())
}

/// The calls of BF.LOADCHUNK that build a filter.
pub(super) fn commands(filter: &Filter, key: &[u8]) -> Rebuild {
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
fn loadchunk(db: &mut Db<'_, '_>, cx: &mut Cx<'_>, args: Args<'_>) -> Done {
    let (key, chunk) = (db.key(args.at(1), 0), args.at(3));
    let cursor =
        integer(args.at(2)).map_err(|_| Fail::text("ERR Second argument must be numeric"))?;
    match keys::find::<Filter>(db, key)? {
        Some(mut filter) => {
            let start = cursor.saturating_sub(chunk.len() as i64);
            if start < 0 {
                return Err(Fail::text(BAD_DATA));
            }
            let place = filter.with(|filter| format::locate(filter, start));
            let (layer, at) = place.ok_or(Fail::text("ERR invalid offset - no link found"))?;
            if chunk.len() > filter.with(|filter| filter.layers[layer].bitmap.len()) - at {
                return Err(Fail::text("ERR invalid chunk - Too big for current filter"));
            }
            filter.edit(0, |filter| filter.layers[layer].bitmap.write(at, chunk));
        }
        None if cursor == 1 => {
            let filter = format::of_header(chunk).map_err(|_| Fail::text(BAD_DATA))?;
            super::add::store(db, cx, key.bytes, filter, 0)?;
        }
        None => return Err(Fail::text(NOT_FOUND)),
    }
    cx.changed(1);
    cx.notify(EventClass::Module, "bloom.loadchunk", key.bytes);
    cx.reply.ok();
    Ok(())
}
