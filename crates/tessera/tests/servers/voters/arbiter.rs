//! Two data hosts and an arbiter.

use std::process::Command;

use serde_json::{Value, json};

use super::{DURABLE, KEYS, await_text, cluster_info, create, run, run_well, start, write_all};
use crate::common::{eventually, free_ports, installed};
use tessera_testkit::{Server, Wire};

const ARBITER: &str = "--cluster-arbiter yes";

#[test]
fn clients_work_with_an_arbiter_before_and_after_the_loss_of_a_data_host() {
    let temp = tempfile::tempdir().unwrap();
    let proxy = free_ports(2);
    let mut nodes = vec![
        start(&temp, "c", &format!("{ARBITER} --proxy-port {proxy}")),
        start(&temp, "a", &format!("{DURABLE} --proxy-port {}", proxy + 1)),
    ];
    nodes.extend(["a", "b", "b"].map(|host| start(&temp, host, DURABLE)));
    create("create", &nodes, 1);
    let port = nodes[0].port.to_string();
    let assert_clients_read = |value: &str| {
        for key in KEYS {
            eventually("the arbiter redirects redis-cli", || {
                let mut client = Command::new(installed("redis-cli"));
                let output = client.args(["-c", "-p", &port, "GET", key]).output().unwrap();
                let is_read = output.stdout.trim_ascii() == value.as_bytes();
                if is_read { Ok(()) } else { Err(format!("{output:?}")) }
            });
        }
        for port in [proxy, proxy + 1] {
            let mut client = Wire::connect(port).unwrap();
            assert_eq!(client.say("MSET {a}1 1 {b}1 1").text(), "OK");
            assert_eq!(client.say("MGET a b").array()[1].text(), value);
            assert_eq!(client.say("DBSIZE").integer(), 5);
        }
    };
    write_all(&nodes, 'a');
    assert_clients_read("a");
    let text = run_well(&format!("doctor {}", nodes[0].address()));
    assert_eq!(text.matches("survives").count(), 3, "{text}");
    assert!(!text.contains(&nodes[0].address()), "no finding names the arbiter: {text}");

    nodes.truncate(3);
    assert_eq!(write_all(&nodes, 'b'), ["ab"; 3]);
    assert_clients_read("ab");
    await_text(&format!("doctor {}", nodes[0].address()), "voters, these are down");
}

#[test]
fn the_tools_give_an_arbiter_nothing_but_a_vote() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = ["a", "b"].map(|host| start(&temp, host, DURABLE));
    create("apply create", &nodes, 1);
    write_all(&nodes, 'a');
    nodes[0].run_all(&["ACL SETUSER alice on nopass"]);
    let [arbiter, next] = ["c", "d"].map(|host| start(&temp, host, ARBITER));
    let [first, at] = [&nodes[0], &arbiter].map(Server::address);

    let (is_well, text) = run(&format!("add-node {at} {first} --cluster-slave"));
    assert!(!is_well && text.contains("cannot be a replica"), "{text}");
    let text = run_well(&format!("apply grow {first} {at} --cluster-yes"));
    assert!(text.contains("lacks 1 of the cluster's users, such as alice"), "{text}");

    let status: Value = serde_json::from_str(&run_well(&format!("status {at} --json"))).unwrap();
    assert_eq!(status["voting"]["rule"], "named");
    assert_eq!(status["voting"]["voters"].as_array().unwrap().len(), 3);
    assert_eq!(status["voting"]["arbiters"], json!([arbiter.id()]));
    let backup = temp.path().join("backup").display().to_string();
    for (line, expected) in [
        (format!("status {at}"), format!("{at}  arbiter").as_str()),
        (format!("rebalance {at} --cluster-use-empty-masters"), "No rebalancing needed"),
        (format!("apply rebalance {at} --cluster-use-empty-masters"), "nothing to do"),
        (format!("fix {at}"), "All 16384 slots covered"),
        (format!("backup {at} {backup}"), "[OK]"),
        (format!("restore {at} {backup} --cluster-replace"), "[OK]"),
        (format!("verify {at} --duration 1 -i 0.005"), "[OK]"),
        (format!("apply replace {first} {at} {} --cluster-yes", next.address()), "Done."),
    ] {
        let text = run_well(&line);
        assert!(text.contains(expected), "{line}:\n{text}");
    }
    assert!(cluster_info(&nodes[0], "cluster_voters").contains(&next.id()));
    assert_eq!(write_all(&nodes, 'b'), ["ab"; 3]);
}
