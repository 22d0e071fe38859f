"""etcd, built from its Go module: conda-forge and PyPI only have older releases."""

import shutil
import subprocess
from pathlib import Path
from tempfile import TemporaryDirectory

from jepsen.systems.kafka_jars import MissingTool
from tests.kits.programs import conda

MODULE = "go.etcd.io/etcd/server/v3"
REFERENCE = "v3.6.18"
"""The release whose answers the store gives."""
LATEST = "v3.7.5"
"""The release that the benchmarks measure."""
BUILD_S = 1800


def path_of(version: str) -> Path:
    return conda.ROOT / f"etcd-{version}" / "bin" / "etcd"


def program(version: str = REFERENCE) -> Path:
    """The server, which is built at the first call. Raises MissingTool."""
    path = path_of(version)
    if path.exists():
        return path
    if shutil.which("go") is None:
        raise MissingTool(f"etcd {version} is built from its source: install Go")
    path.parent.mkdir(parents=True, exist_ok=True)
    with TemporaryDirectory(dir=path.parent) as name:
        for step in ("mod init reference", f"get {MODULE}@{version}", f"build -o etcd {MODULE}"):
            command = ["go", *step.split()]
            done = subprocess.run(
                command, cwd=name, capture_output=True, text=True, timeout=BUILD_S, check=False
            )
            if done.returncode:
                raise MissingTool(f"go {step} has failed: {done.stderr.strip()[-300:]}")
        Path(name, "etcd").rename(path)
    return path
