"""What each step has measured, and the rules that it has broken."""

import ssl
import threading
import time
from collections import Counter, defaultdict
from dataclasses import dataclass, field
from datetime import datetime
from pathlib import Path

from options import MB

LOGGED_STALL_SECONDS = 0.2
HEADER = (
    "step     seconds  full resyncs  client errors  longest stall  peak memory  writes  "
    "   jobs  lost  doubled"
)


@dataclass
class Step:
    name: str
    start: float = field(default_factory=time.monotonic)
    full_resyncs: int = 0
    slot_moves: int = 0
    has_evicted: bool = False
    errors: Counter[str] = field(default_factory=Counter)
    longest_stall: float = 0
    peak_memory: int = 0
    written_bytes: int = 0
    jobs: int = 0
    lost_jobs: int = 0
    doubled_jobs: int = 0
    # The cases of each kind of failure.
    failures: dict[str, list[str]] = field(default_factory=lambda: defaultdict(list))

    def row(self) -> str:
        seconds = time.monotonic() - self.start
        return (
            f"{self.name:8} {seconds:7.1f} {self.full_resyncs:13} {self.errors.total():14} "
            f"{self.longest_stall * 1000:11.0f} ms {self.peak_memory / MB:9.0f} MB "
            f"{self.written_bytes / MB / seconds:4.1f} MB/s {self.jobs:6} {self.lost_jobs:5} "
            f"{self.doubled_jobs:8}"
        )


class Report:
    """Counts what any thread observes toward the current step."""

    def __init__(self, logs: Path) -> None:
        self.lock = threading.Lock()
        self.log = (logs / "events.log").open("w", buffering=1)
        self.step = Step("fill")
        self.has_failed = False

    def _note(self, text: str) -> None:
        now = datetime.now().astimezone().time().isoformat("milliseconds")
        self.log.write(f"{now} {self.step.name}: {text}\n")

    def fail(self, kind: str, case: str) -> None:
        with self.lock:
            self.has_failed = True
            self.step.failures[kind].append(case)
            self._note(f"{kind}: {case}")

    def client_error(self, client: str, error: Exception) -> None:
        with self.lock:
            self._note(f"{client}: {error!r}")
            # A node that stops withdraws commands by closing their connections, as documented.
            if self.step.name == "restart" and isinstance(error, ConnectionError | ssl.SSLEOFError):
                return
            self.step.errors[f"{client}: {type(error).__name__} {str(error)[:60]}"] += 1

    def waited(self, since: float, written_bytes: int = 0) -> None:
        """Records the end of a client's write, including all its attempts."""
        seconds = time.monotonic() - since
        with self.lock:
            if seconds > LOGGED_STALL_SECONDS:
                self._note(f"a client has waited for {seconds * 1000:.0f} ms")
            self.step.longest_stall = max(self.step.longest_stall, seconds)
            self.step.written_bytes += written_bytes

    def begin_step(self, name: str) -> None:
        """Names the step that began when the last one ended, so that nothing falls between them."""
        with self.lock:
            self.step.name = name
            self._note("begins")

    def end_step(self) -> None:
        with self.lock:
            step, self.step = self.step, Step("")
        print(step.row())
        for error, count in step.errors.most_common(3):
            print(f"    {count} x {error}")
        for kind, cases in step.failures.items():
            more = f" (and {len(cases) - 1} more)" if len(cases) > 1 else ""
            print(f"    FAILED: {kind}: {cases[0]}{more}")
