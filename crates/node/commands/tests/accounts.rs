//! Every command leaves its values in the data account, and nothing else.

mod harness;

use harness::Client;
use std::sync::{Arc, Mutex, MutexGuard};
use tessera_engine::{Event, EventSink};
use tessera_memory::{data_taken_by_thread, taken_by_thread};
use tessera_store::CountingAlloc;
use tessera_testkit::CALLS;

#[global_allocator]
static ALLOCATOR: CountingAlloc = CountingAlloc;

/// Keeps every event, as the queues of subscribers would.
#[derive(Default)]
struct Queue(Mutex<Vec<Vec<u8>>>);

impl EventSink for Queue {
    fn happened(&self, event: &Event<'_>) {
        self.0.lock().unwrap().push(event.key.to_vec());
    }
}

/// Writes that build their values elsewhere, or in large blocks. `%` stands for a long text.
const LARGE: &str = "set s %; append s %; setrange r 200000 x; copy s s2; rpush l % % b; \
    lmove l l2 left left; sort l alpha store l3; hset h a % b %; hexpire h 9 fields 1 a; \
    sadd e % a b; sunionstore e2 e; smove e e3 a; zadd z 1 % 2 b; zunionstore z2 1 z; \
    xadd x * f %; xgroup create x g 0; xreadgroup group g c streams x >; bitop or b s r; \
    pfadd p a; pfmerge p2 p; json.set j $ [\"%\"]; json.arrappend j $ {\"a\":\"%\"}; \
    arset a 0 %; ft.sugadd g % 1; vadd v values 2 1 2 % setattr {\"a\":\"%\"}; \
    ts.add t 1 1 labels a b; bf.reserve f 0.001 1000000; bf.add f a; expire s 100; rename s s3";

fn calls() -> Vec<String> {
    let mut client = Client::new();
    let is_write = |call: &&str| {
        let name = call.split(' ').take(if call.starts_with("xgroup") { 2 } else { 1 });
        let info = client.run(&format!("command info {}", Vec::from_iter(name).join("|")));
        let has_keys = client.run(&format!("command getkeys {call}")).starts_with('*');
        has_keys && info.contains("+write") && !call.starts_with("migrate")
    };
    let writes = CALLS.iter().map(|(call, _)| *call).filter(is_write);
    let long = "x".repeat(70_000);
    writes.chain(LARGE.split("; ")).map(|call| call.replace('%', &long)).collect()
}

/// A client of a new server. The label index belongs to the process, so one test runs at a time.
fn alone() -> (Client, MutexGuard<'static, ()>) {
    static ONE_AT_A_TIME: Mutex<()> = Mutex::new(());
    let (alone, mut client) =
        (ONE_AT_A_TIME.lock().unwrap_or_else(|it| it.into_inner()), Client::new());
    // An emptied label index keeps its roots.
    client.expect(&[("ts.create s labels a b", "+OK"), ("flushall sync", "+OK")]);
    (client, alone)
}

/// The bytes that this thread has in the data account, and in working memory.
fn taken() -> (i64, i64) {
    (data_taken_by_thread(), taken_by_thread() - data_taken_by_thread())
}

#[test]
fn a_flush_frees_all_data_and_nothing_else() {
    let (calls, (mut client, _alone)) = (calls(), alone());
    assert!(calls.len() > 150, "{}", calls.len());
    let empty = taken().0;
    for count in 1..=calls.len() {
        calls[..count].iter().for_each(|call| drop(client.run(call)));
        let before = taken().1;
        client.run("flushall sync");
        let call = &calls[count - 1];
        assert!(taken().1 >= before, "{call:.80} has left values in working memory");
        assert_eq!(taken().0, empty, "{call:.80} has left data outside the keys");
    }
}

#[test]
fn no_data_is_left_after_a_flush_whoever_listens() {
    let (calls, (mut client, _alone)) = (calls(), alone());
    let (mut tracker, mut watcher) = (client.another(), client.another());
    client.engine.set_event_sink(Arc::new(Queue::default()));
    let _replica = client.follow();
    client.run("config set notify-keyspace-events KEAnm");
    tracker.run("hello 3");
    assert_eq!(tracker.run("client tracking on bcast"), "+OK");
    watcher.run("watch s l h k");
    let empty = taken().0;
    let ways = ["~", "multi\n~\nexec", "eval return(redis.pcall(unpack(ARGV))) 0 ~"];
    for (way, has_expired) in ways.into_iter().flat_map(|way| [(way, false), (way, true)]) {
        for call in &calls {
            let keys = client.run(&format!("command getkeys {call}"));
            for key in keys.split('|').skip(2).step_by(2).filter(|_| has_expired) {
                client.run(&format!("pexpire {key} 1"));
                client.now = client.now.plus(2);
            }
            way.replace('~', call).lines().for_each(|line| drop(client.run(line)));
        }
        client.run("flushall sync");
        assert_eq!(taken().0, empty, "{way} {has_expired}");
    }
}
