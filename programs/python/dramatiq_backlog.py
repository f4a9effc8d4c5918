"""Dramatiq with a backlog of messages of 1 kB at SERVER_URL: `dramatiq_backlog.py [WAITING]`.

It enqueues behind the backlog, and a worker processes the oldest messages in their order.
"""

import os
import queue
import sys

import dramatiq
from dramatiq.brokers.redis import RedisBroker
from redis import Redis

URL = os.environ["SERVER_URL"]
PADDING = "x" * 1000
BATCH = 1000
MESSAGES = 100
IDS = "dramatiq:default"
BODIES = "dramatiq:default.msgs"

broker = RedisBroker(url=URL)  # type: ignore[no-untyped-call]
FETCHED = f"dramatiq:__acks__.{broker.broker_id}.default"
processed: queue.Queue[int] = queue.Queue()


@dramatiq.actor(broker=broker)
def record(number: int, padding: str) -> None:
    assert padding == PADDING
    processed.put(number)


def fill(client: Redis, count: int) -> None:
    """Stores messages as the broker does, but many with each command."""
    for first in range(0, count, BATCH):
        numbers = range(first, min(first + BATCH, count))
        client.hset(BODIES, mapping={str(number): encode(number) for number in numbers})
        client.rpush(IDS, *numbers)


def encode(number: int) -> bytes:
    message = record.message_with_options(args=(number, PADDING), redis_message_id=str(number))
    return message.encode()


def main() -> None:
    waiting = int(sys.argv[1]) if len(sys.argv) > 1 else 100_000
    client = Redis.from_url(URL)
    fill(client, waiting)
    for number in range(waiting, waiting + MESSAGES):
        record.send(number, PADDING)
    assert client.llen(IDS) == waiting + MESSAGES

    worker = dramatiq.Worker(broker, worker_threads=1, worker_timeout=100)
    worker.start()
    try:
        numbers = [processed.get(timeout=60) for _ in range(MESSAGES)]
    finally:
        worker.stop()
    assert numbers == list(range(MESSAGES))
    # Each message was acknowledged, is waiting, or is fetched: a worker that stops does not give
    # back the messages that its consumer has yet to decode.
    counts = (client.llen(IDS), client.scard(FETCHED), client.hlen(BODIES), processed.qsize())
    queued, fetched, stored, further = counts
    assert queued + fetched == stored == waiting - further, counts
    broker.flush_all()
    print(f"dramatiq: {MESSAGES} messages enqueued and processed with {waiting} waiting")


if __name__ == "__main__":
    main()
