//! A file system that syncs no directories, and has the locks of NFS.

use std::process::Command;

use super::build_library;
use crate::common::{TESSERA, eventually};
use tessera_testkit::Server;

#[test]
fn a_node_saves_restarts_and_is_backed_up_on_a_network_disk() {
    let temp = tempfile::tempdir().unwrap();
    let library = build_library(temp.path());
    let file = temp.path().join("own.conf");
    std::fs::write(&file, "cluster-enabled yes\n").unwrap();
    let mut node = Server::tessera_with_file(temp.path(), file.to_str().unwrap(), &[]);
    node.kill();
    std::fs::write(node.dir.join("network-disk"), "").unwrap();
    let words = [
        &format!("LD_PRELOAD={}", library.display()),
        TESSERA,
        "server",
        file.to_str().unwrap(),
        "--port",
        &node.port.to_string(),
        "--appendonly",
        "yes",
    ];
    let words = words.map(str::to_owned).to_vec();
    let mut node = Server::run("env".as_ref(), words, node.port, node.dir.clone());
    let await_reply = |node: &Server, line: &str, wanted: &str| {
        eventually(line, || {
            Some(node.say(line).text()).filter(|it| it == wanted).ok_or(String::new())
        });
    };
    node.run_all(&["CLUSTER ADDSLOTSRANGE 0 16383"]);
    await_reply(&node, "SET k v", "OK");
    node.run_all(&["SAVE", "CONFIG REWRITE", "CLUSTER SAVECONFIG", "BGREWRITEAOF"]);
    node.await_info("aof_rewrite_in_progress", "0");
    node.await_info("aof_last_bgrewrite_status", "ok");
    node.kill();
    node.restart();
    await_reply(&node, "GET k", "v");

    let mut backup = Command::new(TESSERA);
    backup.args(["cluster", "backup", &format!("127.0.0.1:{}", node.port), "backup"]);
    let output = backup.env("LD_PRELOAD", &library).current_dir(&node.dir).output().unwrap();
    assert!(output.status.success(), "{output:?}");
}
