//! Moving in from Redis 8, and the way back to Redis and Valkey.

use crate::await_same_offset;
use crate::common::{eventually, free_ports, http, installed, redis8_server, valkey_server};
use rustix::process::Signal;
use tessera_testkit::{Cluster, Reply, Server, join, meet, replicate};

const CLUSTER: [&str; 4] = ["--cluster-enabled", "yes", "--cluster-node-timeout", "1000"];
const AT_ONCE: [&str; 2] = ["--repl-diskless-sync-delay", "0"];
const APPEND: [&str; 2] = ["--appendonly", "yes"];
/// Gives Redis a write that no other server knows.
const FUTURE: [&str; 3] = ["--rename-command", "LPUSH", "FUTURE"];

/// Makes a small and a large hash in which one field expires.
fn put_aging(server: &Server) {
    let fields: String = (0..3000).map(|number| format!(" f{number} v")).collect();
    server.run_all(&["HSET small f0 v f1 v", &format!("HSET large{fields}"), "SET plain v"]);
    for key in ["small", "large"] {
        server.run_all(&[&format!("HPEXPIREAT {key} 4102444800000 FIELDS 1 f1")]);
    }
}

#[track_caller]
fn assert_aging(server: &Server) {
    for key in ["small", "large"] {
        let times = [-1, 4_102_444_800_000].map(Reply::Integer).to_vec();
        let found = server.say(&format!("HPEXPIRETIME {key} FIELDS 2 f0 f1"));
        assert_eq!(found, Reply::Array(times), "{key} on {}", server.port);
    }
    assert_eq!((server.say("HLEN large").integer(), server.say("DBSIZE").integer()), (3000, 3));
}

fn stop(server: &mut Server) {
    server.signal(Signal::TERM);
    assert!(server.await_end().success());
}

/// Starts a peer on a copy of a server's files.
fn start_on_copy(program: &std::path::Path, of: &Server, more: &[&str]) -> Server {
    let copy = of.dir.with_extension(free_ports(1).to_string());
    let copied = std::process::Command::new("cp").arg("-r").arg(&of.dir).arg(&copy).status();
    assert!(copied.expect("cp is there").success());
    let dir = ["--dir", copy.to_str().expect("it is text")];
    Server::peer(program, of.dir.parent().expect("it has one"), &[&dir, more].concat())
}

#[test]
fn a_replica_halts_before_a_write_that_it_cannot_apply() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis, temp.path(), &[&AT_ONCE[..], &FUTURE].concat());
    let metrics = free_ports(1);
    let more = ["--appendonly", "yes", "--metrics-port", &metrics.to_string()];
    let mut replica = Server::tessera(temp.path(), &more);
    let panicking = ["--propagation-error-behavior", "panic"];
    let mut panicking = Server::tessera(temp.path(), &panicking);
    [&replica, &panicking].iter().for_each(|replica| replica.follow(&primary));

    // When a transaction has a command that is not here.
    let mut wire = primary.wire();
    for line in ["SET a 1", "WAIT 2 0", "MULTI", "SET a 2", "FUTURE list x", "EXEC"] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }

    // Then nothing of it is applied or acknowledged, and the replica says why.
    replica.await_info("slave_priority", "0");
    assert_eq!(wire.say("WAIT 1 100").integer(), 0);
    assert!(replica.wire().info("replication", "replica_apply_error").contains("'FUTURE'"));
    let (code, why) = http::get(metrics, "/readyz").expect("it answers");
    assert!(code == 503 && why.contains("'FUTURE'"), "{code} {why}");
    assert!(!panicking.await_end().success());

    // And its file loads.
    stop(&mut replica);
    replica.restart_with(&["--replicaof", "127.0.0.1", &primary.port.to_string()]);
    replica.await_info("slave_priority", "0");
    assert_eq!(replica.say("GET a").text(), "1");

    // When it is asked to skip such commands, then it goes on, and its file still loads.
    replica.run_all(&["CONFIG SET propagation-error-behavior ignore"]);
    await_same_offset(&primary, &replica);
    stop(&mut replica);
    replica.restart();
    replica.await_info("master_link_status", "up");
    assert_eq!(replica.say("GET a").text(), "2");
    assert_eq!(primary.wire().info("stats", "sync_full"), "2", "the file keeps the offsets");

    // When it has halted and the primary has no such keys any more, then a full sync fixes it.
    primary.run_all(&["FUTURE list y", "DEL list", "SET a 3"]);
    replica.await_info("slave_priority", "0");
    replica.run_all(&["CLIENT KILL TYPE master"]);
    replica.await_info("slave_priority", "100");
    assert_eq!(replica.say("GET a").text(), "3");
}

#[test]
fn a_failing_transaction_halts_a_writable_replica_which_then_keeps_its_data() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis, temp.path(), &AT_ONCE);
    let flags = ["--replica-read-only", "no", "--databases", "4"];
    let replica = Server::tessera(temp.path(), &flags);
    replica.follow(&primary);
    replica.run_all(&["SET own 1"]);

    // When the command is known, and fails only as its transaction runs.
    let mut wire = primary.wire();
    wire.say("MULTI");
    wire.say("SET a 1");
    wire.say("COPY a b DB 9");
    wire.say("EXEC");
    replica.await_info("slave_priority", "0");

    // Then ignoring errors starts no full resync, which would fail and leave it empty.
    replica.run_all(&["CONFIG SET propagation-error-behavior ignore"]);
    let source = ["--replicaof", "127.0.0.1", &primary.port.to_string()];
    let fresh = Server::tessera(temp.path(), &[&flags[..], &source].concat());
    eventually("another replica has tried twice", || {
        let log = fresh.log_text();
        if log.matches("Failed trying to load").count() >= 2 { Ok(()) } else { Err(log) }
    });
    assert_eq!(replica.say("GET own").text(), "1");
}

/// Makes large arrays and vector sets, and changes them.
fn put_arrays_and_vectors(server: &Server, prefix: &str) {
    let script = format!(
        "for i = 1, 500 do
            redis.call('ARSET', '{prefix}array', i * i, i, i + 0.5, string.rep('x', i))
            redis.call('ARRING', '{prefix}ring', 7, i)
            for _, kind in ipairs({{'Q8', 'NOQUANT', 'BIN'}}) do
                redis.call('VADD', '{prefix}' .. kind, 'VALUES', 3, math.sin(i), math.cos(i), i % 5,
                    i, kind, 'SETATTR', '{{\"n\":' .. i .. '}}')
                if i % 3 == 0 then redis.call('VREM', '{prefix}' .. kind, i - 1) end
            end
        end"
    );
    assert_eq!(server.wire().ask(&["EVAL", &script, "0"]), Reply::Null);
}

#[track_caller]
fn assert_same_arrays_and_vectors(servers: [&Server; 2]) {
    let mut lines = vec!["ARSCAN KEYarray 0 999999".to_owned(), "ARLASTITEMS KEYring 7".to_owned()];
    for kind in ["Q8", "NOQUANT", "BIN"] {
        lines.push(format!("VRANGE KEY{kind} - +"));
        lines.push(format!("VGETATTR KEY{kind} 499"));
        lines.push(format!("VSIM KEY{kind} VALUES 3 1 0 2 FILTER .n==499 TRUTH"));
    }
    for prefix in ["saved-", "sent-"] {
        for line in lines.iter().map(|line| line.replace("KEY", prefix)) {
            let [first, second] = servers.map(|server| server.say(&line));
            let is_empty = first == Reply::Null || first == Reply::Array(Vec::new());
            assert!(!is_empty && !first.is_error(""), "{line}: {first:?}");
            assert_eq!(first, second, "{line}");
        }
    }
}

#[test]
fn arrays_and_vector_sets_come_from_redis_and_go_back() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis, temp.path(), &AT_ONCE);
    let ours = Server::tessera(temp.path(), &[&AT_ONCE[..], &APPEND].concat());
    put_arrays_and_vectors(&primary, "saved-");
    ours.follow(&primary);
    put_arrays_and_vectors(&primary, "sent-");
    await_same_offset(&primary, &ours);
    assert_same_arrays_and_vectors([&primary, &ours]);

    ours.run_all(&["REPLICAOF NO ONE", "SAVE", "CONFIG SET replicas-have-modules yes"]);
    for flags in [&[][..], &APPEND] {
        assert_same_arrays_and_vectors([&ours, &start_on_copy(&redis, &ours, flags)]);
    }
    ours.run_all(&["FLUSHALL"]);
    put_arrays_and_vectors(&ours, "saved-");
    let replica = Server::peer(&redis, temp.path(), &[]);
    replica.follow(&ours);
    put_arrays_and_vectors(&ours, "sent-");
    await_same_offset(&ours, &replica);
    assert_same_arrays_and_vectors([&ours, &replica]);
}

#[test]
fn a_select_is_never_skipped() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis, temp.path(), &AT_ONCE);
    let more = ["--databases", "4", "--propagation-error-behavior", "ignore"];
    let replica = Server::tessera(temp.path(), &more);
    replica.follow(&primary);
    let mut wire = primary.wire();
    for line in ["SET a zero", "WAIT 1 0", "SELECT 9", "SET a nine"] {
        assert!(!wire.say(line).is_error(""), "{line}");
    }
    replica.await_info("slave_priority", "0");
    assert_eq!(replica.say("GET a").text(), "zero");
}

#[test]
fn a_replica_that_has_halted_stands_for_no_election() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis, temp.path(), &[&CLUSTER[..], &AT_ONCE, &FUTURE].concat());
    let replica = Server::tessera(temp.path(), &CLUSTER);
    Cluster::shards(1).replicas_of(&[0]).form(&[&primary, &replica]);
    primary.run_all(&["FUTURE list x"]);
    replica.await_info("slave_priority", "0");
    eventually("it refuses", || {
        replica.run_all(&["CLUSTER FAILOVER FORCE"]);
        Some(replica.log_text())
            .filter(|log| !log.contains("The data is not whole"))
            .map_or(Ok(()), Err)
    });
    replica.await_info("role", "slave");
}

#[test]
fn each_replica_gets_fields_that_expire_in_its_own_form_or_keeps_its_data() {
    let redis = redis8_server();
    let valkey = valkey_server();
    let old = installed("redis-server");
    for diskless in ["yes", "no"] {
        let temp = tempfile::tempdir().expect("a directory");
        let together = ["--repl-diskless-sync-delay", "1", "--repl-diskless-sync", diskless];
        let primary = Server::tessera(temp.path(), &together);
        put_aging(&primary);
        let [redis, valkey, old] =
            [&redis, &valkey, &old].map(|it| Server::peer(it, temp.path(), &[]));
        for replica in [&redis, &valkey, &old] {
            replica.run_all(&["SET own 1", &format!("REPLICAOF 127.0.0.1 {}", primary.port)]);
        }
        for replica in [&redis, &valkey] {
            replica.await_info("master_link_status", "up");
            assert_aging(replica);
        }
        primary.await_log("which a replica before Redis 7.4");
        assert_eq!(old.say("GET own").text(), "1");

        // RESTORE is passed on in a form that both read.
        let mut wire = primary.wire();
        let Reply::Bulk(payload) = wire.say("DUMP small") else { panic!("it is there") };
        assert_eq!(wire.ask(&[&b"RESTORE"[..], b"small", b"0", &payload, b"REPLACE"]).text(), "OK");
        wire.say("DEL large");
        let Reply::Bulk(payload) = redis.say("DUMP small") else { panic!("it is there") };
        assert_eq!(wire.ask(&[&b"RESTORE"[..], b"large", b"0", &payload]).text(), "OK");
        for replica in [&redis, &valkey] {
            await_same_offset(&primary, replica);
            let found = replica.say("HPEXPIRETIME large FIELDS 1 f1");
            assert_eq!(found, Reply::Array(vec![Reply::Integer(4_102_444_800_000)]));
            assert_eq!(replica.wire().info("stats", "unexpected_error_replies"), "0");
        }
    }
}

#[test]
fn fields_that_expire_go_to_both_families_by_migrate_and_in_the_append_only_file() {
    let redis = redis8_server();
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let mut server = Server::tessera(temp.path(), &APPEND);
    put_aging(&server);
    for program in [&redis, &valkey] {
        let target = Server::peer(program, temp.path(), &[]);
        let port = target.port.to_string();
        let keys = ["COPY", "KEYS", "small", "plain", "large"];
        let words = [&["MIGRATE", "127.0.0.1", &port, "", "0", "20000"][..], &keys].concat();
        assert_eq!(server.wire().ask(&words).text(), "OK");
        assert_aging(&target);
    }
    server.run_all(&["BGREWRITEAOF"]);
    server.await_info("aof_rewrites", "2");
    stop(&mut server);
    for program in [&redis, &valkey] {
        assert_aging(&start_on_copy(program, &server, &APPEND));
    }
    server.restart();
    assert_aging(&server);
}

#[test]
fn snapshots_and_dump_have_the_form_of_the_family_that_the_data_has_come_from() {
    let redis = redis8_server();
    let valkey = valkey_server();
    for program in [&redis, &valkey] {
        let temp = tempfile::tempdir().expect("a directory");
        let primary = Server::peer(program, temp.path(), &AT_ONCE);
        let mut server = Server::tessera(temp.path(), &[]);
        server.follow(&primary);
        server.run_all(&["REPLICAOF NO ONE", "SAVE"]);
        stop(&mut server);
        server.restart();
        put_aging(&server);
        server.run_all(&["SAVE"]);
        assert_aging(&start_on_copy(program, &server, &[]));
        let Reply::Bulk(payload) = server.say("DUMP small") else { panic!("it is there") };
        assert_eq!(primary.wire().ask(&[&b"RESTORE"[..], b"small", b"0", &payload]).text(), "OK");
    }
}

#[test]
fn the_files_of_nodes_whose_slot_has_moved_away_and_back_mean_the_same_to_others() {
    let redis = redis8_server();
    let valkey = valkey_server();
    let temp = tempfile::tempdir().expect("a directory");
    let config = [&CLUSTER[..], &APPEND].concat();
    let [mut home, other, mut replica] = [(); 3].map(|()| Server::tessera(temp.path(), &config));
    join(&[&home, &other]);
    home.run_all(&["SET b 1"]);
    meet(&[&home, &other], &[&replica]);
    replicate(&replica, &home);

    // When slot 3300 moves away key by key, and back as a whole.
    for (node, line) in [
        (&other, format!("CLUSTER SETSLOT 3300 IMPORTING {}", home.id())),
        (&home, format!("CLUSTER SETSLOT 3300 MIGRATING {}", other.id())),
        (&home, format!("MIGRATE 127.0.0.1 {} b 0 20000", other.port)),
        (&other, format!("CLUSTER SETSLOT 3300 NODE {}", other.id())),
        (&home, format!("CLUSTER SETSLOT 3300 NODE {}", other.id())),
        (&other, format!("CLUSTER MIGRATESLOTS SLOTSRANGE 3300 3300 NODE {}", home.id())),
    ] {
        node.run_all(&[&line]);
    }
    eventually("it is back", || {
        Some(home.say("GET b").text()).filter(|it| it != "1").map_or(Ok(()), Err)
    });
    await_same_offset(&home, &replica);
    [&mut replica, &mut home].into_iter().for_each(stop);

    // Then no file has a command of the cluster, and every server finds the key.
    for node in [&home, &replica] {
        let file = std::fs::read_dir(node.dir.join("appendonlydir")).expect("it is there");
        let bytes = file.flat_map(|it| std::fs::read(it.expect("a file").path()).expect("a file"));
        let text = String::from_utf8_lossy(&bytes.collect::<Vec<_>>()).into_owned();
        assert!(!text.contains("\r\nCLUSTER\r\n") && !text.contains("SETSLOT"), "{text}");
        for program in [&redis, &valkey] {
            assert_eq!(start_on_copy(program, node, &APPEND).say("GET b").text(), "1");
        }
    }
    assert_eq!(start_on_copy(&valkey, &home, &config).say("DBSIZE").integer(), 1);
    [&mut home, &mut replica].into_iter().for_each(Server::restart);
    replica.await_info("master_link_status", "up");
    assert_eq!(home.wire().info("stats", "sync_full"), "0", "the files keep the offsets");
}

#[test]
fn trimslots_answers_as_in_redis() {
    let redis = redis8_server();
    let temp = tempfile::tempdir().expect("a directory");
    let config = [&CLUSTER[..], &["--cluster-require-full-coverage", "no"]].concat();
    let nodes = [Server::peer(&redis, temp.path(), &config), Server::tessera(temp.path(), &config)];
    for node in &nodes {
        join(&[node]);
        node.run_all(&["SET a 1", "SET b 1", "CLUSTER DELSLOTS 15495"]);
    }
    for line in [
        "TRIMSLOTS RANGES 1 0 16383",
        "TRIMSLOTS x 1 0 1",
        "TRIMSLOTS RANGES 2 0 1",
        "TRIMSLOTS RANGES x 0 1",
        "TRIMSLOTS RANGES 1 5 1",
        "TRIMSLOTS RANGES 1 0 99999",
        "TRIMSLOTS RANGES 2 0 5 3 7",
        "DBSIZE",
        "TRIMSLOTS RANGES 1 15495 15495",
        "DBSIZE",
    ] {
        assert_eq!(nodes[1].say(line), nodes[0].say(line), "{line}");
    }
}

/// Redis 8.8 ends an element of 2^14 - 1 bytes with a shorter length than other servers do.
#[test]
fn a_listpack_with_a_short_back_length_arrives_whole() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::peer(&redis8_server(), temp.path(), &AT_ONCE);
    primary.run_all(&[&format!("XADD s 1 f {}", "x".repeat(16_378)), "XADD s 2 f v"]);
    let replica = Server::tessera(temp.path(), &[]);
    replica.follow(&primary);
    assert_eq!(replica.say("XREVRANGE s + -"), primary.say("XREVRANGE s + -"));
}
