//! Keyspace notifications: those who have asked for them (`notify-keyspace-events`) hear the events
//! of keys.
//!
//! A handler says what has happened with [`crate::Cx::notify`]; with the directive empty, which is
//! the default, that is one test of a word of the configuration. Otherwise the event goes to the
//! engine's [`EventSink`], under the lock of the key's slot. The event of a command that may still
//! be undone waits in the [`outbox`] first.

use crate::Engine;
use crate::notify::outbox::{self, Held};
use std::sync::{Arc, OnceLock};
use tessera_config::special::KeyspaceEvents;
use tessera_memory::Scope;
use tessera_slot::Slot;

/// The class of an event, by which it is chosen.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum EventClass {
    /// `g`: commands on any type: `del`, `expire`, `rename_to` …
    Generic,
    /// `$`: strings.
    String,
    /// `l`: lists.
    List,
    /// `s`: sets.
    Set,
    /// `h`: hashes.
    Hash,
    /// `z`: sorted sets.
    SortedSet,
    /// `x`: a key was removed since its time had come.
    Expired,
    /// `e`: a key was removed for want of memory.
    Evicted,
    /// `t`: streams.
    Stream,
    /// `d`: modules.
    Module,
    /// `a`: arrays.
    Array,
    /// `n`: a key was made. Not part of `A`.
    New,
    /// `m`: a key was read that is not there. Not part of `A`.
    Miss,
    /// `o`: a key's value was replaced as a whole. Not part of `A`.
    Overwritten,
    /// `c`: it was replaced by one of another type. Not part of `A`.
    TypeChanged,
}

impl EventClass {
    /// The class that has this letter.
    pub(crate) fn of_letter(letter: u8) -> Option<EventClass> {
        use EventClass::*;
        let types = [String, List, Set, Hash, SortedSet, Stream, Module, Array];
        let others = [Generic, Expired, Evicted, New, Miss, Overwritten, TypeChanged];
        types.into_iter().chain(others).find(|class| class.letter() == letter)
    }

    /// The letter by which `notify-keyspace-events` names the class.
    pub fn letter(self) -> u8 {
        match self {
            EventClass::Generic => b'g',
            EventClass::String => b'$',
            EventClass::List => b'l',
            EventClass::Set => b's',
            EventClass::Hash => b'h',
            EventClass::SortedSet => b'z',
            EventClass::Expired => b'x',
            EventClass::Evicted => b'e',
            EventClass::Stream => b't',
            EventClass::Module => b'd',
            EventClass::Array => b'a',
            EventClass::New => b'n',
            EventClass::Miss => b'm',
            EventClass::Overwritten => b'o',
            EventClass::TypeChanged => b'c',
        }
    }
}

/// An event of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Event<'a> {
    /// The number of the key's database.
    pub db: usize,
    /// The class.
    pub class: EventClass,
    /// The event's name: `set`, `del` …
    pub event: &'a str,
    /// The key.
    pub key: &'a [u8],
    /// `K`: to be published under the key's name.
    pub by_key: bool,
    /// `E`: to be published under the event's name.
    pub by_event: bool,
    /// The fields of a hash that it is about, if they are to be published.
    pub fields: &'a [Vec<u8>],
    /// The key only changes nodes, so clients of the proxy port are not notified.
    pub is_migration: bool,
}

/// The receiver of events.
pub trait EventSink: Send + Sync {
    /// Something has happened to a key. Called with the key's slot locked: it must neither block
    /// nor use the keyspace.
    fn happened(&self, event: &Event<'_>);
}

/// Publishes an event to whoever listens on this node, under the key's name and under its own.
pub fn publish_event(engine: &Engine, event: &Event<'_>) {
    // Keys of a slot that is still being imported must stay invisible.
    if engine.push.pubsub.is_idle() && engine.push.relay.is_idle()
        || engine.keyspace.is_hidden(Slot::of_key(event.key))
    {
        return;
    }
    let Event { db, event: name, key, by_key, by_event, .. } = *event;
    let channel = |kind: &str, of: &[u8]| {
        let mut channel = format!("__{kind}@{db}__:").into_bytes();
        channel.extend_from_slice(of);
        channel
    };
    if by_key {
        engine.publish_change(&channel("keyspace", key), name.as_bytes(), event.is_migration);
    }
    if by_event {
        engine.publish_change(&channel("keyevent", name.as_bytes()), key, event.is_migration);
    }
    if !event.fields.is_empty() {
        publish_fields(engine, event, channel);
    }
}

/// Publishes an event with its fields, in the four forms of Redis 8.8. Names that may hold any
/// byte have their length before them: `5:field`.
fn publish_fields(engine: &Engine, event: &Event<'_>, channel: impl Fn(&str, &[u8]) -> Vec<u8>) {
    let asked = engine.config().observe.notify_keyspace_events;
    let (name, key) = (event.event.as_bytes(), event.key);
    let counted = |text: &[u8]| [text.len().to_string().as_bytes(), b":", text].concat();
    let fields = event.fields.iter().map(|field| counted(field)).collect::<Vec<_>>().join(&b',');
    let publish = |kind: &str, of: &[&[u8]], message: &[&[u8]]| {
        engine.publish_change(&channel(kind, &of.concat()), &message.concat(), event.is_migration);
    };
    if asked.contains(KeyspaceEvents::FIELDS_BY_KEY) {
        publish("subkeyspace", &[key], &[name, b"|", &fields]);
    }
    if asked.contains(KeyspaceEvents::FIELDS_BY_EVENT) {
        publish("subkeyevent", &[name], &[&counted(key), b"|", &fields]);
    }
    // A line feed parts the key from the field, so a key that has one would be ambiguous.
    if asked.contains(KeyspaceEvents::BY_FIELD) && !key.contains(&b'\n') {
        for field in event.fields {
            publish("subkeyspaceitem", &[key, b"\n", field], &[name]);
        }
    }
    if asked.contains(KeyspaceEvents::FIELDS_BY_EVENT_AND_KEY) {
        publish("subkeyspaceevent", &[name, b"|", key], &[&fields]);
    }
}

/// The engine's sink, if there is one.
pub(crate) type Sink = OnceLock<Arc<dyn EventSink>>;

/// Passes on what was asked for.
#[derive(Clone, Copy)]
pub(crate) struct Notifier<'a> {
    asked: KeyspaceEvents,
    sink: &'a Sink,
    is_migration: bool,
}

impl<'a> Notifier<'a> {
    pub(crate) fn new(asked: KeyspaceEvents, sink: &'a Sink) -> Notifier<'a> {
        Notifier { asked, sink, is_migration: false }
    }

    /// Sets [`Event::is_migration`] for its events.
    #[inline]
    pub(crate) fn for_migration(self, is_migration: bool) -> Notifier<'a> {
        Notifier { is_migration, ..self }
    }

    /// Something has happened to a key.
    #[inline]
    pub(crate) fn happened(self, db: usize, class: EventClass, event: &'static str, key: &[u8]) {
        if !self.asked.is_empty() {
            self.pass_on(db, class, event, key, &[]);
        }
    }

    /// Something has happened to fields of a hash.
    #[inline]
    pub(crate) fn happened_to_fields<'f>(
        self,
        db: usize,
        event: &'static str,
        key: &[u8],
        fields: impl IntoIterator<Item = &'f [u8]>,
    ) {
        if self.asked.is_empty() {
            return;
        }
        let fields = fields.into_iter().take_while(|_| self.asked.has_fields()).map(<[u8]>::to_vec);
        self.pass_on(db, EventClass::Hash, event, key, &fields.collect::<Vec<_>>());
    }

    #[cold]
    pub(crate) fn pass_on(
        self,
        db: usize,
        class: EventClass,
        name: &str,
        key: &[u8],
        fields: &[Vec<u8>],
    ) {
        let _scope = Scope::working();
        let (by_key, by_event) = (
            self.asked.contains(KeyspaceEvents::BY_KEY),
            self.asked.contains(KeyspaceEvents::BY_EVENT),
        );
        if self.asked.has_letter(class.letter())
            && (by_key || by_event || !fields.is_empty())
            && let Some(sink) = self.sink.get()
        {
            let event = Event {
                db,
                class,
                event: "",
                key: &[],
                by_key,
                by_event,
                fields: &[],
                is_migration: self.is_migration,
            };
            let held =
                || Held::Event { event, name: name.into(), key: key.into(), fields: fields.into() };
            if !outbox::hold(held) {
                sink.happened(&Event { event: name, key, fields, ..event });
            }
        }
    }
}
