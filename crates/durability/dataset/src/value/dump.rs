//! The payload of DUMP for a large value, written part by part.
//!
//! Nothing in it is compressed, so it has the same length each time: its reader wants to know that
//! beforehand.

use super::{large_value_type, put_part};
use tessera_collections::capture::ValuePart;
use tessera_rdb::{Compression, DumpPieces, Encoder, ModuleWriter, Options};
use tessera_store::{LargeHead, Shown};

/// The payload of a large value, as far as it is written.
#[derive(Debug)]
pub struct LargePayload {
    pieces: DumpPieces,
    /// A module's value, which is written when nothing is locked.
    module: Option<ModuleWriter>,
}

fn options() -> Options {
    Compression::Off.into()
}

impl LargePayload {
    /// Appends the beginning.
    pub fn begin(head: &LargeHead, out: &mut Vec<u8>) -> LargePayload {
        let mut pieces = DumpPieces::begin(large_value_type(head, options().version), out);
        if head.is_string() {
            pieces.put(out, |out| Encoder::new(out, options()).length(head.len as u64));
        }
        LargePayload { pieces, module: None }
    }

    /// Appends what is shown of the value.
    pub fn put(&mut self, head: &LargeHead, shown: Shown<'_>, out: &mut Vec<u8>) {
        self.pieces.put(out, |out| match shown {
            Shown::Part(ValuePart::Module(module, _)) => {
                self.module = Some(ModuleWriter::new(module))
            }
            Shown::Text(bytes) => out.extend_from_slice(bytes),
            Shown::Part(part) => put_part(head, part, &mut Encoder::new(out, options())),
            Shown::Entry(..) | Shown::Large(_) | Shown::End => {}
        });
    }

    /// Once all has been shown, appends the next piece of a module's value. Returns false if there
    /// was none. Nothing needs to be locked.
    pub fn put_deferred(&mut self, out: &mut Vec<u8>) -> bool {
        let Some(mut module) = self.module.take() else { return false };
        self.pieces.put(out, |out| {
            if module.step(&mut Encoder::new(out, options())) {
                self.module = Some(module);
            }
        });
        true
    }

    /// Appends what stands behind the value.
    pub fn end(self, out: &mut Vec<u8>) {
        assert!(self.module.is_none(), "the deferred pieces come first");
        self.pieces.end(out);
    }
}
