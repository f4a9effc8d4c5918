"""The programs that run beside the cluster: MinIO and `cluster verify`."""

import json
import os
import secrets
import signal
import subprocess
import urllib.request
from pathlib import Path

from deadline import Deadline
from deployment import Deployment
from report import Report

DESTINATION = "s3://backups/soak"
MINIO = "127.0.0.1:9000"


def start_minio(directory: Path, logs: Path) -> None:
    """Starts MinIO with a bucket, and points the tools that start later at it."""
    (directory / "backups").mkdir(parents=True)
    user, password = "soak", secrets.token_hex()
    environment = {
        "PATH": os.environ["PATH"],
        "HOME": str(directory.parent),
        "MINIO_ROOT_USER": user,
        "MINIO_ROOT_PASSWORD": password,
        "MINIO_UPDATE": "off",
        "MINIO_BROWSER": "off",
        "MINIO_CI_CD": "on",
    }
    command = ["minio", "server", "--quiet", "--address", MINIO, str(directory)]
    with (logs / "minio.log").open("w") as log:
        subprocess.Popen(command, env=environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
    os.environ["AWS_ACCESS_KEY_ID"] = user
    os.environ["AWS_SECRET_ACCESS_KEY"] = password
    os.environ["AWS_ENDPOINT_URL"] = f"http://{MINIO}"
    os.environ["AWS_ALLOW_HTTP"] = "true"


def await_minio(deadline: Deadline) -> None:
    def probe() -> None:
        urllib.request.urlopen(f"http://{MINIO}/minio/health/cluster", timeout=5).close()

    deadline.wait(probe)


class Verifier:
    """`cluster verify --transactions`, which runs through all steps and is checked at the end."""

    def __init__(self, cluster: Deployment) -> None:
        self.verdict = cluster.logs / "verify.json"
        load = ["--keys", "16", "--clients", "4", "-i", "0.15", "--duration", "86400"]
        command = cluster.command("verify", "--transactions", "--json", *load)
        with self.verdict.open("w") as out, (cluster.logs / "verify.log").open("w") as log:
            self.process = subprocess.Popen(
                command, stdin=subprocess.DEVNULL, stdout=out, stderr=log
            )

    def finish(self, deadline: Deadline, report: Report) -> str:
        """Reports any anomaly, and returns a summary."""
        if self.process.poll() is not None:
            report.fail("cluster verify", "it has exited early; see verify.log")
        self.process.send_signal(signal.SIGINT)
        deadline.wait(lambda: "verify is still running" if self.process.poll() is None else None)
        verdict = json.loads(self.verdict.read_text() or "{}")
        if self.process.returncode != 0:
            problems = verdict.get("anomalies") or verdict.get("problems")
            report.fail("cluster verify", f"exit status {self.process.returncode}: {problems}")
        counts = {name: verdict.get(name) for name in ("writes", "reads", "errors", "anomalies")}
        return f"cluster verify: {json.dumps(counts)}"
