"""Cluster clients that overwrite cells at a fixed rate, and check each cell before they do."""

import random
import ssl
import threading
import time
from contextlib import suppress

from dataset import VALUE_BYTES, VERSION_BYTES, Cell, Dataset, version_in
from deadline import Deadline
from deployment import Deployment
from history import History
from options import MB
from report import Report
from resp import Address, Connections, ErrorReply

LARGE_WRITERS = 8
SMALL_WRITES_PER_SECOND = 20
TIMEOUT_SECONDS = 5


class Writer(threading.Thread):
    def __init__(
        self, cluster: Deployment, cells: list[Cell], rate: float, history: History, report: Report
    ) -> None:
        super().__init__(daemon=True)
        self.cluster = cluster
        self.cells = cells
        self.interval = 1 / rate
        self.history = history
        self.report = report
        self.connections = Connections(cluster.login, TIMEOUT_SECONDS)
        self.owners = cluster.owners()
        self.is_stopping = False

    def run(self) -> None:
        due = time.monotonic() + random.random() * self.interval
        while not self.is_stopping:
            time.sleep(max(0, due - time.monotonic()))
            cell = random.choice(self.cells)
            start = time.monotonic()
            while not self._try_write(cell):
                if self.is_stopping:
                    return
            self.report.waited(start, VALUE_BYTES if cell.kind == "large" else 0)
            # The writer makes up for a short stall, but does not flood the nodes after a long one.
            due = max(due + self.interval, time.monotonic() - 1)

    def _try_write(self, cell: Cell) -> bool:
        write = self.history.begin(cell)
        commands = [cell.read(VERSION_BYTES - 1), cell.write(write.version)]
        try:
            before, reply = self.connections.pipeline(self.owners[cell.slot], commands)
        except (OSError, ErrorReply) as error:
            self._recover(cell, error)
            return False
        # Without this read, the write would hide the loss of the one before it.
        if not isinstance(before, ErrorReply) and (
            loss := self.history.loss(cell, version_in(before), write.sent)
        ):
            self.report.fail("lost write", loss)
        if not isinstance(reply, ErrorReply):
            write.acknowledged = time.monotonic()
            return True
        if str(reply).startswith("MOVED"):
            host, port = str(reply).split()[2].split(":")
            self.owners[cell.slot] = Address(host, int(port))
        else:
            self._recover(cell, reply)
        return False

    def _has_moved(self, slot: int, former: Address) -> bool:
        """Whether this client's map was stale, and the node that is away could not say MOVED."""
        for node in self.cluster.nodes:
            with suppress(OSError, ErrorReply):
                if node != former:
                    self.owners = self.connections.owners(node)
                    return self.owners[slot] != former
        return False

    def _recover(self, cell: Cell, error: Exception) -> None:
        """Reports an error, and asks another node who owns the slots now."""
        owner = self.owners[cell.slot]
        if str(error).startswith("OOM"):
            self.report.fail("OOM reply", f"{owner} has refused a write")
        is_away = isinstance(error, ConnectionRefusedError) or str(error).startswith("LOADING")
        # The test has stopped this node, which closes the connections that it has.
        is_closed = isinstance(error, ConnectionError | ssl.SSLEOFError)
        is_away |= is_closed and owner not in self.cluster.nodes
        if is_away and self._has_moved(cell.slot, owner):
            return
        self.report.client_error("writer", error)
        time.sleep(0.05)
        other = random.choice([node for node in self.cluster.nodes if node != owner])
        with suppress(OSError, ErrorReply):
            self.owners = self.connections.owners(other)


class Writers:
    def __init__(self, cluster: Deployment, data: Dataset, history: History, report: Report):
        rate = data.options.write_mb * MB / VALUE_BYTES / LARGE_WRITERS
        shares = [(data.large[index::LARGE_WRITERS], rate) for index in range(LARGE_WRITERS)]
        shares.append((data.small, SMALL_WRITES_PER_SECOND))
        self.threads = [Writer(cluster, cells, rate, history, report) for cells, rate in shares]
        for thread in self.threads:
            thread.start()

    def set_timeout(self, seconds: float) -> None:
        for thread in self.threads:
            thread.connections.timeout = seconds

    def stop(self, deadline: Deadline) -> None:
        for thread in self.threads:
            thread.is_stopping = True
        deadline.wait(
            lambda: "a writer still waits" if any(it.is_alive() for it in self.threads) else None
        )
