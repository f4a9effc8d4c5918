//! The view that a handler has of the server.

use crate::{DataType, Done, Error, Found, Held, module_of, value_of};
use tessera_collections::DoubleText;
use tessera_collections::module::Module;
use tessera_config::Config;
use tessera_resp::{Protocol, Reply};

/// The bytes by which any command may grow a value without asking.
pub const GROWTH_GRANTED: usize = 1 << 20;

/// The kind of server that has accepted a write. A few commands differ in their effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Dialect {
    /// Tessera, or a server that has not named itself in a partial resync.
    Tessera,
    /// Redis 7 or older with its modules.
    RedisStack,
    /// Redis 8.0 to 8.10.
    Redis,
    /// Redis 8.12 or later.
    Redis812,
    /// Valkey with its modules.
    Valkey,
}

/// The client and the server's state, without the keys.
pub trait Context {
    /// The client's reply.
    fn reply(&mut self) -> &mut Reply;

    /// The time in Unix ms. A write that uses it must call [`Context::propagate_instead`].
    fn now(&self) -> u64;

    /// The directives. They may differ on replicas, so the same rule applies as for the time.
    fn config(&self) -> &Config;

    /// A random number, for reads only.
    fn random(&mut self) -> u64;

    /// Whether the write was accepted elsewhere: it comes from a primary, a file or a slot's former
    /// owner. Limits that this node has chosen must not refuse it.
    fn is_replayed(&self) -> bool;

    /// Whether the write is replayed, and comes from a primary or a file.
    fn is_from_primary(&self) -> bool;

    /// The dialect of a write from a primary or a file, or of one from Valkey with its slot.
    fn dialect(&self) -> Option<Dialect>;

    /// Whether this node has changed its data by itself, so that it may differ from its primary's.
    fn has_own_changes(&self) -> bool;

    /// Asks for memory that can be far more than the size of the request, before allocating it.
    ///
    /// # Errors
    /// If `maxmemory` has no room. Asking for up to [`GROWTH_GRANTED`] costs nothing.
    fn check_growth(&mut self, bytes: usize) -> Done;

    /// The most that [`Context::check_growth`] grants. It is slow to compute under `maxmemory`.
    fn growth_allowed(&self) -> usize;

    /// The bytes that the command may take until it ends. If it needs more, it fails with
    /// [`Error::NeedsScratch`].
    fn scratch_allowed(&self) -> usize;

    /// Counts changes. A command without any is not propagated.
    fn changed(&mut self, count: u64);

    /// Sends a keyspace notification of the type's class.
    fn notify(&mut self, event: &'static str, key: &[u8]);

    /// Chooses the commands that replicas and the append-only file get instead of this one. They
    /// are applied as one, and `commands` is called only if somebody wants them.
    fn propagate_instead(&mut self, commands: &dyn Fn() -> Vec<Vec<Vec<u8>>>);
}

impl dyn Context + '_ {
    /// Replies with a double, in the shortest form that reads back.
    pub fn reply_double(&mut self, number: f64) {
        self.reply().double_text(DoubleText::default().format(number));
    }

    /// The bytes of `maxmemory`, if it is set and can refuse the command.
    #[inline]
    pub fn memory_limit(&self) -> Option<u64> {
        Some(self.config().memory.maxmemory.bytes).filter(|&it| it != 0 && !self.is_replayed())
    }

    /// Whether the client speaks RESP3.
    pub fn is_resp3(&mut self) -> bool {
        self.reply().protocol == Protocol::Resp3
    }
}

/// The purpose for which a key is looked at.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Intent {
    /// The lookup counts as a hit or a miss.
    Read,
    /// The command may change the key next.
    Write,
}

/// The keyspace and the context of one command. Handlers use it through a [`Call`].
pub trait Host {
    /// The context.
    fn context(&mut self) -> &mut dyn Context;

    /// Shows the value of a key, if there is one.
    ///
    /// # Errors
    /// [`Error::WrongType`] if it has one of the core types.
    fn look(
        &mut self,
        key: &[u8],
        intent: Intent,
        see: &mut dyn FnMut(&Module, &mut dyn Context),
    ) -> Done;

    /// Lends the value of a key to a write, if there is one.
    ///
    /// # Errors
    /// As [`Host::look`].
    fn find(&mut self, key: &[u8], take: &mut dyn FnMut(&mut dyn Found, &mut dyn Context)) -> Done;

    /// Asks whether a value of the named type may be made.
    ///
    /// # Errors
    /// If a replica lacks the type.
    fn check_type(&mut self, name: &'static str) -> Done;

    /// As [`Call::create`].
    fn create(&mut self, key: &[u8], value: Module);

    /// Deletes a key, and sends the event `del` if asked to.
    fn delete(&mut self, key: &[u8], sends_event: bool);

    /// As [`Call::persist`].
    fn persist(&mut self, key: &[u8]);

    /// As [`Call::reach`].
    ///
    /// # Errors
    /// The same.
    fn reach(&mut self, named: &[u8], key: &[u8]) -> Result<bool, Error>;
}

/// One run of a command.
///
/// The methods that take a closure return `None` if the key does not exist. They fail with
/// [`Error::WrongType`] if it holds another type than `T`, and with any error of the closure.
pub struct Call<'a> {
    host: &'a mut dyn Host,
}

#[allow(clippy::missing_errors_doc, reason = "the type's comment names them")]
impl<'a> Call<'a> {
    /// A call on this host.
    pub fn new(host: &'a mut dyn Host) -> Call<'a> {
        Call { host }
    }

    /// The context, as closures get it.
    pub fn cx(&mut self) -> &mut dyn Context {
        self.host.context()
    }

    /// Reads a value for the client.
    #[inline]
    pub fn read<T: DataType, R>(
        &mut self,
        key: &[u8],
        read: impl FnOnce(&T, &mut dyn Context) -> Result<R, Error>,
    ) -> Result<Option<R>, Error> {
        self.look(key, Intent::Read, read)
    }

    /// Reads a value on behalf of a write.
    #[inline]
    pub fn peek<T: DataType, R>(
        &mut self,
        key: &[u8],
        read: impl FnOnce(&T, &mut dyn Context) -> Result<R, Error>,
    ) -> Result<Option<R>, Error> {
        self.look(key, Intent::Write, read)
    }

    #[inline]
    fn look<T: DataType, R>(
        &mut self,
        key: &[u8],
        intent: Intent,
        read: impl FnOnce(&T, &mut dyn Context) -> Result<R, Error>,
    ) -> Result<Option<R>, Error> {
        let mut read = Some(read);
        let mut result = None;
        self.host.look(key, intent, &mut |module, cx| {
            result = read.take().map(|read| read(value_of(module).ok_or(Error::WrongType)?, cx));
        })?;
        result.transpose()
    }

    /// Changes a value. WATCH and snapshots count that as a change, so a command that may change
    /// nothing peeks first. The handler also calls [`Context::changed`].
    #[inline]
    pub fn edit<T: DataType, R>(
        &mut self,
        key: &[u8],
        edit: impl FnOnce(&mut T, &mut dyn Context) -> Result<R, Error>,
    ) -> Result<Option<R>, Error> {
        self.hold(key, |mut held, cx| held.edit(0, |value| edit(value, cx)))
    }

    /// Looks a key up once, for a write that reads its value and then may change it.
    #[inline]
    pub fn hold<T: DataType, R>(
        &mut self,
        key: &[u8],
        write: impl FnOnce(Held<'_, T>, &mut dyn Context) -> Result<R, Error>,
    ) -> Result<Option<R>, Error> {
        let mut write = Some(write);
        let mut result = None;
        self.host.find(key, &mut |found, cx| {
            result = write.take().map(|write| write(Held::of(found)?, cx));
        })?;
        result.transpose()
    }

    /// Fails if [`Call::create`] would. A command that changes other keys first asks beforehand.
    pub fn check_type<T: DataType>(&mut self) -> Done {
        self.host.check_type(T::NAME)
    }

    /// Gives a value to a key that has none, and sends the event `new`.
    ///
    /// It fails while a replica lacks the type. No key has such a value then, so the command has
    /// changed nothing yet.
    pub fn create<T: DataType>(&mut self, key: &[u8], value: T) -> Done {
        self.check_type::<T>()?;
        self.host.create(key, module_of(value));
        Ok(())
    }

    /// Deletes a key, and sends the event `del`.
    pub fn delete(&mut self, key: &[u8]) {
        self.host.delete(key, true);
    }

    /// Deletes a key without the event `del`.
    pub fn delete_quietly(&mut self, key: &[u8]) {
        self.host.delete(key, false);
    }

    /// Removes the expiry of a key that the command has changed. It sends no event.
    pub fn persist(&mut self, key: &[u8]) {
        self.host.persist(key);
    }

    /// Gets access to a key that is linked to a `named` one of the command. Returns false if there
    /// can be no such link, because the two lie in different slots of a cluster. It is false too
    /// if a read's user may not read that key. A write fails if its user may not write to it.
    ///
    /// It fails if the key is busy, and the command then runs again. So a command must reach all
    /// such keys before it changes anything.
    pub fn reach(&mut self, named: &[u8], key: &[u8]) -> Result<bool, Error> {
        self.host.reach(named, key)
    }
}
