"""redisvl: filters, neighbors, ranges, text, hybrid queries and pages, on hashes and JSON."""

# mypy: disable-error-code="import-not-found"

import os
import struct
from typing import Any

from redisvl.index import SearchIndex
from redisvl.query import (
    AggregateHybridQuery,
    CountQuery,
    FilterQuery,
    TextQuery,
    VectorQuery,
    VectorRangeQuery,
)
from redisvl.query.filter import Num, Tag
from redisvl.query.hybrid import HybridQuery

URL = os.environ["SERVER_URL"]
ITEMS = 100


def create(storage: str) -> Any:
    vector = {"dims": 2, "algorithm": "hnsw", "distance_metric": "l2", "datatype": "float32"}
    fields = [
        {"name": "color", "type": "tag"},
        {"name": "number", "type": "numeric"},
        {"name": "title", "type": "text"},
        {"name": "vector", "type": "vector", "attrs": vector},
    ]
    name = f"vl-{storage}"
    schema = {"index": {"name": name, "prefix": name, "storage_type": storage}, "fields": fields}
    index = SearchIndex.from_dict(schema, redis_url=URL)
    index.create()
    index.load(
        {
            "color": "red" if number % 2 else "blue",
            "number": number,
            "title": "running shoes" if number == 70 else "plain socks",
            "vector": struct.pack("<2f", number, 1) if storage == "hash" else [number, 1.0],
        }
        for number in range(ITEMS)
    )
    # From here on, the schema is the one that FT.INFO describes.
    return SearchIndex.from_existing(name, redis_url=URL)


def check(index: Any) -> None:
    def numbers(query: Any) -> list[int]:
        return [int(row["number"]) for row in index.query(query)]

    near = [10.25, 1.0]
    shown = {"return_fields": ["number"]}
    red = Tag("color") == "red"
    assert index.query(CountQuery(red & (Num("number") < 10))) == 5
    assert numbers(VectorQuery(near, "vector", num_results=3, **shown)) == [10, 11, 9]
    assert numbers(VectorQuery(near, "vector", filter_expression=red, **shown))[:2] == [11, 9]
    assert numbers(VectorRangeQuery(near, "vector", distance_threshold=1, **shown)) == [10, 11]
    assert numbers(TextQuery("run", "title", stopwords=None, **shown)) == [70]

    both = ("shoes", "title", near, "vector")
    assert {10, 70} <= set(numbers(HybridQuery(*both, stopwords=None, num_results=20, **shown)))
    assert 10 in numbers(AggregateHybridQuery(*both, stopwords=None, **shown))

    pages = index.paginate(FilterQuery(red, sort_by="number", **shown), page_size=20)
    assert [int(row["number"]) for page in pages for row in page] == list(range(1, ITEMS, 2))
    assert index.clear() == ITEMS
    index.delete()
    assert not index.exists()


def main() -> None:
    for storage in ("hash", "json"):
        check(create(storage))
    print(f"redisvl: {ITEMS} hashes and {ITEMS} JSON documents")


if __name__ == "__main__":
    main()
