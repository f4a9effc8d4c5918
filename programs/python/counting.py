"""redis-py counts in a cluster, and checks each reply: `counting.py PORT [--without-pushes]`.

For each line of its input it prints one after all threads have counted on. It ends with its input,
or with the first error. `maintenance.py` runs it.
"""

import os
import sys
import threading
import time
import traceback

from redis.cluster import RedisCluster
from redis.maint_notifications import MaintNotificationsConfig

THREADS = 4
KEYS = 500

counts = [0] * THREADS
is_over = threading.Event()


def count(client: RedisCluster, thread: int) -> None:
    try:
        while not is_over.is_set():
            laps, key = divmod(counts[thread], KEYS)
            found = client.incr(f"python:{os.getpid()}:{thread}:{key}")
            assert found == laps + 1, f"a write was lost, or done twice: {found} in lap {laps}"
            counts[thread] += 1
            time.sleep(0.002)
    except Exception:  # noqa: BLE001
        traceback.print_exc()
        os._exit(1)


def main() -> None:
    config = MaintNotificationsConfig(enabled=False) if "--without-pushes" in sys.argv else None
    client = RedisCluster("127.0.0.1", int(sys.argv[1]), maint_notifications_config=config)
    threads = [threading.Thread(target=count, args=(client, it)) for it in range(THREADS)]
    for thread in threads:
        thread.start()
    for _ in sys.stdin:
        wanted = [done + 50 for done in counts]
        while any(done < enough for done, enough in zip(counts, wanted)):
            time.sleep(0.01)
        print(sum(counts), flush=True)
    is_over.set()
    for thread in threads:
        thread.join()


if __name__ == "__main__":
    main()
