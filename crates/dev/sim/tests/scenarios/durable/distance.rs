//! The proxy port when the nodes are far apart: round trips, long scripts and clocks.

use super::{begin_with, options};
use tessera_client::Reply;
use tessera_cluster::ClusterConfig;
use tessera_sim::{DataOptions, HostId, Setup, Sickness, Simulation, Workload};
use tessera_slot::Slot;

const ROUND_TRIP: u64 = 40;

/// An idle cluster with durable writes. Its last host is a replica.
pub(super) struct Far {
    pub(super) sim: Simulation,
    pub(super) setup: Setup,
}

impl Far {
    pub(super) fn new(shards: usize, round_trip: u64) -> Far {
        let options = DataOptions { workload: Workload::Transactions, clients: 1, ..options(None) };
        let setup = Setup { shards, replicas: 1 };
        let mut sim = begin_with(1, setup, ClusterConfig::default(), options);
        sim.stop_clients();
        sim.set_round_trip(round_trip);
        sim.run_for(1000);
        let mut far = Far { sim, setup };
        for host in [0, far.replica()] {
            far.run_at(host, "DBSIZE");
        }
        far
    }

    /// A host for which every primary is far away.
    pub(super) fn replica(&self) -> HostId {
        self.setup.nodes() - 1
    }

    /// The commands between semicolons. A word such as `2:name` is a key of that shard, and one
    /// such as `*:name=value` stands for a key of each shard, with a value if there is one.
    pub(super) fn commands(&self, lines: &str) -> Vec<Vec<String>> {
        let key = |shard: usize, name: &str| {
            let slot = Slot::new(self.setup.slots_of(shard).0 as u16 + 7).unwrap();
            format!("{{{}}}{name}", slot.tag())
        };
        let expand = |word: &str| match word.split_once(':') {
            Some(("*", rest)) => {
                let pair = |shard| {
                    let mut words = rest.split('=').map(str::to_owned);
                    [key(shard, &words.next().unwrap())].into_iter().chain(words)
                };
                (0..self.setup.shards).flat_map(pair).collect()
            }
            Some((shard, name)) => vec![key(shard.parse().unwrap(), name)],
            None => vec![word.replace('_', " ")],
        };
        lines.split(';').map(|line| line.split_whitespace().flat_map(expand).collect()).collect()
    }

    /// Returns the milliseconds that a pipeline takes, and its last reply.
    fn run_at(&mut self, host: HostId, lines: &str) -> (u64, Reply) {
        let result = self.sim.time_pipelines(host, &[self.commands(lines)]).remove(0);
        self.sim.run_for(4 * ROUND_TRIP);
        result
    }

    pub(super) fn run(&mut self, lines: &str) -> (u64, Reply) {
        self.run_at(self.replica(), lines)
    }
}

const READS: &[&str] = &[
    "MGET *:text",
    "EXISTS *:text",
    "SUNION *:set",
    "SINTERCARD 2 0:set 1:set",
    "XREAD STREAMS 0:stream 1:stream 0 0",
    "MULTI; MGET *:text; SCARD 1:set; EXEC",
    "MULTI; GET 0:text; SDIFF *:set; GET 1:text; EXEC",
    "DBSIZE",
    "MULTI; SUNION *:set; GET 0:text; SINTER *:set; LCS 0:text 1:text; SDIFF *:set; EXEC",
    "SINTER *:large",
];
const WRITES: &[&str] = &[
    "MSET *:text=2",
    "MSETNX *:new=1",
    "DEL *:new",
    "SUNIONSTORE 0:union *:set",
    "RENAME 0:union 1:union",
    "LMOVE 0:list 1:list LEFT LEFT",
    "LMPOP 2 0:none 1:list LEFT",
    "MULTI; MSET *:text=3; INCR 0:count; GET 1:text; EXEC",
    "MULTI; DEL *:old; SADD 0:new a; RENAME 0:new 1:set; EXPIRE 1:set 1000; EXEC",
    "MULTI; INCR 1:count; LMOVE 0:list 1:list LEFT LEFT; MSET *:text=4; EXEC",
    "SUNIONSTORE 0:union *:large",
    "MULTI; RENAME 0:union 1:union; EXPIRE 1:union 1000; COPY 1:text 0:copy; \
     LMOVE 0:list 1:list LEFT LEFT; SMOVE 1:set 0:old a; SINTERSTORE 0:all *:large; EXEC",
];

#[test]
fn the_round_trips_of_known_keys_do_not_depend_on_the_number_of_shards() {
    for shards in [2, 6, 12] {
        let mut far = Far::new(shards, ROUND_TRIP);
        far.run("MSET *:text=1; RPUSH 0:list a b c");
        let members: String = (0..500).map(|number| format!(" member{number}")).collect();
        for shard in 0..shards {
            far.run(&format!("SADD {shard}:set a b{shard}; SADD {shard}:large {members}"));
        }
        let cases = READS.iter().map(|it| (it, 3)).chain(WRITES.iter().map(|it| (it, 8)));
        for (lines, most) in cases {
            let (millis, reply) = far.run(lines);
            assert!(!format!("{reply:?}").contains("Error"), "{lines}: {reply:?}");
            assert!(millis <= most * ROUND_TRIP, "{lines} on {shards} shards takes {millis} ms");
        }
    }
}

#[test]
fn commands_that_share_round_trips_see_the_writes_before_them() {
    let mut far = Far::new(3, ROUND_TRIP);
    far.run("RPUSH 0:list a b; SADD 0:set x; SET 1:text old");
    let (_, replies) = far.run(
        "MULTI; SUNION 0:set 1:set; SMOVE 0:set 1:set x; LMOVE 0:list 1:list LEFT LEFT; \
         SET 1:text new; RENAME 1:text 2:text; LMOVE 0:list 1:list LEFT LEFT; SCARD 0:set; \
         GET 2:text; SUNIONSTORE 2:set 1:set 2:set; EXEC",
    );
    let replies = replies.array().unwrap();
    assert_eq!(replies[0].array().map(<[_]>::len), Some(1));
    let texts = [2, 5, 7].map(|at| replies[at].text().unwrap());
    assert_eq!(texts, ["a", "b", "new"]);
    assert_eq!([1, 6, 8].map(|at| replies[at].integer().unwrap()), [1, 0, 1]);
}

#[test]
fn pipelines_of_many_clients_take_eight_round_trips() {
    let mut far = Far::new(6, ROUND_TRIP);
    let pipeline = |client| {
        let set = |at| format!("SET {}:key{client}-{at} x", (client + at) % 6);
        far.commands(&(0..16).map(set).collect::<Vec<_>>().join(";"))
    };
    let pipelines: Vec<_> = (0..20).map(pipeline).collect();
    for host in [0, far.replica()] {
        for (millis, reply) in far.sim.time_pipelines(host, &pipelines) {
            assert_eq!(reply.text().as_deref(), Some("OK"));
            assert!(millis <= 8 * ROUND_TRIP, "{millis} ms at host {host}");
        }
    }
}

#[test]
fn transactions_that_want_the_same_keys_all_get_their_turn() {
    let mut far = Far::new(6, 2);
    let pipeline = |client: usize| {
        let increments = [0, 1, 3].map(|step| format!("INCR {}:n;", (client + step) % 6)).concat();
        far.commands(&format!("MULTI; {increments} EXEC"))
    };
    let pipelines: Vec<_> = (0..60).map(pipeline).collect();
    let times = far.sim.time_pipelines(0, &pipelines).into_iter().map(|(millis, _)| millis);
    assert!(times.max() < Some(60 * 8 * 2));
    let (_, sums) = far.run("MGET *:n");
    assert!(sums.array().unwrap().iter().all(|sum| sum.text().unwrap() == "30"), "{sums:?}");
}

/// The distinct times at which a script's keys expire, in milliseconds.
fn expiries(far: &mut Far) -> Vec<i64> {
    let script = "for_i=1,#ARGV_do_redis.call('SETEX',ARGV[i],60,'x')_end";
    far.run(&format!("EVAL {script} 2 0:k 1:k *:k"));
    let mut expiry = |shard| far.run(&format!("PEXPIRETIME {shard}:k")).1.integer().unwrap();
    let mut times: Vec<i64> = (0..6).map(&mut expiry).collect();
    times.dedup();
    times
}

#[test]
fn a_script_has_one_clock_on_all_shards() {
    let mut far = Far::new(6, ROUND_TRIP);
    assert_eq!(expiries(&mut far).len(), 1);
    far.run("MULTI; SETEX 0:k 60 x; SETEX 1:k 60 x; EXEC");
    assert_eq!(far.run("PEXPIRETIME 0:k").1, far.run("PEXPIRETIME 1:k").1);
}

#[test]
fn the_wrong_clock_of_a_coordinator_expires_no_key() {
    let mut far = Far::new(6, 2);
    far.run("PSETEX 0:old 2000 x");
    far.sim.sicken(far.replica(), Sickness::WrongClock);
    let script = "return_redis.call('EXISTS',KEYS[1],KEYS[2])";
    assert_eq!(far.run(&format!("EVAL {script} 2 0:old 1:none")).1.integer(), Some(1));
    expiries(&mut far);
    assert!((59..=60).contains(&far.run("TTL 3:k").1.integer().unwrap()));
}
