"""Checks the history of a run, finished or not, each time a line arrives on standard input.

    python -m jepsen.live.checker_process DIRECTORY

Each answer is a JSON object with the number of occurrences of each anomaly.
"""

import json
import signal
import sys
from pathlib import Path

from jepsen.live import runs
from jepsen.reports import run_directories


def main(directory: Path) -> None:
    results = run_directories.read_results(directory)
    workload, model = results["workload"], results.get("consistency_model")
    for _ in sys.stdin:
        verdict = runs.judge(run_directories.history_of(directory), workload, model)
        found = verdict.counts() if verdict.valid is False else {}
        sys.stdout.write(json.dumps(found) + "\n")
        sys.stdout.flush()


if __name__ == "__main__":
    signal.signal(signal.SIGPIPE, signal.SIG_DFL)  # to end quietly if the run has been killed
    main(Path(sys.argv[1]))
