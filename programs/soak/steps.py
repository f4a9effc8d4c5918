"""The operations under test. Each returns once the cluster is fully replicated again."""

import math
import re
import signal
import threading
import time
from collections import Counter
from pathlib import Path

from bulk import BulkLoad, no_failover
from dataset import SET_SLOT, Dataset, data_memory
from deadline import Deadline
from deployment import REPLICAS, Deployment
from history import History
from monitor import MIB, Monitor, chart_limit
from network import CLIENTS, Network
from options import MB, Options
from report import Report
from search import Documents
from services import DESTINATION, await_minio
from tenants import Tenants
from writers import TIMEOUT_SECONDS

LOSS_PERCENT = 40
# How far the fullest shard may be above the average after a resize.
UNEVEN_PERCENT = 15
# What the new tenants' shard would use without balancing, against `maxmemory`.
SKEW_PERCENT = 110
# Autopilot must not act for this long once the tenants' data is in place.
STILL_SECONDS = 10


class Steps:
    def __init__(self, options: Options, network: Network, report: Report, logs: Path) -> None:
        self.options = options
        self.network = network
        self.report = report
        self.data = Dataset(options)
        self.documents = Documents(options, report)
        self.history = History(options.is_cache)
        self.cluster = Deployment("prod", ["host1", "host2", "host3"], options.shards, logs)
        self.monitor = Monitor(self.cluster, report, options.is_cache)
        self.maxmemory = 0
        self.backup_start = math.inf
        # Each host has a node for each shard, and a new shard needs one for each copy.
        self.added_hosts = ["host5", "host6", "host7"][: math.ceil((1 + REPLICAS) / options.shards)]

    def fill(self, deadline: Deadline) -> str:
        """Writes the data, sets `maxmemory` to match, and returns a summary."""
        cluster = self.cluster
        cluster.await_shape(self.options.shards, deadline)
        for name, value in self.options.directives.items():
            cluster.tool(deadline, "config", "set", name, value)
        self.documents.fill(cluster, deadline)
        self.data.fill(cluster, deadline)
        sizes = self._sizes()
        limit = math.ceil(max(sizes) * 100 / self.options.fill_percent / MIB) * MIB
        cluster.tool(deadline, "config", "set", "maxmemory", str(limit))
        self.maxmemory = limit
        self.monitor.memory_limit = chart_limit(limit)
        cluster.await_shape(self.options.shards, deadline)
        return (
            f"The shards use {', '.join(f'{size / MB:.0f}' for size in sizes)} MB. maxmemory is "
            f"{limit / MB:.0f} MB, for which the chart allows "
            f"{chart_limit(limit) / MB:.0f} MB of resident memory."
        )

    def _sizes(self) -> list[int]:
        return [data_memory(self.cluster, primary) for primary in set(self.cluster.owners())]

    def _snapshot_rate(self) -> float:
        """Bytes per second for one shard's snapshot. The receiver must outpace the writes."""
        rate = self.data.snapshot_bytes / self.options.transfer_seconds
        return max(rate, 1.5 * self.options.write_mb * MB) / self.options.shards

    def backup(self, deadline: Deadline) -> None:
        await_minio(deadline)
        self.backup_start = time.monotonic()
        with self.network.slow_snapshots([CLIENTS], self._snapshot_rate()):
            output = self.cluster.tool(deadline, "backup", DESTINATION)
        # An attempt whose pause was too short has transferred nothing, and does not count.
        transfers = Counter(re.findall(r"(\S+) -> Saving RDB", output))
        if not transfers:
            self.report.fail("no transfer", "the backup's output shows none")
        for node, count in transfers.items():
            if count > 1:
                self.report.fail("second attempt", f"the backup of {node} began {count} times")

    def bulk(self, deadline: Deadline) -> None:
        with no_failover(self.cluster, self.report):
            BulkLoad(self.cluster, self.options, self.report, deadline).run()
            self.cluster.await_shape(self.options.shards, deadline)

    def restart(self, deadline: Deadline) -> None:
        script = Path("restart-node")
        script.write_text(
            "#!/bin/sh -e\n"
            'ssh "root@$TESSERA_NODE_HOSTNAME" systemctl stop "tessera@$2"\n'
            f"sleep {self.options.down_seconds}\n"
            'ssh "root@$TESSERA_NODE_HOSTNAME" systemctl start "tessera@$2"\n'
        )
        script.chmod(0o755)
        self.cluster.tool(deadline, "restart", "--exec", "./restart-node")
        self.cluster.await_shape(self.options.shards, deadline)

    def sicken(self, deadline: Deadline) -> None:
        """The host with the sorted set's primary loses packets, and the others must go on."""
        cluster = self.cluster
        sick = cluster.owners()[SET_SLOT].host
        seconds = self.options.sick_seconds
        with self.network.losing_packets(sick, LOSS_PERCENT):
            cluster.await_no_primary_on(sick, deadline)
            # A writer that waits for the old primary needs this long to give up.
            time.sleep(TIMEOUT_SECONDS)
            before = self.report.step.written_bytes
            time.sleep(seconds)
            rate = (self.report.step.written_bytes - before) / seconds / MB
        self.monitor.end_sickness(sick)
        if rate < self.options.write_mb / 2:
            self.report.fail("no progress", f"{rate:.1f} MB/s were written while {sick} was sick")
        cluster.await_shape(self.options.shards, deadline)

    def replace(self, deadline: Deadline) -> None:
        """The host with the sorted set's primary fails silently, and an empty one takes over."""
        cluster = self.cluster
        lost = cluster.owners()[SET_SLOT].host
        failed = sum(node.host == lost for node in cluster.nodes)
        self.network.disconnect(lost)
        cluster.stop([lost], deadline, signal.SIGKILL)
        # A spare that joins before the failure is noticed waits for cluster-replace-after.
        cluster.await_failed(failed, deadline)
        cluster.add_host("host4")
        receivers = cluster.spare_hosts()
        with self.network.slow_snapshots(receivers, self._snapshot_rate()):
            cluster.await_full_resync(receivers, deadline)
            # Catching up at the throttled rate would take longer than the snapshot itself.
            timer = threading.Timer(1.25 * self.options.transfer_seconds, self.network.unthrottle)
            timer.daemon = True
            timer.start()
            cluster.await_shape(self.options.shards, deadline)
            timer.cancel()
        cluster.tool(deadline, "drain", lost)

    def _resize(self, shards: int, deadline: Deadline) -> None:
        moving_bytes = self.data.snapshot_bytes / (self.options.shards + 1)
        writes = self.options.write_mb * MB / (self.options.shards + 1)
        rate = max(moving_bytes / self.options.transfer_seconds, 1.5 * writes)
        with self.network.slow_migrations(rate):
            self.cluster.tool(deadline, "config", "set", "cluster-shards", str(shards))
            self.cluster.await_shape(shards, deadline)
        deadline.wait(self._unevenness)

    def _unevenness(self) -> str | None:
        """The sources of a move may take a while to delete their keys."""
        sizes = self._sizes()
        is_even = max(sizes) <= (1 + UNEVEN_PERCENT / 100) * sum(sizes) / len(sizes)
        return None if is_even else f"the shards use {[size // MB for size in sizes]} MB"

    def grow(self, deadline: Deadline) -> None:
        for host in self.added_hosts:
            self.cluster.add_host(host)
        self._resize(self.options.shards + 1, deadline)

    def shrink(self, deadline: Deadline) -> None:
        self._resize(self.options.shards, deadline)
        for host in self.added_hosts:
            self.cluster.tool(deadline, "drain", host)
        self.cluster.stop(self.added_hosts, deadline)
        self.cluster.await_shape(self.options.shards, deadline)

    def skew(self, deadline: Deadline) -> None:
        """New tenants write more to one shard than it has room for."""
        cluster = self.cluster
        primary = cluster.owners()[SET_SLOT]
        total = self.maxmemory * SKEW_PERCENT // 100 - data_memory(cluster, primary)
        tenants = Tenants(cluster, primary, total)
        tenants.write(self.options.skew_seconds, deadline)
        time.sleep(STILL_SECONDS / 2)
        cluster.await_shape(self.options.shards, deadline)
        owners = cluster.owners()
        time.sleep(STILL_SECONDS)
        # The primaries may change places, but no slot may change its neighbors.
        if len(set(zip(owners, cluster.owners(), strict=True))) != self.options.shards:
            self.report.fail("needless move", "slots still move after the tenants' last write")
        for key in tenants.damaged(deadline):
            self.report.fail("lost write", f"{key} is missing or damaged")

    def check_data(self, deadline: Deadline, moment: float) -> None:
        """Reads all data, which must have every write that was acknowledged before the moment."""
        for loss in self.history.losses(self.data.read_cells(self.cluster, deadline), moment):
            self.report.fail("lost write", loss)
        for damage in self.data.damaged_constants(self.cluster, deadline):
            self.report.fail("lost write", damage)
        self.documents.check(self.cluster, deadline)

    def restore(self, deadline: Deadline) -> None:
        old = self.cluster
        old.stop(sorted({node.host for node in old.nodes}), deadline)
        hosts = ["host6", "host7", "host8"]
        self.cluster = Deployment("rescue", hosts, self.options.shards, old.logs)
        self.monitor.follow(self.cluster)
        self.cluster.await_shape(self.options.shards, deadline)
        self.cluster.tool(deadline, "restore", DESTINATION, "--settings")
        self.cluster.await_shape(self.options.shards, deadline)
        self.check_data(deadline, self.backup_start)
