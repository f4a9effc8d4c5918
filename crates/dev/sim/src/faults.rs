//! Faults, chosen by the seed.

use crate::marks::Mark;
use crate::net::HostId;
use crate::process::SaveFault;
use crate::simulation::Simulation;

/// How unkind a run is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Faults {
    /// For how long, in milliseconds.
    pub duration: u64,
    /// The mean time between two faults, in milliseconds.
    pub every: u64,
}

/// The longest that a durable save takes, in milliseconds.
pub(crate) const SLOWEST_SAVE: u64 = 400;

/// A fault of this many milliseconds outlasts the timers of migrations, replication, elections and
/// transactions, with a node timeout of 2 s.
pub const LONG: u64 = 12_000;
/// A fault of this many milliseconds outlasts every timer. The longest are a replica's validity
/// (30 s) and the life of a coordinator's idle link (60 s).
pub const LONGEST: u64 = 62_000;

impl Simulation {
    /// Lets the present faults last for this many milliseconds. Clients are slow meanwhile, except
    /// at the end, where they probe the state that the timers have left.
    pub fn endure(&mut self, millis: u64) {
        const PROBING: u64 = 300;
        self.note(0, format!("The faults last for {millis} ms"));
        self.slow_until = self.now + millis.saturating_sub(PROBING);
        self.run_for(millis);
        if millis >= LONG {
            self.marks.hit(Mark::LongFault);
        }
        if millis >= LONGEST {
            self.marks.hit(Mark::LongestFault);
        }
    }

    /// A pause in milliseconds, multiplied by a factor during a long fault.
    pub(crate) fn slowed(&self, pause: u64, factor: u64) -> u64 {
        (pause * factor).min(pause + self.slow_until.saturating_sub(self.now))
    }

    /// Runs with faults, then ends them: every cut is fixed, every process runs.
    pub fn suffer(&mut self, faults: Faults) {
        self.suffer_while(faults, |_| {});
    }

    /// As [`Simulation::suffer`], with something that somebody does between two faults.
    pub fn suffer_while(&mut self, faults: Faults, mut act: impl FnMut(&mut Simulation)) {
        self.full_syncs = true;
        let end = self.now + faults.duration;
        while self.now < end {
            let pause = self.rng.below(faults.every * 2);
            self.run_for(pause);
            act(self);
            self.one_fault();
        }
        self.heal();
    }

    /// Ends all faults.
    pub fn heal(&mut self) {
        self.mend_network();
        for host in 0..self.host_count() {
            self.hosts[host].save_fault = None;
            self.hosts[host].lag = 0;
            self.hosts[host].disk_delay = 0;
            self.hosts[host].sync_delay = 0;
            self.resume(host);
            self.start(host);
        }
    }

    /// Brings one fault about, or ends one.
    pub fn one_fault(&mut self) {
        let host = self.any_host();
        match self.rng.below(19) {
            0 | 1 => self.kill(host),
            2 => self.cut_power(host),
            3..=5 => self.start(host),
            6 => self.pause(host),
            7 | 8 => self.resume(host),
            9 => self.isolate(host),
            10 => self.split(),
            11 => self.mend_network(),
            12 => {
                let other = self.any_host();
                self.break_links(host, other);
            }
            13 => {
                self.slow_network(host);
                self.hosts[host].lag = self.rng.below(20);
            }
            14 => {
                let error = self.rng.below(20_000_000) as i64 - 10_000_000;
                self.note(host, format!("Fault: the wall clock is off by {error} ms"));
                self.set_clock_error(host, error);
            }
            15 => self.slow_disk(host),
            16 | 17 => self.firewall(host),
            _ => self.rare_fault(host),
        }
    }

    /// The node of a host restarts as a version with full packets only, or with compact ones.
    pub fn restart_with_full_packets(&mut self, host: HostId, has_full_packets: bool) {
        self.kill(host);
        self.hosts[host].has_full_packets = has_full_packets;
        self.start(host);
    }

    /// From now on a round trip between any two hosts takes exactly so many milliseconds, an even
    /// number.
    pub fn set_round_trip(&mut self, millis: u64) {
        self.net.distance = Some(millis / 2);
    }

    /// Moves a host so far away that a round trip takes so many milliseconds longer. That is no
    /// fault, and [`Simulation::heal`] does not undo it.
    pub fn move_away(&mut self, host: HostId, round_trip: u64) {
        self.net.remote.insert(host, round_trip / 2);
    }

    /// The packets of a host take long from now on.
    pub fn slow_network(&mut self, host: HostId) {
        self.trouble(host);
        self.note(host, "Fault: slow network");
        self.net.slow.insert(host);
    }

    /// Durable saves of a host take long from now on.
    pub(crate) fn slow_disk(&mut self, host: HostId) {
        let millis = self.rng.below(SLOWEST_SAVE);
        self.set_disk_delay(host, millis);
    }

    /// Durable saves of a host take this long from now on, in milliseconds.
    pub fn set_disk_delay(&mut self, host: HostId, millis: u64) {
        self.note(host, format!("Fault: a save takes {millis} ms"));
        self.hosts[host].disk_delay = millis;
    }

    /// The process on a host dies at its next durable save.
    pub fn die_at_save(&mut self, host: HostId, fault: SaveFault) {
        self.note(host, format!("Fault: the process will die at its next save ({fault:?})"));
        self.hosts[host].save_fault = Some(fault);
    }

    /// A replica catches up only once in about so many ticks.
    pub fn set_lag(&mut self, host: HostId, ticks: u64) {
        self.hosts[host].lag = ticks;
    }

    /// A host's disk is slow, and its copy of the data lags, as chance will have it.
    pub fn set_random_disk_and_lag(&mut self, host: HostId) {
        self.slow_disk(host);
        self.hosts[host].lag = self.rng.below(20);
    }

    /// A firewall refuses what goes to a host, what comes from it, or both.
    fn firewall(&mut self, host: HostId) {
        let (to, from) = [(true, false), (false, true), (true, true)][self.rng.below(3) as usize];
        for other in 0..self.host_count() {
            if to {
                self.refuse(other, host);
            }
            if from {
                self.refuse(host, other);
            }
        }
    }

    fn rare_fault(&mut self, host: HostId) {
        match self.rng.below(6) {
            0 => self.die_at_save(host, SaveFault::Before),
            1 => self.die_at_save(host, SaveFault::After),
            2 => drop(self.command(host, "FAILOVER")),
            3 => drop(self.command(host, "FAILOVER FORCE")),
            4 => self.competing_candidates(),
            _ => self.double_death(),
        }
    }

    /// Replicas of several shards stand for election at once, so in the same epoch, while some
    /// voters lose power.
    fn competing_candidates(&mut self) {
        for host in 0..self.host_count() {
            self.command(host, "FAILOVER FORCE");
        }
        if self.rng.one_in(2) {
            let delay = self.rng.below(10);
            self.run_for(delay);
            let host = self.any_host();
            self.cut_power(host);
            self.start(host);
        }
    }

    /// Two hosts die together: their replicas stand in the same epoch.
    fn double_death(&mut self) {
        for _ in 0..2 {
            let host = self.any_host();
            self.kill(host);
        }
    }

    fn any_host(&mut self) -> HostId {
        let count = self.host_count() as u64;
        self.rng.below(count) as HostId
    }

    /// Parts the hosts at random into two groups that cannot reach each other.
    fn split(&mut self) {
        let group: Vec<HostId> = (0..self.host_count()).filter(|_| self.rng.one_in(2)).collect();
        self.partition(&group);
    }
}
