//! Machines that keep running, but badly.

use crate::marks::Mark;
use crate::net::{HostId, Plane};
use crate::simulation::Simulation;
use tessera_engine::Mode;
use tessera_slot::Offset;

/// The time of each sync on a slow disk, in milliseconds.
const SLOW_SYNC: u64 = 4000;
/// The error of a wrong clock, in milliseconds.
const CLOCK_ERROR: i64 = 2 * 3_600_000;
/// A clock may count as wrong from this error on, in milliseconds. The nodes allow a minute, but
/// the drift of a long run adds to it.
const NOTICEABLE_ERROR: u64 = 30_000;

/// A way in which a machine is sick.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Sickness {
    /// It loses a third of its packets.
    LossyLinks,
    /// Its cluster bus works, but no other connection does.
    ClosedClientPorts,
    /// Its append-only files take seconds to sync.
    SlowDisk,
    /// Its wall clock is two hours ahead.
    WrongClock,
}

impl Sickness {
    /// Every way.
    pub const ALL: [Sickness; 4] = [
        Sickness::LossyLinks,
        Sickness::ClosedClientPorts,
        Sickness::SlowDisk,
        Sickness::WrongClock,
    ];
}

impl Simulation {
    /// The zone or the machine of a host falls sick.
    pub fn sicken(&mut self, host: HostId, sickness: Sickness) {
        let domain = self.domain_of(host);
        self.note(host, format!("Fault: {domain:?} fall sick ({sickness:?})"));
        self.marks.hit(Mark::Sickness);
        for &host in &domain {
            self.trouble(host);
            match sickness {
                Sickness::LossyLinks => _ = self.net.lossy.insert(host),
                Sickness::ClosedClientPorts => {
                    for other in (0..self.host_count()).filter(|it| !domain.contains(it)) {
                        self.silence(host, other, Plane::Data);
                        self.silence(other, host, Plane::Data);
                    }
                }
                Sickness::SlowDisk => {
                    self.hosts[host].sync_delay = SLOW_SYNC;
                    self.hosts[host].was_made_unfit = true;
                }
                Sickness::WrongClock => self.set_clock_error(host, CLOCK_ERROR),
            }
        }
    }

    pub(crate) fn set_clock_error(&mut self, host: HostId, millis: i64) {
        self.hosts[host].clock_error = millis;
        self.hosts[host].was_made_unfit |= self.has_wrong_clock(host);
    }

    /// Whether a fault has made a host's wall clock wrong, and nobody has corrected it.
    pub fn has_wrong_clock(&self, host: HostId) -> bool {
        self.hosts[host].clock_error.unsigned_abs() > NOTICEABLE_ERROR
    }

    /// Whether a fault of this run has ever given a host a slow disk or a wrong clock.
    pub fn has_made_a_host_unfit(&self) -> bool {
        self.hosts.iter().any(|host| host.was_made_unfit)
    }

    /// Sets all wall clocks right.
    pub fn set_clocks(&mut self) {
        self.hosts.iter_mut().for_each(|host| host.clock_error = 0);
    }

    /// The end of the log and the commit offset of a primary that accepts writes.
    pub fn commit_progress(&self, host: HostId) -> Option<(Offset, Offset)> {
        let node = self.hosts[host].node().filter(|_| self.takes_writes(host))?;
        let refuses = node.engine.mode().intersects(Mode::FEW_IN_SYNC.union(Mode::NO_WITNESSES));
        Some((node.engine.log.offset(), node.gate.offset.filter(|_| !refuses)?))
    }
}
