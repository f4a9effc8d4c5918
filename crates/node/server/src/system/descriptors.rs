//! Descriptors: one for each client that `maxclients` allows, and some for everything else.

use tessera_platform::process::{descriptor_ceiling, descriptor_limit, set_descriptor_limit};

/// The most that are kept for what is not a client: threads, files, links to other nodes.
const MOST_KEPT: u64 = 256;
/// The fewest, beside two for each I/O thread.
const FEWEST_KEPT: u64 = 32;

/// The system does not give enough descriptors, only for so many clients.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct TooFew {
    /// How many clients there can be; 0: the server cannot run.
    pub(crate) clients: u32,
    /// How many descriptors there are.
    pub(crate) limit: u64,
}

/// The process' limit as it was before it was raised. Dropping it puts that back.
#[must_use]
pub(crate) struct Raised(Option<u64>);

impl Raised {
    /// The limit stays raised.
    pub(crate) fn keep(mut self) {
        self.0 = None;
    }
}

impl Drop for Raised {
    fn drop(&mut self) {
        if let Some(limit) = self.0 {
            let _ = set_descriptor_limit(limit);
        }
    }
}

/// Raises the process' limit so far that there is a descriptor for each of so many clients.
///
/// # Errors
/// For how many clients there can be one, where the system allows no more. The limit stays as it
/// was.
pub(crate) fn make_room(clients: u32, io_threads: u16) -> Result<Raised, TooFew> {
    let (raised, few) = raise(clients, io_threads);
    few.map_or(Ok(raised), Err)
}

/// As [`make_room`], but the limit is raised as far as it can be where there are too few.
pub(crate) fn raise(clients: u32, io_threads: u16) -> (Raised, Option<TooFew>) {
    let soft = descriptor_limit();
    let wanted = u64::from(clients) + MOST_KEPT;
    if soft >= wanted {
        return (Raised(None), None);
    }
    let target = wanted.min(descriptor_ceiling());
    let (raised, limit) = match set_descriptor_limit(target) {
        Ok(()) => (Raised(Some(soft)), target),
        Err(_) => (Raised(None), soft),
    };
    let possible = clients_within(limit, io_threads);
    (raised, (possible < clients).then_some(TooFew { clients: possible, limit }))
}

/// Raises the process' limit as far as the system allows. The connections between the nodes of a
/// cluster do not count toward `maxclients`, and grow with its size.
pub(crate) fn raise_for_nodes() {
    const MOST: u64 = 1 << 20;
    let _ = set_descriptor_limit(descriptor_limit().max(descriptor_ceiling().min(MOST)));
}

/// How many clients so many descriptors are enough for: where they are few, a quarter of them is
/// kept.
fn clients_within(limit: u64, io_threads: u16) -> u32 {
    let fewest = FEWEST_KEPT + 2 * u64::from(io_threads);
    let kept = (limit / 4).clamp(fewest, MOST_KEPT.max(fewest));
    u32::try_from(limit.saturating_sub(kept)).unwrap_or(u32::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn most_of_few_descriptors_are_for_clients() {
        for (limit, clients) in [
            (10, 0),
            (36, 0),
            (40, 4),
            (100, 64),
            (600, 450),
            (1024, 768),
            (10_256, 10_000),
            (u64::MAX, u32::MAX),
        ] {
            assert_eq!(clients_within(limit, 2), clients, "{limit}");
        }
        assert_eq!(clients_within(1024, 128), 736);
    }
}
