//! The order of a transaction whose commands cannot all run in its atomic part.
//!
//! Search commands and MIGRATE run *apart*, with nothing locked. On the proxy port so do label
//! queries and changes of functions. Such a command runs after the atomic part, unless a later
//! command of that part could change its result or needs its effect. Then it runs before. If an
//! earlier command is in the way too, the client's order cannot be kept, and nothing runs.
//!
//! Deliberately not here: running the commands (`early.rs`, and `tessera-proxy`).

use crate::indexes::job::SearchKind;
use crate::migration::arguments::Options;
use crate::{Engine, Route};
use std::collections::{BTreeMap, BTreeSet};
use tessera_index::KeyType;
use tessera_peer::keys_of;
use tessera_peer::wire::{Call, Name};
use tessera_search::Catalog;
use tessera_slot::Millis;
use tessera_table::values::integer;
use tessera_table::{Command, Flags, Group, Keys, Role, ScriptBy};

/// A transaction's commands, with `None` for those that use no data.
pub struct Order<'a> {
    /// The node that runs the transaction.
    pub engine: &'a Engine,
    /// The commands.
    pub calls: &'a [Option<Call>],
    /// They are those of the proxy port.
    pub is_proxied: bool,
    /// WATCH or a condition of EXEC may still cancel them.
    pub is_conditional: bool,
}

/// The value of a key before the transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Holding {
    /// There is none.
    Nothing,
    /// It may be a hash, or a value of a module's type.
    Document,
    /// It is neither.
    Other,
}

/// The data that a command which runs apart may share with the atomic part.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum Subject {
    /// The definitions of indexes, which a flush drops.
    Catalog,
    Functions,
    Values(Values),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
struct Values {
    db: usize,
    keys: KeySet,
    /// The command deletes them, so even a read depends on it.
    deletes: bool,
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
enum KeySet {
    /// The documents with these prefixes. The commands of the `other` group cannot change them.
    Documents { prefixes: BTreeSet<Vec<u8>>, other: Option<&'static str> },
    /// All time series.
    Series,
    /// These keys, whatever they hold.
    Named(BTreeSet<Vec<u8>>),
}

/// A command of the transaction.
struct Step<'a> {
    at: usize,
    call: &'a Call,
    command: &'static Command,
    /// Its properties, with those that a script declares.
    flags: Flags,
}

impl Order<'_> {
    /// Whether some command of the atomic part follows one that runs apart. If not, there is
    /// nothing to decide.
    pub fn is_open(&self) -> bool {
        self.steps().skip_while(|step| !self.is_apart(step)).any(|step| self.is_atomic(&step))
    }

    /// The positions of the commands that run before the atomic part, in ascending order.
    /// `look` says what a key may hold now.
    ///
    /// # Errors
    /// The reply to EXEC, if the order cannot be kept.
    pub fn early(
        &self,
        catalog: &Catalog,
        look: &mut dyn FnMut(&Name) -> Holding,
    ) -> Result<Vec<usize>, String> {
        let atomic: Vec<Step<'_>> = self.steps().filter(|step| self.is_atomic(step)).collect();
        let now = self.engine.host().now();
        let mut catalogs = [catalog.clone(), catalog.clone()];
        // For each subject: the first and the last command of the atomic part that shares it.
        let mut spans = BTreeMap::new();
        let mut apart = Vec::new();
        for step in self.steps().filter(|step| self.is_apart(step)) {
            let span = *spans.entry(step.subject(&mut catalogs)).or_insert_with_key(|subject| {
                let shared = subject.shared_with(&atomic, now, look);
                shared.first().copied().zip(shared.last().copied())
            });
            let is_first = span.is_none_or(|(first, _)| step.at < first);
            if step.command.role != Role::Migrate || step.may_send(is_first, look) {
                apart.push((step, span));
            }
        }
        let (mut early, mut has_early_change) = (Vec::new(), false);
        for (step, span) in apart.iter().rev() {
            // Commands that run apart keep their order, except that queries may pass each other.
            let precedes_early = has_early_change || step.is_change() && !early.is_empty();
            if !precedes_early && span.is_none_or(|(_, last)| last < step.at) {
                continue;
            }
            if step.command.role == Role::Migrate || span.is_some_and(|(first, _)| first < step.at)
            {
                return Err(step.refusal("other commands of the transaction use the same data"));
            }
            if self.is_conditional && step.is_change() {
                return Err(step.refusal("it would have to run before WATCH or a condition holds"));
            }
            has_early_change |= step.is_change();
            early.push(step.at);
        }
        early.reverse();
        Ok(early)
    }

    fn steps(&self) -> impl Iterator<Item = Step<'_>> {
        self.calls.iter().enumerate().filter_map(|(at, call)| {
            let call = call.as_ref()?;
            let (command, _) = call.entry()?;
            Some(Step { at, call, command, flags: self.engine.flags_of(command, call.args()) })
        })
    }

    fn route(&self, step: &Step<'_>) -> Option<Route> {
        let entry = step.call.entry().filter(|_| self.is_proxied)?;
        Some(Route::of(entry, step.call.args()))
    }

    fn is_apart(&self, step: &Step<'_>) -> bool {
        step.flags.contains(Flags::DEFERS)
            || matches!(self.route(step), Some(Route::Search | Route::Primaries))
    }

    fn is_atomic(&self, step: &Step<'_>) -> bool {
        !self.is_apart(step) && self.route(step) != Some(Route::Nodes)
    }
}

/// Whether a command that has run before the atomic part has left an effect.
pub fn is_change(call: &Call) -> bool {
    call.entry().is_some_and(|(command, _)| command.flags.intersects(Flags::WRITE | Flags::ADMIN))
        || SearchKind::of(call.args()) == Some(SearchKind::Cursor)
}

/// The reply to an EXEC whose atomic part has not run, after a change has.
pub fn partly_run(cause: &str) -> String {
    let cause = cause.strip_prefix("EXECABORT Transaction discarded because of: ").unwrap_or(cause);
    format!(
        "ERR The transaction's first commands on indexes or functions have run, but the others \
         have not: {cause}"
    )
}

impl Step<'_> {
    fn is_change(&self) -> bool {
        is_change(self.call)
    }

    fn refusal(&self, why: &str) -> String {
        format!(
            "EXECABORT Transaction discarded because of: '{}' cannot keep its place, since {why}. \
             Send it outside the transaction, or last in it",
            tessera_table::index::full_name(self.command)
        )
    }

    /// The subject of a command that runs apart. The catalogs are those before the transaction and
    /// with its changes so far. Both count, since a change may be refused.
    fn subject(&self, catalogs: &mut [Catalog; 2]) -> Subject {
        let (args, db) = (self.call.args(), self.call.db as usize);
        if self.command.role == Role::Migrate {
            let keys = self.call.keys().into_iter().map(|name| name.key.into_vec()).collect();
            let deletes = Options::parse(args).is_ok_and(|options| !options.copy);
            return Subject::Values(Values { db, keys: KeySet::Named(keys), deletes });
        }
        if !matches!(self.command.group, Group::Module(_)) {
            return Subject::Functions;
        }
        let documents = |deletes: bool| {
            let prefixes = catalogs.iter().flat_map(|it| it.prefixes_of(args.at(1))).collect();
            let types = Vec::from_iter(catalogs.iter().filter_map(|it| it.key_type_of(args.at(1))));
            let other = match types[..] {
                [KeyType::Hash] | [KeyType::Hash, KeyType::Hash] if !deletes => Some("json"),
                [KeyType::Json] | [KeyType::Json, KeyType::Json] if !deletes => Some("hash"),
                _ => None,
            };
            Subject::Values(Values { db: 0, keys: KeySet::Documents { prefixes, other }, deletes })
        };
        let purpose = SearchKind::of(args);
        let subject = match purpose {
            Some(SearchKind::Query) => documents(false),
            Some(SearchKind::Delete) => documents(true),
            Some(SearchKind::Series) => {
                Subject::Values(Values { db, keys: KeySet::Series, deletes: false })
            }
            _ => Subject::Catalog,
        };
        if matches!(purpose, Some(SearchKind::Change | SearchKind::Delete))
            && let Ok(changes) = catalogs[1].changes_of(&args.to_vec(), 0)
        {
            catalogs[1].apply(changes);
        }
        subject
    }

    /// Whether a MIGRATE may find something to send. Otherwise it replies in its place. `is_first`:
    /// no earlier command uses its keys.
    fn may_send(&self, is_first: bool, look: &mut dyn FnMut(&Name) -> Holding) -> bool {
        Options::parse(self.call.args()).is_ok()
            && (!is_first || self.call.keys().iter().any(|it| look(it) != Holding::Nothing))
    }

    fn flushes(&self, db: usize) -> bool {
        self.command.name == "flushall"
            || self.command.name == "flushdb" && self.call.db as usize == db
    }

    /// Whether it only gives a key or a field at least another second to live.
    fn only_prolongs(&self, now: Millis) -> bool {
        let name = self.command.name;
        let (unit, is_absolute) = match name.strip_prefix('h').unwrap_or(name) {
            "persist" => return true,
            "expire" => (1000, false),
            "pexpire" => (1, false),
            "expireat" => (1000, true),
            "pexpireat" => (1, true),
            _ => return false,
        };
        let time = integer(self.call.args().at(2)).ok().and_then(|it| u64::try_from(it).ok());
        let start = if is_absolute { now.0 } else { 0 };
        time.is_some_and(|time| time.saturating_mul(unit) >= start + 1000)
    }
}

impl Subject {
    /// The positions of the commands that do not commute with one of this subject.
    fn shared_with(
        &self,
        atomic: &[Step<'_>],
        now: Millis,
        look: &mut dyn FnMut(&Name) -> Holding,
    ) -> Vec<usize> {
        // The keys to which the transaction has given a value of the subject so far.
        let mut made = BTreeSet::new();
        let mut is_shared = |step: &&Step<'_>| match self {
            Subject::Catalog => step.flushes(0),
            Subject::Functions => step.command.role == Role::Script(ScriptBy::Function),
            Subject::Values(values) if values.keys.is_safe_from(step.command) => false,
            Subject::Values(values) => {
                let mut is_shared = values.may_be_reached_by(step);
                let keys = keys_of(step.command, step.call.args(), step.call.db as usize);
                for (db, key, may_change) in keys {
                    let changes =
                        may_change && step.flags.contains(Flags::WRITE) && !step.only_prolongs(now);
                    if db != values.db || !values.keys.contains(key) {
                        continue;
                    }
                    let name = Name::new(db as u32, key);
                    if changes && values.keys.may_be_made_by(step.command) {
                        made.insert(name);
                        is_shared = true;
                    } else if changes || values.deletes {
                        is_shared |= matches!(values.keys, KeySet::Named(_))
                            || made.contains(&name)
                            || look(&name) == Holding::Document;
                    }
                }
                is_shared
            }
        };
        atomic.iter().filter(|step| is_shared(step)).map(|step| step.at).collect()
    }
}

impl Values {
    /// Whether a command may get at them without naming them, and does not commute then.
    fn may_be_reached_by(&self, step: &Step<'_>) -> bool {
        let is_here = step.call.db as usize == self.db;
        if step.command.role.is_script() {
            return self.deletes || step.flags.intersects(Flags::WRITE | Flags::MAY_REPLICATE);
        }
        step.flushes(self.db)
            || step.command.name == "swapdb"
            || self.deletes && is_here && step.command.uses_all_keys(step.call.args())
    }
}

impl KeySet {
    fn contains(&self, key: &[u8]) -> bool {
        match self {
            KeySet::Documents { prefixes, .. } => prefixes.iter().any(|it| key.starts_with(it)),
            KeySet::Series => true,
            KeySet::Named(keys) => keys.contains(key),
        }
    }

    /// Whether a command commutes with them whatever its keys are, since it is for another type.
    fn is_safe_from(&self, command: &Command) -> bool {
        let KeySet::Documents { other, .. } = self else { return false };
        let group = command.group.name();
        *other == Some(group) || group == "timeseries" && matches!(command.keys, Keys::None)
    }

    /// Whether a write can leave such a value in a key that had none.
    fn may_be_made_by(&self, command: &Command) -> bool {
        let brings_any_type = matches!(command.name, "rename" | "renamenx" | "copy" | "move")
            || command.name.starts_with("restore");
        brings_any_type
            || match self {
                KeySet::Documents { .. } => matches!(command.group.name(), "hash" | "json"),
                KeySet::Series => command.group.name() == "timeseries",
                KeySet::Named(_) => true,
            }
    }
}
