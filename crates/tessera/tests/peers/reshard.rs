//! Slots move with their keys, as stock clients have it: `redis-cli --cluster reshard` and its
//! like, between Tessera, Debian's Redis 7.0 and Valkey 9.1 in both directions, while clients
//! write.

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use crate::common::cluster::tag_in;
use crate::common::primaries::{Counters, await_orphan_check, contents, slots_of};
use crate::common::values::fill;
use crate::common::{eventually, installed, own_client, valkey_server};
use redis::cluster::ClusterClient;
use tessera_testkit::{Cluster, Reply, Server, await_well, field_of, join, meet};

const CLUSTER: [&str; 4] = ["--cluster-enabled", "yes", "--cluster-node-timeout", "3000"];

/// A `redis-cli` or `valkey-cli`, theirs or ours.
struct Cli(PathBuf);

impl Cli {
    /// The command-line clients of Redis 7.0 and Valkey 9.1.
    fn both() -> Vec<Cli> {
        vec![Cli(installed("redis-cli")), Cli(valkey_server().with_file_name("valkey-cli"))]
    }

    /// The same clients, each with the server of its make.
    fn with_their_servers() -> Vec<(Cli, PathBuf)> {
        Cli::both().into_iter().zip([installed("redis-server"), valkey_server()]).collect()
    }

    /// The command-line client of this workspace.
    fn own() -> Cli {
        Cli(own_client("redis-cli"))
    }

    /// Runs a command of `--cluster` on a node, which must end well. Gives what it printed.
    #[track_caller]
    fn run(&self, command: &str, node: &Server, more: &[&str]) -> String {
        let address = format!("127.0.0.1:{}", node.port);
        let output = Command::new(&self.0)
            .args(["--cluster", command, &address])
            .args(more)
            .stdin(Stdio::null())
            .output()
            .expect("the client runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{command} {more:?}: {}\n{text}\n{errors}", output.status);
        text
    }

    /// Moves so many slots, the lowest that the source has.
    #[track_caller]
    fn reshard(&self, from: &Server, to: &Server, slots: u16) {
        let (from_id, to_id) = (from.id(), to.id());
        let slots = slots.to_string();
        self.run(
            "reshard",
            from,
            &[
                "--cluster-from",
                &from_id,
                "--cluster-to",
                &to_id,
                "--cluster-slots",
                &slots,
                "--cluster-yes",
            ],
        );
    }
}

/// A server of the peer's make, or of this one.
fn node_of(peer: Option<&Path>, dir: &Path, options: &[&str]) -> Server {
    match peer {
        Some(peer) => Server::peer(peer, dir, options),
        None => Server::tessera(dir, options),
    }
}

/// Every value, to the other server and back, while clients write to the same slots.
#[track_caller]
fn moves_both_ways(cli: &Cli, peer: Option<&Path>) {
    const MOVED: u16 = 4;
    // Given: two primaries. The first has values of every type in one of its first slots.
    let (_temp, [ours, theirs]) =
        Cluster::shards(2).peer(1, peer).args(&CLUSTER).start().into_parts();
    let tag = tag_in(&[(1, MOVED - 1)]);
    fill(&ours, &format!("{{{tag}}}"));
    let before = contents(&ours);
    assert!(before.len() > 25, "{}", before.len());

    for (from, to) in [(&ours, &theirs), (&theirs, &ours)] {
        let slots = slots_of(from);
        // When its first slots are moved, while clients count in them and elsewhere.
        let tags = [tag_in(&[(0, 0)]), tag.clone(), tag_in(&[(5000, 5100)])];
        let counters = Counters::start(&[from, to], &tags);
        cli.reshard(from, to, MOVED);
        counters.stop();

        // Then the other has them with all their values, and no write was lost.
        assert_eq!(slots_of(from), slots - usize::from(MOVED));
        for tag in &tags {
            let node = if *tag == tags[2] { &ours } else { to };
            assert!(node.say(&format!("DEL {{{tag}}}:counter")).integer() == 1, "{tag}");
        }
        assert_eq!(contents(to), before);
        assert_eq!(from.say("DBSIZE").integer(), 0);
        cli.run("check", from, &[]);
    }
}

#[test]
fn slots_move_between_tessera_nodes() {
    for cli in Cli::both() {
        moves_both_ways(&cli, None);
    }
}

#[test]
fn slots_move_to_redis_and_back() {
    let redis = installed("redis-server");
    let cli = installed("redis-cli");
    moves_both_ways(&Cli(cli), Some(&redis));
}

#[test]
fn slots_move_to_valkey_and_back() {
    let valkey = valkey_server();
    moves_both_ways(&Cli(valkey.with_file_name("valkey-cli")), Some(&valkey));
}

/// Waits until a node is a member, as the client sees it when it asks the others.
#[track_caller]
fn await_agreement(cli: &Cli, node: &Server) {
    eventually("all nodes agree about the slots", || {
        let address = format!("127.0.0.1:{}", node.port);
        let output = Command::new(&cli.0).args(["--cluster", "check", &address]).output();
        let output = output.expect("the client runs");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        if output.status.success() { Ok(()) } else { Err(text) }
    });
}

/// A primary joins, gets its share, gives it back and leaves; and so does a replica. That primary
/// is of the peer's make.
fn grows_and_shrinks(cli: &Cli, peer: Option<&Path>) {
    let temp = tempfile::tempdir().expect("a directory");
    let [first, second, replica] = [(); 3].map(|()| Server::tessera(temp.path(), &CLUSTER));
    let third = node_of(peer, temp.path(), &CLUSTER);
    join(&[&first, &second]);
    // Each primary gives its lowest slots. The last tag stays where it is.
    let tags = [0, 8192, 12_000].map(|slot| tag_in(&[(slot, slot + 10)]));
    for (tag, node) in tags.iter().zip([&first, &second, &second]) {
        assert_eq!(node.say(&format!("SET {{{tag}}} {tag}")).text(), "OK");
    }
    let counters = Counters::start(&[&first, &second], &tags);

    // When a primary is added, then it gets as many slots as its weight says.
    let address = |server: &Server| format!("127.0.0.1:{}", server.port);
    cli.run("add-node", &third, &[&address(&first)]);
    await_well(&[&first, &second, &third]);
    await_agreement(cli, &first);
    let weight = format!("{}=0.005", third.id());
    let threshold = ["--cluster-threshold", "1", "--cluster-use-empty-masters"];
    cli.run("rebalance", &first, &[&["--cluster-weight", &weight][..], &threshold].concat());
    let slots = slots_of(&third);
    assert!((36..=46).contains(&slots), "{slots}");
    assert_eq!(third.say("DBSIZE").integer(), 4, "two counters and two values have moved");
    await_agreement(cli, &first);

    // And a replica of it too.
    let primary = third.id();
    cli.run(
        "add-node",
        &replica,
        &[&address(&first), "--cluster-slave", "--cluster-master-id", &primary],
    );
    eventually("the replica has its primary's slots", || {
        let info = replica.say("INFO replication").text();
        let is_up = field_of(&info, "master_link_status") == "up";
        if is_up { Ok(()) } else { Err(info) }
    });

    // A command for all nodes reaches each of them.
    let text = cli.run("call", &first, &["ping"]);
    assert_eq!(text.matches("PONG").count(), 4, "{text}");
    cli.run("set-timeout", &first, &["4000"]);
    for node in [&first, &second, &third, &replica] {
        let timeout = node.say("CONFIG GET cluster-node-timeout");
        assert_eq!(timeout.array()[1].text(), "4000");
    }
    let text = cli.run("info", &first, &[]);
    assert!(text.contains("keys in 3 "), "{text}");

    // When it gives its slots back, then it can go, and its replica.
    cli.run("del-node", &first, &[&replica.id()]);
    cli.reshard(&third, &first, slots as u16);
    counters.stop();
    await_agreement(cli, &first);
    cli.run("del-node", &first, &[&primary]);
    await_well(&[&first, &second]);
    for tag in &tags {
        let found = [&first, &second].map(|node| node.say(&format!("GET {{{tag}}}")));
        assert!(found.contains(&Reply::Bulk(tag.clone().into_bytes())), "{tag}: {found:?}");
    }
}

#[test]
fn a_cluster_grows_and_shrinks_under_load() {
    for cli in Cli::both() {
        grows_and_shrinks(&cli, None);
    }
}

#[test]
fn a_node_of_redis_or_valkey_joins_and_leaves_under_load() {
    for (cli, peer) in Cli::with_their_servers() {
        grows_and_shrinks(&cli, Some(&peer));
    }
}

/// The data of a server without a cluster comes into one.
fn imports(cli: &Cli, source: Option<&Path>) {
    let (temp, [first, second]) = Cluster::shards(2).args(&CLUSTER).start().into_parts();
    let source = node_of(source, temp.path(), &[]);
    fill(&source, "all");
    let before = contents(&source);
    let from = format!("127.0.0.1:{}", source.port);
    cli.run("import", &first, &["--cluster-from", &from, "--cluster-copy"]);
    assert_eq!(contents(&source), before, "they were copied");
    cli.run("import", &first, &["--cluster-from", &from, "--cluster-replace"]);
    assert_eq!(source.say("DBSIZE").integer(), 0, "they were moved");
    let mut after = [contents(&first), contents(&second)].concat();
    after.sort();
    assert_eq!(after, before);

    // And out of it again, as files.
    let dir = temp.path().join("backup");
    std::fs::create_dir(&dir).expect("writable");
    cli.run("backup", &first, &[dir.to_str().expect("text")]);
    let files = std::fs::read_dir(&dir).expect("it is there").count();
    let files = files - usize::from(dir.join("manifest.json").exists());
    assert_eq!(files, 3, "a file of each primary, and one about the nodes");
}

#[test]
fn data_is_imported_into_a_cluster() {
    for cli in Cli::both() {
        imports(&cli, None);
    }
    for (cli, peer) in Cli::with_their_servers() {
        imports(&cli, Some(&peer));
    }
}

/// Makes a replica of a primary, and waits until it has the data.
#[track_caller]
fn replicate(replica: &Server, primary: &Server) {
    let id = primary.id();
    eventually("CLUSTER REPLICATE is taken", || {
        match replica.say(&format!("CLUSTER REPLICATE {id}")) {
            Reply::Status(_) => Ok(()),
            reply => Err(format!("{reply:?}")),
        }
    });
    eventually("the replica is linked", || {
        let info = replica.say("INFO replication").text();
        let is_up = field_of(&info, "master_link_status") == "up";
        if is_up { Ok(()) } else { Err(info) }
    });
}

/// Has the client fix a cluster, until it finds nothing wrong any more.
#[track_caller]
fn mend(cli: &Cli, address: &str) {
    eventually("the client has mended it", || {
        let mut fix = Command::new(&cli.0)
            .args(["--cluster", "fix", address, "--cluster-yes"])
            // Without it the client closes no slot as long as a dead node is known as a primary.
            .arg("--cluster-fix-with-unreachable-masters")
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .spawn()
            .expect("the client runs");
        let mut replies = fix.stdin.take().expect("it is piped");
        // It may have ended without a question.
        let _ = std::io::Write::write_all(&mut replies, b"yes\nyes\n");
        drop(replies);
        let output = fix.wait_with_output().expect("it ends");
        let text = String::from_utf8_lossy(&output.stdout).into_owned();
        let check = Command::new(&cli.0).args(["--cluster", "check", address]).output();
        if check.expect("it runs").status.success() { Ok(()) } else { Err(text) }
    });
}

/// A node dies in the middle of a move of many slots. Its replica takes over, the client fixes what
/// is left open, and every key is there, once.
fn survives_a_kill(cli: &Cli, kills_target: bool) {
    const MOVED: u16 = 120;
    let (_temp, [mut source, mut target, third, first_replica, second_replica]) =
        Cluster::shards(3).replicas_of(&[0, 1]).args(&CLUSTER).start().into_parts();

    // Given: keys in all slots that are to move.
    let tags: Vec<String> = (0..MOVED).map(|slot| tag_in(&[(slot, slot)])).collect();
    let mut wire = source.wire();
    for tag in &tags {
        for number in 0..5 {
            assert_eq!(wire.say(&format!("SET {{{tag}}}:{number} {tag}")).text(), "OK");
        }
    }
    assert_eq!(wire.say("WAIT 1 20000").integer(), 1);
    drop(wire);

    // When one of the two dies while they move.
    let (address, from, to) = (format!("127.0.0.1:{}", third.port), source.id(), target.id());
    let before = slots_of(&target);
    let mut reshard = Command::new(&cli.0)
        .args(["--cluster", "reshard", &address, "--cluster-from", &from, "--cluster-to", &to])
        .args(["--cluster-slots", &MOVED.to_string(), "--cluster-yes"])
        .stdout(Stdio::null())
        .spawn()
        .expect("the client runs");
    eventually("some slots have moved", || {
        let moved = slots_of(&target) - before;
        if moved >= 20 { Ok(()) } else { Err(format!("{moved}")) }
    });
    if kills_target {
        target.kill()
    } else {
        source.kill()
    }
    let ended = reshard.wait().expect("it ends");
    assert!(!ended.success(), "it was too fast for this test");

    // Then its replica takes over, and what was left open can be fixed.
    let heir = if kills_target { &second_replica } else { &first_replica };
    eventually("the replica takes over", || {
        let role = heir.wire().info("replication", "role");
        if role == "master" { Ok(()) } else { Err(role) }
    });
    mend(cli, &address);
    let living: Vec<&Server> =
        if kills_target { vec![&source, heir, &third] } else { vec![heir, &target, &third] };
    let client = ClusterClient::new(vec![format!("redis://{address}")]).expect("an address");
    let mut client = client.get_connection().expect("a cluster");
    for tag in &tags {
        for number in 0..5 {
            let key = format!("{{{tag}}}:{number}");
            let value: Option<String> =
                redis::cmd("GET").arg(&key).query(&mut client).expect("it is served");
            assert_eq!(value.as_ref(), Some(tag), "{key}");
        }
    }
    let keys: i64 = living.iter().map(|node| node.say("DBSIZE").integer()).sum();
    assert_eq!(keys, i64::from(MOVED) * 5, "a key is in two places");
}

#[test]
fn slots_that_were_left_open_between_makes_are_mended() {
    for (cli, peer) in Cli::with_their_servers() {
        let (_temp, nodes) =
            Cluster::shards(2).peer(1, &*peer).args(&CLUSTER).start().into_parts::<2>();
        fill(&nodes[0], &format!("{{{}}}", tag_in(&[(2, 2)])));
        let before = contents(&nodes[0]);
        for (from, to) in [(&nodes[0], &nodes[1]), (&nodes[1], &nodes[0])] {
            assert_eq!(to.say(&format!("CLUSTER SETSLOT 2 IMPORTING {}", from.id())).text(), "OK");
            assert_eq!(from.say(&format!("CLUSTER SETSLOT 2 MIGRATING {}", to.id())).text(), "OK");
            mend(&cli, &format!("127.0.0.1:{}", from.port));
            assert_eq!(contents(to), before);
        }
    }
}

#[test]
fn our_fix_loses_no_key_of_slots_that_are_mostly_on_their_target() {
    const SLOTS: u16 = 60;
    // Given: three of five keys of each slot have moved. Every other slot was closed afterward.
    let (_temp, [source, target]) = Cluster::shards(2).args(&CLUSTER).start().into_parts();
    for slot in 0..SLOTS {
        let tag = tag_in(&[(slot, slot)]);
        let keys = [0, 1, 2, 3, 4].map(|number| format!("{{{tag}}}{number}"));
        keys.iter().for_each(|key| drop(source.say(&format!("SET {key} v"))));
        target.say(&format!("CLUSTER SETSLOT {slot} IMPORTING {}", source.id()));
        source.say(&format!("CLUSTER SETSLOT {slot} MIGRATING {}", target.id()));
        for key in &keys[..3] {
            let line = format!("MIGRATE 127.0.0.1 {} {key} 0 5000", target.port);
            assert_eq!(source.say(&line).text(), "OK");
        }
        for node in [&source, &target].into_iter().filter(|_| slot % 2 == 0) {
            node.say(&format!("CLUSTER SETSLOT {slot} STABLE"));
        }
    }

    // When the slots are fixed, then the target has every key.
    let fixed = Command::new(own_client("redis-cli"))
        .args(["--cluster", "fix", &format!("127.0.0.1:{}", source.port), "--cluster-yes"])
        .arg("--cluster-search-multiple-owners")
        .output()
        .expect("the client runs");
    assert!(fixed.status.success(), "{}", String::from_utf8_lossy(&fixed.stdout));
    let keys = [&source, &target].map(|node| node.say("DBSIZE").integer());
    assert_eq!(keys, [0, i64::from(SLOTS) * 5]);
}

/// The replica of a target takes over, and does not know the slot as open: Redis has never told it,
/// or else the import was closed.
fn keeps_moved_keys_over_a_failover(redis: Option<&Path>) {
    // Given: a key has moved to the target and to its replica.
    let cluster = Cluster::shards(2).replicas_of(&[1]).peer(1, redis).args(&CLUSTER);
    let (_temp, [source, target, replica]) = cluster.start().into_parts();
    let key = format!("{{{}}}", tag_in(&[(2, 2)]));
    for (node, line) in [
        (&source, format!("SET {key} v")),
        (&target, format!("CLUSTER SETSLOT 2 IMPORTING {}", source.id())),
        (&source, format!("CLUSTER SETSLOT 2 MIGRATING {}", target.id())),
        (&source, format!("MIGRATE 127.0.0.1 {} {key} 0 5000", target.port)),
    ] {
        assert_eq!(node.say(&line).text(), "OK", "{line}");
    }
    if redis.is_none() {
        assert_eq!(target.say("CLUSTER SETSLOT 2 STABLE").text(), "OK");
    }

    // When the replica has taken over, and has looked for orphaned keys.
    eventually("the replica has a link to its primary's bus", || {
        let reply = replica.say("CLUSTER FAILOVER").text();
        if reply == "OK" { Ok(()) } else { Err(reply) }
    });
    await_orphan_check(&replica);

    // Then it still has the only copy.
    assert_eq!(replica.say("CLUSTER COUNTKEYSINSLOT 2").integer(), 1);
}

#[test]
fn the_successor_of_a_redis_target_keeps_the_keys_that_have_come() {
    let redis = installed("redis-server");
    keeps_moved_keys_over_a_failover(Some(&redis));
}

#[test]
fn the_keys_of_a_closed_import_survive_a_failover() {
    keeps_moved_keys_over_a_failover(None);
}

#[test]
fn a_failover_from_redis_stays_within_its_shard() {
    // Given: a Redis 7.0 source, which names no shard. It has two replicas that may not leave it.
    let redis = installed("redis-server");
    let options = [&CLUSTER[..], &["--cluster-allow-replica-migration", "no"]].concat();
    let cluster = Cluster::shards(2).replicas_of(&[0, 0]).peer(0, &*redis).args(&options);
    let (_temp, [mut source, mut target, heir, sibling]) = cluster.start().into_parts();
    for node in [&target, &sibling] {
        eventually("both replicas are known", || {
            let replicas = node.say(&format!("CLUSTER REPLICAS {}", source.id()));
            if replicas.array().len() == 2 { Ok(()) } else { Err(format!("{replicas:?}")) }
        });
    }
    assert_eq!(target.say(&format!("CLUSTER SETSLOT 2 IMPORTING {}", source.id())).text(), "OK");

    // When one replica takes over, then the import and the other replica follow it.
    source.kill();
    // The target then knows the source from its nodes.conf only.
    target.kill();
    target.restart();
    eventually("the target hears the replica", || {
        let nodes = target.say("CLUSTER NODES").text();
        let line = nodes.lines().find(|line| line.starts_with(&heir.id()));
        if line.is_some_and(|line| line.ends_with(" connected")) { Ok(()) } else { Err(nodes) }
    });
    assert_eq!(heir.say("CLUSTER FAILOVER TAKEOVER").text(), "OK");
    let heir = heir.id();
    for (node, expected) in [(&target, "[2-<-"), (&sibling, "myself,slave ")] {
        eventually("it follows the new primary", || {
            let nodes = node.say("CLUSTER NODES").text();
            if nodes.contains(&format!("{expected}{heir}")) { Ok(()) } else { Err(nodes) }
        });
    }
}

#[test]
fn a_source_dies_while_its_slots_move() {
    let cli = installed("redis-cli");
    survives_a_kill(&Cli(cli), false);
}

#[test]
fn a_target_dies_while_slots_move_to_it() {
    let cli = installed("redis-cli");
    survives_a_kill(&Cli(cli), true);
}

#[test]
fn the_own_client_moves_slots() {
    moves_both_ways(&Cli::own(), None);
}

#[test]
fn the_own_client_makes_a_cluster_larger_and_smaller() {
    grows_and_shrinks(&Cli::own(), None);
}

#[test]
fn the_own_client_imports_data() {
    imports(&Cli::own(), None);
}

#[test]
fn the_own_client_mends_what_a_dead_source_has_left() {
    survives_a_kill(&Cli::own(), false);
}

#[test]
fn the_own_client_mends_what_a_dead_target_has_left() {
    survives_a_kill(&Cli::own(), true);
}

#[test]
fn the_own_client_moves_slots_as_a_whole() {
    moves_whole_slots(&Cli::own());
}

#[test]
fn the_client_of_valkey_moves_slots_as_a_whole() {
    let valkey = valkey_server();
    moves_whole_slots(&Cli(valkey.with_file_name("valkey-cli")));
}

fn moves_whole_slots(cli: &Cli) {
    let (_temp, [first, second]) = Cluster::shards(2).args(&CLUSTER).start().into_parts();
    fill(&first, &format!("{{{}}}", tag_in(&[(2, 2)])));
    let (before, slots) = (contents(&first), slots_of(&second));
    let (from, to) = (first.id(), second.id());
    let mut options = vec!["--cluster-use-atomic-slot-migration", "--cluster-yes"];
    options.extend(["--cluster-from", &from, "--cluster-to", &to, "--cluster-slots", "100"]);
    let text = cli.run("reshard", &first, &options);
    assert!(text.contains("Moving slot range 0-99"), "{text}");
    assert_eq!(slots_of(&second), slots + 100);
    assert_eq!(contents(&second), before);
    let options = ["--cluster-use-atomic-slot-migration", "--cluster-threshold", "1"];
    cli.run("rebalance", &first, &options);
    assert_eq!(slots_of(&second), slots);
}

#[test]
fn a_replica_leaves_its_shard_and_valkey_sees_its_zone() {
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let in_zone = |zone| [&CLUSTER[..], &["--availability-zone", zone]].concat();
    let theirs = Server::peer(&valkey, temp.path(), &in_zone("north"));
    let ours = Server::tessera(temp.path(), &in_zone("south"));
    join(&[&theirs]);
    meet(&[&theirs], &[&ours]);
    theirs.say("CONFIG SET repl-diskless-sync-delay 0");
    assert_eq!(theirs.say("SET key value").text(), "OK");
    replicate(&ours, &theirs);
    assert_eq!(ours.say("DBSIZE").integer(), 1);

    assert_eq!(ours.say("CLUSTER REPLICATE NO ONE").text(), "OK");

    assert_eq!(ours.wire().info("replication", "role"), "master");
    assert_eq!(ours.say("DBSIZE").integer(), 0);
    for node in [&ours, &theirs] {
        eventually("there are two shards, each in its zone", || {
            let shards = node.say("CLUSTER SHARDS");
            let zones = shards.array().iter().map(|shard| {
                let member = shard.array()[3].array()[0].array();
                member.last().map(Reply::text).unwrap_or_default()
            });
            let mut zones: Vec<_> = zones.collect();
            zones.sort();
            if zones == ["north", "south"] { Ok(()) } else { Err(format!("{shards:?}")) }
        });
    }
    let info = ours.say("CLUSTER INFO").text();
    assert!(field_of(&info, "cluster_stats_bytes_received").len() >= 4, "{info}");
    assert_eq!(field_of(&info, "cluster_stats_pubsub_bytes_received"), "0");
}
