"""A bulk load and slow commands. They may delay the other clients, but must not fail them."""

import random
import struct
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager
from typing import Any

from deadline import Deadline
from deployment import Deployment
from options import Options
from report import Report
from resp import Address, Command, Connections, ErrorReply, slot_of

LOADERS = 8
# Each vector is linked into a graph, on the replicas too.
DIMENSIONS = 768
# The size of the text that LCS compares, and of the list that SORT copies.
TEXT_BYTES = 1000
ELEMENTS = 2000


def tag_on(owners: list[Address], primary: Address, name: str) -> bytes:
    """A key that this primary serves."""
    tags = (f"{name}{number}".encode() for number in range(100_000))
    return b"{%b}" % next(tag for tag in tags if owners[slot_of(tag)] == primary)


def epochs(cluster: Deployment) -> set[str]:
    """The nodes' current epochs, which every election raises."""
    texts = (cluster.connections.call(node, "CLUSTER INFO").decode() for node in cluster.nodes)
    return {line for text in texts for line in text.split() if "current_epoch" in line}


@contextmanager
def no_failover(cluster: Deployment, report: Report) -> Iterator[None]:
    before = epochs(cluster)
    yield
    if new := epochs(cluster) - before:
        report.fail("failover", f"a replica has stood for election, up to {max(new)}")


class BulkLoad:
    def __init__(
        self, cluster: Deployment, options: Options, report: Report, deadline: Deadline
    ) -> None:
        self.cluster = cluster
        self.options = options
        self.report = report
        self.deadline = deadline
        self.owners = cluster.owners()
        self.primaries = sorted(set(self.owners))

    def _run(self, client: str, primary: Address, commands: list[Command]) -> list[Any]:
        """Sends one pipeline on a new connection, and repeats nothing."""
        connections = Connections(self.cluster.login, self.deadline.left())
        try:
            replies = connections.pipeline(primary, commands)
        except (OSError, ErrorReply) as error:
            self.report.client_error(client, error)
            return []
        for reply in replies:
            if isinstance(reply, ErrorReply):
                self.report.client_error(client, reply)
        return replies

    def _load(self, loader: int) -> None:
        """Fills a vector set on the first shard in one pipeline, and deletes it again."""
        primary, count = self.primaries[0], self.options.vectors
        key = tag_on(self.owners, primary, f"vectors{loader}-")
        numbers = random.Random(loader)

        def vector() -> bytes:
            return struct.pack(f"<{DIMENSIONS}f", *(numbers.random() for _ in range(DIMENSIONS)))

        adds: list[Command] = [[b"VADD", key, b"FP32", vector(), b"%d" % n] for n in range(count)]
        found = self._run("loader", primary, [*adds, [b"VCARD", key]])[-1:]
        if found != [count]:
            self.report.fail("incomplete load", f"{key.decode()} has {found}, not {count} vectors")
        self._run("loader", primary, [[b"UNLINK", key]])

    def _repeat_slowly(self, client: str, primary: Address, command: Command) -> None:
        """Runs a transaction of about `slow_seconds`. Unlike a script, it never yields."""
        wanted, count = self.options.slow_seconds, 4
        while True:
            start = time.monotonic()
            replies = self._run(client, primary, [[b"MULTI"], *[command] * count, [b"EXEC"]])
            seconds = time.monotonic() - start
            if not replies or isinstance(replies[-1], ErrorReply) or seconds >= 0.8 * wanted:
                return
            # A short sample on a busy machine may be far off.
            count = int(count * min(8, wanted / seconds))

    def _read_slowly(self, primary: Address) -> None:
        key = tag_on(self.owners, primary, "text")
        self._run("slow reader", primary, [[b"SET", key, random.randbytes(TEXT_BYTES)]])
        self._repeat_slowly("slow reader", primary, [b"LCS", key, key, b"LEN"])
        self._run("slow reader", primary, [[b"UNLINK", key]])

    def _write_slowly(self, primary: Address) -> None:
        """The replicas sort too."""
        key = tag_on(self.owners, primary, "list")
        elements = [b"%d" % random.getrandbits(32) for _ in range(ELEMENTS)]
        self._run("slow writer", primary, [[b"RPUSH", key, *elements]])
        self._repeat_slowly("slow writer", primary, [b"SORT", key, b"STORE", key + b"sorted"])
        self._run("slow writer", primary, [[b"UNLINK", key, key + b"sorted"]])

    def run(self) -> None:
        """The loaders use the first shard, the slow read the next, and the slow write the last."""
        reading, writing = (self.primaries[at % len(self.primaries)] for at in (1, 2))
        with ThreadPoolExecutor(LOADERS + 2) as pool:
            tasks = [pool.submit(self._load, loader) for loader in range(LOADERS)]
            tasks.append(pool.submit(self._read_slowly, reading))
            tasks.append(pool.submit(self._write_slowly, writing))
            for task in tasks:
                task.result()
