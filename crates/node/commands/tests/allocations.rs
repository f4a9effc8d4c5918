//! The simple commands do not allocate once their key is there, and tentative writes allocate
//! only for what they change.

mod harness;

use harness::Client;
use harness::tentative::{Shard, script, words};
use std::alloc::{GlobalAlloc, Layout, System};
use std::cell::Cell;
use tessera_engine::{Hooks, Iteration};
use tessera_resp::{Protocol, Reply, Span};
use tessera_store::WaitBudget;
use tessera_table::Args;

thread_local! {
    static COUNT: Cell<usize> = const { Cell::new(0) };
    static BYTES: Cell<usize> = const { Cell::new(0) };
}

/// The system's allocator, which counts what each thread asks of it.
struct Counting;

// SAFETY: every call is passed on unchanged; counting does not allocate.
unsafe impl GlobalAlloc for Counting {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        let _ = COUNT.try_with(|count| count.set(count.get() + 1));
        let _ = BYTES.try_with(|bytes| bytes.set(bytes.get() + layout.size()));
        // SAFETY: the caller's promises are the system's.
        unsafe { System.alloc(layout) }
    }
    unsafe fn dealloc(&self, ptr: *mut u8, layout: Layout) {
        // SAFETY: as above.
        unsafe { System.dealloc(ptr, layout) }
    }
}

#[global_allocator]
static ALLOCATOR: Counting = Counting;

/// How often a second run of the command allocates.
fn allocations(client: &mut Client, line: &str) -> usize {
    let (mut bytes, mut spans) = (Vec::new(), Vec::new());
    for word in line.split(' ') {
        spans.push(Span { start: bytes.len() as u32, len: word.len() as u32 });
        bytes.extend_from_slice(word.as_bytes());
    }
    let args = Args::new(&bytes, &spans);
    let mut reply = Reply::new(Protocol::Resp2);
    reply.buf.reserve(4096);
    let config = client.engine.config();
    let (mut hashes, mut slots) = (Vec::with_capacity(8), Vec::with_capacity(8));
    let mut global = None;
    let mut iteration = Iteration {
        thread: 0,
        now: client.now,
        config: &config,
        wait_budget: &WaitBudget::for_iteration(),
        hooks: &Hooks::NOTHING,
        hashes: &mut hashes,
        slots: &mut slots,
    };
    let before = COUNT.get();
    let prepared = client.engine.prepare(args);
    client.engine.execute(
        &mut global,
        &mut iteration,
        &mut client.session,
        prepared,
        args,
        &mut reply,
    );
    COUNT.get() - before
}

#[test]
fn simple_commands_do_not_allocate() {
    let mut client = Client::in_cluster();
    client.run("mset {k}text abc {k}number 5 {k}lives x");
    client.run("expire {k}lives 100");
    client.run("hset {k}small a 1 b two");
    client.run(&format!("hset {{k}}large a 1 b two c {}", "x".repeat(100)));
    let mut reader = client.follow();
    client.run("incr {k}number"); // the replication log's first piece of memory
    for line in [
        "get {k}text",
        "get {k}number",
        "get {k}none",
        "set {k}text xyz",
        "set {k}number 7",
        "incr {k}number",
        "incrby {k}number 5",
        "mget {k}text {k}number {k}none",
        "exists {k}text {k}none",
        "strlen {k}text",
        "getrange {k}number 0 0",
        "type {k}text",
        "ttl {k}lives",
        "setnx {k}text abc",
        "del {k}none",
        "hset {k}small a 2",
        "hset {k}large a 2",
        "hget {k}small a",
        "hget {k}large b",
        "hmget {k}large a b none",
        "hgetall {k}small",
        "hgetall {k}large",
        "hincrby {k}small a 1",
        "hincrby {k}large a 1",
        "hdel {k}large none",
        "hexists {k}small a",
        "hlen {k}large",
        "ping",
    ] {
        assert_eq!(allocations(&mut client, line), 0, "{line}");
    }
    assert!(allocations(&mut client, "nosuch") > 0, "allocations are counted");
    assert!(!reader.peek().expect("it goes on").is_empty());
}

/// The fewest bytes that a forwarded script allocates in a few runs, each with its rollback. Only
/// some runs make a table or a string grow.
fn tentative_bytes(shard: &mut Shard, line: &str, calls: usize, in_multi: bool) -> usize {
    let commands = Vec::from_iter((0..calls).map(|at| words(&line.replace('#', &at.to_string()))));
    let run = |_| {
        let call = script("call", &commands, true);
        let before = BYTES.get();
        assert!(shard.run(call, in_multi).is_some(), "{line}");
        BYTES.get() - before
    };
    (0..3).map(run).min().expect("it has run")
}

#[test]
fn an_undo_log_does_not_grow_with_the_value() {
    let lines = "append text x; setrange text 9 x; setbit text 9 0; bitfield text set u8 9 1; \
        lpush list x; rpop list; lrem list 1 m3; ltrim list 1 -1; linsert list before m3 x; \
        lset list 3 x; lmove list new left left; hset hash x 1; hdel hash m3; sadd set x; \
        hexpire hash 9 fields 1 m3; srem set m3; spop set; zadd zset 1 x; zpopmin zset 2; \
        zremrangebyscore zset 1 3; geoadd geo 1 1 x; xadd stream minid 3 * f v; xdel stream 3; \
        xtrim stream minid 3; xreadgroup group g c count 1 streams stream >; xack stream g 3; \
        xclaim stream g c 0 3; xautoclaim stream g c 0 0 count 1; expire zset 9; del hash; \
        set text x; rename zset list; move set 1; json.set json $.m3 1; json.arrpop json $.a; \
        json.arrappend json $.a 1; json.numincrby json $.m3 1; bf.add bloom x";
    let [mut small, mut large] = [100, 30_000].map(|len| {
        let mut shard = Shard::new();
        shard.fill(len, 70);
        shard
    });
    for line in lines.split("; ") {
        for in_multi in [false, true] {
            let few = tentative_bytes(&mut small, line, 1, in_multi);
            let many = tentative_bytes(&mut large, line, 1, in_multi);
            // A node of a list or stream may be reallocated.
            assert!(many <= few + (20 << 10), "{line}: {few} and {many} bytes");
        }
    }
    for line in ["zadd zset 1 x#", "set new# x"] {
        let [few, many] = [100, 1000].map(|calls| tentative_bytes(&mut large, line, calls, false));
        assert!(many <= 15 * few, "{line}: {few} and {many} bytes");
    }
}
