"""Celery's tasks a second at SERVER_URL: `celery_rate.py [TASKS]`.

The program starts its own worker, and times the tasks from the first call to the last result.
"""

import os
import subprocess
import sys
import time

from celery import Celery

URL = os.environ["SERVER_URL"]

app = Celery("celery_rate", broker=URL, backend=URL)
app.conf.task_default_queue = "rate"
app.conf.broker_connection_retry_on_startup = True


@app.task(name="double")
def double(number: int) -> int:
    return 2 * number


def run(count: int) -> float:
    """Runs so many tasks, checks their results, and returns the seconds that they took."""
    started = time.monotonic()
    results = [double.delay(number) for number in range(count)]
    values = [result.get(timeout=60) for result in results]
    seconds = time.monotonic() - started
    assert values == [2 * number for number in range(count)]
    return seconds


def main() -> None:
    count = int(sys.argv[1]) if len(sys.argv) > 1 else 5000
    command = [sys.executable, "-m", "celery", "-q", "-A", "celery_rate", "worker", "-c", "2"]
    with subprocess.Popen(command, cwd=os.path.dirname(os.path.abspath(__file__))) as worker:
        try:
            # The first tasks wait until the worker has started.
            run(10)
            seconds = run(count)
        finally:
            worker.terminate()
    print(f"celery: {count} tasks, {count / seconds:.0f} a second")


if __name__ == "__main__":
    main()
