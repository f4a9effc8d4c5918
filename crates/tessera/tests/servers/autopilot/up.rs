//! `tessera up --autopilot`.

use crate::common::free_ports;
use crate::dashboard::browser::Browser;
use crate::up::running::{Up, act, assert_durable};

#[test]
fn it_forms_scales_and_resumes() {
    let temp = tempfile::tempdir().unwrap();
    let dir = temp.path();
    let first = free_ports(8);
    let options = ["--autopilot", "--durable", "--replicas", "1"];
    let mut up = Up::start_with(&[], dir, Some(first), "first", &options);
    up.await_line("autopilot: The cluster has its shape");
    assert_durable(first..first + 6);
    assert_eq!(Browser::at(&up.text()).await_health("ok")["autopilot"]["shards"], 3);

    for shards in ["4", "3"] {
        let text = act(dir, &["scale", shards]);
        assert!(text.contains(&format!("The cluster has {shards} shards")), "{text}");
    }
    up.await_line(&format!("node {} has left", first + 7));
    act(dir, &["stop"]);
    up.await_end();

    let up = Up::start_with(&[], dir, None, "second", &["--replicas", "1"]);
    up.await_line("Cluster resumed: 3 shards, 6 nodes");
    up.await_line("Autopilot runs this cluster");
}
