"""The command line, and the two sizes of the test."""

import argparse
from dataclasses import dataclass, field, replace
from pathlib import Path

MB = 1_000_000
STEPS = ["backup", "bulk", "restart", "sicken", "replace", "grow", "shrink", "skew", "restore"]
# The other steps are planned, so no client may notice more than a delay.
FAULTS = ("sicken", "replace")
PREREQUISITES = {"shrink": "grow", "restore": "backup"}


@dataclass(frozen=True)
class Options:
    """The defaults are the full size. `NUMBERS` explains the numeric fields."""

    shards: int = 3
    shard_mb: int = 400
    fill_percent: int = 80
    keys: int = 1_500_000
    members: int = 1_000_000
    documents: int = 100_000
    write_mb: int = 5
    transfer_seconds: int = 120
    down_seconds: int = 10
    sick_seconds: int = 60
    skew_seconds: int = 60
    vectors: int = 1000
    slow_seconds: int = 5
    step_limit: int = 600
    is_cache: bool = False
    # Whether greedy clients run during all steps, and not only in their own.
    is_always_greedy: bool = True
    directives: dict[str, str] = field(default_factory=dict)
    steps: list[str] = field(default_factory=lambda: STEPS)
    program: Path | None = None


# As at full size, a restarting node misses more than the backlog holds, and the writes during a
# transfer exceed the soft limit of a replica's buffer for longer than it allows. The shards are
# less full, because buffers of a fixed size would take most of the remaining 20 %. The new tenants
# take 1 % of `maxmemory` a second, twice as much as at full size.
SMALL = Options(
    shard_mb=14,
    fill_percent=50,
    keys=6000,
    members=10_000,
    documents=1000,
    write_mb=1,
    transfer_seconds=5,
    down_seconds=1,
    sick_seconds=8,
    skew_seconds=50,
    vectors=100,
    slow_seconds=4,
    step_limit=180,
    # The code of a debug build takes the memory that is meant for their buffers.
    is_always_greedy=False,
    directives={
        "repl-backlog-size": "128kb",
        "client-output-buffer-limit": "replica 8mb 512kb 2",
    },
)

NUMBERS = {
    "shards": "shards at the start, at most 3",
    "shard_mb": "memory to which values of 50 kB fill each shard",
    "fill_percent": "the fullest shard's share of maxmemory",
    "keys": "small keys in the cluster",
    "members": "members of the sorted set",
    "documents": "documents in the search index",
    "write_mb": "MB written per second",
    "transfer_seconds": "how long a throttled transfer should take",
    "down_seconds": "how long a restarted node stays down",
    "sick_seconds": "how long a host stays sick after its primaries have moved",
    "skew_seconds": "how long the new tenants take to write their data",
    "vectors": "vectors that each of eight loaders adds in one pipeline",
    "slow_seconds": "how long the slow read and the slow write take",
    "step_limit": "seconds after which a step has failed to end",
}


def positive(text: str) -> int:
    if int(text) < 1:
        raise ValueError(text)
    return int(text)


def parse_options(arguments: list[str]) -> Options:
    parser = argparse.ArgumentParser(
        prog="scripts/soak", description="Runs routine operations on a large, busy cluster."
    )
    parser.add_argument(
        "steps",
        nargs="*",
        metavar="STEP",
        help=f"{', '.join(STEPS)} (all); shrink includes grow, and restore includes backup",
    )
    parser.add_argument("--small", action="store_true", help="run the scaled-down version")
    parser.add_argument(
        "--cache", action="store_true", help="run a full LRU cache, without the step skew"
    )
    parser.add_argument("--program", type=Path, help="test this instead of building a release")
    parser.add_argument(
        "--set",
        nargs=2,
        action="append",
        default=[],
        metavar=("DIRECTIVE", "VALUE"),
        help="set this on all nodes",
    )
    for name, text in NUMBERS.items():
        defaults = f"{getattr(Options(), name)}; small: {getattr(SMALL, name)}"
        flag = "--" + name.replace("_", "-")
        parser.add_argument(flag, type=positive, metavar="N", help=f"{text} ({defaults})")
    given = parser.parse_intermixed_args(arguments)
    if unknown := set(given.steps) - set(STEPS):
        parser.error(f"no such step: {', '.join(sorted(unknown))}")
    if (given.shards or 0) > 3:
        parser.error("--shards is at most 3")

    base = SMALL if given.small else Options()
    wanted = given.steps or STEPS
    if given.cache:
        if "skew" in given.steps:
            parser.error("a full cache cannot be skewed")
        wanted = [step for step in wanted if step != "skew"]
        directives = base.directives | {"maxmemory-policy": "allkeys-lru"}
        base = replace(base, is_cache=True, fill_percent=100, directives=directives)
    needed = [PREREQUISITES.get(step) for step in wanted]
    return replace(
        base,
        steps=[step for step in STEPS if step in wanted + needed],
        program=given.program,
        directives=base.directives | dict(given.set),
        **{name: getattr(given, name) for name in NUMBERS if getattr(given, name)},
    )
