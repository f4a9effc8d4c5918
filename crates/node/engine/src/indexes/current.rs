//! The indexes that agree with the current catalog, and what a coordinator asks about them.

use super::memory::Handover;
use super::{Current, Instance, Scan};
use crate::Session;
use crate::{Engine, Mode};
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use tessera_index::Definition;
use tessera_peer::search::Command;
use tessera_search::{Catalog, Error, Request, no_such_index};
use tessera_slot::SlotSet;
use tessera_table::{Args, Flags, Group};

/// The error of a query whose client has closed its side, and is not waited for any longer.
pub const ABANDONED: &str =
    "ERR The client closed its connection during a slow query. The query was canceled";

/// The error of a query whose time is up.
pub fn timeout_error() -> String {
    tessera_search::Error::Timeout.to_string()
}

impl Engine {
    /// The time limit of a query in milliseconds, as far as this node knows its index. `None`: it
    /// has none.
    pub fn search_timeout(&self, command: &Command) -> Option<u64> {
        let (args, catalog) = (command.call.args(), self.search.catalog());
        let settings = catalog.settings(&command.extras.defaults);
        let known = self.search.current.load().definition(&catalog, args.at(1)).ok();
        let parse = |(_, it)| Request::parse(&args.to_vec(), &it, &settings, &catalog).ok();
        let timeout = known.and_then(parse).map_or(settings.timeout(), |it| it.timeout());
        timeout.map(|timeout| timeout.as_millis().try_into().unwrap_or(u64::MAX))
    }

    /// Lets this node's search threads find a handover for as long as it exists, by the returned
    /// number.
    pub fn offer_parts(&self, handover: &Arc<Handover>) -> u64 {
        let (number, mut handovers) = (self.random(), self.search.handovers.lock());
        handovers.retain(|_, it| it.strong_count() > 0);
        handovers.insert(number, Arc::downgrade(handover));
        number
    }

    /// Whether a command waits in [`Mode::INDEXES_BEHIND`]: it may add to an indexed key.
    #[cold]
    pub(crate) fn waits_for_indexes(
        &self,
        session: &Session,
        command: &tessera_table::Command,
        args: Args<'_>,
    ) -> bool {
        let is_admitted =
            session.is_proxied() || session.remote.as_ref().is_some_and(|it| it.has_intent);
        let may_add = command.flags.contains(Flags::DENYOOM)
            || command.role.is_script() && !command.flags.contains(Flags::READONLY);
        let is_indexed = |at: usize| {
            let key = args.at(at);
            self.keyspace.feed().is_wanted(self.keyspace.locate(key).slot(), key)
        };
        may_add
            && !is_admitted
            && session.db == 0
            && matches!(
                command.group,
                Group::Hash | Group::Module(_) | Group::Generic | Group::Scripting
            )
            && command.keys.positions(args).unwrap_or_default().into_iter().any(is_indexed)
    }

    /// Makes the indexes agree with the catalog and with the flushes so far. Only search threads
    /// call it, with nothing locked. There are none while the data is being loaded.
    pub fn current_indexes(&self) -> Arc<Current> {
        let search = &self.search;
        let mut retired = search.retired.lock();
        let before = search.current.load_full();
        let is_loading = self.mode().intersects(Mode::LOADING);
        let catalog = search.definitions.lock().catalog.clone();
        let emptied = self.keyspace.feed().take_emptied();
        let is_replaced = is_loading || emptied == SlotSet::FULL;
        if !is_replaced && !emptied.is_empty() {
            before.instances.values().for_each(|instance| instance.note_emptied(&emptied));
        }
        let is_same = match is_loading {
            true => before.catalog.is_empty(),
            false => !is_replaced && Arc::ptr_eq(&catalog, &before.catalog),
        };
        if is_same {
            return before;
        }
        let current = match is_loading {
            true => Current::default(),
            false => self.indexes_of(catalog, (!is_replaced).then_some(&before)),
        };
        let prefixes = current.instances.values().flat_map(|it| &it.index.definition().prefixes);
        self.keyspace.feed().set_prefixes(prefixes.cloned().collect());
        for (name, instance) in &before.instances {
            let successor = current.instances.get(name);
            if !successor.is_some_and(|successor| Arc::ptr_eq(successor, instance)) {
                instance.retire();
                retired.push(Arc::clone(instance));
            }
            if successor.is_none() {
                search.cursors.lock().drop_index(name);
            }
        }
        let current = Arc::new(current);
        search.current.store(Arc::clone(&current));
        search.definitions.lock().note_indexed(&current.catalog);
        current
    }

    /// The indexes of a catalog. Those of `before` stay if their definitions do.
    fn indexes_of(&self, catalog: Arc<Catalog>, before: Option<&Current>) -> Current {
        let mut instances = BTreeMap::new();
        let mut scans = before.map(|before| before.scans.clone()).unwrap_or_default();
        let open = scans.pop_if(|scan| !scan.has_begun.load(SeqCst));
        let scan: Arc<Scan> = open.unwrap_or_default();
        for (name, words) in catalog.indexes() {
            let kept = before.and_then(|before| before.instances.get(name));
            if let Some(kept) = kept.filter(|kept| kept.words == words) {
                instances.insert(name.to_vec(), Arc::clone(kept));
                continue;
            }
            let graphs = self.search.definitions.lock().loaded_graphs(name);
            match Instance::new(name, words, graphs, Arc::clone(&scan), self.random()) {
                Ok(instance) => drop(instances.insert(name.to_vec(), Arc::new(instance))),
                Err(error) => {
                    let name = name.escape_ascii();
                    self.host().warn(&format!("The index '{name}' cannot be built: {error}"));
                }
            }
        }
        scans.push(scan);
        Current::new(catalog, instances, scans)
    }
}

impl Current {
    /// The real name and the definition of an index in some catalog.
    pub fn definition<'c>(
        &self,
        catalog: &'c Catalog,
        name: &'c [u8],
    ) -> Result<(&'c [u8], Arc<Definition>), Error> {
        let (name, words) = catalog.resolve(name).ok_or_else(|| no_such_index(name))?;
        match self.instances.get(name).filter(|instance| instance.words == words) {
            Some(instance) => Ok((name, Arc::clone(instance.index.definition()))),
            None => Ok((name, Arc::new(Definition::parse(words)?))),
        }
    }

    /// The index that a command names.
    pub fn instance(&self, command: &Command) -> Result<&Arc<Instance>, Error> {
        let name = command.call.args().at(1);
        let (name, words) = self.catalog.resolve(name).ok_or_else(|| no_such_index(name))?;
        self.instances.get(name).ok_or_else(|| {
            match Instance::new(name, words, None, Arc::default(), 0) {
                Ok(_) => no_such_index(name),
                Err(error) => error,
            }
        })
    }

    /// The request that a command makes of its index.
    pub fn request(&self, command: &Command) -> Result<Request, Error> {
        let definition = self.instance(command)?.index.definition();
        let settings = self.catalog.settings(&command.extras.defaults);
        Request::parse(&command.call.args().to_vec(), definition, &settings, &self.catalog)
    }
}
