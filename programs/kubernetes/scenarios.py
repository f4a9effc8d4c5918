"""The operations of docs/guides/kubernetes.md. Each runs under a load that must lose no write."""

import json
import signal
import ssl
import urllib.request
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor

import redis

from control_plane import Object, eventually, run
from kubelet import ZONES, Kubelet
from release import CHART, PREFIX, ROOT, Release, helm, kubectl, secret

MANIFEST = "packaging/kubernetes/tessera.yaml"


def install(kubelet: Kubelet, release: str, values: str) -> Release:
    helm("install", release, values)
    name = f"{release}-tessera"
    return Release(kubelet, name, f"{name}-auth", f"{name}-tls")


def uninstall(release: str, cluster: Release) -> None:
    run("helm", "uninstall", release, "--wait")
    eventually("the pods are gone", lambda: not cluster.pods())


def log_in(cluster: Release) -> None:
    url = f"https://{cluster.name}-dashboard:8461"
    body = json.dumps({"user": "", "password": cluster.options["password"]}).encode()
    headers = {"Origin": url, "Content-Type": "application/json"}
    login = urllib.request.Request(f"{url}/api/login", body, headers)
    tls = ssl.create_default_context(cadata=cluster.options["ssl_ca_data"])
    eventually("a login succeeds", lambda: urllib.request.urlopen(login, timeout=10, context=tls))


def create_claim(kubelet: Kubelet, name: str) -> Object:
    spec = {"accessModes": ["ReadWriteOnce"], "resources": {"requests": {"storage": "1Gi"}}}
    body = {"metadata": {"name": name}, "spec": spec}
    return kubelet.api.call("POST", f"{PREFIX}/persistentvolumeclaims", body)


def assert_fails(why: str, action: Callable[[], object]) -> None:
    try:
        action()
    except OSError as error:
        assert why in str(error), error
    else:
        raise AssertionError(f"expected a failure with {why}")


def evict(cluster: Release, pod: int) -> None:
    name = f"{cluster.name}-{pod}"
    eviction = {"apiVersion": "policy/v1", "kind": "Eviction", "metadata": {"name": name}}
    cluster.kubelet.api.call("POST", f"{PREFIX}/pods/{name}/eviction", eviction)


def evict_unready(cluster: Release) -> None:
    """With two unready pods the budget is exceeded, so the default policy would refuse."""
    hung = [cluster.pods()[at] for at in (0, 1)]
    for pod in hung:
        pod.send(signal.SIGSTOP)
    healthy = f"get pdb {cluster.name} -o jsonpath={{.status.currentHealthy}}"
    eventually("both are unready", lambda: not any(it.reported["ready"] for it in hung))
    eventually("the budget knows", lambda: int(kubectl(healthy)) <= len(cluster.pods()) - 2)
    evict(cluster, 0)
    for pod in hung:
        pod.send(signal.SIGCONT)
    eventually("the pod is gone", lambda: hung[0] not in cluster.pods().values())


def restarts(kubelet: Kubelet) -> None:
    cluster = install(kubelet, "roll", "config.cluster-replace-after=30")
    secrets = {name: secret(f"roll-tessera-{name}") for name in ("auth", "ca", "tls")}
    with cluster.under_load("install"):
        cluster.await_idle(3, 10)
        cluster.assert_copies_apart()
        cluster.await_minimum(1)
        assert "durable_writes:yes" in cluster.ask(cluster.primary(), "INFO replication")
        for at, pod in cluster.pods().items():
            assert cluster.config(at, "cluster-host-id") == pod.spec["nodeName"]
            assert cluster.config(at, "availability-zone") == ZONES[pod.spec["nodeName"]]
        with redis.RedisCluster("roll-tessera-nodes", 6379, **cluster.options) as client:
            assert all(client.set(key, 1) for key in "abc")
    with cluster.under_load("rolling update"):
        limits = "resources.limits.memory=2Gi,resources.limits.cpu=1500m"
        helm("upgrade", "roll", f"image.tag=next,{limits}")
        assert {it.container["image"] for it in cluster.pods().values()} == {"tessera:next"}
        cluster.await_idle(3, 10)
        cluster.assert_copies_apart()
        assert cluster.config(0, "maxmemory") == str(1488 << 20)
        assert cluster.config(0, "io-threads") == "2"
    with cluster.under_load("a primary loses its volume"):
        at = cluster.primary()
        old = cluster.ask(at, "CLUSTER MYID")
        kubectl(f"delete pvc data-roll-tessera-{at} --wait=false")
        kubectl(f"delete pod roll-tessera-{at} --grace-period=1")
        eventually("it has a new id", lambda: cluster.ask(at, "CLUSTER MYID") != old)
        cluster.await_idle(3, 10)
        cluster.assert_copies_apart()
    with cluster.under_load("a machine is drained"):
        kubectl("drain machine-a --timeout=5m")
        cluster.await_idle(3, 10)
        kubectl("uncordon machine-a")
        cluster.assert_copies_apart()
    with cluster.under_load("eviction of an unready pod"):
        evict_unready(cluster)
        cluster.await_idle(3, 10)
    with cluster.under_load("all pods are killed, and get each other's addresses"):
        kubectl("delete pod -l app.kubernetes.io/instance=roll --grace-period=1")
        cluster.await_idle(3, 10)
        cluster.assert_copies_apart()
    with cluster.under_load("uninstall, and install on the old volumes"):
        uninstall("roll", cluster)
        helm("install", "roll", "shards=3")
        cluster.await_idle(3, 10)
    assert secrets == {name: secret(f"roll-tessera-{name}") for name in secrets}
    uninstall("roll", cluster)


def scaling(kubelet: Kubelet) -> None:
    cluster = install(kubelet, "scale", "shards=3,replicas=1")
    first = cluster.pods()
    with cluster.under_load("scale out"):
        helm("upgrade", "scale", "shards=4")
        cluster.await_idle(4, 9)
        cluster.assert_copies_apart()
    with cluster.under_load("scale in by a rollback"):
        run("helm", "rollback", "scale", "1", "--wait")
        cluster.await_idle(3, 7)
        cluster.assert_copies_apart()
    assert cluster.pods() == first
    with cluster.under_load("scale in, and at once out again on old volumes"):
        helm("upgrade", "scale", "shards=2")
        helm("upgrade", "scale", "shards=4")
        cluster.await_idle(4, 9)
    fail_to_scale_in(cluster)
    with cluster.under_load("scale in to one shard, with a new version"):
        helm("upgrade", "scale", "shards=1,image.tag=next")
        cluster.await_idle(1, 3)
    uninstall("scale", cluster)


def fail_to_scale_in(cluster: Release) -> None:
    pods = cluster.pods()
    ballast = [f"ballast{number}" for number in range(60)]
    client = cluster.proxy()
    for key in ballast:
        client.setrange(key, 1 << 20, "x")
    client.config_set("maxmemory", "60mb")
    with cluster.under_load("a scale-in that does not fit"):
        values = "shards=1,resize.timeoutSeconds=20"
        assert_fails("pre-upgrade", lambda: helm("upgrade", "scale", values))
        cluster.await_idle(4, 9)
    with cluster.under_load("an upgrade after a killed hook"), ThreadPoolExecutor() as pool:
        upgrade = pool.submit(helm, "upgrade", "scale", "shards=1")
        eventually("the hook has begun", lambda: cluster.autopilot()["shards"] == 1)
        for pod in list(cluster.kubelet.pods.values()):
            if pod.container["name"] == "resize":
                pod.send(signal.SIGKILL)
        assert_fails("pre-upgrade", upgrade.result)
        assert cluster.autopilot()["draining"]
        helm("upgrade", "scale", "shards=4")
        cluster.await_idle(4, 9)
    assert cluster.pods() == pods
    cluster.ask(0, "CONFIG SHARED UNSET maxmemory")
    assert client.delete(*ballast) == len(ballast)


def options(kubelet: Kubelet) -> None:
    cluster = install(kubelet, "one", "shards=1,spares=0,dashboard.enabled=true")
    with cluster.under_load("the dashboard"):
        log_in(cluster)
    with cluster.under_load("a wrong directive, and a rollback"):
        run("helm", "upgrade", "one", str(CHART), "--reuse-values", "--set", "config.unknown=1")
        eventually("a pod crashes", lambda: any(it.restarts for it in cluster.pods().values()))
        run("helm", "rollback", "one", "--wait")
        cluster.await_idle(1, 3)
    long = "2." + "x" * 51
    with cluster.under_load("a new certificate, without a restart"):
        pods = cluster.pods()
        old = ssl.get_server_certificate((pods[0].address, 6379))
        kubectl("delete secret one-tessera-tls")
        helm("upgrade", "one", "shards=1")
        eventually("it is used", lambda: ssl.get_server_certificate((pods[0].address, 6379)) != old)
        assert cluster.pods() == pods
    with cluster.under_load("a second release, with a long name and the same Secrets"):
        secrets = "auth.existingSecret=one-tessera-auth,tls.existingSecret=one-tessera-tls"
        helm("install", long, f"shards=1,lookupZones=false,{secrets}")
        kubectl("delete pod -l app.kubernetes.io/component=server")
        helm("upgrade", long, "shards=1")
        cluster.await_idle(1, 3)
        run("helm", "uninstall", long, "--wait")
    with cluster.proxy() as client:
        client.config_set("requirepass", "new")
    cluster.options["password"] = "new"
    with cluster.under_load("a new password survives a rollback and a restart"):
        kubectl('patch secret one-tessera-auth -p {"stringData":{"password":"new"}}')
        run("helm", "rollback", "one", "1", "--wait")
        kubectl("rollout restart statefulset/one-tessera")
        kubectl("rollout status statefulset/one-tessera --timeout=5m")
        assert secret("one-tessera-auth")["password"] == "new"
        cluster.await_idle(1, 3)
    uninstall("one", cluster)


def backups(kubelet: Kubelet) -> None:
    claim = create_claim(kubelet, "backups")
    values = "backup.enabled=true,backup.existingClaim=backups,backup.schedule=* * * * *"
    cluster = install(kubelet, "saved", f"shards=2,{values}")
    cluster.proxy().set("saved", "yes")
    with cluster.under_load("the CronJob"):
        succeeded = "get cronjob saved-tessera-backup -o jsonpath={.status.lastSuccessfulTime}"
        eventually("a backup is complete", lambda: kubectl(succeeded))
        place = kubelet.volume(claim) / cluster.name
        run(str(kubelet.api.directory / "tessera"), "check-backup", str(place))
    kubectl("create job last --from=cronjob/saved-tessera-backup")
    kubectl("wait --for=condition=complete job/last --timeout=2m")
    assert_fails("storage must stay", lambda: helm("upgrade", "saved", "shards=1,storage.size=8Gi"))
    uninstall("saved", cluster)
    values = "backup.existingClaim=backups,restore.from=/backups/saved-tessera"
    cluster = install(kubelet, "new", f"shards=1,restore.settings=true,{values}")
    kubectl("create job restore --from=cronjob/new-tessera-restore")
    kubectl("wait --for=condition=complete job/restore --timeout=2m")
    assert cluster.proxy().get("saved") == "yes"
    uninstall("new", cluster)


def apply(kubelet: Kubelet, manifest: str) -> Release:
    kubectl("create secret generic tessera --from-literal=password=a --from-literal=bus-secret=b")
    kubectl("apply -f -", manifest)
    return Release(kubelet, "tessera", "tessera", None)


def plain(kubelet: Kubelet) -> None:
    manifest = (ROOT / MANIFEST).read_text()
    cluster = apply(kubelet, manifest)
    cluster.await_idle(3, 6)
    cluster.assert_copies_apart()
    for at, pod in cluster.pods().items():
        zone = pod.metadata["labels"].get("topology.kubernetes.io/zone", "")
        assert cluster.config(at, "availability-zone") == zone
    evict_unready(cluster)
    cluster.await_idle(3, 6)
    with cluster.under_load("the plain manifest restarts"):
        kubectl("rollout restart statefulset/tessera")
        kubectl("rollout status statefulset/tessera --timeout=5m")
        cluster.await_idle(3, 6)
    with cluster.under_load("the plain manifest syncs every write, as its comment says"):
        assert "durable_writes:yes" in cluster.ask(cluster.primary(), "INFO replication")
        kubectl("apply -f -", manifest.replace("# appendfsync ", "appendfsync "))
        kubectl("rollout restart statefulset/tessera")
        kubectl("rollout status statefulset/tessera --timeout=5m")
        cluster.await_idle(3, 6)
        assert cluster.config(0, "appendfsync") == "always"
    kubectl("delete -f -", manifest)
    kubectl("delete secret tessera")
    kubectl("delete pvc -l app=tessera")
    eventually("the pods are gone", lambda: not cluster.pods())


SCENARIOS = {it.__name__: it for it in (restarts, scaling, options, backups, plain)}
