//! A cluster with a password, and no `cluster-bus-secret`, keeps strangers off its bus.

use crate::common::{TESSERA, eventually, installed, valkey_server};
use std::path::Path;
use std::process::Command;
use tessera_testkit::{Server, Wire, field_of};

const CLUSTER: [&str; 2] = ["--cluster-enabled", "yes"];
const GUARDED: [&str; 4] = ["--cluster-enabled", "yes", "--requirepass", "secret"];

fn login(server: &Server) -> Wire {
    let mut wire = server.wire();
    // A server without that password refuses it.
    wire.say("AUTH secret");
    wire
}

fn meet(wire: &mut Wire, other: &Server) {
    assert_eq!(wire.say(&format!("CLUSTER MEET 127.0.0.1 {}", other.port)).text(), "OK");
}

fn known_nodes(wire: &mut Wire) -> String {
    field_of(&wire.say("CLUSTER INFO").text(), "cluster_known_nodes")
}

/// Waits until a node believes a link from each of so many others.
#[track_caller]
fn await_members(wire: &mut Wire, others: usize) {
    eventually("all members are heard", || {
        let links = wire.say("CLUSTER LINKS");
        let inbound = links.array().iter().filter(|link| link.array()[1].text() == "from").count();
        let table = wire.say("CLUSTER NODES").text();
        if inbound == others && !table.contains("handshake") { Ok(()) } else { Err(table) }
    });
}

#[track_caller]
fn run_tool(program: &Path, words: &[&str], nodes: &[&Server]) {
    let places = nodes.iter().map(|node| format!("127.0.0.1:{}", node.port));
    let mut command = Command::new(program);
    command.args(words).args(places).args(["-a", "secret", "--cluster-yes"]);
    let output = command.output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
}

#[test]
fn stock_nodes_join_only_when_a_member_meets_them() {
    // Given a cluster that redis-cli has made.
    let temp = tempfile::tempdir().expect("a directory");
    let ours = [(); 3].map(|()| Server::tessera(temp.path(), &GUARDED));
    run_tool(&installed("redis-cli"), &["--cluster", "create"], &ours.each_ref());
    let mut member = login(&ours[0]);

    // When Redis calls it, then the log has the command that admits it.
    let redis = Server::peer(&installed("redis-server"), temp.path(), &GUARDED);
    meet(&mut login(&redis), &ours[0]);
    ours[0].await_log(&format!("CLUSTER MEET 127.0.0.1 {}", redis.port));
    assert_eq!(known_nodes(&mut member), "3");
    meet(&mut member, &redis);
    ours.iter().chain([&redis]).for_each(|node| await_members(&mut login(node), 3));

    // Our own tool sends that command by itself.
    let valkey = Server::peer(&valkey_server(), temp.path(), &GUARDED);
    run_tool(Path::new(TESSERA), &["cli", "--cluster", "add-node"], &[&valkey, &ours[1]]);
    ours.iter().chain([&redis, &valkey]).for_each(|node| await_members(&mut login(node), 4));
}

#[test]
fn the_password_of_a_user_counts_once_it_may_run_meet() {
    // Given a node that has got its users at run time, and one with the password of an application.
    let temp = tempfile::tempdir().expect("a directory");
    let [member, newcomer] = [&CLUSTER[..], &GUARDED].map(|it| Server::tessera(temp.path(), it));
    let mut admin = member.wire();
    for line in [
        "ACL SETUSER admin on >long +@all",
        "ACL SETUSER app on >secret ~* +@all -@admin",
        "AUTH admin long",
        "ACL SETUSER default off",
    ] {
        assert_eq!(admin.say(line).text(), "OK", "{line}");
    }
    meet(&mut login(&newcomer), &member);
    member.await_log(&format!("CLUSTER MEET 127.0.0.1 {}", newcomer.port));
    assert_eq!(known_nodes(&mut admin), "1");

    assert_eq!(admin.say("ACL SETUSER app +cluster|meet").text(), "OK");
    await_members(&mut admin, 1);

    // Without protected mode the bus is open, as in Redis.
    assert_eq!(admin.say("CONFIG SET protected-mode no").text(), "OK");
    let stranger = Server::tessera(temp.path(), &CLUSTER);
    meet(&mut stranger.wire(), &member);
    await_members(&mut admin, 2);
}
