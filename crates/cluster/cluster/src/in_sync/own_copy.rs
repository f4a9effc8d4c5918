//! This node's incarnation, and whether a restart keeps it.
//!
//! nodes.conf says under which conditions the data files hold all that this incarnation has
//! acknowledged. A node that starts without such a note, or whose files fall short of it, takes a
//! new incarnation. It is then not in sync.
//!
//! ```text
//! keptCopy incarnation:clean|written|synced:offset:boot
//! ```

use crate::context::Context;
use crate::rng::Rng;
use tessera_slot::{Incarnation, Offset, Stored};

const WORDS: [(Stored, &str); 3] =
    [(Stored::Memory, "clean"), (Stored::Written, "written"), (Stored::Synced, "synced")];

/// The note in nodes.conf.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Kept {
    incarnation: Incarnation,
    /// Where later writes are stored. `Memory`: there are none, since the node has shut down.
    stored: Stored,
    /// The files must reach this offset.
    offset: Offset,
    /// The machine's boot id. Writes that were not synced are safe only as long as it stays.
    boot: u64,
}

impl Kept {
    pub(crate) fn to_text(self) -> String {
        let word = WORDS.iter().find(|(stored, _)| *stored == self.stored).map_or("", |it| it.1);
        format!("{}:{word}:{}:{}", self.incarnation.0, self.offset, self.boot)
    }

    /// Reads [`Kept::to_text`]; `None` if it is malformed.
    pub(crate) fn parse(text: &str) -> Option<Kept> {
        let fields: Vec<&str> = text.splitn(5, ':').collect();
        let [incarnation, word, offset, boot] = fields[..] else { return None };
        Some(Kept {
            incarnation: Incarnation(incarnation.parse().ok()?),
            stored: WORDS.iter().find(|(_, known)| *known == word)?.0,
            offset: Offset(offset.parse().ok()?),
            boot: boot.parse().ok()?,
        })
    }

    /// Whether the node wrote this note when it shut down.
    pub(crate) fn is_of_shutdown(self) -> bool {
        self.stored == Stored::Memory
    }

    /// Whether files that were loaded up to `offset` are the ones that the note means.
    fn holds(self, offset: Offset, is_replayed: bool, boot: u64) -> bool {
        let is_stored = match self.stored {
            Stored::Memory => true,
            Stored::Written => is_replayed && boot != 0 && boot == self.boot,
            Stored::Synced => is_replayed,
        };
        // Offset 0 is what a node without files has.
        is_stored && offset >= self.offset && offset > Offset(0)
    }
}

/// This node's copy of its shard's data.
#[derive(Clone, Debug)]
pub(crate) struct OwnCopy {
    /// The source of incarnations.
    rng: Rng,
    /// `None` until the files are loaded.
    incarnation: Option<Incarnation>,
    kept: Option<Kept>,
    /// The data has come from the append-only file.
    is_replayed: bool,
}

impl OwnCopy {
    /// The copy of a node that starts with this note.
    pub(crate) fn starting(kept: Option<Kept>, seed: u64) -> OwnCopy {
        OwnCopy { rng: Rng::new(!seed), incarnation: None, kept, is_replayed: false }
    }

    pub(crate) fn incarnation(&self) -> Option<Incarnation> {
        self.incarnation
    }

    pub(crate) fn kept(&self) -> Option<Kept> {
        self.kept
    }

    /// The level that nodes.conf promises.
    pub(crate) fn stored(&self) -> Stored {
        self.kept.map_or(Stored::Memory, |kept| kept.stored)
    }

    pub(crate) fn note_replayed(&mut self) {
        self.is_replayed = true;
    }

    /// The files are loaded up to this offset.
    pub(crate) fn loaded(&mut self, offset: Offset, context: &mut Context) {
        let boot = context.config().boot_id;
        match self.kept.filter(|kept| kept.holds(offset, self.is_replayed, boot)) {
            Some(kept) => {
                self.incarnation = Some(kept.incarnation);
                // The note of a clean shutdown is void with the next acknowledgement. With an
                // append-only file another takes its place at once, in case of a crash.
                let stored = match kept.stored {
                    Stored::Memory if self.is_replayed => Stored::Synced,
                    stored => stored,
                };
                self.store(stored, offset, context);
            }
            None => self.renew(context),
        }
    }

    /// The data is about to be replaced, or was lost.
    pub(crate) fn renew(&mut self, context: &mut Context) {
        self.incarnation = Some(Incarnation(self.rng.next() >> 1));
        self.note(None, context);
    }

    /// Writes after this offset are acknowledged only when they are stored at this level.
    pub(crate) fn store(&mut self, stored: Stored, offset: Offset, context: &mut Context) {
        let kept = self.note_of(stored, offset, context).filter(|_| stored != Stored::Memory);
        let has_only_grown = self.kept.zip(kept).is_some_and(|(before, now)| {
            now.offset >= before.offset && Kept { offset: before.offset, ..now } == before
        });
        if has_only_grown {
            // The old note promises the same level, so nothing has to wait for the disk.
            self.kept = kept;
            context.save_lazily();
        } else {
            self.note(kept, context);
        }
    }

    /// The node acknowledges nothing beyond this offset any more, and its files reach it.
    pub(crate) fn shut_down(&mut self, offset: Offset, context: &mut Context) {
        if let Some(kept) = self.note_of(Stored::Memory, offset, context) {
            self.note(Some(kept), context);
        }
    }

    fn note_of(&self, stored: Stored, offset: Offset, context: &Context) -> Option<Kept> {
        let boot = context.config().boot_id;
        Some(Kept { incarnation: self.incarnation?, stored, offset, boot })
    }

    fn note(&mut self, kept: Option<Kept>, context: &mut Context) {
        if std::mem::replace(&mut self.kept, kept) != kept {
            context.save_durably();
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restart_keeps_the_copy_only_with_the_files_that_the_note_means() {
        // In this order: the note, the loaded offset, from the append-only file, the boot id.
        let cases = [
            ("7:clean:100:1", 100, false, 2, true),
            ("7:clean:100:1", 99, true, 1, false),
            ("7:synced:100:1", 150, true, 2, true),
            ("7:synced:100:1", 150, false, 1, false),
            ("7:synced:0:1", 0, true, 1, false),
            ("7:written:100:1", 150, true, 1, true),
            ("7:written:100:1", 150, true, 2, false),
            ("7:written:100:0", 150, true, 0, false),
        ];
        for (note, offset, is_replayed, boot, holds) in cases {
            let kept = Kept::parse(note).expect("it is well formed");
            assert_eq!(kept.to_text(), note);
            assert_eq!(kept.holds(Offset(offset), is_replayed, boot), holds, "{note}, {offset}");
        }
    }
}
