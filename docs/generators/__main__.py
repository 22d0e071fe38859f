"""Runs all generators: `make generate`."""

import subprocess
import sys
from pathlib import Path

ROOT = Path(__file__).resolve().parents[2]
PAGES = {
    "apis": "apis.md",
    "command_acls": "command-acls.md",
    "commands": "cli.md",
    "metrics": "metrics.md",
    "settings": "configuration.md",
    "store_metrics": "store-metrics.md",
}


def output_of(generator: str, *arguments: str) -> bytes:
    """Run a generator in a new process, which sees the schemas that an earlier one has written."""
    command = [sys.executable, "-m", f"docs.generators.{generator}", *arguments]
    return subprocess.check_output(command, cwd=ROOT)


if __name__ == "__main__":
    output_of("wire_schemas")  # It also writes the stubs.
    output_of("chart", "packaging/helm/quorate/files")
    for name, page in PAGES.items():
        (ROOT / "docs/reference" / page).write_bytes(output_of(name))
