//! Failover outside a cluster.

use rustix::process::{Pid, Signal, kill_process};

use crate::common::{eventually, free_ports};
use crate::up::Up;
use tessera_testkit::Wire;

#[test]
fn sentinels_replace_a_killed_primary() {
    let temp = tempfile::tempdir().expect("a directory");
    let port = free_ports(6);
    let _up = Up::start(temp.path(), port, &["--sentinel"]);
    let mut primary = Wire::connect(port).expect("it listens");
    assert_eq!(primary.say("SET key value").text(), "OK");
    assert_eq!(primary.say("WAIT 2 0").integer(), 2);

    let pid = primary.info("server", "process_id").parse().expect("a number");
    kill_process(Pid::from_raw(pid).expect("positive"), Signal::KILL).expect("it is ours");

    let mut sentinel = Wire::connect(port + 3).expect("it listens");
    let successor = eventually("a replica is promoted", || {
        let address = sentinel.say("SENTINEL GET-MASTER-ADDR-BY-NAME mymaster");
        let named: u16 = address.array()[1].text().parse().expect("a port");
        if named == port { Err(format!("{address:?}")) } else { Ok(named) }
    });
    let mut successor = Wire::connect(successor).expect("it listens");
    assert_eq!(successor.say("SET key new GET").text(), "value");
}
