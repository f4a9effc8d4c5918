//! With an options file, no tool needs an address, and all survive the loss of its first host.

use std::process::{Command, Stdio};

use super::shard;
use crate::common::{TESSERA, free_ports};

#[test]
fn the_tools_begin_at_a_fallback_when_the_first_host_is_down() {
    let temp = tempfile::tempdir().unwrap();
    let nodes = shard(&temp, String::new);
    let (dead, live) = (free_ports(1), nodes[0].address());
    let options = format!("-c\n-h 127.0.0.1\n-p {dead}\n--fallback {live}\n");
    std::fs::write(temp.path().join("tools.conf"), options).unwrap();
    let run = |line: &str| {
        let mut command = Command::new(TESSERA);
        command.args(line.split(' ')).env("TESSERA_OPTIONS", "tools.conf");
        let output = command.current_dir(temp.path()).stdin(Stdio::null()).output().unwrap();
        let [out, err] = [output.stdout, output.stderr].map(|it| String::from_utf8(it).unwrap());
        (output.status.success(), out, err)
    };
    let well = |line: &str| {
        let (is_well, out, err) = run(line);
        assert!(is_well, "{line}:\n{out}{err}");
        (out, err)
    };

    let (out, err) = well("cli set key value");
    assert_eq!(out, "OK\n");
    assert!(err.contains(&format!("does not reply. Using {live}")), "{err}");
    well("bench -t ping_mbulk -n 10 -c 1 -q");
    let (is_well, _, err) = run("cli shutdown nosave");
    assert!(!is_well && err.contains("not sent to a fallback"), "{err}");
    for line in ["cli -h 127.0.0.1 ping", "bench -h 127.0.0.1 -t set -n 1"] {
        let (is_well, _, err) = run(line);
        assert!(!is_well && err.contains("Could not connect"), "{line}: {err}");
    }

    let (out, err) = well("cluster call dbsize");
    assert!(out.contains(&format!("{live}: 1")), "{out}");
    assert!(err.contains(&format!("cluster of {live}, from tools.conf")), "{err}");
    assert!(well("cluster fix").0.contains("All 16384 slots covered"));
    let (_, out, err) = run("cluster recover --cluster-simulate");
    assert!(err.contains("Using the cluster") && !err.contains("Wrong number"), "{out}{err}");
    well("cluster backup saved");
    well("cli del key");
    well("cluster restore saved");
    assert_eq!(well("cli get key").0, "value\n");

    assert_eq!(
        well("cluster config get slowlog-max-len"),
        ("slowlog-max-len 64\n".into(), "".into())
    );
    let (out, err) = well("cluster config get appendonly");
    assert_eq!(out, "appendonly yes\n");
    assert!(err.contains("'appendonly' is not shared") && err.contains(&live), "{err}");
    assert!(well("cluster config get cluster-bus-*").0.contains("cluster-bus-secret (redacted)"));
    assert!(well("cluster config get user default").0.starts_with("user default on nopass"));
    assert!(well("cluster config get maxmemroy").1.contains("no such setting"));
}
