//! Messages, keyspace events and MONITOR lines of commands that may still be undone.
//!
//! An undo log (`script/undo.rs`) opens its thread's outbox. All that the thread would send then
//! waits here, in order, until the log is committed or rolled back. The log limits the size.
//!
//! With durable writes a command opens it too. Its messages must follow its writes in the log,
//! since they wait for the commit of the log's end. The command then sends what its undo log
//! has held back. A run on copies (`exec/forwarded/workspace.rs`) takes the contents for itself.
//!
//! The outbox belongs to the thread, so ordinary commands carry no reference to it. Only code that
//! is about to send something looks for it.

use crate::{Engine, Event};
use std::cell::RefCell;
use tessera_slot::{Millis, Offset};

thread_local! {
    /// `None`: the thread sends at once.
    static OPEN: RefCell<Option<Outbox>> = const { RefCell::new(None) };
}

#[derive(Default)]
struct Outbox {
    held: Vec<Held>,
    bytes: usize,
}

/// Something that is sent at the commit.
pub(crate) enum Held {
    /// PUBLISH or SPUBLISH.
    Message { channel: Vec<u8>, message: Vec<u8>, sharded: bool },
    /// A keyspace event. Its name, its key and its fields stand beside it.
    Event { event: Event<'static>, name: String, key: Vec<u8>, fields: Vec<Vec<u8>> },
    /// A line for MONITOR, without its time.
    Monitored { call: Vec<u8>, now: Millis, audience: Audience },
}

/// The monitors that get a line.
#[derive(Clone, Copy)]
pub(crate) struct Audience {
    /// The monitors on this node's normal port.
    pub(crate) node: bool,
    /// The monitors on all proxy ports.
    pub(crate) cluster: bool,
}

impl Held {
    fn memory(&self) -> usize {
        let own = match self {
            Held::Message { channel, message, .. } => channel.len() + message.len(),
            Held::Event { key, fields, .. } => {
                key.len() + fields.iter().map(Vec::len).sum::<usize>()
            }
            Held::Monitored { call, .. } => call.len(),
        };
        size_of::<Held>() + own
    }
}

/// Holds back what this thread sends from now on.
pub(crate) fn open() {
    OPEN.with_borrow_mut(|open| {
        open.get_or_insert_default();
    });
}

/// Whether this thread holds back what it sends.
pub(crate) fn is_open() -> bool {
    OPEN.with_borrow(Option::is_some)
}

/// Keeps something for the commit. False: no outbox is open, and the caller sends it.
pub(crate) fn hold(make: impl FnOnce() -> Held) -> bool {
    OPEN.with_borrow_mut(|open| {
        let Some(outbox) = open else { return false };
        let held = make();
        outbox.bytes += held.memory();
        outbox.held.push(held);
        true
    })
}

/// The bytes that are held back.
pub(crate) fn memory() -> usize {
    OPEN.with_borrow(|open| open.as_ref().map_or(0, |outbox| outbox.bytes))
}

/// Does work that is never undone, such as the commands of other clients.
pub(crate) fn bypass(work: impl FnOnce()) {
    let open = OPEN.take();
    work();
    OPEN.set(open);
}

/// Closes the outbox, and gives its contents.
pub(crate) fn take() -> Vec<Held> {
    OPEN.take().unwrap_or_default().held
}

/// Closes the outbox, and sends its contents. The slots of the commands are still locked.
/// `depends` is the dependence of their reply, with durable writes.
pub(crate) fn send(engine: &Engine, depends: Option<Offset>) {
    for held in take() {
        match held {
            Held::Message { channel, message, sharded } => {
                engine.publish_after(&channel, &message, sharded, depends);
            }
            Held::Event { event, name, key, fields } => {
                if let Some(sink) = engine.push.events.get() {
                    sink.happened(&Event { event: &name, key: &key, fields: &fields, ..event });
                }
            }
            Held::Monitored { call, now, audience } => {
                engine.send_to_monitors(now, audience, |line| line.extend_from_slice(&call));
            }
        }
    }
}
