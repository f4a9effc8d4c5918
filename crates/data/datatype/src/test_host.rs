//! A keyspace for tests and fuzz targets, which checks the rules that every type must keep.

use crate::{Call, Context, Dialect, Done, Error, Found, Host, Intent, KeyUse, Type};
use std::collections::BTreeMap;
use tessera_collections::defrag::{Cursor, Defrag};
use tessera_collections::module::{Items, Module};
use tessera_collections::{AnyCollection, undo};
use tessera_config::Config;
use tessera_resp::Reply;

type Words = Vec<Vec<u8>>;

/// A server with one client.
pub struct TestHost {
    types: Vec<Type>,
    /// The keys.
    pub keys: BTreeMap<Vec<u8>, Module>,
    /// The client and the server's state.
    pub context: TestContext,
    /// The changes so far that a rollback would take back from a copy, and not with inverses.
    pub copied_changes: usize,
    /// Runs what is propagated, with the default directives and another time.
    replica: Option<Box<TestHost>>,
    is_checked: bool,
}

/// The [`Context`] of a [`TestHost`].
#[derive(Default)]
pub struct TestContext {
    /// The reply buffer, which has the protocol.
    pub reply: Reply,
    /// The time in Unix ms.
    pub now: u64,
    /// The directives.
    pub config: Config,
    /// The most bytes that a command may ask for; `None`: any number.
    pub growth_limit: Option<usize>,
    /// Whether commands count as replayed.
    pub is_replayed: bool,
    /// The kind of primary from which they come, if any.
    pub dialect: Option<Dialect>,
    /// The notifications of the last command, each as its event and its key.
    pub events: Vec<String>,
    /// The commands that the last command has propagated.
    pub propagated: Vec<Words>,
    changes: u64,
    random: u64,
}

impl TestHost {
    /// A host that checks the rules after each command, at a cost in the size of all its values.
    pub fn new(types: &[Type]) -> TestHost {
        let mut replica = TestHost::unchecked(types);
        replica.context.is_replayed = true;
        replica.context.now = 1;
        TestHost {
            replica: Some(Box::new(replica)),
            is_checked: true,
            ..TestHost::unchecked(types)
        }
    }

    /// A host for large values, which checks nothing.
    pub fn unchecked(types: &[Type]) -> TestHost {
        let context = TestContext { now: 1_700_000_000_000, ..TestContext::default() };
        let (types, keys) = (types.to_vec(), BTreeMap::new());
        TestHost { types, keys, context, copied_changes: 0, replica: None, is_checked: false }
    }

    /// Runs a command whose words are separated by spaces, and returns its reply in RESP.
    pub fn line(&mut self, line: &str) -> String {
        let words: Vec<_> = line.split_whitespace().map(str::as_bytes).collect();
        String::from_utf8_lossy(&self.run(&words)).into_owned()
    }

    /// Runs a command of one of the types, and returns its reply in RESP.
    ///
    /// # Panics
    /// If there is no such command, or it breaks a rule.
    pub fn run(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let Some(mut replica) = self.replica.take() else { return self.execute(args) };
        // The replica starts from saved values, so state that is not saved cannot matter.
        let reloaded = |(key, value): (&Vec<u8>, _)| (key.clone(), self.reloaded(value));
        replica.keys = self.keys.iter().map(reloaded).collect();
        let clones = self.keys.clone();
        let before = digests(&clones);
        let reply = self.execute(args);
        let name = String::from_utf8_lossy(args[0]);
        assert!(digests(&clones) == before, "{name} has changed a clone");
        for command in &self.context.propagated {
            let answer = replica.execute(&command.iter().map(Vec::as_slice).collect::<Vec<_>>());
            assert!(!answer.starts_with(b"-"), "{name} fails on a replica");
        }
        assert!(digests(&replica.keys) == digests(&self.keys), "a replica differs after {name}");
        self.replica = Some(replica);
        reply
    }

    fn execute(&mut self, args: &[&[u8]]) -> Vec<u8> {
        let mut commands = self.types.iter().flat_map(|it| it.commands);
        let command = commands.find(|it| it.name.as_bytes().eq_ignore_ascii_case(args[0]));
        let command = command.expect("one of the types has the command").resolve(args);
        self.context.changes = 0;
        self.context.events.clear();
        self.context.propagated = vec![args.iter().map(|arg| arg.to_vec()).collect()];
        let count = args.len() as i32;
        let fits = count == command.arity || command.arity < 0 && count >= -command.arity;
        let done =
            if fits { (command.handler)(&mut Call::new(self), args) } else { Err(Error::Arity) };
        let context = &mut self.context;
        let is_read = matches!(command.key_use, KeyUse::Read | KeyUse::Inspect);
        assert!(context.changes == 0 || !is_read, "a read has changes");
        if let Err(error) = done {
            assert_eq!(context.changes, 0, "{} has failed after a change", command.name);
            context.reply.buf.clear();
            context.reply.error(match error {
                Error::Text(text) => text.into_owned(),
                Error::WrongType => {
                    "WRONGTYPE Operation against a key holding the wrong kind of value".to_owned()
                }
                Error::Arity => {
                    format!("ERR wrong number of arguments for '{}' command", command.name)
                }
                Error::Refused => "OOM".to_owned(),
                Error::NeedsScratch => panic!("{} lacks unlimited scratch memory", command.name),
            });
        }
        if context.changes == 0 {
            context.propagated.clear();
        }
        std::mem::take(&mut context.reply.buf)
    }

    /// Checks that every value survives saving, a move in parts, and defragmentation.
    ///
    /// # Panics
    /// If one does not.
    pub fn check_values(&self) {
        for value in self.keys.values() {
            let expected = digest(value);
            assert!(digest(&self.reloaded(value)) == expected, "saving changes a value");
            if let Some(moved) = self.moved(value) {
                assert!(digest(&moved) == expected, "a move changes a value");
            }
            let mut copy = value.clone();
            copy.unshare();
            let mut cursor = Cursor::default();
            let mut defrag = Defrag::new(|_| true);
            defrag.set_budget(8);
            while tessera_collections::Collection::defrag(&mut copy, &mut cursor, &mut defrag) {
                defrag.set_budget(8);
            }
            assert!(digest(&copy) == expected, "defragmentation changes a value");
        }
    }

    fn type_of(&self, value: &Module) -> &Type {
        let name = value.value().type_name();
        self.types.iter().find(|it| it.name == name).expect("the host has the type")
    }

    fn reloaded(&self, value: &Module) -> Module {
        let mut items = Items::default();
        value.value().save_all(&mut |item| items.push(item));
        let version = value.value().id().version();
        (self.type_of(value).loader.load)(version, items).expect("a saved value loads")
    }

    /// Rebuilds a value from its parts. It is saved and loaded after the first ones, and later on
    /// at growing distances.
    fn moved(&self, value: &Module) -> Option<Module> {
        let of_type = self.type_of(value);
        let mut parts = value.value().rebuild(b"key")?.map(|mut words| words.remove(4));
        let mut moved = (of_type.load_first_part)(&parts.next()?).expect("the first part loads");
        for (index, part) in parts.enumerate() {
            if (index + 1).is_power_of_two() {
                moved = self.reloaded(&moved);
            }
            (of_type.load_part)(&mut moved, &part).expect("a part loads");
        }
        Some(moved)
    }
}

fn digest(value: &Module) -> Vec<u8> {
    let mut packed = Vec::new();
    value.value().digest(&mut |item| item.pack(&mut packed));
    packed
}

fn digests(keys: &BTreeMap<Vec<u8>, Module>) -> Vec<(&Vec<u8>, Vec<u8>)> {
    keys.iter().map(|(key, value)| (key, digest(value))).collect()
}

/// A value that is lent to a write.
struct Lent<'a> {
    value: &'a mut Module,
    /// The count of the changes without inverses. If it is set, each change is also rolled back.
    copied_changes: Option<&'a mut usize>,
}

impl Found for Lent<'_> {
    fn look(&self, see: &mut dyn FnMut(&Module)) {
        see(self.value);
    }

    fn change(&mut self, _: usize, change: &mut dyn FnMut(&mut Module)) {
        let Some(copied_changes) = &mut self.copied_changes else { return change(self.value) };
        let before = digest(self.value);
        undo::begin(Vec::new());
        change(self.value);
        let recording = undo::end();
        **copied_changes += usize::from(recording.whole.is_some());
        let mut restored = match recording.whole {
            Some(AnyCollection::Module(copy)) => copy,
            _ => self.value.clone(),
        };
        recording.inverses.into_iter().rev().for_each(|inverse| inverse(&mut restored));
        assert!(digest(&restored) == before, "a rollback does not restore the value");
    }
}

impl Host for TestHost {
    fn context(&mut self) -> &mut dyn Context {
        &mut self.context
    }

    fn look(
        &mut self,
        key: &[u8],
        _: Intent,
        see: &mut dyn FnMut(&Module, &mut dyn Context),
    ) -> Done {
        if let Some(value) = self.keys.get(key) {
            see(value, &mut self.context);
        }
        Ok(())
    }

    fn find(&mut self, key: &[u8], take: &mut dyn FnMut(&mut dyn Found, &mut dyn Context)) -> Done {
        if let Some(value) = self.keys.get_mut(key) {
            let copied_changes = self.is_checked.then_some(&mut self.copied_changes);
            take(&mut Lent { value, copied_changes }, &mut self.context);
        }
        Ok(())
    }

    fn check_type(&mut self, _: &'static str) -> Done {
        Ok(())
    }

    fn create(&mut self, key: &[u8], value: Module) {
        assert!(self.keys.insert(key.to_vec(), value).is_none(), "the key has a value already");
    }

    fn delete(&mut self, key: &[u8], sends_event: bool) {
        self.keys.remove(key);
        if sends_event {
            self.context.notify("del", key);
        }
    }

    fn persist(&mut self, _: &[u8]) {}

    fn reach(&mut self, _: &[u8], _: &[u8]) -> Result<bool, Error> {
        assert_eq!(self.context.changes, 0, "a key is reached after a change");
        Ok(true)
    }
}

impl Context for TestContext {
    fn reply(&mut self) -> &mut Reply {
        &mut self.reply
    }

    fn now(&self) -> u64 {
        self.now
    }

    fn config(&self) -> &Config {
        &self.config
    }

    fn random(&mut self) -> u64 {
        self.random = self.random.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        self.random ^ self.random >> 32
    }

    fn is_replayed(&self) -> bool {
        self.is_replayed
    }

    fn is_from_primary(&self) -> bool {
        self.is_replayed
    }

    fn dialect(&self) -> Option<Dialect> {
        self.dialect
    }

    fn has_own_changes(&self) -> bool {
        false
    }

    fn check_growth(&mut self, bytes: usize) -> Done {
        if bytes > self.growth_allowed() { Err(Error::Refused) } else { Ok(()) }
    }

    fn growth_allowed(&self) -> usize {
        self.growth_limit.unwrap_or(usize::MAX)
    }

    fn scratch_allowed(&self) -> usize {
        usize::MAX
    }

    fn changed(&mut self, count: u64) {
        self.changes += count;
    }

    fn notify(&mut self, event: &'static str, key: &[u8]) {
        self.events.push(format!("{event} {}", String::from_utf8_lossy(key)));
    }

    fn propagate_instead(&mut self, commands: &dyn Fn() -> Vec<Words>) {
        self.propagated = commands();
    }
}
