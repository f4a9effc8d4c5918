//! The index: vectors by id, and queries for the nearest.
//!
//! One read-write lock protects the nodes. A write holds it only to store its vectors. Queries
//! and linking share it, and let waiting writers in between their steps.

mod lock;
mod pairs;
mod query;
mod results;
mod saved;
mod state;
mod work;

use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;

use lock::Lock;
use parking_lot::{Mutex, RwLock};
use state::State;

use crate::exact::Vector;
use crate::options::{InvalidVector, MAX_DIMENSION, Options};
use crate::storage::Point;

/// The ids that a query may return. Its methods are called with the index locked for reading, so
/// they must not call the index, or wait for a thread that does.
pub trait Filter {
    /// Whether `id` may be returned.
    fn contains(&self, id: u32) -> bool;
    /// About how many ids there are. It only decides between a scan and the graph.
    fn count(&self) -> usize;
    /// All ids, in any order. Those that `contains` denies are skipped.
    fn ids(&self) -> Box<dyn Iterator<Item = u32> + '_>;
}

/// The arguments that all queries have.
#[derive(Clone, Copy)]
pub struct QueryInput<'a> {
    /// The bytes of one vector.
    pub query: &'a [u8],
    /// `None` admits all ids.
    pub filter: Option<&'a dyn Filter>,
    /// Polled during the query, which ends when it returns true.
    pub stop: &'a dyn Fn() -> bool,
}

/// Why a query has no result.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum QueryError {
    /// The query is not a vector of this index.
    #[error("query {0}")]
    Invalid(#[from] InvalidVector),
    /// `stop` returned true.
    #[error("the query was stopped")]
    Stopped,
}

/// A chunk is damaged, or comes from another kind of index. It has been ignored.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the saved vector graph is damaged or belongs to another index")]
pub struct InvalidChunk;

/// Copies of the numbers that callers read without waiting for the lock.
#[derive(Default)]
struct Figures {
    ids: AtomicUsize,
    memory: AtomicUsize,
    surplus: AtomicUsize,
    unlinked: AtomicUsize,
    /// The bytes of the chunks that wait for `finish_restoring`.
    saved: AtomicUsize,
}

/// Vectors by id. All methods may be called from many threads at once.
pub struct VectorIndex {
    options: Options,
    seed: u64,
    /// The chunks that are being restored. `work` reads this, so a writer has no work beside it.
    /// It is locked before `state`.
    saved: RwLock<Option<Vec<Vec<u8>>>>,
    retiring: Mutex<()>,
    state: Lock<State>,
    figures: Figures,
}

impl VectorIndex {
    /// An empty index. `seed` draws the levels of its nodes.
    ///
    /// # Panics
    /// If the dimension is 0 or above [`MAX_DIMENSION`].
    pub fn new(options: Options, seed: u64) -> Self {
        assert!((1..=MAX_DIMENSION).contains(&options.dimension), "the dimension is out of range");
        VectorIndex {
            options,
            seed,
            saved: RwLock::new(None),
            retiring: Mutex::new(()),
            state: Lock::new(State::new(&options, seed)),
            figures: Figures::default(),
        }
    }

    /// Replaces the vectors of `id` by one or more, back to back; none removes it. Queries find
    /// them at once, and `work` links them later. An error changes nothing.
    pub fn set(&self, id: u32, vectors: &[u8]) -> Result<(), InvalidVector> {
        let size = self.options.vector_size();
        if !vectors.len().is_multiple_of(size) {
            return Err(InvalidVector::Size { actual: vectors.len(), expected: size });
        }
        let mut points = Vec::with_capacity(vectors.len() / size);
        for vector in vectors.chunks(size) {
            self.options.validate(vector)?;
            points.push((state::hash(vector), Point::new(&self.options, vector)));
        }
        let mut state = self.state.write();
        state.set(id, &points);
        self.publish(&state);
        Ok(())
    }

    /// Removes the vectors of `id`, if it has any. `work` frees their memory.
    pub fn remove(&self, id: u32) {
        if self.state.read().nodes_of_id.values(id).next().is_none() {
            return;
        }
        let mut state = self.state.write();
        state.set(id, &[]);
        self.publish(&state);
    }

    fn publish(&self, state: &State) {
        self.figures.ids.store(state.ids, Relaxed);
        // Threads that link publish at the same time. The lock keeps them in order.
        let backlog = state.backlog.lock();
        let memory = state.memory(&backlog);
        self.figures.memory.store(memory, Relaxed);
        self.figures.surplus.store((memory as f64 * state.surplus()) as usize, Relaxed);
        self.figures.unlinked.store(backlog.len(), Relaxed);
    }

    /// The ids that have vectors.
    pub fn len(&self) -> usize {
        self.figures.ids.load(Relaxed)
    }

    /// Whether no id has a vector.
    pub fn is_empty(&self) -> bool {
        self.len() == 0
    }

    /// The bytes in use. This takes no lock.
    pub fn memory(&self) -> usize {
        self.figures.memory.load(Relaxed) + self.figures.saved.load(Relaxed)
    }

    /// The bytes among them that `work` is going to free. This takes no lock.
    pub fn surplus_memory(&self) -> usize {
        self.figures.surplus.load(Relaxed)
    }

    /// The vectors that wait for `work` to link them, and that every query scans until then. It is
    /// 0 during a restore, when waiting for `work` would not help. This takes no lock.
    pub fn unlinked(&self) -> usize {
        if self.figures.saved.load(Relaxed) > 0 { 0 } else { self.figures.unlinked.load(Relaxed) }
    }

    /// The distance from `query` to the nearest vector of `id`. `None` if it has none, or if the
    /// query is invalid.
    pub fn distance(&self, id: u32, query: &[u8]) -> Option<f64> {
        self.options.validate(query).ok()?;
        let query = Vector::new(self.options.element, query);
        let state = self.state.read();
        let nodes = state.nodes_of_id.values(id);
        nodes.map(|node| state.storage.distance(query, node)).reduce(f64::min)
    }

    /// Checks all invariants, for tests. It holds the lock until it has seen every link.
    ///
    /// # Panics
    /// If one does not hold.
    pub fn validate(&self) {
        self.state.write().validate();
    }
}
