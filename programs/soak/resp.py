"""A small RESP2 client over TLS, which costs little CPU time and hides no error."""

import binascii
import select
import socket
import ssl
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Any, NamedTuple

SLOTS = 16384
CONNECT_SECONDS = 2
Command = Sequence[bytes]


class Address(NamedTuple):
    host: str
    port: int

    def __str__(self) -> str:
        return f"{self.host}:{self.port}"


class ErrorReply(Exception):
    pass


@dataclass(frozen=True)
class Login:
    authority: str
    password: str


def slot_of(tag: bytes) -> int:
    return binascii.crc_hqx(tag, 0) % SLOTS


def encode(command: Command) -> bytes:
    words = [b"$%d\r\n%b\r\n" % (len(word), word) for word in command]
    return b"*%d\r\n%b" % (len(command), b"".join(words))


class Connection:
    """Raises OSError if the node is unreachable, or silent for `timeout` seconds."""

    def __init__(self, address: Address, login: Login, timeout: float) -> None:
        self.address = address
        context = ssl.create_default_context(cafile=login.authority)
        plain = socket.create_connection(address, CONNECT_SECONDS)
        plain.settimeout(timeout)
        plain.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.socket = context.wrap_socket(plain, server_hostname=address.host)
        self.input = self.socket.makefile("rb", 1 << 16)
        (reply,) = self.pipeline([[b"AUTH", login.password.encode()]])
        if isinstance(reply, ErrorReply):
            raise reply

    def pipeline(self, commands: Sequence[Command]) -> list[Any]:
        """Runs the commands, and returns error replies among the others."""
        self.socket.sendall(b"".join(map(encode, commands)))
        return [self._read() for _ in commands]

    def is_closed(self) -> bool:
        """Whether the node has closed this idle connection, which a client's pool would check."""
        poller = select.poll()
        poller.register(self.socket, select.POLLIN)
        return bool(poller.poll(0))

    def _read(self) -> Any:
        line = self.input.readline()
        if not line.endswith(b"\r\n"):
            raise ConnectionError(f"{self.address} has closed the connection")
        kind, text = line[:1], line[1:-2]
        if kind == b"+":
            return text
        if kind == b"-":
            return ErrorReply(text.decode())
        number = int(text)
        if kind == b":":
            return number
        if number < 0:
            return None
        if kind == b"*":
            return [self._read() for _ in range(number)]
        value = self.input.read(number + 2)
        if len(value) < number + 2:
            raise ConnectionError(f"{self.address} has closed the connection")
        return value[:-2]


class Connections:
    """One thread's connections, which are opened on demand and dropped when they fail."""

    def __init__(self, login: Login, timeout: float) -> None:
        self.login = login
        self.timeout = timeout
        self.open: dict[Address, Connection] = {}

    def pipeline(self, address: Address, commands: Sequence[Command]) -> list[Any]:
        connection = self.open.pop(address, None)
        if not connection or connection.is_closed():
            connection = Connection(address, self.login, self.timeout)
        connection.socket.settimeout(self.timeout)
        replies = connection.pipeline(commands)
        self.open[address] = connection
        return replies

    def call(self, address: Address, line: str) -> Any:
        (reply,) = self.pipeline(address, [line.encode().split()])
        if isinstance(reply, ErrorReply):
            raise reply
        return reply

    def info(self, address: Address, sections: str) -> dict[str, str]:
        lines = self.call(address, f"INFO {sections}").decode().splitlines()
        return dict(line.split(":", 1) for line in lines if ":" in line)

    def owners(self, address: Address) -> list[Address]:
        """The primary of each slot, according to this node."""
        owners: list[Address] = []
        for first, last, primary, *_ in sorted(self.call(address, "CLUSTER SLOTS")):
            owners += [Address(primary[0].decode(), primary[1])] * (last + 1 - first)
        if len(owners) != SLOTS:
            raise ErrorReply(f"{address} knows no owner for some slots")
        return owners
