"""mem0's Valkey store: collections, memories, filters and neighbors."""

# mypy: disable-error-code="import-not-found"

import os
import tempfile
from typing import Any

TEXTS = ["likes tea", "likes coffee", "lives in Oslo", "owns a cat"]
USERS = ["ada@example.com", "bob-1"]


def open_store(home: str) -> Any:
    # mem0 reads these when it is imported. It would otherwise report its use to its makers.
    os.environ.update(MEM0_TELEMETRY="false", MEM0_DIR=home)
    from mem0.vector_stores.valkey import ValkeyDB

    is_cluster = "SERVER_IS_CLUSTER" in os.environ
    return ValkeyDB(os.environ["SERVER_URL"], "memories", 2, cluster_mode=is_cluster)


def check(store: Any) -> None:
    payloads = [
        {"data": text, "user_id": USERS[at % 2], "topic": at} for at, text in enumerate(TEXTS)
    ]
    ids = [str(at) for at in range(len(TEXTS))]
    store.insert([[1.0, float(at)] for at in range(len(TEXTS))], payloads, ids)

    def nearest(**options: object) -> list[str]:
        return [found.payload["data"] for found in store.search("", [1, 0], 2, **options)]

    assert nearest() == nearest(ef_runtime=50) == ["likes tea", "likes coffee"]
    assert nearest(filters={"user_id": USERS[0]}) == ["likes tea", "lives in Oslo"]
    assert nearest(filters={"user_id": USERS[1], "memory_id": "3"}) == ["owns a cat"]
    best = store.search("", [1, 1], 1)[0]
    assert best.payload["topic"] == 1 and abs(best.score - 1) < 1e-6
    assert sorted(found.id for found in store.list({"user_id": USERS[1]})[0]) == ["1", "3"]

    store.update("3", [2.0, 0.0], {"data": "owns a dog"})
    store.delete("0")
    assert nearest() == ["owns a dog", "likes coffee"]
    assert store.get("3").payload["data"] == "owns a dog"
    assert int(store.col_info()["num_docs"]) == 3
    store.reset()
    assert nearest() == ["owns a dog", "likes coffee"]

    for key in ids:
        store.delete(key)
    assert store.list() == [[]] and store.delete_col()

    # Both calls drop an index that does not exist, and must recognize the error.
    store.create_col("others")
    assert store.delete_col() and not store.delete_col()


def main() -> None:
    with tempfile.TemporaryDirectory() as home:
        check(open_store(home))
    print(f"mem0: {len(TEXTS)} memories of {len(USERS)} users")


if __name__ == "__main__":
    main()
