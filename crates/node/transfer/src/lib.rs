//! Data that leaves or enters a node in bulk. The server and the simulator both run this code.
//!
//! | module | what |
//! | --- | --- |
//! | `walk` | walks a snapshot, and encodes it for a file, a replica or a slot move |
//! | `apply` | applies a primary's stream of commands |
//! | `source` | the decisions of the node that whole slots move away from |
//! | `export` | carries them out: sends a snapshot of the slots, and then new writes |
//! | `filter` | picks the writes of some slots out of the log |
//! | `deletion` | deletes the keys of slots that have left |
//! | `cluster_effects` | applies the cluster core's decisions, such as a promotion, to the data |
//!
//! Deliberately not here: sockets, files and threads (`tessera-server`), the list of moves and the
//! hiding of imported keys (`tessera-engine`), and who owns a slot (`tessera-cluster`).

mod apply;
mod cluster_effects;
mod deletion;
mod export;
mod filter;
mod source;
mod walk;

pub use apply::{Applied, Applier, ApplyHooks, Halt, StreamCommand};
pub use cluster_effects::{EffectHost, apply_effect, end_inherited_imports};
pub use deletion::Deletion;
pub use export::Outbox;
pub use export::{DISCONNECTED, ExportHost, ExportLimits, ExportNews, REPLACED, SlotExport};
pub use source::SourceEnd;
pub use source::TargetWord;
pub use walk::{Encoding, Extent, Walk, WalkError, WalkPlan};
pub use walk::{Head, Moment};
