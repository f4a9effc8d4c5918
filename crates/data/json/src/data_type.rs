//! Documents as values of keys, in the layout of RedisJSON.

use crate::{Document, Limits, commands};
use tessera_collections::table::prefetch_start;
use tessera_datatype::{
    Command, Counts, Cursor, DataType, Defrag, Item, Items, LongText, PIECE, Progress, Text,
};

impl DataType for Document {
    const NAME: &'static str = "ReJSON-RL";
    /// Versions 2 and 3 have text, which valkey-json reads too. Version 4 has CBOR.
    const VERSIONS: &'static [u16] = &[3, 4, 2];
    const COMMANDS: &'static [Command] = commands::COMMANDS;

    fn counts() -> &'static Counts {
        static COUNTS: Counts = Counts::zero();
        &COUNTS
    }

    fn memory(&self, _: usize) -> usize {
        self.node().memory()
    }

    fn unshare(&mut self) {
        Document::unshare(self);
    }

    fn defrag(&mut self, cursor: &mut Cursor, defrag: &mut Defrag) -> bool {
        Document::defrag(self, cursor, defrag)
    }

    fn save(&self, _: &mut Progress, put: &mut dyn FnMut(Item<'_>)) -> bool {
        let len = self.node().text_bound();
        if len <= 2 * PIECE {
            put(Item::Text(self.node().to_text().into()));
        } else {
            put(Item::Long(LongText::new(len, self.text_pieces(PIECE).map(Into::into))));
        }
        false
    }

    fn load(version: u16, items: &mut Items) -> Result<Document, &'static str> {
        let text = items.text()?;
        // Version 2 may name a search index, which Redis ignores too.
        if version == 2 && items.unsigned()? > 0 {
            items.text()?;
            items.text()?;
        }
        let document = match (version, text) {
            (4, Text::Whole(bytes)) => Document::from_cbor(&bytes),
            (4, Text::Long(text)) => Document::from_cbor(&text.into_vec()),
            (_, Text::Whole(bytes)) => Document::parse(&bytes, &Limits::STORED, None).ok(),
            (_, Text::Long(text)) => Document::from_text_pieces(text),
        };
        document.ok_or("a JSON document is malformed, or has more than 128 levels")
    }

    fn prefetch(&self) {
        prefetch_start(self.first_bytes().as_ptr());
    }
}
