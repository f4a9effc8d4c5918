"""A search index over documents that never change, and a client that counts them all the time."""

import random
import struct
import threading
import time
from collections.abc import Iterator

from dataset import Request, exchange
from deadline import Deadline
from deployment import Deployment
from jobs import is_ready
from options import Options
from report import Report
from resp import Address, Connections, ErrorReply, slot_of

DIMENSIONS = 16
CREATE = (
    "FT.CREATE soak PREFIX 1 doc: SCHEMA n NUMERIC body TEXT "
    f"v VECTOR HNSW 6 TYPE FLOAT32 DIM {DIMENSIONS} DISTANCE_METRIC L2"
)
SUMS = "FT.AGGREGATE soak * GROUPBY 0 REDUCE COUNT 0 AS count REDUCE SUM 1 @n AS sum"
# The errors of a query while a shard is missing.
OUTAGES = ("CLUSTERDOWN", "LOADING", "Timeout")
PAUSE_SECONDS = 0.25
TIMEOUT_SECONDS = 5


class Documents:
    def __init__(self, options: Options, report: Report) -> None:
        self.count = options.documents
        self.is_cache = options.is_cache
        self.report = report
        self.is_querying = False
        # The seconds after which a node gives a query up.
        self.timeout = TIMEOUT_SECONDS

    def _writes(self) -> Iterator[Request]:
        for number in range(self.count):
            vector = struct.pack(f"<{DIMENSIONS}f", *(random.random() for _ in range(DIMENSIONS)))
            fields = [b"n", b"%d" % number, b"body", b"word%d of a text" % number, b"v", vector]
            yield slot_of(b"%d" % number), [b"HSET", b"doc:{%d}" % number, *fields]

    def fill(self, cluster: Deployment, deadline: Deadline) -> None:
        cluster.connections.call(cluster.nodes[0], CREATE)
        for _ in exchange(cluster, self._writes(), deadline):
            pass
        self.check(cluster, deadline)

    def _query(self, connections: Connections, node: Address) -> Exception | None:
        """Judges one query, and returns its error if a shard was missing."""
        try:
            rows = connections.call(node, f"{SUMS} TIMEOUT {self.timeout * 1000}")[1:]
        except (OSError, ErrorReply) as error:
            if isinstance(error, ErrorReply) and not str(error).startswith(OUTAGES):
                self.report.fail("refused query", f"{node} replies {error}")
            return error
        found = (int(rows[0][1]), int(rows[0][3])) if rows else (0, 0)
        whole = self.count, self.count * (self.count - 1) // 2
        # A cache evicts documents, but never doubles one.
        if found > whole if self.is_cache else found != whole:
            self.report.fail("wrong query", f"{node} finds the count and sum {found}, not {whole}")
        return None

    def check(self, cluster: Deployment, deadline: Deadline) -> None:
        def obstacle() -> str | None:
            error = self._query(cluster.connections, random.choice(cluster.nodes))
            return repr(error) if error else None

        deadline.wait(obstacle)

    def begin_queries(self, cluster: Deployment) -> None:
        def run() -> None:
            connections = Connections(cluster.login, TIMEOUT_SECONDS)
            while self.is_querying:
                connections.timeout = 2 * self.timeout
                # As behind a load balancer, a node that is not ready gets no query.
                nodes = list(cluster.nodes)
                random.shuffle(nodes)
                if error := self._query(connections, next(filter(is_ready, nodes), nodes[0])):
                    self.report.client_error("query", error)
                time.sleep(PAUSE_SECONDS)

        self.is_querying = True
        threading.Thread(target=run, daemon=True).start()
