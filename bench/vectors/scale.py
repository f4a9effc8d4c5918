#!/usr/bin/env python3
"""Measures search on a million documents and 200,000 vectors, and on a tenth of each.

Usage: bench/vectors/scale.py EMBEDDINGS.npy --server TESSERA

A document has 12 words with a Zipf distribution, one of 100 tags, and a number. A vector is a
mixture of two embeddings. Times are those of the server's processors. Needs Linux.
"""

import argparse
import contextlib
import multiprocessing
import tempfile
import time
from collections.abc import Iterator
from multiprocessing.connection import Connection
from pathlib import Path
from typing import Any

import numpy as np
import redis

from compare import Command, K, Server, Vectors, print_table, started

DOCUMENTS, VECTORS, QUERIES = 1_000_000, 200_000, 200
MIB = 1 << 20
# Each is sent so many times.
DOCUMENT_QUERIES: dict[str, tuple[int, Command]] = {
    "one tag": (100, ("FT.SEARCH", "index", "@tag:{t7}")),
    "two words, by score": (20, ("FT.SEARCH", "index", "w20 w30")),
    "a range, sorted": (20, ("FT.SEARCH", "index", "@n:[0 99]", "SORTBY", "n")),
    "all, grouped by tag": (
        3,
        ("FT.AGGREGATE", "index", "*", "GROUPBY", 1, "@tag", "REDUCE", "AVG", 1, "@n"),
    ),
}

Figures = dict[str, str]


def probe(port: int, parent: Connection) -> None:
    """Sends a GET every millisecond until the parent asks for the latencies."""
    client, latencies = redis.Redis("127.0.0.1", port), []
    client.get("probe")
    parent.send(None)
    while not parent.poll(0.001):
        start = time.perf_counter()
        client.get("probe")
        latencies.append(1000 * (time.perf_counter() - start))
    parent.send(latencies or [0.0])


@contextlib.contextmanager
def probed(port: int, figures: Figures, name: str) -> Iterator[None]:
    own, other = multiprocessing.Pipe()
    process = multiprocessing.Process(target=probe, args=(port, other))
    process.start()
    own.recv()
    try:
        yield
    finally:
        own.send(None)
        p99, longest = np.percentile(own.recv(), [99, 100])
        figures[f"GET {name}, p99 and longest"] = f"{p99:.1f} and {longest:.1f} ms"
        process.join()


def index_memory(server: Server) -> str:
    info: Any = server.client.info("search")
    return f"{info['search_used_memory_indexes'] / MIB:,.1f} MiB"


def documents(program: list[str], port: int, count: int) -> Figures:
    random, figures = np.random.default_rng(1), Figures()
    words = (random.zipf(1.2, (count, 12)) % 100_000).tolist()
    texts = (" ".join(f"w{word}" for word in row) for row in words)
    writes: list[Command] = [
        ("HSET", row, "text", text, "tag", f"t{row % 100}", "n", row % 1009)
        for row, text in enumerate(texts)
    ]
    create = "FT.CREATE index SCHEMA text TEXT tag TAG SORTABLE n NUMERIC SORTABLE"
    with started(program, port, 1000) as server:
        server.run(writes)
        with probed(port, figures, "during the build"):
            seconds = server.load([tuple(create.split())])
        figures["Building the index"] = f"{seconds:.1f} s"
        figures["Its memory"] = index_memory(server)
        for name, (times, query) in DOCUMENT_QUERIES.items():
            figures[f"Query: {name}"] = f"{1000 * server.run([query] * times)[1] / times:,.1f} ms"
        with probed(port, figures, "during the grouping"):
            server.run([DOCUMENT_QUERIES["all, grouped by tag"][1]] * 3)
        server.load([("DEL", row) for row in range(count) if row % 10])
        figures["Memory after deleting 90 %"] = index_memory(server)
    return figures


def mixtures(embeddings: Vectors, count: int, seed: int) -> Vectors:
    first, second = np.random.default_rng(seed).integers(len(embeddings), size=(2, count))
    mixed = embeddings[first] + np.float32(0.5) * embeddings[second]
    unit: Vectors = mixed / np.linalg.norm(mixed, axis=1, keepdims=True)
    return unit


def recall(server: Server, stored: Vectors, queries: Vectors, per_mille: int) -> str:
    """The recall and the time of queries whose filter admits so many of 1,000 vectors."""
    admitted = np.flatnonzero(np.arange(len(stored)) % 1000 < per_mille)
    condition = "*" if per_mille == 1000 else f"(@n:[0 ({per_mille}])"
    head = ("FT.SEARCH", "index", f"{condition}=>[KNN {K} @v $q EF_RUNTIME 100]", "NOCONTENT")
    tail = ("DIALECT", 2, "PARAMS", 2, "q")
    replies, seconds = server.run([(*head, *tail, query.tobytes()) for query in queries])
    nearest = admitted[np.argpartition(-(queries @ stored[admitted].T), K)[:, :K]].tolist()
    correct = sum(
        len(set(rows).intersection(map(int, reply[1:])))
        for rows, reply in zip(nearest, replies, strict=True)
    )
    return f"{correct / (K * len(queries)):.3f} in {1000 * seconds / len(queries):.2f} ms"


def store(server: Server, stored: Vectors) -> float:
    return server.load(
        [("HSET", row, "v", v.tobytes(), "n", row % 1000) for row, v in enumerate(stored)]
    )


def vectors(program: list[str], port: int, count: int, embeddings: Vectors) -> Figures:
    figures = Figures()
    old, new = mixtures(embeddings[QUERIES:], count, 1), mixtures(embeddings[QUERIES:], count, 2)
    queries = embeddings[:QUERIES]
    field = f"v VECTOR HNSW 6 TYPE FLOAT32 DIM {old.shape[1]} DISTANCE_METRIC COSINE"
    with tempfile.TemporaryDirectory() as directory:
        program = [*program, "--dir", directory]
        with started(program, port, 1000) as server:
            server.run([tuple(f"FT.CREATE index SCHEMA n NUMERIC {field}".split())])
            figures["Storing and indexing"] = f"{store(server, old):.1f} s"
            figures["The index's memory"] = index_memory(server)
            figures["Recall"] = recall(server, old, queries, 1000)
            for per_mille in (500, 100, 10, 1):
                name = f"Recall, filter admits {per_mille / 10:g} %"
                figures[name] = recall(server, old, queries, per_mille)
            figures["Replacing every vector"] = f"{store(server, new):.1f} s"
            figures["Memory after that"] = index_memory(server)
            figures["Recall after that"] = recall(server, new, queries, 1000)
            server.client.save()
        with started(program, port, 1000) as server:
            server.load([])
            figures["Restart, with loading the keys"] = f"{server.seconds():.1f} s"
            figures["Recall after the restart"] = recall(server, new, queries, 1000)
    return figures


def report(what: str, counts: list[int], results: list[Figures]) -> None:
    rows = [[name, *(figures[name] for figures in results)] for name in results[0]]
    print_table([what, *(f"{count:,}" for count in counts)], rows)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("embeddings", type=Path, help="unit vectors")
    parser.add_argument("--server", type=Path, required=True, help="the tessera program")
    parser.add_argument("--port", type=int, default=21000)
    arguments = parser.parse_args()
    program, port = [str(arguments.server.absolute()), "server"], arguments.port
    embeddings = np.load(arguments.embeddings)

    counts = [DOCUMENTS // 10, DOCUMENTS]
    report("Documents", counts, [documents(program, port, count) for count in counts])
    counts = [VECTORS // 10, VECTORS]
    report("Vectors", counts, [vectors(program, port, count, embeddings) for count in counts])


if __name__ == "__main__":
    main()
