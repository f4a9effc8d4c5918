//! The engine as the [`Host`] of the types' commands.

use super::{keys, memory, reach};
use std::borrow::Cow;
use tessera_collections::module::Module;
use tessera_config::Config;
use tessera_dataset::ModuleDialect;
use tessera_datatype::{self as datatype, Call, Context, Dialect, Error, Found, Host, Intent};
use tessera_engine::{Cx, Db, EventClass, FoundAs, Key};
use tessera_memory::Scope;
use tessera_resp::Reply;
use tessera_table::{Args, Done, Fail};

/// Runs a command's handler.
pub(super) fn run(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    command: &datatype::Command,
    events: EventClass,
) -> Done {
    memory::with_scratch(cx, |cx| {
        with_call(db, cx, args, (command.name, events), &mut |call| {
            args.with_words(|words| (command.resolve(words).handler)(call, words))
        })
    })
}

/// Lets `work` use the keys of a command. If its first argument is a key, it is the first key.
pub(super) fn with_call(
    db: &mut Db<'_, '_>,
    cx: &mut Cx<'_>,
    args: Args<'_>,
    (name, events): (&'static str, EventClass),
    work: &mut dyn FnMut(&mut Call<'_>) -> datatype::Done,
) -> Done {
    let mut host = Running { db, client: Client { cx, args, events, refusal: None } };
    work(&mut Call::new(&mut host))
        .map_err(|error| host.client.refusal.take().unwrap_or_else(|| fail_of(error, name)))
}

/// The engine's form of an error of the named command.
pub fn fail_of(error: Error, name: impl Into<Cow<'static, str>>) -> Fail {
    match error {
        Error::Text(text) => Fail::Text(text),
        Error::WrongType => Fail::WrongType,
        Error::Arity => Fail::Arity(name.into()),
        Error::Refused => memory::OOM,
        Error::NeedsScratch => Fail::AwaitsMemory,
    }
}

struct Running<'a, 'w, 'k, 'c> {
    db: &'a mut Db<'w, 'k>,
    client: Client<'a, 'c>,
}

struct Client<'a, 'c> {
    cx: &'a mut Cx<'c>,
    args: Args<'a>,
    events: EventClass,
    /// The cause of an [`Error::Refused`].
    refusal: Option<Fail>,
}

impl Client<'_, '_> {
    fn refuse(&mut self, fail: Fail) -> Error {
        self.refusal = Some(fail);
        Error::Refused
    }
}

impl Running<'_, '_, '_, '_> {
    #[inline]
    fn place<'b>(&self, key: &'b [u8]) -> Key<'b> {
        let is_first = std::ptr::eq(key, self.client.args.at(1));
        if is_first { self.db.key(key, 0) } else { self.db.place(key) }
    }
}

struct Lent<'g, 'k>(FoundAs<'g, 'k, Module>);

impl Found for Lent<'_, '_> {
    fn look(&self, see: &mut dyn FnMut(&Module)) {
        see(&self.0.get());
    }

    fn change(&mut self, linked: usize, change: &mut dyn FnMut(&mut Module)) {
        keys::edit_module(&mut self.0, linked, change);
    }
}

impl Host for Running<'_, '_, '_, '_> {
    fn context(&mut self) -> &mut dyn Context {
        &mut self.client
    }

    fn look(
        &mut self,
        key: &[u8],
        intent: Intent,
        see: &mut dyn FnMut(&Module, &mut dyn Context),
    ) -> datatype::Done {
        let key = self.place(key);
        let found = match intent {
            Intent::Read => self.db.read_as::<Module>(key),
            Intent::Write => self.db.find_as::<Module>(key),
        };
        if let Some(found) = found.map_err(|_| Error::WrongType)? {
            see(&found.get(), &mut self.client);
        }
        Ok(())
    }

    fn find(
        &mut self,
        key: &[u8],
        take: &mut dyn FnMut(&mut dyn Found, &mut dyn Context),
    ) -> datatype::Done {
        let key = self.place(key);
        if let Some(found) = self.db.find_as::<Module>(key).map_err(|_| Error::WrongType)? {
            take(&mut Lent(found), &mut self.client);
        }
        Ok(())
    }

    fn check_type(&mut self, name: &'static str) -> datatype::Done {
        keys::check_replicas(self.client.cx, name).map_err(|fail| self.client.refuse(fail))
    }

    fn create(&mut self, key: &[u8], value: Module) {
        let key = self.place(key);
        keys::create_module(self.db, self.client.cx, key, value);
    }

    fn delete(&mut self, key: &[u8], sends_event: bool) {
        let key = self.place(key);
        if let Some(found) = self.db.find(key) {
            found.delete();
            if sends_event {
                self.client.cx.notify(EventClass::Generic, "del", key.bytes);
            }
        }
    }

    fn persist(&mut self, key: &[u8]) {
        let key = self.place(key);
        if let Some(mut found) = self.db.find(key).filter(|found| found.expiry().is_some()) {
            found.set_expiry(None);
        }
    }

    fn reach(&mut self, named: &[u8], key: &[u8]) -> Result<bool, Error> {
        let slot = self.place(named).hash.slot();
        let key = self.db.place(key);
        reach::reach(self.db, self.client.cx, self.client.args, slot, key)
            .map_err(|fail| self.client.refuse(fail))
    }
}

impl Context for Client<'_, '_> {
    fn reply(&mut self) -> &mut Reply {
        self.cx.reply
    }

    fn now(&self) -> u64 {
        self.cx.now.0
    }

    fn config(&self) -> &Config {
        self.cx.config
    }

    fn random(&mut self) -> u64 {
        self.cx.engine.random()
    }

    fn is_replayed(&self) -> bool {
        self.cx.session.follows()
    }

    fn is_from_primary(&self) -> bool {
        self.cx.session.is_primary
    }

    fn dialect(&self) -> Option<Dialect> {
        let Cx { session, engine, .. } = &*self.cx;
        if let Some(import) = &session.import {
            // Valkey is the only other server that sends whole slots.
            let is_valkey = engine.host().routing()?.node(import.source)?.is_stock;
            return is_valkey.then_some(Dialect::Valkey);
        }
        session.is_primary.then(|| match *engine.module_dialect.lock() {
            ModuleDialect::Tessera => Dialect::Tessera,
            ModuleDialect::RedisStack => Dialect::RedisStack,
            ModuleDialect::Redis => Dialect::Redis,
            ModuleDialect::Redis812 => Dialect::Redis812,
            ModuleDialect::Valkey => Dialect::Valkey,
        })
    }

    fn has_own_changes(&self) -> bool {
        self.cx.engine.keys.replica.has_own_changes()
    }

    fn check_growth(&mut self, bytes: usize) -> datatype::Done {
        memory::check_growth(self.cx, bytes).map_err(|fail| self.refuse(fail))
    }

    fn growth_allowed(&self) -> usize {
        memory::growth_allowed(self.cx)
    }

    fn scratch_allowed(&self) -> usize {
        memory::scratch_allowed(self.cx)
    }

    fn changed(&mut self, count: u64) {
        self.cx.changed(count);
    }

    fn notify(&mut self, event: &'static str, key: &[u8]) {
        self.cx.notify(self.events, event, key);
    }

    fn propagate_instead(&mut self, commands: &dyn Fn() -> Vec<Vec<Vec<u8>>>) {
        if !self.cx.is_recorded() {
            return;
        }
        let _scope = Scope::working();
        match <[_; 1]>::try_from(commands()) {
            Ok([command]) => self.cx.propagate_instead(|| command),
            Err(commands) => self.cx.propagate_many(|| commands),
        }
    }
}
