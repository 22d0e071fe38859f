"""Runs a module like `python -m`, but finds quorate's modules before the user's.

    python -P run.py MODULE [ARGUMENT]...

This script runs before the search order is fixed, so it imports only what Python has built in. That
is why `command` is here too: the pytest fixture needs it, and runs beside the user's modules.
"""

import os
import sys

SCRIPT = os.path.abspath(__file__)
ROOT = os.path.dirname(os.path.dirname(os.path.dirname(SCRIPT)))
"""The folder that contains quorate's packages."""
VARIABLE = "QUORATE_COMPILED"
"""The environment variable that chooses the build. 0 means plain Python, and 1 means compiled or an
error. If it is unset, a current compiled build is used where there is one."""
_OPTION = "quorate_compiled"
"""The `-X` option of Python that overrides QUORATE_COMPILED, and hands the choice to
subprocesses."""


def choice() -> str:
    """Return whether the user wants quorate's mypyc-compiled modules: "1" for compiled, "0" for
    plain Python, or "" if no choice was made."""
    value = sys._xoptions.get(_OPTION, os.environ.get(VARIABLE))
    return str(value) if value in ("0", "1") else ""


def command(module: str, *arguments: str) -> list[str]:
    """Return a command line that runs `module` like `python -m`, and needs no environment
    variable."""
    build = [f"-X{_OPTION}={choice()}"] if choice() else []
    return [sys.executable, *build, "-P", SCRIPT, module, *arguments]


def quorate(*arguments: str) -> list[str]:
    """Return a command line that runs `quorate` with the same code and build as this process."""
    return command("cli.main", *arguments)


def prefer_own_modules() -> None:
    """Reorder `sys.path`: our packages, the standard library and installed packages, then
    PYTHONPATH.

    PYTHONPATH itself stays as it is, for the user's programs that we start.
    """
    variable = os.environ.get("PYTHONPATH")
    users = {os.path.abspath(each) for each in variable.split(os.pathsep)} if variable else set()
    users.discard(os.path.dirname(ROOT))  # `pip install --target` has put our libraries there
    users.discard(os.path.dirname(os.__file__))
    sys.path[:] = [ROOT, *sorted(sys.path, key=users.__contains__)]


if __name__ == "__main__":
    prefer_own_modules()
    from runpy import run_module

    from raftlog.whole_writes import complete_short_writes

    complete_short_writes()
    del sys.argv[0]
    run_module(sys.argv[0], run_name="__main__", alter_sys=True)
