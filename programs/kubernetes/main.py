"""Tests the Helm chart and the plain manifest against a real control plane. See ../README.md."""

import argparse
import os
import shlex
import shutil
import signal
import sys
import time
from pathlib import Path

from control_plane import ControlPlane, run
from kubelet import Kubelet
from pod_network import Network
from scenarios import SCENARIOS
from upgrades import UPGRADES

ALL = SCENARIOS | UPGRADES
PROGRAMS = "etcd kube-apiserver kube-controller-manager kube-scheduler kubectl helm ip iptables"


def isolate(directory: Path) -> None:
    """Starts again as process 1 of new namespaces, which reach no other network or cluster."""
    directory.mkdir(0o700)
    (directory / "logs").mkdir()
    env = {
        "PATH": os.environ["PATH"],
        "HOME": str(directory),
        "KUBECONFIG": str(directory / "kubeconfig"),
    }
    own = f"/proc/{os.getpid()}/ns"
    variables = shlex.join(f"{name}={value}" for name, value in env.items())
    (directory / "enter").touch(0o700)
    (directory / "enter").write_text(
        f"#!/bin/sh\nexec nsenter --net={own}/net --mount={own}/mnt --pid={own}/pid_for_children "
        f'--wdns="$PWD" env -i {variables} "$@"\n'
    )
    unshare = ["unshare", "--net", "--pid", "--kill-child", "--mount-proc"]
    os.execvpe("unshare", [*unshare, sys.executable, "-Bu", *sys.argv, "--isolated"], env)


def parse_arguments() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the executable that every image has")
    parser.add_argument("directory", type=Path, help="a new directory for logs and volumes")
    parser.add_argument("--only", nargs="+", choices=ALL, default=list(ALL))
    parser.add_argument("--manual", action="store_true", help="run no test, and keep running")
    parser.add_argument("--pod-zones", action="store_true", help="label pods as 1.35 does")
    parser.add_argument("--program-0-4-0", type=Path, help="the executable of that release's image")
    parser.add_argument("--isolated", action="store_true", help=argparse.SUPPRESS)
    args = parser.parse_args()
    missing = [it for it in [*PROGRAMS.split(), args.program.absolute()] if not shutil.which(it)]
    if missing:
        parser.error(f"cannot find {', '.join(map(str, missing))}")
    if args.directory.exists() and not args.isolated:
        parser.error(f"{args.directory} exists")
    return args


def main() -> None:
    args = parse_arguments()
    directory = args.directory.absolute()
    if not args.isolated:
        isolate(directory)
    assert os.getpid() == 1
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(1))
    program = Path(shutil.copy(args.program, directory / "tessera"))
    images = {"tessera:0.4.0": args.program_0_4_0.absolute()} if args.program_0_4_0 else {}
    network = Network(directory)
    api = ControlPlane(directory, args.pod_zones)
    kubelet = Kubelet(api, network, lambda image: images.get(image, program))
    run("kubectl", "label", "namespace/default", "pod-security.kubernetes.io/enforce=restricted")
    if args.manual:
        print(f"Ready. Try: {directory}/enter helm install tessera packaging/helm/tessera --wait")
        print(f"Stop with Ctrl-C, or with: {directory}/enter sh -c 'kill 1'")
        while True:
            time.sleep(3600)
    for name in args.only:
        ALL[name](kubelet)
    print("All scenarios have passed.")


if __name__ == "__main__":
    main()
