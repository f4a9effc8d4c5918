//! Tests of `packaging/`. Each file is read by the tool that it is for, if that tool is installed.
//! The program must do what the file asks of it.

use std::path::{Path, PathBuf};
use std::process::Command;

use crate::common::http::get;
use crate::common::{TESSERA, eventually, free_ports, installed};
use serde::Deserialize as _;
use serde_json::Value;
use serde_yaml_ng::Deserializer;
use tessera_testkit::{Server, run_to_end};

fn root() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../..")
}

fn text(path: &str) -> String {
    std::fs::read_to_string(root().join(path)).unwrap_or_else(|error| panic!("{path}: {error}"))
}

/// The value of a key of a unit file.
fn of_unit<'t>(unit: &'t str, key: &str) -> &'t str {
    let value = unit.lines().find_map(|line| line.strip_prefix(key)?.strip_prefix('='));
    value.unwrap_or_else(|| panic!("no {key}"))
}

#[test]
fn the_service_starts_as_its_unit_says() {
    let unit = text("packaging/tessera.service");
    let command = of_unit(&unit, "ExecStart");
    let installed = "/usr/bin/tessera server /etc/tessera/tessera.conf ";
    let more = command.strip_prefix(installed).unwrap_or_else(|| panic!("{command}"));
    let config = root().join("packaging/server.conf");
    let config = config.to_str().expect("text");
    let (status, said) = run_to_end(&["--check-config", config], Path::new("/tmp"));
    assert!(status.success() && said.ends_with(": 0 errors, 0 warnings\n"), "{said}");

    // With its own configuration, but for the ports, which may be in use here.
    let temp = tempfile::tempdir().expect("a directory");
    let metrics = free_ports(1).to_string();
    let mut options: Vec<&str> = more.split(' ').collect();
    options.extend(["--metrics-port", &metrics]);
    let server = Server::tessera_with_file(temp.path(), config, &options);
    assert_eq!(server.say("CONFIG GET appendonly").array()[1].text(), "yes");
    assert_eq!(server.say("CONFIG GET supervised").array()[1].text(), "systemd");

    let health = |more: &[&str]| {
        let output = Command::new(TESSERA).args(["health", "--port", &metrics]).args(more).output();
        let output = output.expect("it can be started");
        (output.status.success(), String::from_utf8_lossy(&output.stdout).into_owned())
    };
    assert_eq!(health(&[]), (true, "ok\n".to_owned()));
    assert_eq!(health(&["--ready"]), (true, "ready\n".to_owned()));
    assert_eq!(server.say("REPLICAOF 127.0.0.1 1").text(), "OK");
    eventually("it is not ready", || match health(&["--ready"]) {
        (false, _) => Ok(()),
        seen => Err(format!("{seen:?}")),
    });
    drop(server);
    assert!(!health(&[]).0, "nobody answers");
}

#[test]
fn systemd_accepts_the_units() {
    check_unit("tessera.service");
    check_unit("tessera-sentinel.service");
    check_unit("tessera@.service");
    check_unit("tessera-backup.service");
    check_unit("tessera-backup.timer");
}

#[test]
fn the_backup_service_has_no_directory_that_vanishes_with_it() {
    let unit = text("packaging/tessera-backup.service");
    let discarding = "PrivateTmp DynamicUser TemporaryFileSystem RuntimeDirectory RemoveIPC";
    for key in discarding.split(' ') {
        assert!(!unit.lines().any(|line| line.starts_with(key)), "{key}");
    }
    assert_eq!(of_unit(&unit, "ProtectHome"), "yes", "a backup there must fail");
}

fn check_unit(name: &str) {
    let analyze = installed("systemd-analyze");
    let temp = tempfile::tempdir().expect("a directory");
    let file = temp.path().join(name);
    // It looks for the program, and for the user, which the package makes.
    let unit = text(&format!("packaging/{name}"));
    let unit = unit.replace("/usr/bin/tessera", TESSERA).replace("User=tessera\n", "");
    let unit = unit.replace("Group=tessera\n", "");
    std::fs::write(&file, unit).expect("writable");
    let output = Command::new(analyze).arg("verify").arg(&file).output();
    let output = output.expect("it can be started");
    let said = String::from_utf8_lossy(&output.stderr);
    let about_it: Vec<&str> = said.lines().filter(|line| line.contains("tessera")).collect();
    assert!(output.status.success() && about_it.is_empty(), "{said}");
}

#[test]
fn the_image_is_made_of_what_is_there() {
    let file = text("packaging/Dockerfile");
    let json = |name: &str| -> Vec<String> {
        let line = file.lines().find_map(|line| line.trim().strip_prefix(name));
        serde_json::from_str(line.unwrap_or_else(|| panic!("no {name}"))).expect("a list")
    };
    assert!(file.contains("\nARG BASE=gcr.io/distroless/") && file.contains(":nonroot\n"));
    assert_eq!(json("ENTRYPOINT "), ["/usr/bin/tessera"]);
    let command = json("CMD ");
    assert_eq!(command[..2], ["/usr/bin/tessera", "health"], "HEALTHCHECK comes first");
    let command = file.lines().rev().find_map(|line| line.strip_prefix("CMD ")).expect("a command");
    let command: Vec<String> = serde_json::from_str(command).expect("a list");
    assert_eq!(command[0], "server");
    let temp = tempfile::tempdir().expect("a directory");
    let http = free_ports(1);
    let mut options: Vec<&str> = command[1..].iter().map(String::as_str).collect();
    let metrics = http.to_string();
    options.extend(["--metrics-port", &metrics]);
    let _server = Server::tessera(temp.path(), &options);
    assert_eq!(get(http, "/readyz").expect("it listens").0, 200);
}

/// The documents of a file, as JSON.
fn manifests() -> Vec<Value> {
    let text = text("packaging/kubernetes/tessera.yaml");
    let documents = Deserializer::from_str(&text).map(Value::deserialize);
    documents.collect::<Result<_, _>>().expect("each document is YAML")
}

#[test]
fn the_manifests_belong_together() {
    let all = manifests();
    let one = |kind: &str, name: &str| {
        let found = all.iter().find(|one| one["kind"] == kind && one["metadata"]["name"] == name);
        found.unwrap_or_else(|| panic!("no {kind} {name}"))
    };
    let set = &one("StatefulSet", "tessera")["spec"];
    let nodes = &one("Service", set["serviceName"].as_str().expect("a name"))["spec"];
    assert_eq!(nodes["clusterIP"], "None");
    assert_eq!(nodes["publishNotReadyAddresses"], true);
    let labels = &set["template"]["metadata"]["labels"];
    let budget = &one("PodDisruptionBudget", "tessera")["spec"];
    for selector in
        [&set["selector"]["matchLabels"], &nodes["selector"], &budget["selector"]["matchLabels"]]
    {
        assert_eq!(selector, labels);
    }
    let pod = &set["template"]["spec"];
    let container = &pod["containers"][0];
    let ports = container["ports"].as_array().expect("ports");
    let port = |name: &str| ports.iter().find(|port| port["name"] == name).expect(name);
    for (probe, path) in
        [("startupProbe", "/healthz"), ("livenessProbe", "/healthz"), ("readinessProbe", "/readyz")]
    {
        let get = &container[probe]["httpGet"];
        assert_eq!((&get["path"], &get["port"]), (&Value::from(path), &Value::from("metrics")));
    }

    // The configuration is one, and the ports are those that it names.
    let temp = tempfile::tempdir().expect("a directory");
    let config = one("ConfigMap", "tessera")["data"]["tessera.conf"].as_str().expect("a file");
    for (name, directive) in [("redis", "port"), ("metrics", "metrics-port")] {
        let line = format!("\n{directive} {}\n", port(name)["containerPort"]);
        assert!(config.contains(&line), "{line} in {config}");
    }
    let shutdown = config.lines().find_map(|line| line.strip_prefix("shutdown-timeout "));
    let shutdown: i64 = shutdown.expect("a line").parse().expect("seconds");
    assert!(pod["terminationGracePeriodSeconds"].as_i64().expect("seconds") > shutdown + 30);
    let here = config.replace("dir /data\n", "");
    std::fs::write(temp.path().join("tessera.conf"), here).expect("writable");
    let (status, said) = run_to_end(&["--check-config", "tessera.conf"], temp.path());
    assert_eq!((status.code(), &*said), (Some(0), "tessera.conf: 0 errors, 0 warnings\n"));
    check_node(container, temp.path());
}

/// Starts a node with a container's arguments, in the directory of its tessera.conf.
fn check_node(container: &Value, dir: &Path) {
    let args = container["args"].as_array().expect("arguments").iter();
    let args: Vec<String> = args
        .map(|arg| arg.as_str().expect("text").to_owned())
        .map(|arg| arg.replace("$(POD_IP)", "127.0.0.1").replace("$(ZONE)", ""))
        .map(|arg| arg.replace("$(NODE_NAME)", "machine"))
        .collect();
    assert_eq!(args[..2], ["server", "/etc/tessera/tessera.conf"]);
    let port = free_ports(3);
    let line = format!(
        "--port {port} --metrics-port {} --proxy-port {} --cluster-seeds 127.0.0.1:{port}",
        port + 1,
        port + 2
    );
    let words = ["PASSWORD=secret", "BUS_SECRET=sealed", TESSERA, "server", "tessera.conf"];
    let words = words.into_iter().chain(args[2..].iter().map(String::as_str));
    let words = words.chain(line.split(' ')).map(str::to_owned).collect();
    let server = Server::run(Path::new("env"), words, port, dir.to_owned());
    let mut wire = server.wire();
    assert!(wire.say("CLUSTER MYID").is_error("NOAUTH"));
    assert_eq!(wire.say("AUTH secret").text(), "OK");
    let limit = container["resources"]["limits"]["memory"].as_str().expect("a limit");
    let limit = limit.strip_suffix("Gi").expect("a unit").parse::<u64>().expect("a number") << 30;
    let maxmemory: u64 = wire.info("memory", "maxmemory").parse().expect("a number");
    assert!((limit / 2..=limit / 4 * 3).contains(&maxmemory), "{maxmemory} of {limit}");
    assert_eq!(wire.say("CONFIG GET cluster-bus-secret").array()[1].text(), "sealed");
    assert!(wire.say("CLUSTER INFO").text().contains("cluster_autopilot:forming"));
    assert!(wire.say("CLUSTER NODES").text().contains(" 127.0.0.1:"));
}

#[test]
fn the_manifests_have_the_form_that_kubernetes_knows() {
    let validate = installed("kubernetes-validate");
    let path = root().join("packaging/kubernetes/tessera.yaml");
    for version in ["1.30", "1.37"] {
        let checked = Command::new(&validate).args(["--strict", "-k", version]).arg(&path).output();
        let checked = checked.expect("it can be started");
        let said = String::from_utf8_lossy(&checked.stdout).into_owned();
        assert!(checked.status.success() && !said.contains("ERROR"), "{version}: {said}");
    }
}

#[test]
fn the_debian_package_has_what_it_names() {
    let folder = Path::new(env!("CARGO_MANIFEST_DIR"));
    let manifest = text("crates/tessera/Cargo.toml");
    let deb = manifest.split("[package.metadata.deb]").nth(1).expect("it is there");
    let named = deb.split('"').filter(|word| word.starts_with("../../"));
    let named: Vec<&str> = named.collect();
    assert!(named.len() > 5, "{named:?}");
    for path in named {
        // The pattern also matches the libraries' licenses, which scripts/release writes.
        for path in ["MIT", "APACHE"].map(|license| path.replace('*', license)) {
            assert!(folder.join(&path).exists(), "{path}");
        }
    }
    for script in ["postinst", "prerm", "postrm"] {
        let path = root().join("packaging/debian").join(script);
        assert!(text(&format!("packaging/debian/{script}")).contains("\n#DEBHELPER#\n"));
        let checked = Command::new("sh").arg("-n").arg(path).status().expect("there is a shell");
        assert!(checked.success(), "{script}");
    }
}
