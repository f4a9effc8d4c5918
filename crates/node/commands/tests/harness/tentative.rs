//! Forwarded scripts, whose writes are tentative, and values of every type for them.

use super::{Client, START};
use std::borrow::Cow;
use tessera_cluster::{Cluster, ClusterConfig, Event, Now};
use tessera_config::Config;
use tessera_config::table::general::ProtectedAction;
use tessera_peer::wire::{self, Call, Detour, Frame, Origin, Request, Response, Verb};

/// Runs commands, each after the number of its words. Its first argument is `call` or `pcall`.
/// With a second argument of `1` it ends with KEYS, which rolls a forwarded script back.
const SCRIPT: &str = "local at = 3 while ARGV[at] do \
    redis[ARGV[1]](unpack(ARGV, at + 1, at + ARGV[at])) at = at + ARGV[at] + 1 end \
    if ARGV[2] == '1' then redis.call('keys', '*') end return 1";

/// The keys of [`Shard::fill`].
pub const KEYS: [&str; 22] = [
    "text",
    "n",
    "hll",
    "list",
    "hash",
    "aging",
    "set",
    "ints",
    "zset",
    "geo",
    "stream",
    "json",
    "bloom",
    "array",
    "vectors",
    "series",
    "{series}sums",
    "cuckoo",
    "suggestions",
    "counts",
    "top",
    "digest",
];

/// A node that has all slots, with a client and a coordinator's link.
pub struct Shard {
    pub client: Client,
    pub link: Client,
}

/// The call of a script that runs these commands through `redis[function]`.
pub fn script(function: &str, commands: &[Vec<Vec<u8>>], rolls_back: bool) -> Call {
    let head = ["EVAL", SCRIPT, "0", function, if rolls_back { "1" } else { "0" }];
    let mut all = Vec::from(head.map(Vec::from));
    for command in commands {
        all.push(command.len().to_string().into());
        all.extend_from_slice(command);
    }
    Call::new(0, Origin::Client, all.iter().map(Vec::as_slice))
}

/// The words of a command.
pub fn words(line: &str) -> Vec<Vec<u8>> {
    line.split_whitespace().map(Vec::from).collect()
}

impl Shard {
    pub fn new() -> Shard {
        let mut config = Config::default();
        config.cluster.enabled = true;
        config.cluster.databases = 2;
        config.general.enable_debug_command = ProtectedAction::Yes;
        let client = Client::with(config);
        let id = "01".repeat(20);
        let nodes = format!("{id} 127.0.0.1:7001@17001 myself,master - 0 0 1 connected 0-16383\n");
        let nodes = nodes + "vars currentEpoch 1 lastVoteEpoch 0\n";
        let now = |ms| Now { mono: START.plus(ms), unix: START.plus(ms) };
        let mut cluster = Cluster::new(ClusterConfig::default(), Some(&nodes), now(0), 1).unwrap();
        for at in (0..3000).step_by(100) {
            cluster.handle(now(at), Event::Tick);
        }
        *client.host.routing.lock().unwrap() = cluster.routing_view();
        let mut link = client.another();
        let hello = link.run(&format!("PEER HELLO {} {id}", wire::VERSION));
        assert!(hello.starts_with(':'), "{hello}");
        Shard { client, link }
    }

    /// Sends a request whose calls must not fail, and returns its detour.
    pub fn send(&mut self, verb: Verb<'_>) -> Option<Detour> {
        let request = Request { caller: Cow::default(), asking: Cow::default(), verb };
        let mut payload = Vec::new();
        wire::encode(&(request, wire::Conditions::default()), &mut payload);
        let reply = self.link.command(&[&b"PEER"[..], &payload]);
        let start = reply.iter().position(|&byte| byte == b'\n').expect("a bulk string") + 1;
        let (replies, detour) = match wire::decode(&reply[start..reply.len() - 2]) {
            Some(Frame::Response(Response::Ran { replies, detour, .. })) => (replies, detour),
            Some(Frame::Response(Response::Replies(replies))) => (replies, None),
            Some(Frame::Response(Response::Detour(detour))) => return Some(detour),
            other => panic!("{other:?}"),
        };
        assert!(!replies.contains(&b'-'), "{}", replies.escape_ascii());
        detour
    }

    /// Runs a call alone, or in a transaction.
    pub fn run(&mut self, call: Call, in_multi: bool) -> Option<Detour> {
        let calls = Cow::Owned(vec![call]);
        self.send(if in_multi { Verb::Exec { calls, watched: 0 } } else { Verb::Run(calls) })
    }

    /// Runs a client's command, which must not fail.
    pub fn must(&mut self, line: &str) {
        let reply = self.client.command(&words(line));
        assert!(!reply.starts_with(b"-"), "{line:.80}: {}", reply.escape_ascii());
    }

    /// Replaces all data with values of `len` elements. All but the first ten elements are
    /// `padding` bytes longer. The key `n` and the field `m1` expire after a second.
    pub fn fill(&mut self, len: usize, padding: usize) {
        let name = |at: usize| format!("m{at}{}", "x".repeat(if at < 10 { 0 } else { padding }));
        let each = |element: &dyn Fn(usize) -> String| Vec::from_iter((0..len).map(element));
        let names = each(&name).join(" ");
        self.must("FLUSHALL");
        self.must(&format!("SET text {}", names.replace(' ', "12345678")));
        self.must("SET n 5 PX 1000");
        self.must(&format!("PFADD hll {names}"));
        self.must(&format!("RPUSH list {names} m2 m2"));
        self.must(&format!("HSET hash {}", each(&|at| format!("{} {at}", name(at))).join(" ")));
        self.must(&format!("SADD set {names}"));
        self.must(&format!("SADD ints {}", each(&|at| at.to_string()).join(" ")));
        self.must(&format!("ZADD zset {}", each(&|at| format!("{at} {}", name(at))).join(" ")));
        self.must(&format!("GEOADD geo {}", each(&|at| format!("1 {} m{at}", at % 80)).join(" ")));
        self.must(&format!("BF.INSERT bloom CAPACITY {} ITEMS {names}", len * (padding + 1) + 3));
        self.fill_further_types(&each(&name));
        self.must("HSETEX aging PX 1000 FIELDS 1 m1 1");
        if len > 10 {
            self.must("HPEXPIRE hash 1000 FIELDS 1 m1");
        }
        let array = each(&|at| at.to_string()).join(",");
        let object = each(&|at| format!("\"{}\":{at}", name(at))).join(",");
        self.must(&format!(r#"JSON.SET json $ {{"a":[{array}],"s":"x","b":true,{object}}}"#));
        (0..len).for_each(|at| self.must(&format!("XADD stream {} f {}", at + 1, name(at))));
        self.must("XGROUP CREATE stream g 0");
        self.must("XREADGROUP GROUP g c1 COUNT 2 STREAMS stream >");
        self.must(&format!("XREADGROUP GROUP g c2 COUNT {} STREAMS stream >", len / 2));
    }

    fn fill_further_types(&mut self, names: &[String]) {
        let (all, len) = (names.join(" "), names.len());
        self.must(&format!("ARINSERT array {all}"));
        self.must(&format!("CF.INSERT cuckoo CAPACITY {} ITEMS {all}", len.max(4)));
        self.must(&format!("CMS.INITBYDIM counts {len} 2"));
        self.must("CMS.INCRBY counts m1 1");
        self.must("TOPK.RESERVE top 3");
        self.must(&format!("TOPK.ADD top {all}"));
        self.must("TDIGEST.CREATE digest COMPRESSION 3");
        self.must("TS.CREATE series CHUNK_SIZE 48 DUPLICATE_POLICY LAST LABELS a 1");
        self.must("TS.CREATE {series}sums");
        self.must("TS.CREATERULE series {series}sums AGGREGATION sum 4");
        for (at, name) in names.iter().enumerate().take(60) {
            self.must(&format!("VADD vectors VALUES 2 {at} 5 {name}"));
            self.must(&format!("TS.ADD series {at} {at}"));
            self.must(&format!("TDIGEST.ADD digest {at}"));
            self.must(&format!("FT.SUGADD suggestions m{at} {at} PAYLOAD {name}"));
        }
    }
}
