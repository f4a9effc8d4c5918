"""Clients that take much working memory and write nothing.

They may be refused or disconnected. The other clients and the monitor notice what they cost.
"""

import random
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import closing, suppress

from dataset import VALUE_BYTES, Cell, Dataset, data_memory
from deadline import Deadline
from deployment import Deployment
from report import Report
from resp import Address, Connection, Connections, ErrorReply, encode

# A request takes this part of `maxmemory`. It fits the budget alone, but many of them do not.
REQUEST_PART = 20
# A reader sends so many requests at once, whose replies together are as large as `maxmemory`.
PIPELINE = REQUEST_PART
HOLD_SECONDS = 4
SLOW_BYTES_PER_SECOND = 100_000
# The clients of each kind beside the other load, and when they are alone.
FEW, MANY = 1, 8
TIMEOUT_SECONDS = 15
SCRIPT = b"""
local kept = {}
for i = 1, tonumber(ARGV[1]) do kept[i] = string.rep('x', tonumber(ARGV[2]) + i) end
return #kept"""
CURSOR = f"FT.AGGREGATE soak * LOAD * WITHCURSOR COUNT 1 MAXIDLE {HOLD_SECONDS * 1000}"

Kind = Callable[[Connection, Cell], None]


class GreedyClients:
    def __init__(self, cluster: Deployment, data: Dataset, maxmemory: int, report: Report) -> None:
        self.cluster = cluster
        self.cells = data.large
        self.maxmemory = maxmemory
        self.values = max(1, maxmemory // REQUEST_PART // VALUE_BYTES)
        self.report = report
        self.kinds: list[Kind] = [self._never_read, self._read_slowly, self._script, self._cursor]
        self.served: Counter[str] = Counter()
        self.is_stopping = False
        self.threads: list[threading.Thread] = []

    def begin(self) -> None:
        """Lets a few of them run beside the other load, until `stop`."""
        self.threads = [self._start(self._repeat, kind) for kind in self.kinds * FEW]

    @staticmethod
    def _start(run: Callable[..., None], *arguments: object) -> threading.Thread:
        thread = threading.Thread(target=run, args=arguments, daemon=True)
        thread.start()
        return thread

    def _ask_for_values(self, connection: Connection, cell: Cell) -> None:
        connection.socket.sendall(encode([b"MGET", *[cell.name] * self.values]) * PIPELINE)

    def _never_read(self, connection: Connection, cell: Cell) -> None:
        self._ask_for_values(connection, cell)
        self.served["reader"] += 1
        time.sleep(HOLD_SECONDS)

    def _read_slowly(self, connection: Connection, cell: Cell) -> None:
        self._ask_for_values(connection, cell)
        # The replies are short if the key was evicted or has moved.
        connection.socket.settimeout(1)
        for _ in range(HOLD_SECONDS * 10):
            if len(connection.input.read(SLOW_BYTES_PER_SECOND // 10)) > VALUE_BYTES // 10:
                self.served["slow reader"] += 1
            time.sleep(0.1)

    def _script(self, connection: Connection, cell: Cell) -> None:
        sizes = [b"%d" % self.values, b"%d" % VALUE_BYTES]
        self._judge("script", connection.pipeline([[b"EVAL_RO", SCRIPT, b"1", cell.name, *sizes]]))

    def _cursor(self, connection: Connection, _: Cell) -> None:
        self._judge("cursor", connection.pipeline([CURSOR.encode().split()]))
        time.sleep(HOLD_SECONDS)

    def _judge(self, kind: str, replies: list[object]) -> None:
        if not isinstance(replies[0], ErrorReply):
            self.served[kind] += 1
        elif str(replies[0]).startswith("OOM"):
            self.report.fail("OOM reply", f"a {kind} gets {replies[0]}")

    def _once(self, kind: Kind, node: Address, cell: Cell) -> None:
        with suppress(OSError, ErrorReply):
            connection = Connection(node, self.cluster.login, TIMEOUT_SECONDS)
            with closing(connection.socket), closing(connection.input):
                kind(connection, cell)

    def _repeat(self, kind: Kind) -> None:
        connections = Connections(self.cluster.login, TIMEOUT_SECONDS)
        while not self.is_stopping:
            cell = random.choice(self.cells)
            with suppress(OSError, ErrorReply):
                owners = connections.owners(random.choice(self.cluster.nodes))
                self._once(kind, owners[cell.slot], cell)
            time.sleep(1)

    @staticmethod
    def _join(threads: list[threading.Thread], deadline: Deadline) -> None:
        deadline.wait(
            lambda: "a greedy client still waits" if any(it.is_alive() for it in threads) else None
        )

    def stop(self, deadline: Deadline) -> None:
        self.is_stopping = True
        self._join(self.threads, deadline)

    def _keys(self, primaries: set[Address]) -> dict[Address, tuple[int, str]]:
        """The number of each primary's keys, and that of its evictions."""
        ask = self.cluster.connections
        return {
            it: (ask.call(it, "DBSIZE"), ask.info(it, "stats")["evicted_keys"]) for it in primaries
        }

    def crowd(self, deadline: Deadline) -> None:
        """Many of them use each primary while nobody writes, so even a cache must keep its keys."""
        cluster = self.cluster
        owners = cluster.owners()
        primaries = set(owners)
        deadline.wait(
            lambda: (
                "a primary is still evicting"
                if any(data_memory(cluster, it) > self.maxmemory for it in primaries)
                else None
            )
        )
        before = self._keys(primaries)
        for primary in primaries:
            own = (it for it in self.cells if owners[it.slot] == primary)
            exists = (
                it for it in own if cluster.connections.call(primary, f"EXISTS {it.name.decode()}")
            )
            cell = next(exists)
            threads = [self._start(self._once, it, primary, cell) for it in self.kinds * MANY]
            self._join(threads, deadline)
        if (after := self._keys(primaries)) != before:
            self.report.fail("eviction", f"greedy clients have changed {before} to {after}")
        for kind in {"reader", "slow reader", "script", "cursor"} - set(self.served):
            self.report.fail("no load", f"no greedy {kind} was served")
