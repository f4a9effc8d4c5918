"""Connects the hosts through `wire.c`, which delays and drops packets, and throttles transfers."""

import socket
import statistics
import subprocess
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path

HOSTS = [f"host{number}" for number in range(1, 9)]
# The test's own namespace, with the clients, the tools and MinIO.
CLIENTS = "host9"
# Half of the round trip of 2 ms, less the time that the router needs to wake up.
DELAY_MICROSECONDS = 950
# Larger socket buffers would take in a good part of a small shard at once.
SEND_BUFFER = "4096 65536 524288"


def number_of(host: str) -> int:
    return int(host.removeprefix("host"))


def mask_of(hosts: Iterable[str]) -> int:
    return sum(1 << number_of(host) for host in set(hosts))


class Network:
    def __init__(self, wire: Path) -> None:
        # Without a higher priority, the round trip would grow with the load on the machine.
        command = ["nice", "-n", "-20", str(wire), str(DELAY_MICROSECONDS)]
        self.wire = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE)
        assert self.wire.stdout and self.wire.stdout.readline(), "the router has not started"
        script = ["ip link del hosts"]
        for host in [*HOSTS, CLIENTS]:
            device = f"wire{number_of(host)}"
            inside = ""
            if host != CLIENTS:
                inside = f"ip netns exec {host}"
                script += [f"ip -n {host} addr flush eth0", f"ip link set {device} netns {host}"]
            script += [
                f"{inside} sh -ec 'ip addr add 10.0.0.{number_of(host)}/24 dev {device}",
                f"ip link set {device} txqueuelen 10000 up",
                f"echo {SEND_BUFFER} > /proc/sys/net/ipv4/tcp_wmem'",
            ]
        subprocess.run(["sh", "-ec", "\n".join(script)], check=True)

    def round_trip_ms(self) -> float:
        """The median time in which a host refuses a connection."""
        times = []
        for _ in range(51):
            with socket.socket() as probe, suppress(ConnectionRefusedError):
                probe.settimeout(5)
                start = time.monotonic()
                probe.connect(("10.0.0.1", 1))
            times.append(time.monotonic() - start)
        return 1000 * statistics.median(times)

    def disconnect(self, host: str) -> None:
        device = f"wire{number_of(host)}"
        subprocess.run(["ip", "-n", host, "link", "set", device, "down"], check=True)

    @contextmanager
    def slow_snapshots(self, receivers: Iterable[str], rate: float) -> Iterator[None]:
        """Limits each connection on which a node replies to these hosts, in bytes per second."""
        self._throttle(mask_of(HOSTS), mask_of(receivers), True, rate)
        yield
        self.unthrottle()

    @contextmanager
    def slow_migrations(self, rate: float) -> Iterator[None]:
        """Limits each connection on which a node sends commands to another host."""
        self._throttle(mask_of(HOSTS), mask_of(HOSTS), False, rate)
        yield
        self.unthrottle()

    @contextmanager
    def losing_packets(self, host: str, percent: int) -> Iterator[None]:
        self._set(f"loss {number_of(host)} {percent}")
        yield
        self._set("loss 0 0")

    def unthrottle(self) -> None:
        self._throttle(0, 0, False, 0)

    def _throttle(self, senders: int, receivers: int, from_node: bool, rate: float) -> None:
        self._set(f"throttle {senders} {receivers} {from_node:d} {rate}")

    def _set(self, line: str) -> None:
        assert self.wire.stdin
        self.wire.stdin.write(f"{line}\n".encode())
        self.wire.stdin.flush()
