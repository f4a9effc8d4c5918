//! `up` on a machine that reboots, or that runs a second cluster.

use std::net::TcpStream;
use std::path::Path;

use tessera_cli::up::{self, Options};

use crate::common::http::get;
use crate::common::{TESSERA, free_ports};
use tessera_testkit::Wire;

fn options(root: &Path, port: u16) -> Options {
    Options {
        program: TESSERA.into(),
        program_args: vec!["server".to_owned()],
        persistence: true,
        metrics: true,
        tls: false,
        durable: None,
        autopilot: false,
        masters: Some(3),
        replicas: Some(0),
        port: Some(port),
        dir: root.join(port.to_string()),
        reset: false,
        config: Vec::new(),
    }
}

#[test]
fn a_durable_cluster_resumes_after_a_reboot() {
    let temp = tempfile::tempdir().expect("a directory");
    let first = free_ports(6);
    let options = Options { durable: Some(true), replicas: Some(1), ..options(temp.path(), first) };
    let cluster = up::start(&options).expect("it starts");
    assert_eq!(Wire::connect(first).expect("it runs").say("SET b kept").text(), "OK");
    drop(cluster);
    for port in first..first + 6 {
        // The note about a node's files ends with the boot id.
        let path = options.dir.join(format!("{port}/nodes.conf"));
        let text = std::fs::read_to_string(&path).expect("readable");
        if let Some(note) = text.split_whitespace().skip_while(|word| *word != "keptCopy").nth(1) {
            let (rest, _) = note.rsplit_once(':').expect("a boot id");
            std::fs::write(&path, text.replace(note, &format!("{rest}:1"))).expect("writable");
        }
    }
    let progress = &mut |line: &str| assert!(!line.contains("TAKEOVER"), "{line}");
    let started = up::check(&options).and_then(|it| it.start(&options, &|| false, progress));
    let mut cluster = started.expect("it resumes");
    let primary = cluster.shards().expect("it replies")[0].primary;
    assert_eq!(Wire::connect(primary).expect("it runs").say("GET b").text(), "kept");
}

#[test]
fn clusters_a_thousand_ports_apart_start_in_either_order() {
    let temp = tempfile::tempdir().expect("a directory");
    let is_free = |port: u16| TcpStream::connect(("127.0.0.1", port)).is_err();
    // The ports of the higher cluster and the spare ones stay below those of outgoing connections.
    let mut candidates = std::iter::repeat_with(|| free_ports(3));
    let low = candidates.find(|&low| low < 17_000 && (low + 1000..low + 1003).all(is_free));
    let low = low.expect("the search has no end");
    let start = |port| up::start(&options(temp.path(), port)).expect("it starts");
    start(low).stop();
    for (order, metrics_offset) in [([low + 1000, low], 13_770), ([low, low + 1000], 11_000)] {
        let _clusters = order.map(start);
        assert_eq!(get(low + metrics_offset, "/healthz").expect("it listens").0, 200);
    }
}
