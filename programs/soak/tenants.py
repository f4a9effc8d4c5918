"""Tenants of Zipf-distributed sizes, whose hash tags all lead to one shard."""

import itertools
import random
import time
from collections.abc import Iterator

from dataset import PADDING, VALUE_BYTES, exchange
from deadline import Deadline
from deployment import Deployment
from resp import Address, slot_of

TENANTS = 12
# The allocator rounds a value up to this size.
ALLOCATED_BYTES = 56 * 1024
BATCHES_PER_SECOND = 5


def value_of(key: bytes) -> bytes:
    return key + PADDING[: VALUE_BYTES - len(key)]


class Tenants:
    def __init__(self, cluster: Deployment, primary: Address, total_bytes: int) -> None:
        self.cluster = cluster
        owners = cluster.owners()
        names = (b"tenant%d" % number for number in itertools.count())
        tags = list(
            itertools.islice((it for it in names if owners[slot_of(it)] == primary), TENANTS)
        )
        weights = [1 / rank for rank in range(1, TENANTS + 1)]
        chosen = random.Random(0).choices(tags, weights, k=total_bytes // ALLOCATED_BYTES)
        self.keys = [(slot_of(tag), b"{%b}:%d" % (tag, n)) for n, tag in enumerate(chosen)]

    def write(self, seconds: int, deadline: Deadline) -> None:
        """Writes all keys at a steady rate. An OOM reply fails the step."""
        batches = seconds * BATCHES_PER_SECOND
        for batch in range(batches):
            start = time.monotonic()
            keys = self.keys[batch::batches]
            writes = ((slot, [b"SET", key, value_of(key)]) for slot, key in keys)
            for _ in exchange(self.cluster, writes, deadline):
                pass
            time.sleep(max(0, start + 1 / BATCHES_PER_SECOND - time.monotonic()))

    def damaged(self, deadline: Deadline) -> Iterator[str]:
        reads = ((slot, [b"GET", key]) for slot, key in self.keys)
        for command, value in exchange(self.cluster, reads, deadline):
            if value != value_of(command[1]):
                yield command[1].decode()
