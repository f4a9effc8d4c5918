"""LangChain: a vector store with filters, a semantic cache, and a chat history."""

# mypy: disable-error-code="import-not-found, misc"

import os
import string

from langchain_core.embeddings import Embeddings
from langchain_core.outputs import Generation
from langchain_redis import RedisChatMessageHistory, RedisSemanticCache, RedisVectorStore
from redisvl.query.filter import Num, Tag

URL = os.environ["SERVER_URL"]
WORDS = ["apple", "apples", "banana", "cherry", "grape", "kiwi", "lemon", "mango", "pineapple"]


class LetterCounts(Embeddings):
    """Texts with the same letters are near each other. This needs no model."""

    def embed_query(self, text: str) -> list[float]:
        return [float(text.count(letter)) for letter in string.ascii_lowercase]

    def embed_documents(self, texts: list[str]) -> list[list[float]]:
        return [self.embed_query(text) for text in texts]


def check_store() -> None:
    schema = [{"name": "initial", "type": "tag"}, {"name": "length", "type": "numeric"}]
    store = RedisVectorStore(
        LetterCounts(), index_name="fruit", redis_url=URL, metadata_schema=schema
    )
    metadata = [{"initial": word[0], "length": len(word)} for word in WORDS]
    store.add_texts(WORDS, metadata, keys=WORDS)

    def nearest(count: int, condition: object = None) -> list[str]:
        found = store.similarity_search("appel", k=count, filter=condition)
        return [document.page_content for document in found]

    assert nearest(2) == ["apple", "apples"]
    assert nearest(1, (Tag("initial") != "a") & (Num("length") > 5)) == ["pineapple"]
    document, distance = store.similarity_search_with_score("melon", k=1)[0]
    assert document.metadata["length"] == 5 and abs(distance) < 1e-6
    assert len(store.max_marginal_relevance_search("appel", k=3, fetch_k=6)) == 3
    store.delete(["apple"])
    assert nearest(1) == ["apples"]


def check_cache() -> None:
    cache = RedisSemanticCache(LetterCounts(), redis_url=URL, distance_threshold=0.05)
    cache.update("what is a kiwi", "model", [Generation(text="a fruit")])
    assert cache.lookup("a kiwi is what", "model")[0].text == "a fruit"
    assert cache.lookup("good morning", "model") is None


def check_history() -> None:
    history = RedisChatMessageHistory("user-1", redis_url=URL)
    history.add_user_message("Where do mangoes grow?")
    history.add_ai_message("On trees.")
    assert [message.type for message in history.messages] == ["human", "ai"]
    assert len(history.search_messages("trees")) == 1
    history.clear()
    assert history.messages == []


def main() -> None:
    check_store()
    check_cache()
    check_history()
    print(f"langchain: {len(WORDS)} texts, a cache and a history")


if __name__ == "__main__":
    main()
