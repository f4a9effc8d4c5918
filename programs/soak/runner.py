"""Runs the steps under load, and judges each. `inside.sh` starts it in the namespaces."""

import os
import sys
import threading
import time
import traceback
from pathlib import Path

from deadline import Deadline, StepFailed
from greedy import GreedyClients
from jobs import JobQueue
from monitor import DEBUG_CODE_BYTES, chart_limit, rule_limit
from network import Network
from options import FAULTS, Options, parse_options
from report import HEADER, Report
from resp import ErrorReply
from services import Verifier, start_minio
from steps import Steps
from writers import TIMEOUT_SECONDS, Writers


def end_step(steps: Steps) -> None:
    steps.monitor.end_step()
    report = steps.report
    step = report.step
    if step.name in ("bulk", "restart") and step.full_resyncs:
        report.fail("full resync", f"the step has caused {step.full_resyncs}")
    if step.name not in FAULTS and step.errors:
        report.fail("client error", f"a planned step has caused {step.errors.total()}")
    # If the logs' wording changed, the checks of transfers would otherwise pass unnoticed.
    transfers = dict.fromkeys(["grow", "shrink", "skew"], step.slot_moves)
    transfers["replace"] = step.full_resyncs
    if transfers.get(step.name) == 0 and not step.failures:
        report.fail("no transfer", "the nodes' logs show none")
    if steps.options.is_cache and step.name == "shrink" and not step.has_evicted:
        report.fail("no load", "the cache has evicted nothing")
    report.end_step()


def run(steps: Steps, options: Options) -> None:
    report = steps.report
    print(steps.fill(Deadline(options.step_limit)))
    print(HEADER)
    end_step(steps)

    # It would take the eviction of its keys for lost writes.
    verifier = None if options.is_cache else Verifier(steps.cluster)
    writers = Writers(steps.cluster, steps.data, steps.history, report)
    steps.documents.begin_queries(steps.cluster)
    greedy = GreedyClients(steps.cluster, steps.data, steps.maxmemory, report)
    if options.is_always_greedy:
        greedy.begin()
    for name in options.steps:
        if name == "restore":
            continue
        report.begin_step(name)
        deadline = Deadline(options.step_limit)
        # A bulk load may delay other clients for as long as it lasts.
        timeout = options.step_limit if name == "bulk" else TIMEOUT_SECONDS
        writers.set_timeout(timeout)
        steps.documents.timeout = timeout
        queue = JobQueue(steps.cluster, report, timeout)
        getattr(steps, name)(deadline)
        queue.finish(deadline, is_planned=name not in FAULTS)
        if not report.step.written_bytes:
            report.fail("no load", "no write was acknowledged")
        steps.documents.check(steps.cluster, deadline)
        end_step(steps)

    report.begin_step("check")
    deadline = Deadline(options.step_limit)
    steps.documents.is_querying = False
    writers.stop(deadline)
    greedy.stop(deadline)
    verdict = verifier.finish(deadline, report) if verifier else "cluster verify has not run"
    steps.check_data(deadline, time.monotonic())
    end_step(steps)
    print(f"    {verdict}")

    report.begin_step("greed")
    steps.monitor.memory_limit = (
        chart_limit(steps.maxmemory) + DEBUG_CODE_BYTES
        if options.program
        else rule_limit(steps.maxmemory)
    )
    greedy.crowd(Deadline(options.step_limit))
    end_step(steps)
    steps.monitor.memory_limit = chart_limit(steps.maxmemory)

    if "restore" in options.steps:
        report.begin_step("restore")
        steps.restore(Deadline(options.step_limit))
        end_step(steps)


def exit_when_input_closes() -> None:
    os.read(0, 1)
    os._exit(1)


def exit_on_bug(failure: threading.ExceptHookArgs) -> None:
    """A client or monitor that has died must not let the run pass."""
    traceback.print_exception(failure.exc_value)
    os._exit(1)


def main() -> int:
    threading.excepthook = exit_on_bug
    threading.Thread(target=exit_when_input_closes, daemon=True).start()
    # The caller's credentials, proxies and options file must not reach the tools.
    for name in set(os.environ) - {"PATH"}:
        del os.environ[name]
    scratch, logs = Path(sys.argv[1], "scratch"), Path(sys.argv[1], "logs")
    options = parse_options(sys.argv[2:])
    start = time.monotonic()

    network = Network(scratch / "wire")
    print(f"The round trip between hosts takes {network.round_trip_ms():.2f} ms.")
    if "backup" in options.steps:
        start_minio(scratch / "minio", logs)
    report = Report(logs)
    steps = Steps(options, network, report, logs)
    try:
        run(steps, options)
    except (StepFailed, OSError, ErrorReply) as error:
        report.fail("unfinished step", str(error))
        end_step(steps)
    outcome = "failed" if report.has_failed else "passed"
    print(f"The soak test has {outcome} after {time.monotonic() - start:.0f} s.")
    return int(report.has_failed)


if __name__ == "__main__":
    # The clients' threads may still run, so the interpreter does not shut down.
    os._exit(main())
