"""The data: small keys, values of 50 kB and one large sorted set.

The clients overwrite the large values, and a few small keys and members. Each of these is a *cell*,
which holds the number of its last write, or 0. Everything else keeps its first value.
"""

import itertools
import random
import time
from collections import defaultdict
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from typing import Any, Literal

from deadline import Deadline, StepFailed
from deployment import Deployment
from options import MB, Options
from resp import Address, Command, ErrorReply, slot_of

VALUE_BYTES = 50_000
# Random bytes, so that compression does not shrink the transfers.
PADDING = random.Random(0).randbytes(2 * VALUE_BYTES)
VERSION_BYTES = 12
# The version of a cell that does not exist.
MISSING = -1
SMALL_CELLS = 200
# A shard gets this many large values even if the other data exceeds its size.
MIN_LARGE_VALUES = 100
PIPELINE = 40
KEYS_PER_COMMAND = 100
MEMBERS_PER_COMMAND = 1000
# A new shard gets the first slots of the others, so the set moves when the cluster grows.
SET_SLOT = 0
SET_KEY = next(b"set:{%d}" % n for n in itertools.count() if slot_of(b"%d" % n) == SET_SLOT)

# A slot and a command for its owner.
Request = tuple[int, Command]


@dataclass(frozen=True)
class Cell:
    kind: Literal["large", "small", "member"]
    number: int

    @property
    def name(self) -> bytes:
        return b"%b:{%d}" % (self.kind.encode(), self.number)

    @property
    def slot(self) -> int:
        return SET_SLOT if self.kind == "member" else slot_of(b"%d" % self.number)

    def value(self, version: int) -> bytes:
        if self.kind == "member":
            return b"%d" % version
        start = (self.number + version) % VALUE_BYTES
        size = VALUE_BYTES - VERSION_BYTES if self.kind == "large" else 0
        return b"%0*d" % (VERSION_BYTES, version) + PADDING[start : start + size]

    def write(self, version: int) -> Command:
        if self.kind == "member":
            return [b"ZADD", SET_KEY, self.value(version), self.name]
        return [b"SET", self.name, self.value(version)]

    def read(self, last_byte: int = -1) -> Command:
        if self.kind == "member":
            return [b"ZSCORE", SET_KEY, self.name]
        return [b"GETRANGE", self.name, b"0", b"%d" % last_byte]


def version_in(reply: bytes | None) -> int | None:
    """The version that a cell's value begins with, or None if it is damaged."""
    if not reply:
        return MISSING
    return int(reply[:VERSION_BYTES]) if reply[:VERSION_BYTES].isdigit() else None


def exchange(
    cluster: Deployment, requests: Iterable[Request], deadline: Deadline
) -> Iterator[tuple[Command, Any]]:
    """Pipelines repeatable requests, and yields each command with its reply, in any order."""
    source = iter(requests)
    owners = cluster.owners()
    while batch := list(itertools.islice(source, PIPELINE)):
        while batch:
            if not deadline.left():
                raise deadline.missed("the data is still being written or read")
            by_owner: dict[Address, list[Request]] = defaultdict(list)
            for request in batch:
                by_owner[owners[request[0]]].append(request)
            batch = []
            for owner, part in by_owner.items():
                replies = cluster.connections.pipeline(owner, [command for _, command in part])
                for request, reply in zip(part, replies, strict=True):
                    if not isinstance(reply, ErrorReply):
                        yield request[1], reply
                    # Autopilot may still even out the primaries.
                    elif str(reply).startswith(("MOVED", "CLUSTERDOWN", "TRYAGAIN", "UNCOMMITTED")):
                        batch.append(request)
                    else:
                        raise StepFailed(f"{owner} replies {reply}")
            if batch:
                time.sleep(0.1)
                owners = cluster.owners()


def data_memory(cluster: Deployment, node: Address) -> int:
    """The bytes that count toward `maxmemory`."""
    info = cluster.connections.info(node, "memory")
    return int(info["used_memory"]) - int(info["mem_not_counted_for_evict"])


def small_value(key: bytes) -> bytes:
    return key.rjust(32, b".")


class Dataset:
    def __init__(self, options: Options) -> None:
        self.options = options
        self.large: list[Cell] = []
        self.written_large = 0
        self.small = [Cell("small", number) for number in range(SMALL_CELLS)]
        self.small += [Cell("member", number) for number in range(SMALL_CELLS)]

    @property
    def snapshot_bytes(self) -> int:
        """Roughly the size of all shards' snapshots together."""
        return self.written_large * VALUE_BYTES + self.options.keys * 45 + self.options.members * 22

    def _key_groups(self) -> Iterator[tuple[int, list[bytes]]]:
        for first in range(0, self.options.keys, KEYS_PER_COMMAND):
            count = min(KEYS_PER_COMMAND, self.options.keys - first)
            yield slot_of(b"%d" % first), [b"key:{%d}:%d" % (first, n) for n in range(count)]

    def _member_groups(self) -> Iterator[list[bytes]]:
        """Each member is named after its score."""
        for first in range(0, self.options.members, MEMBERS_PER_COMMAND):
            last = min(first + MEMBERS_PER_COMMAND, self.options.members)
            yield [b"member:%d" % score for score in range(first, last)]

    def _first_writes(self) -> Iterator[Request]:
        for slot, keys in self._key_groups():
            yield slot, [b"MSET", *(word for key in keys for word in (key, small_value(key)))]
        for members in self._member_groups():
            pairs = (word for it in members for word in (it.removeprefix(b"member:"), it))
            yield SET_SLOT, [b"ZADD", SET_KEY, *pairs]
        for cell in self.small:
            yield cell.slot, cell.write(0)

    def fill(self, cluster: Deployment, deadline: Deadline) -> None:
        for _ in exchange(cluster, self._first_writes(), deadline):
            pass
        owners = cluster.owners()
        candidates = (Cell("large", number) for number in itertools.count())
        for primary in set(owners):
            cells = (cell for cell in candidates if owners[cell.slot] == primary)
            count = MIN_LARGE_VALUES
            # A value takes more memory than its length, so the size is approached in rounds.
            while count > 0:
                added = list(itertools.islice(cells, count))
                for _ in exchange(cluster, ((it.slot, it.write(0)) for it in added), deadline):
                    pass
                self.large += added
                room = self.options.shard_mb * MB - data_memory(cluster, primary)
                count = room // (2 * VALUE_BYTES)
        self.written_large = len(self.large)
        if self.options.is_cache:
            # The clients write twice as many values as fit.
            self.large += itertools.islice(candidates, self.written_large)

    def read_cells(self, cluster: Deployment, deadline: Deadline) -> dict[Cell, int | None]:
        """The version of each cell, or None if its value is damaged."""
        cells = {tuple(cell.read()): cell for cell in self.large + self.small}
        versions = {}
        for command, reply in exchange(cluster, ((c.slot, r) for r, c in cells.items()), deadline):
            cell = cells[tuple(command)]
            version = version_in(reply)
            is_intact = version == MISSING or version is not None and reply == cell.value(version)
            versions[cell] = version if is_intact else None
        return versions

    def _is_wrong(self, found: bytes | None, written: bytes) -> bool:
        return found != written and not (found is None and self.options.is_cache)

    def damaged_constants(self, cluster: Deployment, deadline: Deadline) -> Iterator[str]:
        """Reads every key and member that the clients do not write, and yields the wrong ones."""
        reads = ((slot, [b"MGET", *keys]) for slot, keys in self._key_groups())
        for command, values in exchange(cluster, reads, deadline):
            for key, value in zip(command[1:], values, strict=True):
                if self._is_wrong(value, small_value(key)):
                    yield f"{key.decode()} is {value!r}"
        reads = ((SET_SLOT, [b"ZMSCORE", SET_KEY, *members]) for members in self._member_groups())
        for command, scores in exchange(cluster, reads, deadline):
            for member, score in zip(command[2:], scores, strict=True):
                if self._is_wrong(score, member.removeprefix(b"member:")):
                    yield f"{member.decode()} has the score {score!r}"
