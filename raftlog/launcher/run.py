"""Like `python -m`, with our modules before the user's: `python -P run.py MODULE [ARGUMENT]...`.

It runs before the search order is right, so it only imports what Python has built in.
"""

from __future__ import annotations

import os
import sys

ROOT = os.path.dirname(os.path.dirname(os.path.dirname(os.path.abspath(__file__))))
"""The folder with our packages."""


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
