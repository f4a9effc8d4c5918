//! The steps of two ways to run Redis on Kubernetes: Bitnami's chart redis-cluster, and the
//! redis-operator of Opstree (OT). The program is called as `redis-server` and `redis-cli`.

use std::path::Path;
use std::process::{Command, Stdio};

use crate::common::{eventually, own_client};
use tessera_testkit::Server;

/// Runs a line of the shell with the password in the environment. Gives its output if it succeeds.
fn shell(line: &str) -> Result<String, String> {
    let client = own_client("redis-cli");
    let mut command = Command::new("sh");
    command.arg("-c").arg(line.replace("redis-cli", "\"$0\"")).arg(client);
    let output = command.env("REDISCLI_AUTH", "secret").stdin(Stdio::null()).output();
    let output = output.expect("a shell");
    let text = String::from_utf8_lossy(&output.stdout).trim().to_owned();
    if output.status.success() { Ok(text) } else { Err(format!("{output:?}")) }
}

#[track_caller]
fn run(line: &str) -> String {
    shell(line).expect(line)
}

#[track_caller]
fn cli(pod: &Server, words: &str) -> String {
    run(&format!("redis-cli -p {} {words}", pod.port))
}

/// Calls the client until it succeeds and prints this text, as both do in their loops.
#[track_caller]
fn await_text(pod: &Server, words: &str, wanted: &str) {
    eventually(words, || {
        let text = shell(&format!("redis-cli -p {} {words}", pod.port))?;
        if text.contains(wanted) { Ok(()) } else { Err(text) }
    });
}

fn place(pod: &Server) -> String {
    format!("127.0.0.1:{}", pod.port)
}

#[track_caller]
fn await_covered(pods: &[Server]) {
    for pod in pods {
        await_text(pod, "cluster info", "cluster_state:ok");
        await_text(
            pod,
            "cluster nodes | grep -v handshake | grep -c ' connected'",
            &pods.len().to_string(),
        );
    }
    await_text(
        &pods[0],
        &format!("--cluster check {}", place(&pods[0])),
        "All 16384 slots covered",
    );
}

/// Starts a pod that includes these lines. Other pods reach it at 127.0.0.2.
fn pod(root: &Path, lines: &str) -> Server {
    let file = root.join("included.conf");
    std::fs::write(&file, lines).expect("writable");
    let options = "--requirepass secret --masterauth secret --protected-mode no \
        --bind 127.0.0.1 127.0.0.2 --cluster-announce-ip 127.0.0.2 --include";
    let options: Vec<&str> = options.split(' ').chain(file.to_str()).collect();
    let pod = Server::peer(&own_client("redis-server"), root, &options);
    await_text(&pod, "ping", "PONG");
    pod
}

/// Starts a pod again at 127.0.0.3, after `sed` has edited its nodes.conf.
fn restart_elsewhere(pod: &mut Server, edit: &str) {
    let file = pod.dir.join("nodes.conf").display().to_string();
    run(&format!("sed -i '{edit}' '{file}' && grep -q ' 127.0.0.3:' '{file}'"));
    pod.restart_with(&["--bind", "127.0.0.1", "127.0.0.3", "--cluster-announce-ip", "127.0.0.3"]);
}

fn shut_down(pod: &mut Server) {
    cli(pod, "shutdown now");
    assert!(pod.await_end().success());
}

#[test]
fn the_steps_of_bitnamis_chart() {
    let temp = tempfile::tempdir().expect("a directory");
    let lines = "cluster-enabled yes\ncluster-config-file nodes.conf\nappendonly yes\n";
    let mut pods = [(); 6].map(|()| pod(temp.path(), lines));
    let all = pods.each_ref().map(place).join(" ");
    run(&format!("yes yes | redis-cli --cluster create {all} --cluster-replicas 1 --cluster-yes"));
    await_covered(&pods);
    pods[3..].iter().for_each(|pod| await_text(pod, "info replication", "master_link_status:up"));
    assert_eq!(cli(&pods[0], "-c set foo kept"), "OK");

    // All pods come back with other addresses, which the chart writes into each nodes.conf.
    pods.iter_mut().rev().for_each(shut_down);
    pods.iter_mut().for_each(|pod| restart_elsewhere(pod, "s/ 127.0.0.2:/ 127.0.0.3:/"));
    await_covered(&pods);
    await_text(&pods[0], "-c get foo", "kept");
    pods[3..].iter().for_each(|pod| await_text(pod, "info replication", "master_link_status:up"));
}

#[test]
fn the_steps_of_opstrees_operator() {
    let temp = tempfile::tempdir().expect("a directory");
    let lines = "cluster-enabled yes\nAppendonly yes\nAppendfilename \"Appendonly.aof\"\n\
        cluster-require-full-coverage no\ncluster-migration-barrier 1\n\
        cluster-announce-hostname localhost\ncluster-preferred-endpoint-type hostname\n";
    let mut pods = [(); 3].map(|()| pod(temp.path(), lines));
    let [leader, follower, added] = pods.each_ref().map(place);
    let [leader_id, _, added_id] = pods.each_ref().map(|pod| cli(pod, "cluster myid"));
    let manage = |words: String| run(&format!("redis-cli --cluster {words} --cluster-yes"));

    // One leader gets all slots, and a follower.
    assert_eq!(cli(&pods[0], "cluster addslotsrange 0 16383"), "OK");
    await_text(&pods[0], "set foo kept", "OK");
    manage(format!("add-node {follower} {leader} --cluster-slave --cluster-master-id {leader_id}"));
    await_covered(&pods[..2]);

    // It scales out. The weight keeps the test short.
    manage(format!("add-node {added} {leader}"));
    await_covered(&pods);
    manage(format!(
        "rebalance {leader} --cluster-use-empty-masters --cluster-weight {leader_id}=2047"
    ));
    await_covered(&pods);
    assert_eq!(cli(&pods[2], "cluster nodes | awk '/myself/ { print $8, $9 }'"), "connected 0-7");

    // It finds an open slot by its mark, repairs it, and scales in.
    cli(&pods[0], &format!("cluster setslot 99 migrating {added_id}"));
    assert!(cli(&pods[0], "cluster nodes").contains("[99->-"));
    manage(format!("fix {leader}"));
    await_covered(&pods);
    manage(format!(
        "reshard {leader} --cluster-from {added_id} --cluster-to {leader_id} --cluster-slots 8"
    ));
    await_covered(&pods);
    manage(format!("del-node {leader} {added_id}"));

    // Before a leader stops, its hook chooses a follower by the fourth field of its line.
    await_text(&pods[1], "info replication", "master_link_status:up");
    await_text(
        &pods[0],
        "info replication | awk -F, '/^slave0/ { print $3, $4 }'",
        "state=online offset=",
    );
    assert_eq!(cli(&pods[1], "cluster failover"), "OK");
    await_text(&pods[0], "info replication", "role:slave");

    // The pod comes back with another address, which it writes into its own line only.
    shut_down(&mut pods[0]);
    restart_elsewhere(&mut pods[0], "/myself/ s/127.0.0.2/127.0.0.3/");
    await_text(&pods[1], "cluster nodes", &format!("{leader_id} 127.0.0.3:"));
    await_covered(&pods[..2]);
    await_text(&pods[0], "-c get foo", "kept");
}
