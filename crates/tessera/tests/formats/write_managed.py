#!/usr/bin/env python3
"""Has a released program write the files of autopilot, dated backups and `cluster init`.

Usage: write_managed.py PROGRAM DIRECTORY. README.md describes the files.
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

# `RECORDED_PORT` in fixture.rs.
PORT = 20100
PORTS = range(PORT, PORT + 6)
# `KEYS` in managed.rs.
KEYS = 60
CONFIG = f"""\
bind 127.0.0.1
io-threads 1
cluster-enabled yes
cluster-autopilot yes
cluster-seeds 127.0.0.1:{PORT}
cluster-bus-secret 0123456789abcdef
cluster-shards 3
cluster-replicas 1
target-sync-replicas -1
appendonly yes
appendfsync always
save ""
enable-debug-command yes
user retired on nopass +@all
"""


@dataclass
class Release:
    """The released program, and the directory in which it runs."""

    program: Path
    work: Path

    def run(self, line: str) -> str:
        return subprocess.check_output([self.program, *line.split()], cwd=self.work, text=True)

    def ask(self, port: int, line: str) -> str:
        return self.run(f"cli -e -c -p {port} {line}").strip()

    def having(self, line: str, text: str) -> list[int]:
        """The ports of the nodes whose reply to a command contains the text."""
        return [port for port in PORTS if text in self.ask(port, line)]

    def start(self, port: int) -> subprocess.Popen[bytes]:
        directory = self.work / "drain" / str(port)
        directory.mkdir(parents=True)
        (directory / "redis.conf").write_text(f"port {port}\n{CONFIG}")
        words = [str(self.program), "server", "redis.conf"]
        return subprocess.Popen(words, cwd=directory, stdout=subprocess.DEVNULL)


def wait_until(condition: Callable[[], object]) -> None:
    deadline = time.monotonic() + 120
    while not condition():
        assert time.monotonic() < deadline
        time.sleep(0.05)


def fill_and_back_up(release: Release) -> None:
    """Takes two backups. Only the second has the keys and the shared settings."""
    backup = f"cluster backup 127.0.0.1:{PORT} dated --keep 2"
    release.run(backup)
    for number in range(KEYS):
        release.ask(PORT, f"SET key:{number} {number}")
    release.ask(PORT, "CONFIG SHARED SET maxmemory 1gb slowlog-max-len 77")
    release.ask(PORT, "ACL SHARED SETUSER app on >secret ~key:* +get")
    release.ask(PORT, "ACL SHARED DELUSER retired")
    release.run(backup)


def begin_drain(release: Release) -> None:
    """Drains the first node's shard, until one move has ended and the other is at its cutover."""
    shard = release.having("CLUSTER MYSHARDID", release.ask(PORT, "CLUSTER MYSHARDID"))
    primaries = release.having("INFO", "role:master")
    [source] = set(shard) & set(primaries)
    release.ask(source, "DEBUG SLOTMIGRATION PREVENT-PAUSE 1")
    names = [release.ask(port, "CLUSTER MYID") for port in shard]

    def request_drain() -> bool:
        for name in names:
            release.ask(PORT, f"CLUSTER AUTOPILOT DRAIN {name}")
        status = json.loads(release.ask(PORT, "--json CLUSTER AUTOPILOT STATUS"))
        return set(status["draining"]) == set(names)

    def importers() -> set[int]:
        return set(release.having("INFO", "slot_migration_imports:1")) & set(primaries)

    wait_until(request_drain)
    release.ask(PORT, "CONFIG SHARED SET cluster-shards 2")
    wait_until(importers)
    [second] = set(primaries) - importers() - {source}
    release.ask(second, "DEBUG SLOTMIGRATION PREVENT-FAILOVER 1")
    release.ask(source, "DEBUG SLOTMIGRATION PREVENT-PAUSE 0")
    wait_until(lambda: importers() == {second})
    # The source sends the keys and releases the slots meanwhile.
    time.sleep(1)
    for port in PORTS:
        release.ask(port, "CLUSTER SAVECONFIG")
    assert importers() == {second}, "too late: try again"


def write_cluster(release: Release) -> None:
    nodes = [release.start(port) for port in PORTS]
    try:
        wait_until(lambda: len(list(release.work.glob("drain/*/*.settings"))) == len(PORTS))
        wait_until(lambda: release.having("INFO", "autopilot_state:idle") == list(PORTS))
        fill_and_back_up(release)
        begin_drain(release)
    finally:
        for node in nodes:
            node.kill()
        for node in nodes:
            node.wait()
    for path in release.work.glob("drain/*/nodes.conf"):
        path.write_text(re.sub(r"(keptCopy \S+):\d+", r"\1:1", path.read_text()))


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    with tempfile.TemporaryDirectory() as temporary:
        release = Release(Path(sys.argv[1]).resolve(), Path(temporary))
        write_cluster(release)
        release.run(f"cluster init init 127.0.0.1=a 127.0.0.2=b 127.0.0.3=c --port {PORT}")
        ignore = shutil.ignore_patterns("*.lock", "*.journal")
        for name in ["drain", "dated", "init"]:
            shutil.copytree(release.work / name, Path(sys.argv[2]) / name, ignore=ignore)


if __name__ == "__main__":
    main()
