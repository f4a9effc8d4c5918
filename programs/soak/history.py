"""The writes to each cell, which decide what a read of it may return."""

import itertools
import math
import time
from collections import defaultdict
from collections.abc import Iterator
from dataclasses import dataclass

from dataset import MISSING, Cell


@dataclass
class Write:
    version: int
    sent: float
    # A write that got no reply may take effect at any later time, or never.
    acknowledged: float = math.inf


class History:
    """Each cell has a single writer, so its versions rise in the order of its writes."""

    def __init__(self, may_evict: bool) -> None:
        self.may_evict = may_evict
        self.versions = itertools.count(1)
        self.writes: dict[Cell, list[Write]] = defaultdict(lambda: [Write(0, 0, 0)])

    def begin(self, cell: Cell) -> Write:
        write = Write(next(self.versions), time.monotonic())
        self.writes[cell].append(write)
        return write

    def _find(self, cell: Cell, version: int | None) -> Write | None:
        return next((it for it in reversed(self.writes[cell]) if it.version == version), None)

    def loss(self, cell: Cell, version: int | None, moment: float) -> str | None:
        """Describes the loss if this version lacks a write acknowledged before the moment."""
        if version == MISSING and self.may_evict:
            return None
        last = next(it for it in reversed(self.writes[cell]) if it.acknowledged < moment)
        found = self._find(cell, version)
        if found and (found.version >= last.version or found.acknowledged == math.inf):
            return None
        state = {None: "is damaged", MISSING: "is missing"}.get(version, f"has version {version}")
        return f"{cell.name.decode()} {state}, but version {last.version} was acknowledged"

    def losses(self, versions: dict[Cell, int | None], moment: float) -> Iterator[str]:
        """Checks that the versions are a consistent cut, taken no earlier than the moment.

        A cut that contains a write must contain all that were acknowledged before it was sent.
        """
        found = (self._find(cell, version) for cell, version in versions.items())
        cut = max([moment, *(write.sent for write in found if write)])
        for cell, version in versions.items():
            if loss := self.loss(cell, version, cut):
                yield loss
