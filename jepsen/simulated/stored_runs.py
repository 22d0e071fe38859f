"""Saves the results of simulated tests on disk, in the same directory as the results of tests
against real systems."""

import json
from dataclasses import asdict
from pathlib import Path
from typing import Final

from jepsen.histories import files
from jepsen.live import runs
from jepsen.reports import run_directories
from jepsen.simulated.runner import RunOutcome

TRACE: Final = "trace.txt"


def save(store: Path, outcome: RunOutcome) -> Path:
    """Write the history, verdict, report and trace of a run. Returns its directory."""
    plan = outcome.plan
    directory = run_directories.directory_in(store, f"simulated-{plan.workload}")
    with files.Recorder(directory / run_directories.HISTORY) as history:
        for op in outcome.history:
            history.append(op)
    document = {
        "system": "simulated",
        "workload": plan.workload,
        "faults": plan.name.split(","),
        "seed": plan.seed,
        "mutants": plan.mutants,
        "again": plan.command(),
        "ended": True,
        "verdict": asdict(outcome.verdict),
    }
    (directory / run_directories.RESULTS).write_text(json.dumps(document, indent=1) + "\n")
    (directory / TRACE).write_text(outcome.trace)
    runs.write_report(directory)
    return directory
