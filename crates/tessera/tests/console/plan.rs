//! `tessera cluster plan` and `apply`: a cluster is made, grows, becomes even, changes a node and
//! shrinks, and no key is lost.

use std::cell::RefCell;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process};
use tessera_admin::ops::plan::{Change, Plan};
use tessera_admin::ops::{Context, Error, Event, Operator, Options, Progress, Question};
use tessera_client::cluster::Connector;

use crate::common::cluster::{seen_by, tag_in};
use crate::common::primaries::slots_of;
use crate::common::{TESSERA, eventually, installed};
use crate::running::Running;
use tessera_testkit::{Cluster, Reply, Server, Wire, await_well, join};

const NODE: [&str; 4] = ["--cluster-enabled", "yes", "--enable-debug-command", "yes"];

fn place(server: &Server) -> String {
    format!("127.0.0.1:{}", server.port)
}

/// Runs `tessera cluster` with these words, which must end well. Gives what it printed.
#[track_caller]
fn run(words: &[&str]) -> String {
    let mut command = Command::new(TESSERA);
    command.arg("cluster").args(words).stdin(Stdio::null());
    let output = command.output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    let errors = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{words:?}: {}\n{text}\n{errors}", output.status);
    text
}

/// Does what a plan says, after which nothing is left to do.
#[track_caller]
fn apply(words: &[&str]) -> String {
    let text = run(&[&["apply"], words, &["--cluster-yes"]].concat());
    let rest = run(&[&["plan"], words].concat());
    assert!(rest.contains("There is nothing to do."), "{words:?}: {rest}");
    text
}

/// The keys of all tests: some in each of many slots, and most of them in the first slots.
fn keys() -> Vec<String> {
    let tags = (0..64).map(|at| (tag_in(&[(at * 256, at * 256)]), if at < 16 { 40 } else { 5 }));
    tags.flat_map(|(tag, count)| (0..count).map(move |at| format!("{{{tag}}}:{at}"))).collect()
}

/// Writes all keys, each to the node that takes it.
#[track_caller]
fn fill(nodes: &[&Server]) {
    let mut wires: Vec<Wire> = nodes.iter().map(|node| node.wire()).collect();
    for key in keys() {
        let mut replies = wires.iter_mut().map(|wire| wire.say(&format!("SET {key} {key}")));
        assert!(replies.any(|reply| reply == Reply::Status("OK".into())), "{key}");
    }
}

/// Every key is on one of these nodes, once.
#[track_caller]
fn assert_all_there(nodes: &[&Server]) {
    let mut found = Vec::new();
    for node in nodes {
        if node.wire().info("replication", "role") == "master" {
            found.extend(node.say("KEYS *").array().iter().map(Reply::text));
        }
    }
    found.sort();
    let mut expected = keys();
    expected.sort();
    assert_eq!(found, expected);
}

#[test]
fn a_cluster_through_its_life() {
    let temp = tempfile::tempdir().expect("a directory");
    let nodes = [(); 6].map(|()| Server::tessera(temp.path(), &NODE));
    let [first, second, third, replica, new, heir] = &nodes;
    let [a, b, c, r, n, h] = [first, second, third, replica, new, heir].map(place);

    // A plan changes nothing.
    let create = ["create", &a, &b, &c];
    let text = run(&[&["plan"][..], &create].concat());
    assert!(text.contains(&format!("{a} serves 5461 slots: 0-5460")), "{text}");
    assert_eq!(slots_of(first), 0);
    apply(&create);
    await_well(&[first, second, third]);
    fill(&[first, second, third]);

    // It grows by a shard of two.
    apply(&["grow", &a, &n, &r, "--cluster-replicas", "1"]);
    let members = [first, second, third, new, replica];
    assert_eq!([first, second, third, new].map(slots_of), [4096; 4]);
    assert_all_there(&members);

    // Keys are shared out evenly: at most one slot's are too many.
    let text = apply(&["rebalance", &b, "--cluster-by", "keys"]);
    assert!(text.contains(" keys, "), "{text}");
    for node in [first, second, third, new] {
        let (count, share) = (node.say("DBSIZE").integer(), keys().len() as i64 / 4);
        assert!((share - 40..=share + 40).contains(&count), "{count} of {share}");
    }
    assert_all_there(&members);

    // A primary gives its place to another node, and goes.
    let slots = slots_of(first);
    run(&["apply", "replace", &b, &a, &h, "--cluster-yes"]);
    assert_eq!((slots_of(heir), slots_of(first)), (slots, 0));
    let members = [heir, second, third, new, replica];
    await_well(&members);
    assert_all_there(&members);

    // A shard leaves, with a node that has failed; programs hear of it.
    let failed = replica.id();
    replica.signal(Signal::KILL);
    eventually("it has ended", || match Wire::connect(replica.port) {
        Ok(_) => Err("it takes connections".to_owned()),
        Err(_) => Ok(()),
    });
    let text = run(&["apply", "shrink", &b, &n, &failed, "--cluster-yes", "--json"]);
    assert!(text.starts_with("{\n") && text.contains("\"done\": true"), "{text}");
    let members = [heir, second, third];
    await_well(&members);
    assert_eq!(members.map(slots_of).iter().sum::<usize>(), 16_384);
    assert_all_there(&members);
    assert_eq!(seen_by(new.port).expect("it answers").len(), 1, "it has forgotten the others");
}

#[test]
fn a_node_that_is_no_member_cannot_be_replaced() {
    let cluster = Cluster::shards(1).start();
    let [stranger, new] = [(); 2].map(|()| tessera_testkit::start(&NODE));
    let [entry, old, new] = [&cluster.nodes[0], &stranger.1, &new.1].map(place);
    let words = ["cluster", "apply", "replace", &entry, &old, &new, "--cluster-yes"];
    let output = Command::new(TESSERA).args(words).output().expect("it runs");
    let text = String::from_utf8_lossy(&[output.stdout, output.stderr].concat()).into_owned();
    assert!(text.contains(&format!("The cluster has no node {old}")), "{text}");
    assert!(!output.status.success());
}

#[test]
fn slots_move_key_by_key_where_a_node_knows_no_other_way() {
    let redis = installed("redis-server");
    let temp = tempfile::tempdir().expect("a directory");
    let [ours, theirs] =
        [Server::tessera(temp.path(), &NODE[..2]), Server::peer(&redis, temp.path(), &NODE[..2])];
    apply(&["create", &place(&ours), &place(&theirs)]);
    await_well(&[&ours, &theirs]);
    fill(&[&ours, &theirs]);
    // It is to have a little less than the other.
    let weight = format!("{}=0.95", theirs.id());
    apply(&["rebalance", &place(&ours), "--cluster-weight", &weight]);
    assert_eq!([&ours, &theirs].map(slots_of), [8402, 7982]);
    assert_all_there(&[&ours, &theirs]);
}

/// Lets migrations of whole slots come to their end on these nodes, or not.
fn let_end(nodes: &[&Server], may_end: bool) {
    for node in nodes {
        let line = format!("DEBUG SLOTMIGRATION PREVENT-PAUSE {}", u8::from(!may_end));
        assert_eq!(node.say(&line).text(), "OK");
    }
}

/// Begins a change, and waits until slots are on their way.
#[track_caller]
fn begin(words: &[&str], sources: &[&Server]) -> Child {
    let mut apply = Command::new(TESSERA);
    apply.args(["cluster", "apply"]).args(words).arg("--cluster-yes");
    let child = apply.stdout(Stdio::piped()).stderr(Stdio::piped()).spawn().expect("it runs");
    eventually("slots are on their way", || {
        let states = sources.iter().flat_map(|node| {
            let reply = node.say("CLUSTER GETSLOTMIGRATIONS");
            let texts = reply.array().iter().flat_map(|one| one.array()).map(Reply::text);
            texts.collect::<Vec<_>>()
        });
        let states: Vec<String> = states.collect();
        let is_so = states.iter().any(|text| text == "waiting-to-pause");
        if is_so { Ok(()) } else { Err(states.join(" ")) }
    });
    child
}

#[test]
fn an_interrupted_change_goes_on() {
    let temp = tempfile::tempdir().expect("a directory");
    let nodes = [(); 4].map(|()| Server::tessera(temp.path(), &NODE));
    let [first, second, third, new] = &nodes;
    let [a, b, c, n] = [first, second, third, new].map(place);
    let sources = [first, second, third];
    apply(&["create", &a, &b, &c]);
    await_well(&sources);
    fill(&sources);

    // When Ctrl-C comes while slots are on their way, then these still arrive, and no others.
    let grow = ["grow", &a, &n];
    let_end(&sources, false);
    let running = begin(&grow, &sources);
    let pid = i32::try_from(running.id()).ok().and_then(Pid::from_raw).expect("a process");
    kill_process(pid, Signal::INT).expect("it is ours");
    let_end(&sources, true);
    let ended = running.wait_with_output().expect("it ends");
    assert_eq!(ended.status.code(), Some(1), "{}", String::from_utf8_lossy(&ended.stdout));
    let errors = String::from_utf8_lossy(&ended.stderr);
    assert!(errors.contains("The same command goes on from here."), "{errors}");
    let slots = slots_of(new);
    assert!((1..4096).contains(&slots), "{slots}");

    // When it is killed the next time, then the nodes go on without it, and the plan says so.
    let_end(&sources, false);
    let mut running = begin(&grow, &sources);
    running.kill().expect("it is ours");
    running.wait().expect("it ends");
    let text = run(&[&["plan"][..], &grow].concat());
    assert!(text.contains(&format!("arrive at {n}, on their way from")), "{text}");

    // When it is said again, then the rest is done.
    let_end(&sources, true);
    apply(&grow);
    assert_eq!([first, second, third, new].map(slots_of), [4096; 4]);
    assert_all_there(&[first, second, third, new]);
}

/// Two primaries with equal numbers of slots and keys, and the keys of the first one.
fn even_pair() -> (tempfile::TempDir, [Server; 2], [String; 8]) {
    let options = ["--cluster-slot-stats-enabled", "yes"];
    let (temp, nodes) = Cluster::shards(2).args(&options).start().into_parts::<2>();
    let keys = [0, 8192].map(|first| {
        [0, 1, 2, 3, 4, 5, 6, 7].map(|at| tag_in(&[(first + at * 1000, first + at * 1000 + 99)]))
    });
    for (node, keys) in nodes.iter().zip(&keys) {
        keys.iter().for_each(|key| assert_eq!(node.say(&format!("SET {key} v")).text(), "OK"));
    }
    let [keys, _] = keys;
    (temp, nodes, keys)
}

#[test]
fn large_values_are_shared_out_by_their_bytes() {
    let (_temp, nodes, keys) = even_pair();
    keys.iter().for_each(|key| drop(nodes[0].say(&format!("SETRANGE {key} 100000 x"))));
    apply(&["rebalance", &place(&nodes[0]), "--cluster-by", "bytes"]);
    assert_eq!(nodes.each_ref().map(|node| node.say("DBSIZE").integer()), [4, 12]);
}

#[test]
fn busy_slots_are_shared_out_by_their_load() {
    let (_temp, nodes, keys) = even_pair();
    let port = nodes[0].port;
    let _load =
        keys.map(|key| Running::start(&format!("cli -p {port} -r -1 -i 0.01 append {key} x")));
    run(&["apply", "rebalance", &place(&nodes[0]), "--cluster-by", "load", "--cluster-yes"]);
    let [stayed, others] = nodes.each_ref().map(|node| node.say("DBSIZE").integer());
    assert!((1..8).contains(&stayed) && stayed + others == 16, "{stayed} and {others}");
}

/// Wants a stop as soon as slots have moved.
#[derive(Default)]
struct Impatient(RefCell<Option<Progress>>);

impl Operator for Impatient {
    fn report(&self, event: Event<'_>) {
        if let Event::Progress(progress) = event {
            self.0.replace(Some(progress));
        }
    }

    fn confirm(&self, question: Question) -> std::io::Result<bool> {
        Ok(question == Question::Apply)
    }

    fn is_stop_wanted(&self) -> bool {
        self.0.borrow().is_some_and(|progress| progress.done.slots > 0)
    }
}

#[test]
fn a_program_gets_exact_progress_and_can_stop_between_moves() {
    let temp = tempfile::tempdir().expect("a directory");
    let [first, second, new] = [(); 3].map(|()| Server::tessera(temp.path(), &NODE));
    join(&[&first, &second]);
    let options = Options::default();
    let operator = Impatient::default();
    let cx = &Context::new(Connector::new(Default::default()), &options, &operator);
    let change = Change::Grow(("127.0.0.1".to_owned(), first.port), vec![place(&new)]);

    let outcome = Plan::make(cx, &change).and_then(|plan| plan.apply(cx));

    assert!(matches!(outcome, Err(Error::Stopped)), "{outcome:?}");
    let Progress { done, all, .. } = operator.0.take().expect("progress");
    assert_eq!(done.slots, slots_of(&new) as u64);
    assert!(done.slots < all.slots);
}
