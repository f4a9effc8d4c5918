"""Prepares a soak test, runs it in namespaces of its own, and removes its files.

The namespaces end with their first process, so no server, device or mount outlives a run.
`runner.py` is the test itself.
"""

import os
import shutil
import signal
import subprocess
import sys
import tempfile
from pathlib import Path

from options import parse_options

HERE = Path(__file__).resolve().parent
ROOT = HERE.parent.parent


def check_requirements() -> None:
    missing = [it for it in ("cc", "ip", "minio", "unshare") if not shutil.which(it)]
    if missing:
        sys.exit(f"The soak test needs these programs on the PATH: {', '.join(missing)}")
    if os.geteuid() != 0 or not Path("/dev/net/tun").exists():
        sys.exit("The soak test needs root and /dev/net/tun.")
    # In the namespaces, writes to these directories go to memory.
    if Path(tempfile.gettempdir()).resolve().parts[1:2] in [("etc",), ("mnt",), ("run",), ("usr",)]:
        sys.exit("Set TMPDIR to a directory outside /etc, /mnt, /run and /usr.")


def build_release() -> Path:
    subprocess.run(["cargo", "build", "--release", "--locked"], cwd=ROOT, check=True)
    return ROOT / os.environ.get("CARGO_TARGET_DIR", "target") / "release/tessera"


def install_tools(scratch: Path) -> None:
    locked = ROOT / "programs/python/requirements.txt"
    pip: list[str | Path] = [
        scratch / "venv/bin/pip",
        "install",
        "-q",
        "--disable-pip-version-check",
    ]
    commands: list[list[str | Path]] = [
        ["cc", "-O2", "-Wall", "-o", scratch / "wire", HERE / "wire.c"],
        [sys.executable, "-m", "venv", scratch / "venv"],
        [*pip, "--no-compile", "-c", locked, "redis"],
    ]
    for command in commands:
        subprocess.run(command, check=True)


def run_isolated(program: Path, directory: Path) -> int:
    unshare = ["unshare", "--mount", "--net", "--pid", "--kill-child", "--mount-proc"]
    command = [*unshare, "bash", str(HERE / "inside.sh"), str(program), str(directory)]
    # The test exits when its input closes, which also happens if this process is killed.
    test = subprocess.Popen(command + sys.argv[1:], stdin=subprocess.PIPE, start_new_session=True)
    try:
        return test.wait()
    finally:
        test.communicate()


def main() -> int:
    options = parse_options(sys.argv[1:])
    check_requirements()
    program = (options.program or build_release()).resolve()
    if not program.is_file():
        sys.exit(f"There is no program {program}.")
    for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
        signal.signal(number, signal.default_int_handler)

    directory = Path(tempfile.mkdtemp(prefix="tessera-soak-"))
    has_failed = False
    try:
        (directory / "logs").mkdir()
        (directory / "scratch").mkdir()
        install_tools(directory / "scratch")
        has_failed = run_isolated(program, directory) != 0
        return int(has_failed)
    finally:
        for number in signal.SIGINT, signal.SIGTERM, signal.SIGHUP:
            signal.signal(number, signal.SIG_IGN)
        shutil.rmtree(directory / "scratch" if has_failed else directory)
        if has_failed:
            print(f"The logs are in {directory / 'logs'}.")


if __name__ == "__main__":
    try:
        sys.exit(main())
    except KeyboardInterrupt:
        sys.exit(130)
    except subprocess.CalledProcessError as error:
        sys.exit(str(error))
