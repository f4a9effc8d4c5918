"""An installed cluster as its users see it, and the load that runs against it."""

import base64
import contextlib
import itertools
import json
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import redis
from redis.backoff import NoBackoff
from redis.retry import Retry

from control_plane import Object, eventually, run
from kubelet import Kubelet, Pod

ROOT = Path(__file__).absolute().parents[2]
CHART = ROOT / "packaging/helm/tessera"
PREFIX = "/api/v1/namespaces/default"


def kubectl(line: str, stdin: str = "") -> str:
    return run("kubectl", *line.split(), stdin=stdin)


def helm(verb: str, release: str, values: str, chart: Path = CHART) -> None:
    options = ["--reset-then-reuse-values"] if verb == "upgrade" else []
    run("helm", verb, release, str(chart), "--wait", "--set", values, *options)


def secret(name: str) -> dict[str, str]:
    data = json.loads(kubectl(f"get secret {name} -o json"))["data"]
    return {key: base64.b64decode(value).decode() for key, value in data.items()}


class Release:
    def __init__(self, kubelet: Kubelet, name: str, auth: str, tls: str | None) -> None:
        self.kubelet = kubelet
        self.name = name
        self.proxy_port = 6379 if tls else 6380
        self.options: Object = {"password": secret(auth)["password"], "decode_responses": True}
        self.options |= {"socket_timeout": 10, "socket_connect_timeout": 1}
        if tls:
            ca = secret(tls)["ca.crt"]
            self.options |= {"ssl": True, "ssl_ca_data": ca, "ssl_check_hostname": True}
        self.numbers = itertools.count()
        self.acknowledged: list[int] = []
        self.errors: list[str] = []

    def connect(self, host: str, port: int) -> Any:
        return redis.Redis(host, port, retry=Retry(NoBackoff(), 0), protocol=2, **self.options)

    def proxy(self) -> Any:
        return self.connect(self.name, self.proxy_port)

    def ask(self, pod: int, line: str) -> Any:
        host = f"{self.name}-{pod}.{self.name}-nodes.default.svc.cluster.local"
        try:
            with self.connect(host, 6379) as client:
                client.response_callbacks.clear()
                return client.execute_command(*line.split())
        except redis.RedisError as error:
            raise OSError(f"{host}: {error}") from error

    def config(self, pod: int, directive: str) -> str:
        return str(self.ask(pod, f"CONFIG GET {directive}")[1])

    def autopilot(self, pod: int = 0) -> Object:
        fields = self.ask(pod, "CLUSTER AUTOPILOT STATUS")
        return dict(zip(fields[::2], fields[1::2], strict=True))

    def pods(self) -> dict[int, Pod]:
        parts = [(it.name.rpartition("-"), it) for it in list(self.kubelet.pods.values())]
        return {int(number): pod for (name, _, number), pod in parts if name == self.name}

    def primary(self) -> int:
        roles = {pod: self.ask(pod, "ROLE") for pod in self.pods()}
        return min(pod for pod, role in roles.items() if role[0] == "master" and role[2])

    def await_idle(self, shards: int, count: int) -> None:
        wanted = {"cluster_autopilot:idle", "cluster_state:ok", f"cluster_size:{shards}"}
        wanted.add(f"cluster_known_nodes:{count}")

        def is_idle() -> bool:
            ready = [it.reported.get("ready") for it in self.pods().values()]
            infos = (self.ask(pod, "CLUSTER INFO").split() for pod in range(count))
            return ready == [True] * count and all(wanted.issubset(it) for it in infos)

        eventually(f"{self.name} is idle with {shards} shards on {count} pods", is_idle)
        assert not self.autopilot()["draining"]
        assert not any(pod.restarts for pod in self.pods().values())

    def await_minimum(self, wanted: int) -> None:
        def has_it() -> bool:
            return all(self.config(at, "min-sync-replicas") == str(wanted) for at in self.pods())

        eventually(f"min-sync-replicas is {wanted}", has_it)

    def assert_copies_apart(self) -> None:
        pods = self.pods().items()
        places = [(self.ask(at, "CLUSTER MYSHARDID"), pod.spec["nodeName"]) for at, pod in pods]
        assert len(set(places)) == len(places), places

    def write(self, stop: threading.Event) -> None:
        with self.proxy() as client:
            while not stop.wait(0.04):
                number = next(self.numbers)
                try:
                    client.mset({f"a{number}": number, f"b{number}": number})
                    self.acknowledged.append(number)
                except redis.RedisError as error:
                    self.errors.append(str(error))
                    stop.wait(0.5)

    @contextlib.contextmanager
    def under_load(self, title: str) -> Iterator[None]:
        """Writes across shards meanwhile, and then reads every write that was ever acknowledged."""
        print(f"{self.name}: {title}")
        begun = time.monotonic()
        self.errors.clear()
        stop = threading.Event()
        writers = [threading.Thread(target=self.write, args=[stop]) for _ in range(2)]
        for writer in writers:
            writer.start()
        try:
            yield
            count = len(self.acknowledged)
            eventually("writes succeed", lambda: len(self.acknowledged) > count + 20)
        finally:
            stop.set()
            for writer in writers:
                writer.join()
        with self.proxy() as client:
            for at in range(0, len(self.acknowledged), 500):
                keys = [f"{side}{it}" for it in self.acknowledged[at : at + 500] for side in "ab"]
                assert client.mget(keys) == [key[1:] for key in keys], "a write is lost"
        print(
            f"    {time.monotonic() - begun:.0f} s, all {len(self.acknowledged)} writes are there, "
            f"{len(self.errors)} error(s) {sorted({it[:40] for it in self.errors})}"
        )
