#!/usr/bin/env python3
"""Compares vector search in Tessera, Redis' vector sets and faiss, by processor time.

Usage: bench/vectors/compare.py EMBEDDINGS.npy [--server TESSERA] [--peer REDIS_SERVER]

All build an HNSW graph with M 16 and 200 candidates, and find the 10 nearest by cosine. A server's
time is that of its whole process, including the protocol and background threads. faiss runs in this
process on one thread, and gets all queries in one call. Needs Linux.
"""

import argparse
import contextlib
import itertools
import math
import socket
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import faiss
import numpy as np
import redis
from numpy.typing import NDArray

K, M, EF_CONSTRUCTION = 10, 16, 200
EFS = (10, 15, 20, 30, 50, 100)
RECALLS = (0.95, 0.99)
QUERIES = 1000
# Each figure for queries is the best of these rounds.
ROUNDS = 5

Vectors = NDArray[np.float32]
Command = tuple[str | bytes | int, ...]
# Runs all queries at an EF. Returns the rows that each found, and the processor time in seconds.
Search = Callable[[int], tuple[list[list[int]], float]]


@dataclass
class Contender:
    name: str
    build_seconds: float
    search: Search


class Server:
    """A connection to a server, and the clock of its process."""

    def __init__(self, port: int, pid: int, pipeline: int) -> None:
        self.client = redis.Redis("127.0.0.1", port, protocol=2, socket_timeout=120)
        self.pipeline = pipeline
        # What clock_getcpuclockid(3) returns on Linux.
        self.clock = ~pid << 3 | 2

    def seconds(self) -> float:
        return time.clock_gettime(self.clock)

    def run(self, commands: list[Command]) -> tuple[list[Any], float]:
        """Returns the replies as they were sent, and the server's processor time."""
        connection: Any = self.client.connection_pool.get_connection()
        size = self.pipeline
        batches = [commands[at : at + size] for at in range(0, len(commands), size)]
        requests = [b"".join(connection.pack_commands(batch)) for batch in batches]
        replies = []
        start = self.seconds()
        for batch, request in zip(batches, requests, strict=True):
            connection.send_packed_command([request])
            replies += [connection.read_response() for _ in batch]
        seconds = self.seconds() - start
        self.client.connection_pool.release(connection)
        return replies, seconds

    def load(self, commands: list[Command]) -> float:
        """Returns the processor time until the server is idle again."""
        start = self.seconds()
        self.run(commands)
        while True:
            before = self.seconds()
            time.sleep(0.5)
            if self.seconds() - before < 0.025:
                return before - start


def is_listening(port: int) -> bool:
    with socket.socket() as probe:
        return probe.connect_ex(("127.0.0.1", port)) == 0


@contextlib.contextmanager
def started(program: list[str], port: int, pipeline: int) -> Iterator[Server]:
    if is_listening(port):
        raise SystemExit(f"port {port} is in use")
    options = ["--bind", "127.0.0.1", "--port", str(port), "--save", "", "--appendonly", "no"]
    with (
        tempfile.TemporaryDirectory() as directory,
        subprocess.Popen([*program, *options], cwd=directory, stdout=subprocess.DEVNULL) as process,
    ):
        try:
            while not is_listening(port):
                if process.poll() is not None:
                    raise SystemExit(f"{program[0]} did not start")
                time.sleep(0.05)
            yield Server(port, process.pid, pipeline)
        finally:
            process.kill()


def tessera(server: Server, vectors: Vectors, queries: Vectors) -> list[Contender]:
    field = f"TYPE FLOAT32 DIM {vectors.shape[1]} DISTANCE_METRIC COSINE"
    graph = f"M {M} EF_CONSTRUCTION {EF_CONSTRUCTION}"
    server.run([tuple(f"FT.CREATE index SCHEMA v VECTOR HNSW 10 {field} {graph}".split())])
    seconds = server.load([("HSET", row, "v", v.tobytes()) for row, v in enumerate(vectors)])

    def search(ef: int) -> tuple[list[list[int]], float]:
        head = ("FT.SEARCH", "index", f"*=>[KNN {K} @v $q EF_RUNTIME {ef}]", "NOCONTENT")
        tail = ("DIALECT", 2, "PARAMS", 2, "q")
        replies, seconds = server.run([(*head, *tail, query.tobytes()) for query in queries])
        return [[int(key) for key in reply[1:]] for reply in replies], seconds

    return [Contender("Tessera FT.SEARCH", seconds, search)]


def vector_sets(server: Server, vectors: Vectors, queries: Vectors) -> list[Contender]:
    graph = ("M", M, "EF", EF_CONSTRUCTION)
    seconds = server.load(
        [("VADD", "set", "FP32", v.tobytes(), row, *graph) for row, v in enumerate(vectors)]
    )

    def search(ef: int, *options: str) -> tuple[list[list[int]], float]:
        tail: Command = ("COUNT", K, "EF", ef, *options)
        replies, seconds = server.run(
            [("VSIM", "set", "FP32", query.tobytes(), *tail) for query in queries]
        )
        return [[int(name) for name in reply] for reply in replies], seconds

    return [
        Contender("Redis VSIM", seconds, search),
        Contender("Redis VSIM NOTHREAD", seconds, lambda ef: search(ef, "NOTHREAD")),
    ]


def library(description: str, vectors: Vectors, queries: Vectors) -> Contender:
    index: Any = faiss.index_factory(vectors.shape[1], description, faiss.METRIC_INNER_PRODUCT)
    index.hnsw.efConstruction = EF_CONSTRUCTION
    start = time.thread_time()
    index.train(vectors)
    index.add(vectors)
    seconds = time.thread_time() - start

    def search(ef: int) -> tuple[list[list[int]], float]:
        index.hnsw.efSearch = ef
        start = time.thread_time()
        rows = index.search(queries, K)[1]
        seconds = time.thread_time() - start
        return rows.tolist(), seconds

    return Contender(f"faiss {description}", seconds, search)


def rate_at(recall: float, curve: list[tuple[float, float]]) -> str:
    """Interpolates the rate between the two EFs whose recalls lie around `recall`."""
    if curve[0][0] >= recall:
        return f"{curve[0][1]:,.0f}"
    for (low, fast), (high, slow) in itertools.pairwise(curve):
        if low < recall <= high:
            return f"{fast * math.pow(slow / fast, (recall - low) / (high - low)):,.0f}"
    return "not reached"


def print_table(head: list[str], rows: list[list[str]]) -> None:
    for cells in [head, ["---"] + ["---:"] * (len(head) - 1), *rows]:
        print(f"| {' | '.join(cells)} |")
    print()


def report(contenders: list[Contender], vectors: Vectors, queries: Vectors) -> None:
    nearest = [set(np.argpartition(-(vectors @ query), K)[:K].tolist()) for query in queries]
    curves = [[(0.0, 0.0)] * len(EFS) for _ in contenders]
    # They take turns, so that a slow minute of the machine affects all.
    for _, (at, ef) in itertools.product(range(ROUNDS), enumerate(EFS)):
        for contender, curve in zip(contenders, curves, strict=True):
            found, seconds = contender.search(ef)
            correct = sum(len(b.intersection(a)) for a, b in zip(found, nearest, strict=True))
            curve[at] = (correct / (K * len(queries)), max(curve[at][1], len(queries) / seconds))

    results = list(zip(contenders, curves, strict=True))
    print(f"{len(vectors):,} vectors of {vectors.shape[1]} dimensions, per CPU second:\n")
    print_table(
        ["", "inserts", *(f"queries at recall {recall}" for recall in RECALLS)],
        [
            [c.name, f"{len(vectors) / c.build_seconds:,.0f}", *(rate_at(r, cu) for r in RECALLS)]
            for c, cu in results
        ],
    )
    print_table(
        ["recall, queries", *(f"EF {ef}" for ef in EFS)],
        [[c.name, *(f"{r:.3f}, {rate:,.0f}" for r, rate in curve)] for c, curve in results],
    )


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("embeddings", type=Path, help="unit vectors; the last 1,000 are queries")
    parser.add_argument("--server", type=Path, help="the tessera program")
    parser.add_argument("--peer", type=Path, help="redis-server, version 8 or later")
    parser.add_argument("--port", type=int, default=21000, help="the peer gets the next one")
    parser.add_argument("--pipeline", type=int, default=16, help="commands sent at once")
    arguments = parser.parse_args()
    embeddings = np.load(arguments.embeddings)
    vectors, queries = embeddings[:-QUERIES], embeddings[-QUERIES:]
    faiss.omp_set_num_threads(1)

    with contextlib.ExitStack() as stack:
        contenders = []
        servers = [(arguments.server, ["server"], tessera), (arguments.peer, [], vector_sets)]
        for port, (program, words, build) in enumerate(servers, arguments.port):
            if program:
                command = [str(program.absolute()), *words]
                server = stack.enter_context(started(command, port, arguments.pipeline))
                contenders += build(server, vectors, queries)
        contenders += [library(f"HNSW{M},{kind}", vectors, queries) for kind in ("Flat", "SQ8")]
        report(contenders, vectors, queries)


if __name__ == "__main__":
    main()
