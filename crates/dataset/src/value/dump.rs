//! The payload of DUMP for a large value, written part by part.
//!
//! Nothing in it is compressed, so it has the same length each time: its reader wants to know that
//! beforehand.

use super::{large_value_type, put_module, put_part};
use tessera_collections::capture::Part;
use tessera_collections::module::Module;
use tessera_rdb::{Compression, DumpPieces, Encoder, Options};
use tessera_store::{LargeHead, Shown};

/// The payload of a large value, as far as it is written.
#[derive(Debug)]
pub struct LargePayload {
    pieces: DumpPieces,
    /// A module's value, which is written at the end.
    module: Option<Module>,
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
            Shown::Part(Part::Module(module)) => self.module = Some(module.clone()),
            Shown::Text(bytes) => out.extend_from_slice(bytes),
            Shown::Part(part) => put_part(head, part, &mut Encoder::new(out, options())),
            Shown::Entry(..) | Shown::Large(_) | Shown::End => {}
        });
    }

    /// Appends what stands behind the value. Nothing should be locked, since that may take long.
    pub fn end(mut self, out: &mut Vec<u8>) {
        if let Some(module) = self.module {
            self.pieces.put(out, |out| put_module(&module, &mut Encoder::new(out, options())));
        }
        self.pieces.end(out);
    }
}
