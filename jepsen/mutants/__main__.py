"""Runs `quorate` with deliberate bugs, or on a failing disk.

    python -m jepsen.mutants [--disk=DIRECTORY] [NAME]... -- ARGUMENTS OF QUORATE

Each NAME is a mutant. DIRECTORY holds the fault flags and undo logs of a
`jepsen.disks.disk.NodeDisk`.
"""

import builtins
import sys
from pathlib import Path
from runpy import run_module
from typing import Final

from jepsen.mutants import MUTANTS
from jepsen.mutants.faulty_file_system import replace_disk

DISK: Final = "--disk="


def main(arguments: list[str]) -> None:
    end = arguments.index("--")
    for name in arguments[:end]:
        if name.startswith(DISK):
            replace_disk(builtins, Path(name.removeprefix(DISK)))
        else:
            MUTANTS[name].patch(builtins)
    sys.stderr.write(f"BROKEN ON PURPOSE: {' '.join(arguments[:end])}\n")
    sys.argv = ["quorate", *arguments[end + 1 :]]
    run_module("cli.main", run_name="__main__")


if __name__ == "__main__":
    main(sys.argv[1:])
