"""The versions of our code that are measured, and the Python that runs them."""

import os
import platform
import subprocess
import sys
import sysconfig
from functools import cache
from pathlib import Path
from typing import NamedTuple

from jepsen.clients.client import Unsuitable
from jepsen.systems.kafka_jars import CACHE
from tests.releases import RELEASES, ROOT, check_out, last_release

COMPILED, PLAIN = "compiled", "plain"
EARLIER = "322b3de"
"""The last commit without a compiled build."""
RELEASE = RELEASES[-1].commit
"""The latest release, which is measured in its compiled build."""
PLAIN_RELEASE = f"{RELEASE}-plain"
VARIABLE = "QUORATE_COMPILED"
"""It chooses the build. Brokers of a commit without a compiler refuse to start if it is set."""
_COMPILER_PATH = "packaging/compiler/build.py"
_COMPILER = ROOT / _COMPILER_PATH
_ONLY_COMPILED = {VARIABLE: "1"}
"""Nothing falls back to plain Python then."""
_RUN_COMPILED = """
import runpy, sys
from raftlog.launcher import compiled
compiled.use() or sys.exit("the compiled modules are not in use")
del sys.argv[0]
runpy.run_module(sys.argv[0], run_name="__main__", alter_sys=True)
"""


class Build(NamedTuple):
    """How to run one version."""

    environment: dict[str, str]
    python: tuple[str, ...] = (sys.executable, "-m")
    """The command that runs a module."""


@cache
def build(name: str, directory: Path) -> Build:
    """Compile, or check out into `directory`, as far as that is needed. Raises Unsuitable."""
    neutral = {key: value for key, value in os.environ.items() if key != VARIABLE}
    if name == PLAIN:
        return Build({**neutral, VARIABLE: "0"} if _COMPILER.exists() else neutral)
    if name == COMPILED:
        if not _COMPILER.exists():
            raise Unsuitable("this commit has no compiled build")
        if not _compile(_COMPILER):
            raise Unsuitable("there is no compiled build: `make compiled` says why")
        return Build({**os.environ, **_ONLY_COMPILED}, (sys.executable, "-c", _RUN_COMPILED))
    if name in (RELEASE, PLAIN_RELEASE):
        code = last_release(CACHE / "quorate" / RELEASE)  # Its build stays there.
        if name == PLAIN_RELEASE:
            return Build(neutral | _of(code) | {VARIABLE: "0"})
        if not _compile(code / _COMPILER_PATH):
            raise Unsuitable(f"release {RELEASE} cannot be compiled here")
        return Build(neutral | _of(code) | _ONLY_COMPILED, (sys.executable, "-c", _RUN_COMPILED))
    try:
        code = check_out(name, directory / name)
    except (OSError, subprocess.CalledProcessError) as error:
        raise Unsuitable(f"commit {name} needs git, and a clone with its history") from error
    return Build(neutral | _of(code))


def _of(code: Path) -> dict[str, str]:
    """The variables with which Python imports this code. `bench` is always today's."""
    return {"PYTHONPATH": os.pathsep.join([str(code), str(ROOT)]), "PYTHONSAFEPATH": "1"}


@cache
def _compile(compiler: Path) -> bool:
    """It does nothing if the build is current."""
    command = [sys.executable, str(compiler)]
    return not subprocess.run(command, env=os.environ | _ONLY_COMPILED, check=False).returncode


def is_optimized() -> bool:
    """Was this Python built with profile-guided optimization?

    Debian and Ubuntu build their interpreter so, but `sysconfig` there describes another build,
    that of the shared library.
    """
    if sys.base_prefix == "/usr" and "deb_system" in sysconfig.get_scheme_names():
        return True
    flags = f"{sysconfig.get_config_vars('CONFIG_ARGS', 'PY_CORE_CFLAGS')}"
    return "--enable-optimizations" in flags or "-fprofile-use" in flags


def about_python() -> str:
    """One or two sentences."""
    name = f"Python {platform.python_version()} ({os.path.realpath(sys.executable)})"
    if is_optimized():
        return f"{name}, built with optimizations."
    return (
        f"**Warning:** {name} was built without `--enable-optimizations`, which slows quorate and "
        "not its peers. Choose another with `make clean bench PYTHON=/path/to/python3`."
    )


def commit() -> str:
    """The commit that is measured."""
    command = ["git", "describe", "--always", "--dirty"]
    try:
        return subprocess.check_output(command, cwd=ROOT, text=True).strip()
    except OSError, subprocess.CalledProcessError:
        return "unknown"
