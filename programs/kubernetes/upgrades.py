"""Upgrades from the chart of 0.4.0, and tools that only render the chart, as Argo CD does."""

import re
import ssl
from pathlib import Path

from control_plane import eventually, run
from kubelet import Kubelet
from release import CHART, ROOT, Release, helm, kubectl, secret
from scenarios import create_claim, log_in, uninstall

RELEASE_0_4_0 = "cff4d89248e43b90d4bb204c81997897e1bd67a5"
SECRETS = ("auth", "ca", "tls")


def chart_0_4_0(kubelet: Kubelet) -> Path:
    archive = kubelet.api.directory / "tessera-0.4.0.tgz"
    tree = f"{RELEASE_0_4_0}:{CHART.relative_to(ROOT)}"
    run("git", "-C", str(ROOT), "archive", "--prefix=tessera/", "-o", str(archive), tree)
    return archive


def connect(kubelet: Kubelet, release: str) -> Release:
    """Like an application, it reads the password and the CA only once."""
    name = f"{release}-tessera"
    return Release(kubelet, name, f"{name}-auth", f"{name}-tls")


def secrets(cluster: Release) -> dict[str, dict[str, str]]:
    return {it: secret(f"{cluster.name}-{it}") for it in SECRETS}


def render(release: str, values: str, chart: Path = CHART) -> str:
    return run("helm", "template", release, str(chart), "--kube-version=1.34.0", "--set", values)


def sync(release: str, values: str, chart: Path = CHART) -> None:
    """Follows Argo CD: hooks are deleted and created in the order of their weights, a Job must
    succeed before the sync goes on, and the other objects come last."""

    def weight(hook: str) -> int:
        found = re.search(r'helm.sh/hook-weight: "(.+)"', hook)
        return int(found[1]) if found else 0

    objects = render(release, values, chart).split("\n---\n")
    hooks = sorted((it for it in objects if "helm.sh/hook:" in it), key=weight)
    for hook in hooks:
        kubectl("delete --ignore-not-found -f -", hook)
        kubectl("apply -f -", hook)
        if "\nkind: Job\n" in hook:
            kubectl("wait --for=condition=complete --timeout=5m -f -", hook)
    kubectl("apply -f -", "\n---\n".join(it for it in objects if it not in hooks))
    kubectl("delete -f -", "\n---\n".join(it for it in hooks if "hook-succeeded" in it))
    kubectl(f"rollout status statefulset/{release}-tessera --timeout=5m")


def restart_a_primary_and_the_dashboard(cluster: Release, shards: int, count: int) -> None:
    kubectl(f"delete pod {cluster.name}-{cluster.primary()}")
    kubectl(f"rollout restart deployment/{cluster.name}-dashboard")
    kubectl(f"rollout status deployment/{cluster.name}-dashboard --timeout=5m")
    cluster.await_idle(shards, count)
    log_in(cluster)


def await_certificate(cluster: Release) -> None:
    """Waits until all nodes and the dashboard use the Secret's certificate, which Apple accepts."""
    wanted = secret(f"{cluster.name}-tls")["tls.crt"]
    end = run("openssl", "x509", "-noout", "-enddate", stdin=wanted).strip().partition("=")[2]
    start = run("openssl", "x509", "-noout", "-startdate", stdin=wanted).strip().partition("=")[2]
    assert ssl.cert_time_to_seconds(end) - ssl.cert_time_to_seconds(start) <= 825 * 86400
    places = [(pod.address, 6379) for pod in cluster.pods().values()]
    places.append((f"{cluster.name}-dashboard", 8461))
    eventually("it is used", lambda: all(ssl.get_server_certificate(it) == wanted for it in places))
    log_in(cluster)


def make_renewal_due(cluster: Release) -> None:
    kubectl(f"annotate --overwrite secret {cluster.name}-tls tessera/renew-at=1")


def assert_only_renewed(cluster: Release, old: dict[str, dict[str, str]]) -> None:
    new = secrets(cluster)
    assert [it for it in SECRETS if new[it] != old[it]] == ["tls"]
    assert new["tls"]["ca.crt"] == old["tls"]["ca.crt"]
    await_certificate(cluster)


def remove(release: str, values: str, cluster: Release) -> None:
    kubectl("delete --ignore-not-found -f -", render(release, values))
    eventually("the pods are gone", lambda: not cluster.pods())


def from_0_4_0(kubelet: Kubelet) -> None:
    helm("install", "old", "dashboard.enabled=true", chart_0_4_0(kubelet))
    cluster = connect(kubelet, "old")
    old = secrets(cluster)
    with cluster.under_load("an upgrade from 0.4.0"):
        cluster.await_idle(3, 7)
        assert {it.container["image"] for it in cluster.pods().values()} == {"tessera:0.4.0"}
        helm("upgrade", "old", "shards=3")
        assert all(it.container["image"] != "tessera:0.4.0" for it in cluster.pods().values())
        cluster.await_idle(3, 10)
        cluster.await_minimum(1)
        cluster.assert_copies_apart()
        assert secrets(cluster) == old
    with cluster.under_load("an upgrade renews the certificate, without a restart"):
        pods = cluster.pods()
        old = secrets(cluster)
        make_renewal_due(cluster)
        helm("upgrade", "old", "shards=3")
        assert_only_renewed(cluster, old)
        assert cluster.pods() == pods
    assert not kubectl("get role -o name"), "helm must not need the Job's permissions"
    plan = ["helm", "install", "large", str(CHART), "--dry-run=server"]
    assert "WARNING: storage.size" in run(*plan, "--set", "resources.limits.memory=16Gi")
    uninstall("old", cluster)


def applies(kubelet: Kubelet) -> None:
    values = "shards=1,spares=0,dashboard.enabled=true"
    kubectl("apply -f -", render("piped", values))
    kubectl("rollout status statefulset/piped-tessera --timeout=5m")
    cluster = connect(kubelet, "piped")
    first = secrets(cluster)
    jobs = "job -l app.kubernetes.io/instance=piped"
    for _ in range(2):
        with cluster.under_load("helm template | kubectl apply, and restarts"):
            kubectl(f"delete {jobs}")
            kubectl("apply -f -", render("piped", values))
            kubectl(f"wait --for=condition=complete --timeout=5m {jobs}")
            restart_a_primary_and_the_dashboard(cluster, 1, 3)
            assert secrets(cluster) == first
    await_certificate(cluster)
    remove("piped", values, cluster)
    with cluster.under_load("helm takes over, and signs with the Job's CA"):
        kubectl("delete secret piped-tessera-tls")
        helm("install", "piped", values)
        cluster.await_idle(1, 3)
        assert_only_renewed(cluster, first)
    uninstall("piped", cluster)


def syncs(kubelet: Kubelet) -> None:
    create_claim(kubelet, "synced")
    values = "shards=1,dashboard.enabled=true,backup.enabled=true,backup.existingClaim=synced"
    sync("argo", values, chart_0_4_0(kubelet))
    cluster = connect(kubelet, "argo")
    cluster.await_idle(1, 3)
    old = secrets(cluster)
    with cluster.under_load("a sync from 0.4.0"):
        sync("argo", values)
        cluster.await_idle(1, 4)
        cluster.await_minimum(1)
        assert secrets(cluster) == old
    with cluster.under_load("syncs that scale out and in, restarts, and a backup"):
        sync("argo", f"{values},shards=2")
        cluster.await_idle(2, 7)
        restart_a_primary_and_the_dashboard(cluster, 2, 7)
        sync("argo", values)
        cluster.await_idle(1, 4)
        kubectl("create job synced --from=cronjob/argo-tessera-backup")
        kubectl("wait --for=condition=complete job/synced --timeout=2m")
        assert secrets(cluster) == old
    with cluster.under_load("a sync renews the certificate, without a restart"):
        pods = cluster.pods()
        make_renewal_due(cluster)
        sync("argo", values)
        assert_only_renewed(cluster, old)
        assert cluster.pods() == pods
    remove("argo", values, cluster)


UPGRADES = {it.__name__: it for it in (from_0_4_0, applies, syncs)}
