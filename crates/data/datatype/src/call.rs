//! The view that a handler has of the server.

use crate::{DataType, Done, Error, module_of, value_mut, value_of};
use tessera_collections::DoubleText;
use tessera_collections::module::Module;
use tessera_config::Config;
use tessera_resp::{Protocol, Reply};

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

    /// Whether the write is replayed, and was accepted by Redis 8.12 or later.
    fn is_from_redis_8_12(&self) -> bool {
        false
    }

    /// Asks for memory that can be far more than the size of the request, before allocating it.
    ///
    /// # Errors
    /// If `maxmemory` has no room. Up to 1 MiB is always granted, and costs nothing to ask for.
    fn check_growth(&mut self, bytes: usize) -> Done;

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

    /// Lets `change` have the value of a key, if there is one.
    ///
    /// # Errors
    /// [`Error::WrongType`] unless `is_of_type` accepts the value.
    fn change(
        &mut self,
        key: &[u8],
        is_of_type: fn(&Module) -> bool,
        change: &mut dyn FnMut(&mut Module, &mut dyn Context),
    ) -> Done;

    /// Asks whether a value of the named type may be made.
    ///
    /// # Errors
    /// If a replica lacks the type.
    fn check_type(&mut self, name: &'static str) -> Done;

    /// As [`Call::create`].
    fn create(&mut self, key: &[u8], value: Module);

    /// As [`Call::delete`].
    fn delete(&mut self, key: &[u8]);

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
        let mut edit = Some(edit);
        let mut result = None;
        self.host.change(key, |module| value_of::<T>(module).is_some(), &mut |module, cx| {
            result = edit.take().map(|edit| edit(value_mut(module).ok_or(Error::WrongType)?, cx));
        })?;
        result.transpose()
    }

    /// Gives a value to a key that has none, and sends the event `new`.
    ///
    /// It fails while a replica lacks the type. No key has such a value then, so the command has
    /// changed nothing yet.
    pub fn create<T: DataType>(&mut self, key: &[u8], value: T) -> Done {
        self.host.check_type(T::NAME)?;
        self.host.create(key, module_of(value));
        Ok(())
    }

    /// Deletes a key, and sends the event `del`.
    pub fn delete(&mut self, key: &[u8]) {
        self.host.delete(key);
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
