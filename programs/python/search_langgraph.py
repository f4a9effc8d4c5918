"""LangGraph: a graph resumes from its checkpoints, and a store finds items by their vectors."""

# mypy: disable-error-code="import-not-found"

import operator
import os
import string
from typing import Annotated, TypedDict

from langgraph.checkpoint.redis import RedisSaver
from langgraph.graph import START, StateGraph
from langgraph.store.redis import RedisStore

URL = os.environ["SERVER_URL"]


class State(TypedDict):
    steps: Annotated[list[str], operator.add]


def letter_counts(texts: list[str]) -> list[list[float]]:
    return [[float(text.count(letter)) for letter in string.ascii_lowercase] for text in texts]


def check_saver() -> None:
    builder = StateGraph(State)
    builder.add_node("draft", lambda _: {"steps": ["draft"]})
    builder.add_node("send", lambda _: {"steps": ["send"]})
    builder.add_edge(START, "draft")
    builder.add_edge("draft", "send")
    config = {"configurable": {"thread_id": "thread-1"}}

    with RedisSaver.from_conn_string(URL) as saver:
        saver.setup()
        graph = builder.compile(checkpointer=saver, interrupt_before=["send"])
        assert graph.invoke({"steps": []}, config) == {"steps": ["draft"]}
    with RedisSaver.from_conn_string(URL) as saver:
        saver.setup()
        graph = builder.compile(checkpointer=saver)
        assert graph.invoke(None, config) == {"steps": ["draft", "send"]}
        assert [state.metadata["step"] for state in graph.get_state_history(config)] == [
            2,
            1,
            0,
            -1,
        ]
        saver.delete_thread("thread-1")
        assert list(saver.list(config)) == []


def check_store() -> None:
    index = {"dims": 26, "embed": letter_counts, "fields": ["text"]}
    with RedisStore.from_conn_string(URL, index=index) as store:
        store.setup()
        notes = ("users", "ann-1", "notes")
        for word in ("apple", "banana", "lemon"):
            store.put(notes, word, {"text": word})
        store.put(("users", "bob"), "melon", {"text": "melon"})

        # A put searches for the old value, so the index must already have it.
        store.put(notes, "apple", {"text": "apples"})
        assert store.get(notes, "apple").value == {"text": "apples"}
        assert len(store.search(notes)) == 3
        assert [item.key for item in store.search(notes, query="melon", limit=1)] == ["lemon"]
        assert sorted(store.list_namespaces(prefix=("users",))) == [notes, ("users", "bob")]
        store.delete(notes, "lemon")
        assert store.get(notes, "lemon") is None


def main() -> None:
    check_saver()
    check_store()
    print("langgraph: 4 checkpoints and 4 items")


if __name__ == "__main__":
    main()
