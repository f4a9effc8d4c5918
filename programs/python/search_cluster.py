"""redis-py's cluster client searches on the normal ports, where every node answers for all."""

import os
import struct
from typing import Any

from redis.cluster import RedisCluster
from redis.commands.search import reducers
from redis.commands.search.aggregation import AggregateRequest
from redis.commands.search.field import NumericField, TagField, TextField, VectorField
from redis.commands.search.index_definition import IndexDefinition
from redis.commands.search.query import Query

ITEMS = 300


def main() -> None:
    # The library's annotations do not tell its synchronous results from awaitable ones.
    client: Any = RedisCluster.from_url(os.environ["SERVER_URL"], decode_responses=True)
    index = client.ft("items")
    vector = VectorField("vector", "FLAT", {"TYPE": "FLOAT32", "DIM": 1, "DISTANCE_METRIC": "L2"})
    fields = [TextField("title"), TagField("color"), NumericField("number"), vector]
    definition = IndexDefinition(prefix=["item:"])  # type: ignore[no-untyped-call]
    index.create_index(fields, definition=definition)
    for number in range(ITEMS):
        item = {
            "title": "warm socks" if number % 10 else "running shoes",
            "color": ("red", "green", "blue")[number % 3],
            "number": number,
            "vector": struct.pack("<f", number),
        }
        client.hset(f"item:{number}", mapping=item)

    found = index.search(Query("run @color:{red}").sort_by("number").no_content().paging(1, 2))
    assert (found.total, [it.id for it in found.docs]) == (10, ["item:30", "item:60"])
    nearest = Query("*=>[KNN 3 @vector $near AS distance]").sort_by("distance").no_content()
    found = index.search(nearest, {"near": struct.pack("<f", 100.25)})
    assert [it.id for it in found.docs] == ["item:100", "item:101", "item:99"]

    colors = AggregateRequest("*").group_by("@color", reducers.count().alias("items"))
    assert [row[-1] for row in index.aggregate(colors).rows] == ["100"] * 3
    batch = index.aggregate(AggregateRequest("*").load("@number").cursor(count=70))
    rows = batch.rows
    while batch.cursor.cid:
        batch = index.aggregate(batch.cursor)
        rows += batch.rows
    assert sorted(int(row[1]) for row in rows) == list(range(ITEMS))

    nodes = client.get_primaries()
    for node in nodes:
        found = client.get_redis_connection(node).ft("items").search(Query("*").paging(0, 0))
        assert found.total == ITEMS
    index.dropindex(delete_documents=True)
    assert not any(client.exists(f"item:{number}") for number in range(ITEMS))
    print(f"redis-py: {ITEMS} items, searched through {len(nodes)} primaries")


if __name__ == "__main__":
    main()
