//! docs/guides/production.md, and what its operators rely on: alerts, the backup's time, and the
//! log.

use std::collections::BTreeSet;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::Value;

use crate::common::http::get;
use crate::common::{TESSERA, TEST_TIMEOUT, eventually, free_ports, installed};
use crate::voters::{await_text, cluster_info, create, run, run_well, start};
use tessera_testkit::{Server, Wire};

fn in_tree(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..").join(path)
}

fn alerts() -> Vec<Value> {
    let text = std::fs::read_to_string(in_tree("packaging/prometheus/alerts.yml")).unwrap();
    let file: Value = serde_yaml_ng::from_str(&text).unwrap();
    file["groups"][0]["rules"].as_array().unwrap().clone()
}

#[test]
fn the_commands_of_the_page_work_as_they_are_written() {
    let mut command = Command::new("unshare");
    command.args(["--mount", "--net", "--pid", "--kill-child", "--mount-proc"]);
    command.arg(in_tree("crates/tessera/tests/servers/production/page.sh")).arg(TESSERA);
    assert!(command.status().unwrap().success());
}

#[test]
fn each_alert_passes_promtool_and_has_a_section() {
    let tests = in_tree("packaging/prometheus/alerts_test.yml");
    let tested = Command::new(installed("promtool")).args(["test", "rules"]).arg(&tests).status();
    assert!(tested.unwrap().success());
    let tests = std::fs::read_to_string(tests).unwrap();
    let page = std::fs::read_to_string(in_tree("docs/guides/troubleshooting.md")).unwrap();
    let headings = page.lines().filter_map(|line| line.strip_prefix("## "));
    let link = |it: &str| format!("docs/guides/troubleshooting.md#{}", it.replace(' ', "-"));
    let links: Vec<String> = headings.map(|heading| link(heading).to_lowercase()).collect();
    for alert in alerts() {
        assert!(tests.contains(&format!("alertname={}", alert["alert"])), "{alert}");
        assert!(links.iter().any(|link| alert["annotations"]["runbook"] == *link), "{alert}");
    }
}

#[test]
fn servers_export_the_metrics_of_the_alerts() {
    let member = "--cluster-enabled yes --cluster-autopilot yes --cluster-bus-secret 0123456789ab";
    let replica = format!("--replicaof 127.0.0.1 {}", free_ports(1));
    let mut exported = String::new();
    for (options, last) in [(member, "redis_autopilot_"), (&replica, "redis_slave_info")] {
        let temp = tempfile::tempdir().unwrap();
        let port = free_ports(1);
        let options = format!("{options} --metrics-port {port}");
        let _server = Server::tessera(temp.path(), &options.split(' ').collect::<Vec<_>>());
        exported += &eventually("it has taken its role", || {
            let (_, text) = get(port, "/metrics").map_err(|error| error.to_string())?;
            if text.contains(last) { Ok(text) } else { Err(text) }
        });
    }
    for alert in alerts() {
        let words = alert["expr"].as_str().unwrap().split(|c: char| !c.is_alphabetic() && c != '_');
        let names: BTreeSet<&str> = words.filter(|word| word.starts_with("redis_")).collect();
        assert!(!names.is_empty(), "{alert}");
        for name in names {
            assert!(exported.contains(&format!("# TYPE {name} ")), "{name}");
        }
    }
}

#[test]
fn doctor_reports_an_old_backup_until_one_is_complete() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = ["a", "b", "c"].map(|host| start(&temp, host, ""));
    create("create", &nodes, 0);
    let node = nodes[0].address();
    assert!(nodes[1].say("CLUSTER SET-BACKUP-TIME -1").is_error("ERR"));
    nodes[1].run_all(&["CLUSTER SET-BACKUP-TIME 1000"]);
    assert!(!run(&format!("backup {node} /dev/null/backup")).0);
    await_text(&format!("doctor {node}"), "The last complete backup is");
    run_well(&format!("backup {node} {}", temp.path().join("backup").display()));
    assert!(!run(&format!("doctor {node}")).1.contains("backup"));
    assert_eq!(cluster_info(&nodes[2], "cluster_last_backup_time").len(), 10);
}

#[test]
fn the_log_names_the_client_that_flushes() {
    let temp = tempfile::tempdir().unwrap();
    let first = free_ports(3);
    let nodes = [("a", first), ("b", first + 1), ("c", first + 2)]
        .map(|(host, port)| start(&temp, host, &format!("--proxy-port {port}")));
    create("create", &nodes, 0);
    let script = ["EVAL return(redis.call('flushall')) 0"];
    let cases: [(u16, &[&str]); 6] = [
        (nodes[0].port, &["FLUSHDB"]),
        (nodes[0].port, &["MULTI", "FLUSHALL", "EXEC"]),
        (nodes[0].port, &script),
        (first, &["FLUSHALL"]),
        (first, &["MULTI", "FLUSHDB", "EXEC"]),
        (first, &script),
    ];
    for (number, (port, lines)) in cases.into_iter().enumerate() {
        for node in &nodes {
            node.run_all(&[&format!("ACL SETUSER u{number} on nopass ~* +@all")]);
        }
        let mut wire = Wire::connect_to(([127, 0, 0, 1], port).into(), TEST_TIMEOUT).unwrap();
        wire.say(&format!("HELLO 2 AUTH u{number} any SETNAME cleaner"));
        for line in lines {
            let reply = wire.say(line);
            assert!(!reply.is_error(""), "{line}: {reply:?}");
        }
        let is_known_here = port != first || lines != script;
        let client = format!("user=u{number} {}", if is_known_here { "name=cleaner" } else { "" });
        eventually(&client, || {
            let logs: String = nodes.iter().map(Server::log_text).collect();
            let is_logged = logs.lines().any(|it| it.contains("FLUSH") && it.contains(&client));
            if is_logged && !logs.contains("user=default") { Ok(()) } else { Err(logs) }
        });
    }
}
