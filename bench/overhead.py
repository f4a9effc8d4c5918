#!/usr/bin/env python3
"""Measures what optional features cost a server, and what the load generator costs.

Usage: bench/overhead.py TESSERA [--server PROGRAM] [--pairs N] [MEASUREMENT ...]

Costs of a few per cent vanish in the difference between two processes. So one server takes many
short loads, with and without the feature in turn. Each figure is the median of the pairs' ratios of
processor time. The server runs on core 0 and the load on core 1. Needs openssl and redis-benchmark.
"""

import argparse
import contextlib
import os
import re
import resource
import shlex
import signal
import socket
import statistics
import subprocess
import tempfile
import time

PORT, TLS_PORT = 7700, 7701
KEYS = "-r 1000000 -d 64"
# The machine's speed changes little within a slice, in seconds. `--pairs` counts sets of slices.
SLICE, SLICES = 0.04, 20
# The commands that run before a slice begins.
WARM_UP = 4000
PLAIN = f"-p {PORT}"
TLS = f"-p {TLS_PORT} --tls --insecure"
TLS_SERVER = f"--tls-port {TLS_PORT} --tls-auth-clients no --tls-cert-file crt --tls-key-file key"


def run(command):
    """Runs a command on the load's core, and gives its output."""
    words = ["taskset", "-c", "1", *shlex.split(command)]
    return subprocess.run(words, capture_output=True, text=True, check=True).stdout


def say(command):
    return run(f"{TESSERA} cli -e {PLAIN} {command}")


def bench(options):
    return run(f"{TESSERA} bench --csv {KEYS} {options}")


@contextlib.contextmanager
def server(options=""):
    """Starts a filled server. Gives a function that reads its processor time, in seconds."""
    command = f"taskset -c 0 {SERVER} --port {PORT} --save '' --io-threads 1 {options}"
    with subprocess.Popen(shlex.split(command), stdout=subprocess.DEVNULL) as process:
        try:
            time.sleep(0.5)
            if "cluster-enabled" in options:
                say("cluster addslotsrange 0 16383")
                while "cluster_state:ok" not in say("cluster info"):
                    time.sleep(0.1)
            bench(f"{PLAIN} -t set -n 3000000 -P 64")
            # This is the clock that clock_getcpuclockid(3) gives on Linux.
            yield lambda: time.clock_gettime(~process.pid << 3 | 2)
        finally:
            process.kill()


def timed(clock, action, argument):
    before = clock()
    action(argument)
    return clock() - before


def report(name, seconds, pairs):
    """Prints the ratio of `seconds(False)` to `seconds(True)`, and its 95 % confidence interval."""
    ratios = []
    for pair in range(pairs):
        taken = {side: seconds(side) for side in [pair % 2 == 0, pair % 2 == 1]}
        ratios.append(taken[False] / taken[True])
    ratios.sort()
    # The rank of the true median has a binomial distribution.
    rank = max(0, int((pairs - 1.96 * pairs**0.5) / 2))
    median, low, high = statistics.median(ratios), ratios[rank], ratios[-1 - rank]
    print(f"{name}: {median:.3f}x ({low:.3f} to {high:.3f})", flush=True)


class Meter:
    """Runs one load at a time, and measures the server's processor time for a command of it."""

    def __init__(self, clock):
        self.clock, self.loads = clock, {}
        self.wire = socket.create_connection(("127.0.0.1", PORT)).makefile("rwb")

    def ask(self, command):
        self.wire.write(f"{command}\r\n".encode())
        self.wire.flush()
        line = self.wire.readline()
        if line.startswith(b"-"):
            raise RuntimeError(line.decode())
        return self.wire.read(int(line[1:]) + 2) if line.startswith(b"$") else line

    def count(self):
        return int(re.search(rb"total_commands_processed:(\d+)", self.ask("info stats"))[1])

    def resume(self, options):
        """Lets a load run and warm up. It starts anew if it has lost its connections."""
        before, deadline = self.count(), time.monotonic() + 10
        while self.count() < before + WARM_UP:
            if time.monotonic() > deadline:
                raise RuntimeError(f"the load does not start: {options}")
            if options not in self.loads or self.loads[options].poll() is not None:
                words = shlex.split(f"taskset -c 1 {TESSERA} bench {KEYS} -n 2000000000 {options}")
                quiet = subprocess.DEVNULL
                self.loads[options] = subprocess.Popen(words, stdout=quiet, stderr=quiet)
            self.loads[options].send_signal(signal.SIGCONT)
            time.sleep(0.005)

    def slice(self, length):
        """Gives the processor time of a command during the next `length` seconds."""
        first, began = self.count(), self.clock()
        time.sleep(length)
        commands = self.count() - first
        return (self.clock() - began) / commands

    def seconds(self, options):
        """Lets a load run for one slice."""
        self.resume(options)
        taken = self.slice(SLICE)
        self.loads[options].send_signal(signal.SIGSTOP)
        return taken

    def close(self):
        for load in self.loads.values():
            load.kill()
            load.wait()


def compare(name, clock, prepare):
    """Reports the speed with a feature. `prepare(ask, is_on)` gives the options of the load."""

    def seconds(is_on):
        return meter.seconds(f"{prepare(meter.ask, is_on)} -t {test} -P 16")

    for test in "set", "get":
        with contextlib.closing(Meter(clock)) as meter:
            report(f"{name}, {test.upper()} at pipeline 16", seconds, PAIRS * SLICES)


def tls():
    with server(TLS_SERVER) as clock:
        compare("TLS", clock, lambda _, is_on: TLS if is_on else PLAIN)


def openssl_handshakes(clock):
    before = clock()
    said = run(f"openssl s_time -connect 127.0.0.1:{TLS_PORT} -new -time 2")
    return int(re.search(r"(\d+) connections in", said)[1]) / (clock() - before)


def handshakes():
    with server(f"{TLS_SERVER} --tls-session-caching no") as clock:
        seconds = timed(clock, bench, f"{TLS} -k 0 -n 4000 -t ping_mbulk")
        print(f"full handshakes per CPU second, tessera bench: {4000 / seconds:.0f}")
        client = " ".join(run("openssl version").split()[:2])
        print(f"full handshakes per CPU second, {client}: {openssl_handshakes(clock):.0f}")
        if say("config get tls-groups").strip():
            say("config set tls-groups X25519MLKEM768:X25519:P-256")
            print(f"the same without P-384: {openssl_handshakes(clock):.0f}")


def acl():
    def prepare(ask, is_on):
        ask("acl setuser u on >p ~other:* ~key:* +@read +@write" if is_on else "acl deluser u")
        return f"{PLAIN} --user u -a p" if is_on else PLAIN

    with server() as clock:
        compare("restricted user", clock, prepare)


def slot_stats():
    def seconds(is_on):
        meter.ask(f"config set cluster-slot-stats-enabled {'yes' if is_on else 'no'}")
        return meter.slice(SLICE / 5)

    # One load serves both sides and never stops, which allows more and shorter slices.
    with server("--cluster-enabled yes") as clock:
        for test in "set", "get":
            with contextlib.closing(Meter(clock)) as meter:
                meter.resume(f"{PLAIN} -t {test} -P 16")
                name = f"slot statistics, {test.upper()} at pipeline 16"
                report(name, seconds, 5 * PAIRS * SLICES)


def slow_script():
    script = "local t = redis.call('time')[1] + 6 repeat until redis.call('time')[1] + 0 > t"
    with server():
        command = shlex.split(f'{TESSERA} cli {PLAIN} eval "{script}" 1 held')
        with subprocess.Popen(command, stdout=subprocess.DEVNULL):
            time.sleep(0.2)
            print(run(f"{TESSERA} bench --csv {PLAIN} --rps 10000 --open-loop -n 50000 -t get"), end="")


def generator():
    def seconds(is_peer):
        program = "redis-benchmark" if is_peer else f"{TESSERA} bench"
        load = f"{program} {PLAIN} {KEYS} -q -t {test} -P {pipeline} -n {count}"
        return timed(lambda: sum(resource.getrusage(resource.RUSAGE_CHILDREN)[:2]), run, load)

    with server():
        for pipeline, count in (1, 100_000), (16, 800_000), (64, 1_600_000):
            for test in "set", "get":
                report(f"generator's time, {test.upper()} at pipeline {pipeline}", seconds, PAIRS)


ALL = {each.__name__: each for each in (tls, handshakes, acl, slot_stats, slow_script, generator)}

parser = argparse.ArgumentParser(description=__doc__.splitlines()[0])
parser.add_argument("tessera", type=os.path.abspath, help="the program that makes the load")
parser.add_argument("--server", type=os.path.abspath, help="another server to measure")
parser.add_argument("--pairs", type=int, default=21)
parser.add_argument("measurements", nargs="*", help=", ".join(ALL))
wanted = parser.parse_intermixed_args()
if unknown := set(wanted.measurements) - set(ALL):
    parser.error(f"unknown measurement {', '.join(unknown)}: choose from {', '.join(ALL)}")
TESSERA, PAIRS = shlex.quote(wanted.tessera), wanted.pairs
SERVER = shlex.quote(wanted.server) if wanted.server else f"{TESSERA} server"
with tempfile.TemporaryDirectory() as directory:
    os.chdir(directory)
    key = "-newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -keyout key"
    run(f"openssl req -x509 {key} -subj /CN=bench -out crt")
    for name in wanted.measurements or ALL:
        ALL[name]()
