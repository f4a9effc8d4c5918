"""redis-py and ioredis find the new primary through Tessera's Sentinels.

Usage: sentinel_clients.py TESSERA FIRST_PORT NODE_PROGRAM
"""

import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import redis


def eventually(what: str, holds: Callable[[], object]) -> None:
    deadline = time.monotonic() + 90
    while time.monotonic() < deadline:
        try:
            if holds():
                return
        except redis.RedisError:
            pass
        time.sleep(0.01)
    sys.exit(f"timed out: {what}")


def start(tessera: str, root: Path, role: str, port: int, lines: str) -> subprocess.Popen[bytes]:
    file = root / f"{port}.conf"
    file.write_text(f"port {port}\ndir {root}\ndbfilename {port}.rdb\nlogfile {port}.log\n{lines}")
    return subprocess.Popen([tessera, role, str(file)])


def knows_all(port: int) -> bool:
    sentinel: Any = redis.Redis(port=port)
    about = sentinel.sentinel_master("shard")
    return (about["num-slaves"], about["num-other-sentinels"]) == (2, 2)


def run(tessera: str, first: int, root: Path, running: list[subprocess.Popen[bytes]]) -> None:
    server = 'save ""\nrepl-diskless-sync-delay 0\n'
    running.append(start(tessera, root, "server", first, server))
    for port in (first + 1, first + 2):
        running.append(start(tessera, root, "server", port, f"{server}slaveof 127.0.0.1 {first}"))
    ports = range(first + 3, first + 6)
    monitor = f"sentinel monitor shard 127.0.0.1 {first} 2"
    running.extend(start(tessera, root, "sentinel", port, monitor) for port in ports)
    eventually("the Sentinels know all", lambda: all(map(knows_all, ports)))

    library: Any = redis
    sentinels = library.Sentinel([("127.0.0.1", port) for port in ports], socket_timeout=5)
    primary = sentinels.master_for("shard", retry=None)
    node = subprocess.Popen(["node", sys.argv[3], *map(str, ports)])
    running.append(node)
    eventually("ioredis writes", lambda: primary.get("ioredis"))
    eventually("all have it", lambda: primary.set("before", 1) and primary.wait(2, 1000) == 2)

    running[0].kill()
    running[0].wait()
    killed = time.monotonic()
    eventually("redis-py writes again", lambda: primary.set("after", 1))
    took = time.monotonic() - killed
    assert primary.get("before") == b"1"
    assert node.wait(timeout=90) == 0
    print(f"redis-py and ioredis found the new primary; redis-py wrote again after {took:.2f} s")


def main() -> None:
    running: list[subprocess.Popen[bytes]] = []
    with tempfile.TemporaryDirectory() as root:
        try:
            run(sys.argv[1], int(sys.argv[2]), Path(root), running)
        finally:
            for process in running:
                process.kill()
                process.wait()


if __name__ == "__main__":
    main()
