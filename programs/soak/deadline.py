"""The time limit of a step."""

import time
from collections.abc import Callable

from resp import ErrorReply


class StepFailed(Exception):
    """A step cannot go on, which ends the run."""


class Deadline:
    def __init__(self, seconds: int) -> None:
        self.seconds = seconds
        self.end = time.monotonic() + seconds

    def left(self) -> float:
        return max(0, self.end - time.monotonic())

    def missed(self, reason: str) -> StepFailed:
        return StepFailed(f"the step has not ended after {self.seconds} s: {reason}")

    def wait(self, obstacle: Callable[[], str | None]) -> None:
        """Waits until the function no longer returns a reason to wait."""
        while True:
            try:
                reason = obstacle()
            except (OSError, ErrorReply) as error:
                reason = repr(error)
            if reason is None:
                return
            if not self.left():
                raise self.missed(reason)
            time.sleep(0.4)
