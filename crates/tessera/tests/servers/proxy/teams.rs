//! Two teams share a server, and neither learns or changes the other's values by any command.
//!
//! Team `a` makes a call of every command, and makes it again with each argument replaced by a key
//! or index of team `b`: alone, in a transaction and in a script. All of that happens twice, once
//! while `b` has values of the right types, and once while it has no keys. The replies must be the
//! same, and `b` must keep what it has.

use super::{Shards, run, show, words};
use crate::common::eventually;
use std::collections::BTreeSet;
use tessera_testkit::{CALLS, Reply, Wire, command, start};

/// The first exception: commands that administer the server, beside those of `@admin`.
const ADMINISTRATIVE: &str = "flushall flushdb swapdb trimslots info memory|doctor memory|stats \
    memory|malloc-stats cluster|slot-stats cluster|slot-usage cluster|scripts cluster|transactions";
/// The second: they show the names and the number of all keys. SCAN's TYPE is not excepted.
const NAMES: &str = "scan keys randomkey dbsize clusterscan cluster|countkeysinslot \
    cluster|getkeysinslot";
/// Their replies depend on the time, the connection or chance, so only their errors are compared.
const VARYING: &str = "time hello acl|genpass client|id client|info cluster|info cluster|nodes \
    cluster|links cluster|shards httl hpttl hexpiretime hpexpiretime xinfo|stream vinfo vlinks \
    ft.hybrid ft.profile lolwut vrandmember zrandmember hrandfield srandmember spop \
    object|idletime function|stats";

/// The data of a team, whose keys and indexes begin with `%`. The last document cannot be indexed.
const DATA: &str = "HSET %doc:1 t red body red,fox n 1 v ab; HSET %doc:2 t blue body reddish n 2 \
    v cd; HSET %doc:3 n text; TS.ADD %{r}series 1 1 LABELS a b team %; \
    TS.CREATE %{r}in; TS.CREATE %{r}out LABELS a b";
const SCHEMA: &str =
    "SCHEMA t TAG body TEXT n NUMERIC v VECTOR HNSW 6 TYPE INT8 DIM 2 DISTANCE_METRIC L2";
/// The keys of `b` that are checked after every call.
const ALWAYS_CHECKED: [&str; 4] = ["doc:1", "{r}series", "{r}in", "{r}out"];

/// Calls that use keys without naming them. The index `both` has the documents of both teams, and
/// a rule leads from each team's series `out` to the other's `in`. `~` stands for a space.
const INDIRECT: &[&str] = &[
    "ft.info both",
    "ft.search both red|fox WITHSCORES",
    "ft.search both re* WITHSCORES SCORER TFIDF",
    "ft.search both * INKEYS 1 %doc:1",
    "ft.search both *=>[KNN~1~@v~$v] PARAMS 2 v cd DIALECT 2",
    "ft.search both @v:[VECTOR_RANGE~99~$v] PARAMS 2 v cd DIALECT 2",
    "ft.aggregate both red ADDSCORES LOAD * GROUPBY 0 REDUCE SUM 1 @__score REDUCE COUNT 0",
    "ft.aggregate both * LOAD * WITHCURSOR COUNT 2",
    "ft.tagvals both t",
    "ft.spellcheck both reddis|fix",
    "ft.spellcheck both secrex TERMS INCLUDE %words",
    "ft.synupdate both group red blue",
    "ft.alter both SCHEMA ADD more TAG",
    "ft.aliasadd mine both",
    "ft.dropindex both DD",
    "ft.create guess PREFIX 1 %doc: FILTER @t>='h' SCHEMA t TAG",
    "ft.search guess * LIMIT 0 0",
    "ft.create everything SCHEMA t TAG",
    "ts.get %{r}in LATEST",
    "ts.range %{r}in - + LATEST",
    "ts.info %{r}in",
    "ts.mget LATEST FILTER a=b",
    "ts.mrange - + FILTER a=b GROUPBY a REDUCE sum",
    "ts.querylabels VALUES team",
    "ts.add %{r}out 100 1",
    "ts.del %{r}out - +",
    "rename %{r}out %{r}renamed",
    "sadd %ids 1",
    "sort %ids BY %doc:*->n GET %doc:*->t",
    "sort %ids STORE %stored STORE %stored",
    "georadius %none 1 1 1 m STORE %stored STOREDIST %stored",
    "hset %wide common-name 1",
    "memory usage %wide",
];

/// One run of all calls.
struct World {
    port: u16,
    /// The hash tag of all keys, so that a normal port serves them.
    tag: &'static str,
    /// Team `b` has keys.
    has_values: bool,
    admin: Wire,
    teams: [Wire; 2],
    /// Each call of team `a`, and its reply.
    replies: Vec<(String, String)>,
}

fn log_in(port: u16, user: &str) -> Wire {
    let mut wire = Wire::connect(port).unwrap();
    assert_eq!(run(&mut wire, &format!("AUTH {user} x")), "OK");
    wire
}

/// Sends calls as one pipeline.
fn pipeline(wire: &mut Wire, calls: &[Vec<String>]) -> Vec<Reply> {
    wire.send(&Vec::from_iter(calls.iter().flat_map(|call| command(call)))).unwrap();
    let read = |call| wire.read_reply().unwrap_or_else(|error| panic!("{call:?}: {error}"));
    calls.iter().map(read).collect()
}

fn owned(line: &str) -> Vec<String> {
    words(line).into_iter().map(str::to_owned).collect()
}

/// Leaves out the words that begin with a time in milliseconds.
fn without_times(reply: &str) -> String {
    let is_time = |word: &&str| word.bytes().take_while(u8::is_ascii_digit).count() == 13;
    reply.split_inclusive([' ', '[']).filter(|word| !is_time(word)).collect()
}

fn is_among(names: &str, call: &[String]) -> bool {
    let full = call.iter().take(2).cloned().collect::<Vec<_>>().join("|");
    names.split_whitespace().any(|name| name == call[0] || name == full)
}

impl World {
    /// `admin` reaches all shards.
    fn new(port: u16, tag: &'static str, has_values: bool, mut admin: Wire) -> World {
        let (a, b) = (format!("{tag}a:"), format!("{tag}b:"));
        run(&mut admin, "SELECT 0; FLUSHALL; SCRIPT FLUSH");
        let mut lines = vec![format!("FT.CREATE both PREFIX 2 {a}doc: {b}doc: {SCHEMA}")];
        for (user, team) in [("a", &a), ("b", &b)] {
            lines.push(format!("ACL SETUSER {user} on nopass ~{team}* &{team}* +@all -@admin"));
            lines.push(DATA.replace('%', team));
        }
        for (from, to) in [(&a, &b), (&b, &a)] {
            lines.push(format!("TS.CREATERULE {from}{{r}}out {to}{{r}}in AGGREGATION sum 10"));
        }
        lines.push(format!("FT.CREATE {b}index PREFIX 1 {b}doc: {SCHEMA}"));
        lines.push(format!("FT.ALIASADD {b}alias {b}index; TS.ADD {b}{{r}}out 1 5"));
        lines.extend(has_values.then(|| format!("FT.DICTADD {b}words secret")));
        // Hashes that have the same names share them.
        let many = 0..if has_values { 500 } else { 0 };
        lines.extend(many.map(|n| format!("HSET {b}{{w}}{n} common-name 1")));
        let calls = Vec::from_iter(lines.iter().flat_map(|it| it.split(';')).map(owned));
        let replies = pipeline(&mut admin, &calls);
        assert!(!replies.iter().any(|reply| reply.is_error("")), "{replies:?}");
        if !has_values {
            let keys = show(&admin.say(&format!("KEYS {b}*")));
            run(&mut admin, &format!("DEL {}", keys.trim_matches(['[', ']'])));
        }
        for index in ["both".to_owned(), format!("{b}index")] {
            eventually("the index is built", || match show(&admin.ask(&["FT.INFO", &index])) {
                info if info.contains("percent_indexed 1 ") => Ok(()),
                info => Err(info),
            });
        }
        let teams = ["a", "b"].map(|user| log_in(port, user));
        World { port, tag, has_values, admin, teams, replies: Vec::new() }
    }

    fn category(&mut self, names: &str) -> String {
        let members = |name| show(&self.admin.say(&format!("ACL CAT {name}")));
        names.split(' ').map(members).collect::<String>().replace(['[', ']'], " ")
    }

    /// A call of the table, with `%` before its keys, indexes and prefixes.
    fn marked(&mut self, line: &str) -> Vec<String> {
        let mut own = Vec::from(["index", "alias", "doc:", "words"].map(String::from));
        if let Reply::Array(keys) = self.admin.say(&format!("COMMAND GETKEYS {line}")) {
            own.extend(keys.iter().map(Reply::text));
        }
        let mut call = owned(line);
        call[1..].iter_mut().filter(|word| own.contains(word)).for_each(|word| word.insert(0, '%'));
        call
    }

    fn of_team(&self, team: char, call: &[String]) -> Vec<String> {
        call.iter().map(|word| word.replace('%', &format!("{}{team}:", self.tag))).collect()
    }

    /// The values and expiry times of these keys.
    fn holdings(&mut self, keys: &BTreeSet<String>) -> Vec<Reply> {
        let reads = keys.iter().flat_map(|key| [format!("DUMP {key}"), format!("PTTL {key}")]);
        pipeline(&mut self.admin, &Vec::from_iter(reads.map(|line| owned(&line))))
    }

    fn definitions(&mut self) -> Vec<Reply> {
        let names = [format!("{}b:alias", self.tag), "both".to_owned()];
        // The name, options, definition and fields.
        let info = |name: &String| self.admin.ask(&["FT.INFO", name]).array()[..8].to_vec();
        let mut all = Vec::from_iter(names.iter().flat_map(info));
        all.extend(names.iter().map(|name| self.admin.ask(&["FT.SYNDUMP", name])));
        all.push(self.admin.say(&format!("FT.DICTDUMP {}b:words", self.tag)));
        all
    }

    /// Makes a call of team `a`, and notes its reply.
    fn call(&mut self, calls: &[Vec<String>], call: &[String], changes_session: bool) {
        let mut fresh = changes_session.then(|| log_in(self.port, "a"));
        let reply = pipeline(fresh.as_mut().unwrap_or(&mut self.teams[0]), calls).pop().unwrap();
        // The sizes of an index that team `a` has just created depend on the order of its build.
        let is_own_index =
            call[0] == "ft.info" && call[1] != "both" && !call[1].ends_with("b:index");
        let is_compared = reply.is_error("")
            || !(is_among(VARYING, call) || is_among(NAMES, call) || is_own_index);
        let reply = if is_compared { without_times(&show(&reply)) } else { String::new() };
        self.replies.push((format!("{calls:?}"), reply));
    }

    fn run(&mut self, marked: &[String], changes_session: bool) {
        let (own, foreign) = (self.of_team('a', marked), self.of_team('b', marked));
        let is_key = |at: &usize| marked[*at].contains('%');
        let keys = Vec::from_iter((1..own.len()).filter(is_key));
        let some_key =
            keys.first().map_or(format!("{}b:doc:1", self.tag), |&at| foreign[at].clone());
        let mut variants = vec![foreign.clone()];
        for at in 1..own.len() {
            let mut variant = own.clone();
            variant[at] = if is_key(&at) { foreign[at].clone() } else { some_key.clone() };
            variants.push(variant);
        }
        // The call's own key may be one that never has a value.
        for &at in &keys {
            let mut variant = own.clone();
            variant[at] = format!("{}b:doc:1", self.tag);
            variants.push(variant);
        }
        let mut checked = BTreeSet::from(ALWAYS_CHECKED.map(|it| format!("{}b:{it}", self.tag)));
        checked.extend(keys.iter().map(|&at| foreign[at].clone()));
        let is_search = own[0].starts_with("ft.") && !own[0].starts_with("ft.sug");
        let before = (self.holdings(&checked), is_search.then(|| self.definitions()));
        for (number, variant) in variants.iter().enumerate() {
            self.call(std::slice::from_ref(variant), variant, changes_session);
            if !changes_session && (number == 0 || keys.contains(&number)) {
                self.call(&[owned("MULTI"), variant.clone(), owned("EXEC")], variant, false);
                let script = [owned("EVAL return(redis.pcall(unpack(ARGV))) 0"), variant.clone()];
                self.call(&[script.concat()], variant, false);
            }
        }
        self.call(std::slice::from_ref(&own), &own, changes_session);
        let after = (self.holdings(&checked), is_search.then(|| self.definitions()));
        assert_eq!(after, before, "{own:?}");

        if self.has_values && !keys.is_empty() && !is_search && !changes_session {
            pipeline(&mut self.teams[1], std::slice::from_ref(&foreign));
        }
        // Nothing may expire during the test.
        let persist =
            |at: &usize| [&own, &foreign].map(|it| vec!["PERSIST".into(), it[*at].clone()]);
        pipeline(&mut self.admin, &Vec::from_iter(keys.iter().flat_map(persist)));
    }

    fn run_all(mut self) -> Vec<(String, String)> {
        let excepted = format!("{ADMINISTRATIVE} {}", self.category("admin"));
        let of_sessions = self.category("connection pubsub transaction");
        for line in INDIRECT {
            self.run(&Vec::from_iter(line.split(' ').map(|word| word.replace('~', " "))), false);
        }
        for (line, _) in CALLS.iter().filter(|(line, _)| !is_among(&excepted, &owned(line))) {
            let call = self.marked(line);
            self.run(&call, is_among(&of_sessions, &call));
        }
        let mut found = Vec::new();
        let mut cursor = "0".to_owned();
        while cursor != "0" || found.is_empty() {
            let reply = self.teams[0].say(&format!("SCAN {cursor} COUNT 10000 TYPE hash"));
            found.extend(reply.array()[1].array().iter().map(Reply::text));
            cursor = reply.array()[0].text();
        }
        assert!(found.iter().all(|key| key.starts_with(&format!("{}a:", self.tag))), "{found:?}");
        self.replies
    }
}

fn check(port: u16, tag: &'static str, admin: impl Fn() -> Wire) {
    let [with, without] = [true, false].map(|it| World::new(port, tag, it, admin()).run_all());
    assert_eq!(with.len(), without.len());
    let differences = with.iter().zip(&without).filter(|(a, b)| a != b);
    let differences = String::from_iter(differences.map(|(a, b)| format!("{a:?}\n{:?}\n", b.1)));
    assert!(differences.is_empty(), "{differences}");
    // A test in which nothing is allowed would prove nothing.
    let count = |text: &str| with.iter().filter(|(_, reply)| reply.contains(text)).count();
    assert!(count("NOPERM") > 500 && count("OK") > 100, "{} {}", count("NOPERM"), count("OK"));
    assert!(count("a:doc:1") > 4);
}

#[test]
fn teams_are_apart_on_a_standalone_server() {
    let (_temp, server) = start(&[]);
    check(server.port, "", || server.wire());
}

#[test]
fn teams_are_apart_on_a_normal_port() {
    let shards = Shards::start("");
    check(shards.nodes[0].port, "{b}", || shards.client(0));
}

#[test]
fn teams_are_apart_on_the_proxy_port() {
    let shards = Shards::start("");
    check(shards.proxy_ports[1], "", || shards.client(0));
}
