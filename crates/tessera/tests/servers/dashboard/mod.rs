//! The server of `tessera dashboard`, as its page uses it.

mod access;
pub(crate) mod browser;

use std::collections::BTreeSet;

use serde_json::{Value, json};

use crate::common::cluster::UpCluster;
use crate::common::{TESSERA, installed, valkey_server};
use browser::{Browser, Dashboard};
use tessera_testkit::{Server, Wire, join, start};

fn list(value: &Value) -> &[Value] {
    value.as_array().unwrap_or_else(|| panic!("{value} is no list"))
}

fn hex(key: &[u8]) -> String {
    key.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// The items of all pages of a route.
fn all_pages(browser: &Browser, route: &str, field: &str) -> Vec<Value> {
    let (mut items, mut cursor) = (Vec::new(), String::new());
    loop {
        let page = browser.get(&format!("{route}&cursor={cursor}"));
        items.extend_from_slice(list(&page[field]));
        let Some(next) = page["cursor"].as_str() else { return items };
        cursor = next.to_owned();
    }
}

/// Sets a key on the node that has its slot.
fn set(wires: &mut [Wire], key: &[u8]) {
    assert!(wires.iter_mut().any(|wire| !wire.ask(&[b"SET", key, b"v"]).is_error("")));
}

fn primaries(cluster: &mut UpCluster) -> Vec<Wire> {
    cluster.shards().iter().map(|shard| Wire::connect(shard.primary).expect("it runs")).collect()
}

#[test]
fn the_views_work_with_tessera_redis_and_valkey() {
    let programs = [TESSERA.into(), installed("redis-server"), valkey_server()];
    std::thread::scope(|scope| {
        for program in &programs {
            scope.spawn(move || look_around(&mut UpCluster::start_as(program, 0, &[])));
        }
    });
}

fn look_around(cluster: &mut UpCluster) {
    let (ports, mut wires) = (cluster.ports(), primaries(cluster));
    let mut keys: BTreeSet<Vec<u8>> = (0..350).map(|at| format!("key:{at}").into()).collect();
    keys.insert(b"<script>\xff\n".to_vec());
    keys.iter().for_each(|key| set(&mut wires, key));
    wires[0].say("CONFIG SET maxmemory 1gb masterauth hidden slowlog-log-slower-than 0");
    let (_dashboard, browser) = Dashboard::start(ports[0], &[]);

    let overview = browser.await_health("ok");
    assert_eq!(overview["health"]["text"], "All 16384 slots are served: 3 shards, 3 nodes.");
    assert_eq!(overview["shards"][0]["slots"], json!([[0, 5460]]));
    browser.await_reply("history", |history| list(&history["keys"]).contains(&json!(351.0)));
    let slots = browser.get("slots");
    assert_eq!(list(&slots["keys"]).iter().filter_map(Value::as_u64).sum::<u64>(), 351);

    let found = all_pages(&browser, "keys?db=0", "keys");
    let ids: BTreeSet<&str> = found.iter().filter_map(|key| key["id"].as_str()).collect();
    assert!(ids.into_iter().eq(keys.iter().map(|key| hex(key))));
    let found = all_pages(&browser, "keys?pattern=%3Cs*", "keys");
    assert_eq!((found.len(), &found[0]["name"]["text"]), (1, &json!(r"<script>\xff\x0a")));
    let value = browser.get(&format!("key?id={}", hex(b"<script>\xff\n")));
    assert_eq!(value["rows"][0][0]["text"], "v");

    let config = browser.get("config");
    let differences = list(&config["differences"]);
    assert!(differences.iter().any(|one| one["name"] == "maxmemory" && one["expected"] == false));
    assert!(!config.to_string().contains("hidden"));
    assert!(!list(&browser.get("slowlog")["entries"]).is_empty());
    assert!(browser.get("clients")["total"].as_u64() >= Some(6));
    let refused = browser.post("plan", &json!({ "kind": "rebalance" }));
    assert_eq!(refused.status, 403, "actions are off");
}

#[test]
fn every_type_is_shown_in_pages() {
    let (_temp, server) = start(&[]);
    let fill = "for at = 1, 250 do redis.call('RPUSH', 'list', at) redis.call('SADD', 'set', 'm' .. at) \
                redis.call('ZADD', 'zset', at, at) redis.call('HSET', 'hash', at, at) \
                redis.call('XADD', 'stream', at .. '-0', 'f', at) end";
    assert!(!server.wire().ask(&["EVAL", fill, "0"]).is_error(""));
    let long = "€".repeat(20_000);
    server.wire().ask(&["SET", "string", &long, "EX", "1000"]);
    let (_dashboard, browser) = Dashboard::start(server.port, &[]);
    assert_eq!(browser.await_health("ok")["standalone"], true);

    let route = |key: &str| format!("key?id={}", hex(key.as_bytes()));
    for kind in ["list", "set", "zset", "hash", "stream"] {
        let first = browser.get(&route(kind));
        assert_eq!((&first["type"], &first["length"]), (&json!(kind), &json!(250)));
        let rows = all_pages(&browser, &route(kind), "rows");
        assert_eq!(rows.iter().map(Value::to_string).collect::<BTreeSet<_>>().len(), 250, "{kind}");
        assert_eq!(list(&rows[0]).len(), list(&first["columns"]).len());
    }
    let pages = all_pages(&browser, &route("string"), "rows");
    let text: String = pages.iter().filter_map(|row| row[0]["text"].as_str()).collect();
    assert!(pages.len() == 4 && text == long);
    assert!(browser.get(&route("string"))["ttl"].is_u64());
    server.run_all(&["JSON.SET json $ [1,true]", "BF.ADD bloom a"]);
    assert_eq!(browser.get(&route("json"))["rows"][0][0]["text"], "[1,true]");
    let escaped = r#"["a\\b\n\"\u202e"]"#;
    server.wire().ask(&["JSON.SET", "json", "$", escaped]);
    assert_eq!(browser.get(&route("json"))["rows"][0][0]["text"], escaped);
    assert_eq!(browser.get(&route("bloom"))["rows"][0][1]["text"], "100");
    assert_eq!(all_pages(&browser, "keys?type=ReJSON-RL", "keys").len(), 1);
    assert_eq!(all_pages(&browser, "keys?type=zset", "keys").len(), 1);
    assert_eq!(browser.try_get(&route("absent")).status, 404);
    for bad in ["key?id=zz", "keys?cursor=x", "keys?db=-1", "history?since=x"] {
        assert_eq!(browser.try_get(bad).status, 400, "{bad}");
    }

    let hot = std::thread::scope(|scope| {
        let sampling = scope.spawn(|| browser.post("hot-keys", &json!({ "seconds": 1 })));
        let mut wire = server.wire();
        while !sampling.is_finished() {
            wire.say("LRANGE list 0 -1");
        }
        sampling.join().expect("it does not panic")
    });
    assert_eq!(hot.body["keys"][0]["name"]["text"], "list", "{hot:?}");
}

#[test]
fn it_follows_a_failover_and_says_when_the_cluster_is_lost() {
    let mut cluster = UpCluster::start(&[]);
    let shards = cluster.shards();
    let (seed, heir) = (shards[0].primary, shards[0].replicas[0]);
    cluster.await_replica_of(heir, seed);
    let (_dashboard, mut browser) = Dashboard::start(seed, &["--allow-actions"]);
    let overview = browser.await_health("ok");
    let node = |shard: usize, at: usize| &overview["shards"][shard]["nodes"][at]["id"];

    // A plan runs once, and only while the cluster is as it was.
    assert_eq!(
        browser.post("plan", &json!({ "kind": "failover", "node": node(1, 0) })).status,
        422
    );
    let plan = browser.act(&json!({ "kind": "failover", "node": node(1, 1) }));
    assert_eq!(browser.post("run", &json!({ "plan": plan["id"] })).status, 409);
    browser.await_reply("overview", |now| now["shards"][1]["nodes"][0]["id"] == *node(1, 1));
    let stale = browser.post("plan", &json!({ "kind": "failover", "node": node(2, 1) })).body;

    cluster.nodes.kill(seed).expect("it runs");
    let overview = browser.await_reply("overview", |now| {
        let [primary, old] = [0, 1].map(|at| &now["shards"][0]["nodes"][at]);
        primary["address"] == format!("127.0.0.1:{heir}") && old["state"] == "failed"
    });
    assert!(overview["events"].to_string().contains(&format!("{heir} took over slots 0-5460")));
    assert!(overview["findings"].to_string().contains(&format!("127.0.0.1:{seed}")));
    assert!(browser.run(&stale)["error"].to_string().contains("has changed since the plan"));
    assert_eq!(browser.log_in("default", "").status, 200, "without the node of the command line");

    drop(cluster);
    let overview = browser.await_health("lost");
    assert_eq!(list(&overview["shards"]).len(), 3, "{overview}");
}

#[test]
fn nodes_are_added_and_removed() {
    let cluster = UpCluster::start_as(TESSERA.as_ref(), 0, &[]);
    let temp = tempfile::tempdir().expect("a directory");
    let new = [(); 2].map(|()| Server::tessera(temp.path(), &["--cluster-enabled", "yes"]));
    let [primary, replica] = [0, 1].map(|at| format!("127.0.0.1:{}", new[at].port));
    let (_dashboard, browser) = Dashboard::start(cluster.ports()[0], &["--allow-actions"]);
    let first = browser.await_health("ok")["shards"][0]["nodes"][0]["id"].clone();
    for bad in [
        json!({ "kind": "add", "address": "--eval:1" }),
        json!({ "kind": "rebalance", "by": "-a" }),
    ] {
        assert_eq!(browser.post("plan", &bad).status, 400, "{bad}");
    }
    assert_eq!(browser.post("plan", &json!({ "kind": "backup" })).status, 403, "no --backup-dir");

    let plan = browser.act(&json!({ "kind": "add", "address": primary }));
    assert_eq!(plan["steps"][0], format!("{primary} joins the cluster"));
    let id = new[0].say("CLUSTER MYID").text();
    browser.act(&json!({ "kind": "add", "address": replica, "primary": id }));
    let await_size = |size: &str| {
        browser.await_reply("overview", |now| now["health"]["text"].to_string().contains(size))
    };
    await_size("4 shards, 5 nodes");
    // This is the node that the dashboard was started with.
    browser.act(&json!({ "kind": "remove", "node": first }));
    await_size("3 shards, 4 nodes");
}

#[test]
fn an_action_runs_in_the_process_and_can_be_stopped() {
    let temp = tempfile::tempdir().expect("a directory");
    let [seed, new] = [(); 2].map(|()| Server::tessera(temp.path(), &["--cluster-enabled", "yes"]));
    join(&[&seed]);
    // With another secret the node never joins.
    new.run_all(&["CONFIG SET cluster-bus-secret another"]);
    let (dashboard, browser) = Dashboard::start(seed.port, &["--allow-actions"]);
    browser.await_health("ok");
    let add = json!({ "kind": "add", "address": format!("127.0.0.1:{}", new.port) });
    browser.post("run", &json!({ "plan": browser.post("plan", &add).body["id"] }));
    browser.await_reply("run", |run| run["lines"].to_string().contains("Waiting until"));
    assert!(!dashboard.has_child());

    browser.post("stop", &json!({}));

    let run = browser.await_reply("run", |run| run["state"] == "failed");
    assert_eq!(run["error"], "It was stopped before its end.");
}

#[test]
fn it_returns_to_its_seed_when_no_member_replies() {
    let temp = tempfile::tempdir().expect("a directory");
    // The node announces another address than the seed, as a pod behind a service does.
    let flags = ["--cluster-enabled", "yes", "--bind", "127.0.0.1 127.0.0.2"];
    let mut seed = Server::tessera(temp.path(), &flags);
    let mut other = Server::tessera(temp.path(), &flags);
    seed.run_all(&["CONFIG SET cluster-announce-ip 127.0.0.2"]);
    join(&[&seed, &other]);
    let (mut dashboard, mut browser) = Dashboard::start(seed.port, &[]);
    browser.await_reply("overview", |now| list(&now["shards"]).len() == 2);
    seed.kill();
    let announced = format!("127.0.0.2:{}", seed.port);
    browser.await_reply("slowlog", |reply| reply["gaps"].to_string().contains(&announced));
    other.kill();
    browser.await_health("lost");

    seed.restart_with(&["--bind", "127.0.0.1"]);

    assert_eq!(browser.log_in("default", "").status, 200);
    browser.await_reply("overview", |now| now["health"]["state"] != "lost");
    assert!(dashboard.terminate().success(), "PID 1 gets SIGTERM only if it has a handler");
}

#[test]
fn a_sentinel_is_refused_by_name() {
    let temp = tempfile::tempdir().expect("a directory");
    let program = temp.path().join("redis-server");
    std::os::unix::fs::symlink(TESSERA, &program).expect("a link");
    let sentinel = Server::sentinel(&program, temp.path(), "");
    let args = ["dashboard", &format!("127.0.0.1:{}", sentinel.port), "--listen", "0"];
    let output = std::process::Command::new(TESSERA).args(args).output().expect("it starts");
    assert!(String::from_utf8_lossy(&output.stderr).contains("is a Sentinel"), "{output:?}");
}
