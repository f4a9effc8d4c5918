"""Watches the nodes: their resident memory, their counters and their logs."""

import re
import threading
import time
from collections import Counter
from collections.abc import Callable
from contextlib import suppress
from pathlib import Path

from deployment import Deployment, pid_of
from options import MB
from report import Report
from resp import Address, Connections, ErrorReply

MIB = 1 << 20
# The resident code of a debug build, for which no sizing rule has room.
DEBUG_CODE_BYTES = 32 * MIB
# memory.log has the fields of INFO that begin like this.
LOGGED_SIZES = ("used_memory_rss", "mem_")


def chart_limit(maxmemory: int) -> int:
    """The pod's limit for which the chart sets this `maxmemory`: 75 % of it after 64 MiB."""
    return maxmemory * 4 // 3 + 64 * MIB


def rule_limit(maxmemory: int) -> int:
    """The least memory that the sizing rule of docs/guides/memory.md asks for."""
    return maxmemory * 5 // 4 + 32 * MIB


def take_peak_memory(node: Address) -> int:
    """The node's highest resident memory since the last call, or 0 if it is not running."""
    with suppress(OSError, ValueError):
        process = Path(f"/proc/{pid_of(node)}")
        peak = re.search(r"VmHWM:\s*(\d+) kB", (process / "status").read_text())
        (process / "clear_refs").write_text("5")
        return int(peak[1]) * 1024 if peak else 0
    return 0


class Monitor:
    def __init__(self, cluster: Deployment, report: Report, may_evict: bool) -> None:
        self.report = report
        self.may_evict = may_evict
        self.memory_limit: int | None = None
        self.peaks: Counter[Address] = Counter()
        # The last value of each counter, by the process' run ID and the counter's name.
        self.counters: Counter[tuple[str, str]] = Counter()
        self.log_offsets: Counter[Path] = Counter()
        self.memory_log = (cluster.logs / "memory.log").open("w", buffering=1)
        self.memory_lock = threading.Lock()
        self.counter_lock = threading.Lock()
        self.follow(cluster)
        # A node that does not reply must not delay the samples of memory.
        for sample, seconds in (self._sample_memory, 0.5), (self._sample_counters, 2):
            threading.Thread(target=self._repeat, args=(sample, seconds), daemon=True).start()

    def follow(self, cluster: Deployment) -> None:
        with self.counter_lock:
            self.cluster = cluster
            self.connections = Connections(cluster.login, timeout=2)

    @staticmethod
    def _repeat(sample: Callable[[], None], seconds: float) -> None:
        while True:
            sample()
            time.sleep(seconds)

    def _sample_memory(self) -> None:
        with self.memory_lock:
            for node in self.cluster.nodes:
                self.peaks[node] = max(self.peaks[node], take_peak_memory(node))

    def _sample_counters(self) -> None:
        with self.counter_lock:
            for node in self.cluster.nodes:
                try:
                    info = self.connections.info(node, "server memory stats errorstats")
                except (OSError, ErrorReply):
                    continue
                sizes = " ".join(f"{it}={info[it]}" for it in info if it.startswith(LOGGED_SIZES))
                self.memory_log.write(f"{time.strftime('%T')} {node} {sizes}\n")
                refusals = info.get("errorstat_OOM", "count=0").removeprefix("count=")
                for kind, count in ("OOM reply", refusals), ("eviction", info["evicted_keys"]):
                    if int(count) > self.counters[info["run_id"], kind]:
                        self.counters[info["run_id"], kind] = int(count)
                        if kind == "eviction" and self.may_evict:
                            self.report.step.has_evicted = True
                        else:
                            self.report.fail(kind, f"{node} has counted {count}")

    def end_step(self) -> None:
        self._sample_counters()
        self._sample_memory()
        with self.memory_lock:
            peaks, self.peaks = self.peaks, Counter()
        self.report.step.peak_memory = max(peaks.values(), default=0)
        for node, peak in peaks.most_common():
            if self.memory_limit and peak > self.memory_limit:
                sizes = f"{peak / MB:.0f} MB, and its limit is {self.memory_limit / MB:.0f} MB"
                self.report.fail("resident memory", f"{node} took {sizes}")
        for log in sorted(self.cluster.logs.glob("host*/*.log")):
            self._read_log(log)

    def end_sickness(self, host: str) -> None:
        """A resync may time out while its receiver loses packets. From now on none may."""
        for log in sorted(self.cluster.logs.glob(f"{host}/*.log")):
            self._read_log(log, was_sick=True)

    def _read_log(self, log: Path, was_sick: bool = False) -> None:
        """Finds the transfers in the log, which unlike the counters survives a restart."""
        with log.open("rb") as file:
            file.seek(self.log_offsets[log])
            text = file.read().decode(errors="replace")
            self.log_offsets[log] = file.tell()
        node = f"{log.parent.name}:{log.stem.removeprefix('tessera@')}"
        # A node may copy several shards in a step, but each has its own replication ID.
        resyncs = Counter(re.findall(r"Full resync from primary: (\w+)", text))
        self.report.step.full_resyncs += resyncs.total()
        for count in resyncs.values():
            if count > 1 and not was_sick:
                self.report.fail("second attempt", f"{node} began a full resync {count} times")
        self.report.step.slot_moves += len(re.findall(r"Slot migration \S+ is done", text))
        for line in re.findall(r"Slot migration \S+ has ended.*", text):
            self.report.fail("second attempt", f"{node}: {line}")
        for peer in re.findall(r" addr=(\S+) .* flags=S.*output buffer limits", text):
            self.report.fail("second attempt", f"{node} has dropped {peer} at its buffer limit")
        for line in re.findall(r".*panicked.*", text):
            self.report.fail("crash", f"{node}: {line}")
