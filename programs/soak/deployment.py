"""A cluster from the files of `cluster init`, operated as docs/guides/production.md describes."""

import os
import shlex
import signal
import subprocess
from pathlib import Path

from deadline import Deadline, StepFailed
from resp import Address, Connections, Login

REPLICAS = 2


def pid_of(node: Address) -> int:
    return int(Path(f"/run/hosts/{node.host}/tessera@{node.port}.pid").read_text())


def shell(script: str) -> None:
    subprocess.run(["bash", "-ec", script], stdin=subprocess.DEVNULL, check=True)


class Deployment:
    def __init__(self, name: str, hosts: list[str], shards: int, logs: Path) -> None:
        self.name = name
        self.logs = logs
        # The nodes that should be running. Other threads read the list, so it is never modified.
        self.nodes: list[Address] = []
        shape = f"--shards {shards} --replicas {REPLICAS} --min-sync-replicas 1"
        shell(f"tessera cluster init {name} {' '.join(hosts)} {shape} > /dev/null")
        words = Path(name, "tools.conf").read_text().split()
        self.login = Login(f"{name}/ca.crt", password=words[words.index("--pass") + 1])
        self.connections = Connections(self.login, timeout=30)
        for host in hosts:
            self._copy_and_start(host)

    def add_host(self, host: str) -> None:
        shell(f"tessera cluster init {self.name} {host} > /dev/null")
        self._copy_and_start(host)

    def _copy_and_start(self, host: str) -> None:
        ports = sorted(int(file.stem) for file in Path(self.name, host).glob("[0-9]*.conf"))
        units = " ".join(f"tessera@{port}" for port in ports)
        shell(f"""
            tar -C {self.name}/{host} -c . |
                ssh root@{host} runuser -u tessera -- tar -C /etc/tessera -x
            ssh root@{host} systemctl enable --now {units}""")
        self.nodes = self.nodes + [Address(host, port) for port in ports]

    def stop(self, hosts: list[str], deadline: Deadline, how: int = signal.SIGTERM) -> None:
        """Stops the hosts' nodes for good, and frees their disks."""
        pids = [pid_of(node) for node in self.nodes if node.host in hosts]
        self.nodes = [node for node in self.nodes if node.host not in hosts]
        for pid in pids:
            os.kill(pid, how)
        files = [Path(f"/proc/{pid}/exe") for pid in pids]
        deadline.wait(lambda: "a node does not exit" if any(map(Path.exists, files)) else None)
        for host in hosts:
            shell(f"rm -r {self.name}/{host} /run/hosts/{host}/lib/tessera")

    def command(self, subcommand: str, *arguments: str) -> list[str]:
        options = ["--options", f"{self.name}/tools.conf"]
        return ["tessera", "cluster", subcommand, str(self.nodes[0]), *options, *arguments]

    def tool(self, deadline: Deadline, subcommand: str, *arguments: str) -> str:
        """Runs a subcommand of `tessera cluster`, which must succeed, and returns its output."""
        command = self.command(subcommand, *arguments)
        log = self.logs / "tools.log"
        with log.open("a") as file:
            print("$", shlex.join(command), file=file, flush=True)
            start = file.tell()
            tool = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=file, stderr=file)
        try:
            status = tool.wait(deadline.left())
        except subprocess.TimeoutExpired:
            raise deadline.missed(f"`cluster {subcommand}` is still running") from None
        output = log.read_bytes()[start:].decode()
        if status != 0:
            last_lines = " ".join(output.splitlines()[-3:])
            raise StepFailed(f"`cluster {subcommand}` has failed: {last_lines}")
        return output

    def owners(self) -> list[Address]:
        return self.connections.owners(self.nodes[0])

    def await_shape(self, shards: int, deadline: Deadline) -> None:
        """Waits until autopilot is idle, and each of so many shards has its replicas in sync."""
        deadline.wait(lambda: self._unfinished(shards))

    def _unfinished(self, shards: int) -> str | None:
        for node in self.nodes:
            fields = self.connections.call(node, "CLUSTER AUTOPILOT STATUS")
            status = dict(zip(fields[::2], fields[1::2], strict=True))
            if status[b"state"] != b"idle" or int(status[b"shards"]) != shards:
                return f"autopilot is {status[b'state'].decode()}: {status[b'text'].decode()}"
        primaries = set(self.owners())
        if len(primaries) != shards:
            return f"there are {len(primaries)} shards"
        for primary in primaries:
            if primary not in self.nodes:
                return f"{primary} has not been replaced"
            if self.connections.info(primary, "replication").get("sync_replicas") != str(REPLICAS):
                return f"{primary} has a replica that is not in sync"
        return None

    def await_no_primary_on(self, host: str, deadline: Deadline) -> None:
        witness = next(node for node in self.nodes if node.host != host)

        def obstacle() -> str | None:
            hosts = {owner.host for owner in self.connections.owners(witness)}
            return f"{host} still has a primary" if host in hosts else None

        deadline.wait(obstacle)

    def await_failed(self, count: int, deadline: Deadline) -> None:
        """Waits until every running node has marked so many others as failed."""

        def obstacle() -> str | None:
            for node in self.nodes:
                lines = self.connections.call(node, "CLUSTER NODES").decode().splitlines()
                if sum("fail" in line.split()[2].split(",") for line in lines) < count:
                    return f"{node} has not noticed the failure"
            return None

        deadline.wait(obstacle)

    def spare_hosts(self) -> list[str]:
        """The hosts on which no node has a copy of a shard."""
        ranges = self.connections.call(self.nodes[0], "CLUSTER SLOTS")
        used = {copy[0].decode() for _, _, *copies in ranges for copy in copies}
        return [node.host for node in self.nodes if node.host not in used]

    def await_full_resync(self, hosts: list[str], deadline: Deadline) -> None:
        """Waits until a node on one of these empty hosts has become a replica."""

        def obstacle() -> str | None:
            nodes = (node for node in self.nodes if node.host in hosts)
            roles = (self.connections.info(node, "replication")["role"] for node in nodes)
            return None if "slave" in roles else "no spare has replaced a failed node"

        deadline.wait(obstacle)
