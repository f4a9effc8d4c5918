"""A job queue on the proxy ports: redis-py with its default retries, LPUSH and BRPOP.

redis-py repeats a command whose connection closes before the reply. A lost reply therefore doubles
a job if it was for a producer, and loses one if it was for a worker.
"""

import http.client
import itertools
import os
import socket
import threading
import time
from collections import Counter
from collections.abc import Callable
from typing import Any

import redis

from deadline import Deadline
from deployment import Deployment
from report import Report
from resp import Address

# The number of producers, and of workers. Each begins at another node.
CLIENTS = 6
# The keys are on different shards, so most commands are forwarded.
QUEUES = ["jobs:a", "jobs:b", "jobs:c"]
# The pause between a producer's jobs. A restart needs more of them, so that some are under way at
# the moment when a node exits.
PAUSE_SECONDS = 0.2
RESTART_PAUSE_SECONDS = 0.03
# How far `cluster init` puts these ports from a node's normal port.
PROXY_OFFSET = 7379 - 6379
METRICS_OFFSET = 9121 - 6379


def is_ready(node: Address) -> bool:
    probe = http.client.HTTPConnection(node.host, node.port + METRICS_OFFSET, timeout=1)
    try:
        probe.request("GET", "/readyz")
        return probe.getresponse().status == 200
    except (OSError, http.client.HTTPException):
        return False
    finally:
        probe.close()


def connect(cluster: Deployment, preference: int, timeout: float) -> redis.Redis:
    class Balanced(redis.SSLConnection):
        """Does the work of the load balancer that docs/guides/production.md recommends."""

        def _connect(self) -> socket.socket:
            nodes = cluster.nodes
            first = preference % len(nodes)
            node = next(filter(is_ready, nodes[first:] + nodes[:first]), nodes[first])
            self.host, self.port = node.host, node.port + PROXY_OFFSET
            connected: socket.socket = super()._connect()  # type: ignore[no-untyped-call]
            return connected

    login = cluster.login
    # Otherwise each new connection would spend tens of milliseconds on the system's certificates.
    os.environ["SSL_CERT_FILE"] = login.authority
    client = redis.Redis(
        ssl=True, ssl_ca_certs=login.authority, password=login.password, socket_timeout=timeout
    )
    client.connection_pool.connection_class = Balanced
    return client


class JobQueue:
    """The jobs of one step."""

    def __init__(self, cluster: Deployment, report: Report, timeout: float) -> None:
        self.report = report
        self.timeout = timeout
        self.prefix = report.step.name
        self.numbers = itertools.count()
        self.acknowledged: list[str] = []
        self.received: list[str] = []
        self.is_producing = True
        self.is_working = True
        self.producers = [self._start(self._produce, cluster, index) for index in range(CLIENTS)]
        self.workers = [self._start(self._work, cluster, index) for index in range(CLIENTS)]

    def _start(
        self, loop: Callable[[redis.Redis, str], None], cluster: Deployment, index: int
    ) -> threading.Thread:
        def run() -> None:
            with connect(cluster, index, self.timeout) as client:
                loop(client, QUEUES[index % len(QUEUES)])

        thread = threading.Thread(target=run, daemon=True)
        thread.start()
        return thread

    def _produce(self, client: redis.Redis, queue: str) -> None:
        is_first = True
        while self.is_producing:
            job = f"{self.prefix}-{next(self.numbers)}"
            start = time.monotonic()
            try:
                client.lpush(queue, job)
                self.acknowledged.append(job)
            except redis.RedisError as error:
                self._note("producer", error)
            # The first command includes the time to connect.
            if not is_first:
                self.report.waited(start)
            is_first = False
            time.sleep(RESTART_PAUSE_SECONDS if self.prefix == "restart" else PAUSE_SECONDS)

    def _work(self, client: redis.Redis, queue: str) -> None:
        while True:
            is_last = not self.is_working
            try:
                popped: Any = client.brpop([queue], timeout=0.5)
            except redis.RedisError as error:
                self._note("worker", error)
                time.sleep(PAUSE_SECONDS)
                continue
            if popped:
                self.received.append(popped[1].decode())
            elif is_last:
                return

    def _note(self, client: str, error: redis.RedisError) -> None:
        self.report.client_error(client, error)
        if isinstance(error, redis.OutOfMemoryError):
            self.report.fail("OOM reply", f"a {client} was refused")

    def finish(self, deadline: Deadline, is_planned: bool) -> None:
        """Empties the queues, and compares the jobs that went in with those that came out."""

        def busy(threads: list[threading.Thread]) -> str | None:
            return "the job queue is stuck" if any(it.is_alive() for it in threads) else None

        self.is_producing = False
        deadline.wait(lambda: busy(self.producers))
        self.is_working = False
        deadline.wait(lambda: busy(self.workers))

        # A command that timed out in an earlier step can still deliver that step's job.
        received = Counter(job for job in self.received if job.startswith(self.prefix))
        lost = [job for job in self.acknowledged if job not in received]
        doubled = [job for job, count in received.items() if count > 1]
        step = self.report.step
        step.jobs, step.lost_jobs, step.doubled_jobs = len(received), len(lost), len(doubled)
        if not received:
            self.report.fail("no load", "no job has passed through the queue")
        if is_planned:
            for job in lost:
                self.report.fail("lost job", job)
            for job in doubled:
                self.report.fail("doubled job", job)
