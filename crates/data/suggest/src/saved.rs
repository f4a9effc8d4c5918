//! The type in the keyspace, and its saved form.
//!
//! RDB has the number of strings. Each follows with its score as a double, from version 1 on with
//! its payload, and in version 2 (Redis 8.8) with a count that only search indexes use. Strings and
//! payloads end with a zero byte. Version 1 is written, which all releases of Redis 8 read.
//!
//! A part has some strings in the layout of version 1, without their number.

use crate::text::storable;
use crate::tree::{Node, Suggestions};
use std::sync::Arc;
use tessera_datatype::{
    Command, Counts, Cursor, DataType, Defrag, Item, Items, LongText, PIECE, Progress, STEP_BYTES,
};

const WRITTEN_VERSION: u16 = 1;
/// The approximate bytes that a saved entry has beside its texts.
const ENTRY_BYTES: usize = 16;

impl DataType for Suggestions {
    const NAME: &'static str = "trietype0";
    const VERSIONS: &'static [u16] = &[WRITTEN_VERSION, 0, 2];
    const COMMANDS: &'static [Command] = crate::commands::COMMANDS;
    const HAS_PARTS: bool = true;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.bytes()
    }

    fn allocated_for(item: &Item<'_>) -> usize {
        // Each string has one score, and takes up to two nodes.
        if matches!(item, Item::Double(_)) { 2 * size_of::<Node>() } else { item.text_len() }
    }

    fn unshare(&mut self) {
        self.copy_shared();
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        self.defrag_from(&mut cursor.index, defrag)
    }

    fn save(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        if progress.index == 0 {
            put(Item::Unsigned(self.len() as u64));
        }
        self.save_part(progress, put)
    }

    fn load(version: u16, items: &mut Items) -> Result<Suggestions, &'static str> {
        let mut suggestions = Suggestions::default();
        for _ in 0..items.unsigned()? {
            load_entry(&mut suggestions, version, items)?;
        }
        Ok(suggestions)
    }

    fn save_part(&self, progress: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        let mut bytes = 0;
        for (text, entry) in self.iter_from(progress.index as usize) {
            if bytes >= STEP_BYTES {
                return true;
            }
            let payload = payload_item(entry.payload.as_ref());
            bytes += ENTRY_BYTES + text.len() + payload.text_len();
            put(terminated(&text));
            put(Item::Double(entry.score.into()));
            put(payload);
            progress.index += 1;
        }
        false
    }

    fn load_first_part(items: &mut Items) -> Result<Suggestions, &'static str> {
        let mut suggestions = Suggestions::default();
        suggestions.load_part(items)?;
        Ok(suggestions)
    }

    fn load_part(&mut self, items: &mut Items) -> Result<(), &'static str> {
        while !items.is_empty() {
            load_entry(self, WRITTEN_VERSION, items)?;
        }
        Ok(())
    }
}

fn terminated(text: &[u8]) -> Item<'static> {
    Item::Text([text, b"\0"].concat().into())
}

fn payload_item(payload: Option<&Arc<[u8]>>) -> Item<'static> {
    let Some(payload) = payload else { return Item::Text(b"\0".into()) };
    let len = payload.len();
    if len < STEP_BYTES {
        return terminated(payload);
    }
    let payload = Arc::clone(payload);
    let piece = move |start: usize| Arc::from(&payload[start..len.min(start + PIECE)]);
    let pieces = (0..len).step_by(PIECE).map(piece).chain([Arc::from(&b"\0"[..])]);
    Item::Long(LongText::new(len + 1, pieces))
}

fn load_entry(into: &mut Suggestions, version: u16, items: &mut Items) -> Result<(), &'static str> {
    let text = load_text(items)?;
    let score = items.double()?;
    let payload = if version >= 1 { load_text(items)? } else { Vec::new() };
    if version >= 2 {
        items.unsigned()?;
    }
    // Redis can save a string that it has garbled, and then skips it too.
    if let Some(text) = storable(&text) {
        into.set(text, score as f32, &payload);
    }
    Ok(())
}

/// Takes a text without its last byte. After a payload, Redis may have left that byte undefined.
fn load_text(items: &mut Items) -> Result<Vec<u8>, &'static str> {
    let mut text = items.bytes()?.into_owned();
    text.pop().ok_or("a suggestion or its payload has no terminator")?;
    Ok(text)
}
