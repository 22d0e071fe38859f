"""Like `python -m`, with our modules before the user's: `python -P run.py MODULE [ARGUMENT]...`.

It runs before the search order is right, so it only imports what Python has built in. So
it also has `command`, for the pytest fixture, which runs beside the user's modules.
"""

from __future__ import annotations

import os
import sys

SCRIPT = os.path.abspath(__file__)
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(SCRIPT)))
"""The folder with our packages."""
VARIABLE = "QUORATE_COMPILED"
"""0: plain Python; 1: compiled, or an error; otherwise compiled if there is a current build."""
_OPTION = "quorate_compiled"
"""The same as an option `-X` of Python, which wins. It hands the choice to subprocesses."""


def choice() -> str:
    """The build that the user has asked for: "0", "1", or "" for the fastest that there is."""
    value = sys._xoptions.get(_OPTION, os.environ.get(VARIABLE))
    return str(value) if value in ("0", "1") else ""


def command(module: str, *arguments: str) -> list[str]:
    """The command line to use instead of `python -m module`. It needs no environment."""
    build = [f"-X{_OPTION}={choice()}"] if choice() else []
    return [sys.executable, *build, "-P", SCRIPT, module, *arguments]


def quorate(*arguments: str) -> list[str]:
    """The command line to use instead of `quorate`."""
    return command("cli.main", *arguments)


def prefer_own_modules() -> None:
    """Search our packages, then the standard library and installed packages, then PYTHONPATH.

    The variable itself stays as it is, for the user's programs that we start.
    """
    variable = os.environ.get("PYTHONPATH")
    users = {os.path.abspath(each) for each in variable.split(os.pathsep)} if variable else set()
    users.discard(os.path.dirname(ROOT))  # `pip install --target` has put our libraries there
    users.discard(os.path.dirname(os.__file__))
    sys.path[:] = [ROOT, *sorted(sys.path, key=users.__contains__)]


if __name__ == "__main__":
    prefer_own_modules()
    from runpy import run_module

    del sys.argv[0]
    run_module(sys.argv[0], run_name="__main__", alter_sys=True)
