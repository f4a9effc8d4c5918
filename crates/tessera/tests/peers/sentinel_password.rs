//! Sentinels that have the servers' password give it to each other, and to no forger of hellos.

use crate::common::{eventually, installed, valkey_server};
use crate::sentinel::value;
use crate::sentinel_role::own_program;
use tessera_testkit::{Server, Wire};

fn login(server: &Server) -> Wire {
    let mut wire = server.wire();
    assert_eq!(wire.say("AUTH secret").text(), "OK");
    wire
}

#[test]
fn sentinels_of_all_makes_log_in_to_each_other_and_fail_over() {
    // Given a quorum that needs the opinions of two Sentinels of Tessera, and of both others.
    let temp = tempfile::tempdir().expect("a directory");
    let options = ["--requirepass", "secret", "--masterauth", "secret"];
    let [mut primary, replica] = [(); 2].map(|()| Server::tessera(temp.path(), &options));
    eventually("the replica is in sync", || {
        // It refuses this while it is loading.
        login(&replica).say(&format!("REPLICAOF 127.0.0.1 {}", primary.port));
        let status = login(&replica).info("replication", "master_link_status");
        if status == "up" { Ok(()) } else { Err(status) }
    });
    let lines = format!(
        "requirepass secret\nsentinel monitor m 127.0.0.1 {} 4\nsentinel auth-pass m secret\n\
         sentinel down-after-milliseconds m 2000\nsentinel failover-timeout m 3000\n",
        primary.port
    );
    let ours = own_program(temp.path());
    let programs = [&ours, &ours, &installed("redis-server"), &valkey_server()];
    let sentinels = programs.map(|program| Server::sentinel(program, temp.path(), &lines));
    for sentinel in &sentinels {
        let mut wire = login(sentinel);
        wire.say("SENTINEL DEBUG tilt-trigger 60000");
        eventually("it knows all", || {
            let about = wire.say("SENTINEL MASTER m");
            let counts = ["num-slaves", "num-other-sentinels"].map(|name| value(&about, name));
            if counts == ["1", "3"] { Ok(()) } else { Err(format!("{counts:?}")) }
        });
    }

    primary.kill();
    for sentinel in &sentinels {
        let mut wire = login(sentinel);
        eventually("the replica is the primary", || {
            let port = value(&wire.say("SENTINEL MASTER m"), "port");
            if port == replica.port.to_string() { Ok(()) } else { Err(port) }
        });
    }
}

#[test]
fn a_sentinel_does_not_log_in_where_a_forged_hello_points() {
    let temp = tempfile::tempdir().expect("a directory");
    let primary = Server::tessera(temp.path(), &["--requirepass", "secret"]);
    let lines = format!(
        "requirepass secret\nuser app on >other &* +publish\n\
         sentinel monitor m 127.0.0.1 {} 2\nsentinel auth-pass m secret\n",
        primary.port
    );
    let sentinel = Server::sentinel(&own_program(temp.path()), temp.path(), &lines);
    let mut app = sentinel.wire();
    assert_eq!(app.say("AUTH app other").text(), "OK");
    for (mut forger, id) in [(login(&primary), "a"), (app, "b")] {
        let fake = Server::tessera(temp.path(), &[]);
        let (port, id) = (fake.port, id.repeat(40));
        let hello = format!("127.0.0.1,{port},{id},9,m,127.0.0.1,{port},9");

        // AUTH would come before the Sentinel's own hello.
        let calls = eventually("the Sentinel has greeted the fake", || {
            forger.ask(&["PUBLISH", "__sentinel__:hello", &hello]);
            let calls = fake.say("INFO commandstats").text();
            if calls.contains("cmdstat_publish") { Ok(calls) } else { Err(calls) }
        });
        assert!(!calls.contains("cmdstat_auth"), "{calls}");
    }
}
