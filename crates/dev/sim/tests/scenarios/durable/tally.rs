//! The sums over random runs, which show that they have tested something.

use tessera_sim::{Mark, Marks, Simulation};

const WAYS: [&str; 4] = ["contended", "scripts", "dry runs", "runs on copies"];

#[derive(Default)]
pub(super) struct Tally {
    pub(super) runs: u64,
    /// The runs in which no operator had to accept the loss of a shard.
    kept: u64,
    acknowledged: u64,
    pub(super) spanning: u64,
    pub(super) batched: u64,
    pub(super) queries: u64,
    /// The ways of transactions across shards, in the order of [`WAYS`].
    ways: [u64; WAYS.len()],
    promotions: u64,
    moves: u64,
    /// The runs in which data in transit was written to disk.
    spilled: u64,
    read_back: u64,
    aborted: u64,
    marks: Marks,
}

impl Tally {
    pub(super) fn add(&mut self, sim: &Simulation, is_kept: bool) {
        let counts = sim.counts();
        self.runs += 1;
        self.kept += u64::from(is_kept);
        self.acknowledged += counts.acknowledged;
        self.spanning += counts.spanning;
        self.batched += counts.batched;
        self.queries += counts.queries;
        let ways = [counts.contended, counts.scripts, counts.dry_runs, counts.runs_on_copies];
        self.ways.iter_mut().zip(ways).for_each(|(sum, count)| *sum += count);
        self.promotions += sim.marks.count(Mark::Promotion);
        self.moves += counts.claimed;
        self.spilled += u64::from(counts.spilled_bytes > 0);
        self.read_back += counts.blocks_read_back;
        self.aborted += counts.aborted_transfers;
        self.marks.add(&sim.marks);
    }

    #[track_caller]
    pub(super) fn must_have_tested_something(&self) {
        assert!(2 * self.kept > self.runs && self.promotions > 0 && self.moves > 0, "{self}");
        assert!(self.acknowledged > 100 * self.runs, "{self}");
    }

    /// The runs must have reached each of these paths, on average in every second run at least.
    #[track_caller]
    pub(super) fn must_have_reached_often(&self, marks: &[Mark]) {
        for &mark in marks {
            assert!(2 * self.marks.count(mark) >= self.runs, "too few of {mark:?}: {self}");
        }
    }

    /// Only the workload of transactions uses the proxy port.
    #[track_caller]
    pub(super) fn must_have_taken_every_way(&self) {
        assert!(self.ways.iter().all(|&count| count > self.runs), "a way is rare: {self}");
    }

    /// Only workloads with large values write enough to fill the disk.
    #[track_caller]
    pub(super) fn must_have_spilled(&self) {
        assert!(self.read_back > 0 && self.aborted > 0, "too little has spilled: {self}");
    }

    #[track_caller]
    pub(super) fn must_have_reached_every_path(&self) {
        self.must_have_tested_something();
        assert_eq!(self.marks.missed(), [], "no run has reached these paths");
    }
}

impl std::fmt::Display for Tally {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        let Tally { runs, kept, acknowledged, spanning, batched, promotions, moves, .. } = self;
        let Tally { queries, spilled, read_back, aborted, marks, .. } = self;
        write!(
            f,
            "{runs} seeds passed, {kept} with a copy of every shard left: {acknowledged} \
             operations, {spanning} commits across shards, {batched} batched commands, \
             {queries} search queries, {promotions} promotions, {moves} moves; {spilled} runs \
             have spilled, with {read_back} reads and {aborted} aborted transfers\n{marks}"
        )?;
        self.ways.iter().zip(WAYS).try_for_each(|(count, way)| writeln!(f, "{count:>10} {way}"))
    }
}
