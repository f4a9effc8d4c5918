//! `tessera cluster … --json`: standard output is JSON and nothing else.

use std::process::{Command, Stdio};

use serde_json::{Value, json};

use crate::common::TESSERA;
use crate::running::Running;
use tessera_testkit::{Cluster, Server, await_well, start};

#[track_caller]
fn run(line: &str) -> Value {
    let mut command = Command::new(TESSERA);
    command.arg("cluster").args(line.split(' ')).args(["--cluster-yes", "--json"]);
    let output = command.stdin(Stdio::null()).output().expect("it runs");
    let all: Value =
        serde_json::from_slice(&output.stdout).unwrap_or_else(|_| panic!("{output:?}"));
    assert_eq!(all["ok"] != false, output.status.success(), "{line}: {all}");
    all
}

#[test]
fn every_subcommand_reports_to_programs() {
    let (temp, single) = start(&[]);
    let nodes = [(); 4].map(|()| Server::tessera(temp.path(), &["--cluster-enabled", "yes"]));
    let [a, b, c, d] = nodes.each_ref().map(|node| format!("127.0.0.1:{}", node.port));
    let [first, second, _, fourth] = nodes.each_ref().map(Server::id);
    assert_eq!(run(&format!("create {a} {b} {c}"))["nodes"][0]["slots"], json!(["0-5460"]));
    await_well(&nodes.each_ref()[..3]);

    single.say("SET b 1");
    let imported = run(&format!("import {a} --cluster-from 127.0.0.1:{}", single.port));
    assert_eq!(imported["nodes"][0]["keys"], 1);
    assert_eq!(run(&format!("call {a} ping"))["ok"], true);
    let called = run(&format!("call {a} mget b {{b}}none"));
    assert_eq!(called["ok"], false);
    let replies = &called["answers"];
    assert_eq!(replies[&a], json!(["1", null]));
    assert_eq!(replies[&b], json!({ "error": format!("MOVED 3300 {a}") }));

    nodes[0].say(&format!("CLUSTER SETSLOT 7 MIGRATING {second}"));
    let checked = run(&format!("check {a}"));
    assert_eq!(checked["ok"], false);
    assert_eq!(checked["problems"][1], "[WARNING] The following slots are open: 7.");
    for line in [
        format!("fix {a}"),
        format!("info {}", a.replace(':', " ")),
        format!("reshard {a} --cluster-from {first} --cluster-to {second} --cluster-slots 2"),
        format!("rebalance {a} --cluster-threshold 0.001 --cluster-simulate"),
        format!("set-timeout {a} 20000"),
        format!("backup {a} {}", temp.path().display()),
        format!("add-node {d} {a}"),
    ] {
        let all = run(&line);
        assert!(all["ok"] == true && all["nodes"][2].is_object(), "{line}: {all}");
    }
    await_well(&nodes.each_ref());
    assert_eq!(run(&format!("del-node {a} {fourth}"))["nodes"].as_array().map(Vec::len), Some(3));
    let failed = run("info 127.0.0.1:1");
    assert!(failed["nodes"].is_null() && failed["problems"][0].is_string(), "{failed}");
    assert_eq!(run("help")[0]["name"], "status");
}

#[test]
fn the_live_view_is_a_line_for_each_look() {
    let (_temp, mut nodes) = Cluster::shards(2).start().into_parts::<2>();
    let lost = nodes[1].id();
    let watch = Running::start(&format!("cluster watch 127.0.0.1:{} --json", nodes[0].port));
    let read = |line: &str| serde_json::from_str::<Value>(line).expect(line);
    watch.await_line(|line| read(line)["nodes"][1].is_object() && read(line)["down"] == json!({}));
    nodes[1].kill();
    watch.await_line(|line| {
        read(line)["down"][&lost].is_string() && read(line)["events"][0].is_string()
    });
}
