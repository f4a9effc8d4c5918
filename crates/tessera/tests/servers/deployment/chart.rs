//! Lints and renders the Helm chart. `programs/kubernetes` installs it.

use std::process::Command;

use serde::Deserialize as _;
use serde_json::{Value, json};
use serde_yaml_ng::Deserializer;

use crate::common::installed;

const CHART: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../../packaging/helm/tessera");
const MANIFEST: &str = include_str!("../../../../../packaging/kubernetes/tessera.yaml");
const ALL_PODS: &str = "dashboard.enabled=true,backup.enabled=true,backup.existingClaim=backups,\
                        restore.from=/backups/old";

fn helm(words: &[&str], values: &str) -> Result<String, String> {
    let mut command = Command::new(installed("helm"));
    command.args(words).args([CHART, "--kube-version", "1.30.0", "--set", values]);
    let output = command.env("KUBECONFIG", "/dev/null").output().unwrap();
    let text = String::from_utf8(output.stdout).unwrap();
    match output.status.success() {
        true => Ok(text),
        false => Err(text + &String::from_utf8_lossy(&output.stderr)),
    }
}

pub(crate) fn parse(text: &str) -> Vec<Value> {
    Deserializer::from_str(text).map(|it| Value::deserialize(it).unwrap()).collect()
}

pub(crate) fn render(values: &str) -> Vec<Value> {
    parse(&helm(&["template", "tessera"], values).unwrap())
}

fn find<'a>(objects: &'a [Value], kind: &str) -> &'a Value {
    objects.iter().find(|object| object["kind"] == kind).expect(kind)
}

#[test]
fn helm_and_kubernetes_accept_the_chart_under_any_name() {
    helm(&["lint", "--strict"], ALL_PODS).unwrap();
    let text = helm(&["template", &format!("1.{}", "x".repeat(51))], ALL_PODS).unwrap();
    let objects = parse(&text);
    let name = find(&objects, "CronJob")["metadata"]["name"].as_str().unwrap();
    assert!(name.len() <= 52 && name.starts_with("tessera-1-x"), "{name}");
    assert!(objects.iter().all(|it| it["metadata"]["name"].as_str().unwrap().len() <= 63));

    let temp = tempfile::tempdir().unwrap();
    let file = temp.path().join("all.yaml");
    std::fs::write(&file, text).unwrap();
    let mut validate = Command::new(installed("kubernetes-validate"));
    let output = validate.args(["--strict", "-k", "1.30"]).arg(file).output().unwrap();
    let said = String::from_utf8_lossy(&output.stdout);
    assert_eq!(said.matches(" passed ").count(), objects.len(), "{said}");
}

#[test]
fn all_pods_are_restricted_and_evictable_and_run_this_version() {
    let version = env!("CARGO_PKG_VERSION");
    let chart = std::fs::read_to_string(format!("{CHART}/Chart.yaml")).unwrap();
    assert_eq!(parse(&chart)[0]["version"], version);
    for (objects, count) in [(render(ALL_PODS), 6), (parse(MANIFEST), 1)] {
        let budget = &find(&objects, "PodDisruptionBudget")["spec"];
        assert_eq!(budget["unhealthyPodEvictionPolicy"], "AlwaysAllow");
        let owners = objects.iter().map(|it| it.pointer("/spec/jobTemplate").unwrap_or(it));
        let pods: Vec<_> = owners.filter_map(|it| it.pointer("/spec/template/spec")).collect();
        assert_eq!(pods.len(), count);
        for pod in pods {
            assert_eq!(pod["securityContext"]["runAsNonRoot"], true);
            assert_eq!(pod["securityContext"]["seccompProfile"]["type"], "RuntimeDefault");
            let container = &pod["containers"][0];
            assert_eq!(container["image"], format!("tessera:{version}"));
            assert_eq!(container["securityContext"]["allowPrivilegeEscalation"], false);
            assert_eq!(container["securityContext"]["capabilities"], json!({"drop": ["ALL"]}));
        }
    }
}

#[test]
fn a_new_shape_restarts_no_pod_but_a_new_directive_does() {
    let set = |values| find(&render(values), "StatefulSet")["spec"].clone();
    let small = set("shards=1,replicas=1,spares=0");
    let large = set("shards=4,replicas=2");
    assert_eq!([&small["replicas"], &large["replicas"]], [3, 13]);
    assert_eq!(small["template"], large["template"]);
    assert_ne!(small["template"], set("config.hz=20")["template"]);
}

#[test]
fn three_copies_get_their_minimum_from_the_nodes_unless_values_say_otherwise() {
    assert_eq!(find(&render("shards=3"), "StatefulSet")["spec"]["replicas"], 10);
    for (values, is_raised) in [
        ("shards=3", true),
        ("image.tag=0.10.0,config.target-sync-replicas=-1", true),
        ("minSyncReplicas=0", false),
        ("image.tag=0.4.0", false),
        ("config.target-sync-replicas=1", false),
    ] {
        let objects = render(values);
        let set = find(&objects, "StatefulSet").to_string();
        assert_eq!(set.contains(r#""--min-sync-replicas-auto","yes""#), is_raised, "{values}");
        // Pods of 0.4.0 read it too, and still have two copies.
        assert!(!find(&objects, "ConfigMap").to_string().contains("min-sync"), "{values}");
    }
    assert!(
        !find(&render("config.min-sync-replicas=0"), "StatefulSet").to_string().contains("-auto")
    );
}

#[test]
fn values_reach_their_objects() {
    let objects = render(
        "resources.limits.memory=1.5Gi,config.activedefrag=false,serviceMonitor.enabled=true,\
         replicas=2,minSyncReplicas=1,\
         auth.existingSecret=mine,tls.existingSecret=mine,\
         backup.enabled=true,backup.s3.url=s3://bucket/prefix,backup.s3.existingSecret=aws",
    );
    let backup = find(&objects, "CronJob").to_string();
    assert!(backup.contains(r#""s3://bucket/prefix","--keep","7","--tls""#), "{backup}");
    assert!(backup.contains(r#""envFrom":[{"secretRef":{"name":"aws"}}]"#), "{backup}");
    let config = find(&objects, "ConfigMap")["data"]["tessera.conf"].as_str().unwrap();
    assert!(config.contains("\nmaxmemory 1104mb\nactivedefrag no\n"), "{config}");
    assert!(config.contains(" -1\nmin-sync-replicas 1\nappendonly yes\n"), "{config}");
    assert!(objects.iter().all(|object| object["kind"] != "Secret" && object["kind"] != "Role"));
    let label = find(&objects, "ServiceMonitor")["spec"]["jobLabel"].as_str().unwrap();
    let nodes = objects.iter().find(|object| object["spec"]["clusterIP"] == "None").unwrap();
    assert_eq!(nodes["metadata"]["labels"][label], "tessera");
}

#[test]
fn a_repeated_rendering_changes_nothing_and_replaces_no_secret() {
    let objects = render(ALL_PODS);
    assert_eq!(objects, render(ALL_PODS));
    assert!(objects.iter().all(|object| object["kind"] != "Secret"));
}

#[test]
fn troublesome_values_get_a_warning_that_restarts_no_pod() {
    let set = |values: &str| find(&render(values), "StatefulSet").clone();
    let usual = set("shards=3");
    assert_eq!(usual["metadata"]["annotations"].get("tessera/warning"), None);
    assert_eq!(set("storage.size=1Gi,tls.days=826")["spec"]["template"], usual["spec"]["template"]);
    for (values, expected) in [
        ("resources.limits.memory=16Gi", Some("4Gi is too small for maxmemory 12240mb. The app")),
        ("resources.limits.memory=16Gi,storage.size=50G", Some("storage.size=60Gi")),
        ("resources.limits.memory=16Gi,storage.size=60Gi,tls.days=825", None),
        ("resources.limits.memory=16Gi,config.maxmemory=800MB", None),
        ("resources.limits.memory=16Gi,config.appendonly=false", None),
        ("config.maxmemory=1gb", Some("maxmemory 1024mb. Snapshots")),
        ("config.maxmemory=2147483648", Some("maxmemory 2048mb")),
        ("config.maxmemory=0,tls.days=1825,tls.existingSecret=mine", None),
        ("config.maxmemory=8gb,storage.size=100Gi", Some("1Gi, which allows 793mb")),
        ("resources.limits.memory=4Gi,config.appendonly=false,config.save=60 1", Some("two snap")),
        ("tls.days=826", Some("Apple")),
    ] {
        let set = set(values);
        let warning = set["metadata"]["annotations"]["tessera/warning"].as_str();
        match expected {
            Some(part) => assert!(warning.is_some_and(|it| it.contains(part)), "{warning:?}"),
            None => assert_eq!(warning, None, "{values}"),
        }
    }
}

#[test]
fn the_guide_sets_sizes_that_get_no_warning() {
    let guide = include_str!("../../../../../docs/guides/kubernetes.md");
    let command = guide.split_once("helm install").unwrap().1.split_once("```").unwrap().0;
    let values = command.split("--set ").skip(1).map(|it| it.split_whitespace().next().unwrap());
    let values = values.collect::<Vec<_>>().join(",").replace("REGISTRY", "registry");
    assert!(values.contains("limits.memory=") && values.contains("storage.size="), "{values}");
    assert!(!helm(&["template", "tessera"], &values).unwrap().contains("tessera/warning"));
}

#[test]
fn wrong_values_are_refused() {
    for (values, why) in [
        ("shard=4", "shard"),
        ("shards=0", "shards"),
        ("minSyncReplicas=3", "exceeds replicas"),
        ("minSyncReplicas=some", "minSyncReplicas"),
        ("resources.limits.memory=512m", "memory"),
        ("resources.limits.memory=64Mi", "at least 128Mi"),
        ("config.requirepass=x", "set by the chart"),
        ("config.tls-port=1", "set by the chart"),
        ("backup.enabled=true", "exactly one"),
    ] {
        let said = helm(&["template", "tessera"], values).expect_err(values);
        assert!(said.contains(why), "{values}: {said}");
    }
}
