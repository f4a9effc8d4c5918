"""Clients go on through a resharding and a rolling restart, and see no error.

    maintenance.py TESSERA DIR PORT CLIENT...

`tessera up` runs three shards in DIR, from PORT on. Each CLIENT is the command line of
`counting.py` or `counting.mjs`. The last line of the output counts the MOVED replies, but for those
of nodes that fail over as they shut down.
"""

import shlex
import subprocess
import sys
import time
from collections.abc import Callable
from typing import Any

from redis import Redis
from redis.backoff import NoBackoff
from redis.maint_notifications import MaintNotificationsConfig
from redis.retry import Retry

TESSERA, DIR = sys.argv[1:3]
PORTS = range(int(sys.argv[3]), int(sys.argv[3]) + 8)


def ask(port: int, *words: str) -> Any:
    config, retry = MaintNotificationsConfig(enabled=False), Retry(NoBackoff(), 0)
    with Redis(
        "127.0.0.1", port, decode_responses=True, maint_notifications_config=config, retry=retry
    ) as node:
        return node.execute_command(*words)


def up(*words: str) -> None:
    subprocess.run([TESSERA, "up", *words, "--dir", DIR], check=True)


def wait_until(is_so: Callable[[], bool]) -> None:
    deadline = time.monotonic() + 60
    while not is_so():
        assert time.monotonic() < deadline, "the cluster does not come so far"
        time.sleep(0.02)


def take_moved() -> int:
    """The MOVED replies of all nodes since the last call."""
    count = 0
    for port in PORTS:
        count += ask(port, "INFO", "errorstats").get("errorstat_MOVED", {}).get("count", 0)
        ask(port, "CONFIG", "RESETSTAT")
    return count


def is_settled() -> bool:
    """Whether all nodes serve, agree on the slots, and each primary has a replica in sync."""
    roles = [ask(port, "INFO", "replication") for port in PORTS]
    return (
        sum(role.get("master_link_status") == "up" for role in roles) == len(PORTS) // 2
        and sum(role.get("slave0", {}).get("state") == "online" for role in roles)
        == len(PORTS) // 2
        and all("cluster_state:ok" in ask(port, "CLUSTER", "INFO") for port in PORTS)
        and len({str(ask(port, "CLUSTER", "SLOTS")) for port in PORTS}) == 1
    )


class Clients:
    """The client programs."""

    def __init__(self, lines: list[str]) -> None:
        pipe = subprocess.PIPE
        self.all = [subprocess.Popen(shlex.split(it), stdin=pipe, stdout=pipe) for it in lines]

    def go_on(self) -> int:
        """Waits until each has had more replies, and gives the number of all replies."""
        for client in self.all:
            assert client.stdin and client.poll() is None, f"{client.args!r} has failed"
            client.stdin.write(b"\n")
            client.stdin.flush()
        lines = [client.stdout.readline() for client in self.all if client.stdout]
        assert all(lines), "a client has failed"
        return sum(map(int, lines))

    def end(self) -> None:
        for client in self.all:
            client.communicate()
            assert client.returncode == 0, f"{client.args!r} has failed"


def restart_all(clients: Clients) -> int:
    """Restarts the replicas, then the primaries. Gives the MOVED replies of CLUSTER FAILOVER."""
    roles = {port: ask(port, "INFO", "replication") for port in PORTS}
    replicas = [port for port in PORTS if roles[port]["role"] == "slave"]
    for replica in replicas:
        up("restart", str(replica))
    moved = 0
    for at, replica in enumerate(replicas):
        primary = roles[replica]["master_port"]
        wait_until(is_settled)
        if at % 2 == 0:
            take_moved()
            ask(replica, "CLUSTER", "FAILOVER")
            wait_until(lambda: ask(primary, "INFO", "replication")["role"] == "slave")  # noqa: B023
            clients.go_on()
            moved += take_moved()
        else:
            ask(primary, "CONFIG", "SET", "shutdown-on-sigterm", "failover")
        up("restart", str(primary))
        assert ask(replica, "INFO", "replication")["role"] == "master"
        clients.go_on()
    return moved


def main() -> None:
    clients = Clients(sys.argv[4:])
    clients.go_on()
    up("scale", "4")
    clients.go_on()
    in_resharding = take_moved()
    wait_until(is_settled)
    in_failovers = restart_all(clients)
    replies = clients.go_on()
    clients.end()
    print(
        f"maintenance: {replies} replies, no error; "
        f"MOVED: {in_resharding} in a resharding, {in_failovers} in two failovers"
    )


if __name__ == "__main__":
    main()
