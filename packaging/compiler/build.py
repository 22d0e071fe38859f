"""Compiles the modules of `modules.txt` to one library: `make compiled`, and the wheel's hook.

The sources are copied first, so an edit during the build only makes its result stale.
`translate` turns them into C, and the system's compiler runs on all cores. The variables CC and
CFLAGS choose it and add options. `raftlog.launcher.compiled` loads the result.
`meanwhile` builds in the background, for `make quorum`.
"""

import argparse
import importlib.metadata
import importlib.util
import os
import shlex
import shutil
import subprocess
import sys
import sysconfig
import tempfile
import time
from collections.abc import Sequence
from concurrent.futures import ThreadPoolExecutor
from contextlib import suppress
from importlib.machinery import EXTENSION_SUFFIXES
from pathlib import Path
from typing import Final

HERE: Final = Path(__file__).resolve().parent
ROOT: Final = HERE.parent.parent
sys.path.insert(0, str(ROOT))

from raftlog.launcher import VARIABLE, choice, compiled  # noqa: E402
from raftlog.system import cgroup_memory_limits  # noqa: E402

CHECKOUT: Final = Path(compiled.FOLDER).resolve()
PACKAGES: Final = ("raftlog", "metadata", "partitions", "jepsen")
TOOLS: Final = ROOT / "partitions" / "clients" / "tools"
"""No compiled module imports these, so a build neither copies nor hashes them."""
C_FILES: Final = ("loader.c", "lookups.c", "lookups.h", "quick.h")
RECIPE: Final = ("build.py", "modules.txt", "translate.py", *C_FILES)
FLAGS: Final = (
    *("-std=gnu23", "-fPIC", "-fwrapv", "-fvisibility=hidden", "-DNDEBUG"),
    "-Werror=implicit-function-declaration",
)
GENERATED_FLAGS: Final = ("-Og", "-include", "quick.h")
"""The modules' code mostly calls Python's functions, so `-O1` would double the time of the build
for little gain."""
RUNTIME_FLAGS: Final = ("-O1",)
"""For the few files with the small functions that all modules call."""
UNIT_BYTES: Final = 3_000_000
"""C for one run of the compiler. Each run reads all declarations."""
JOBS_MAX: Final = 16
JOB_BYTES: Final = 300 * 1024 * 1024
"""The memory to allow for one run of the C compiler."""
MYPY_RELEASE: Final = "2.5"
OWN_MYPY: Final = ROOT / "build" / f"mypy-{MYPY_RELEASE}{EXTENSION_SUFFIXES[0].removesuffix('.so')}"
"""Where `install_mypy` puts it."""
FAILURE: Final = f"failed-{compiled.INDEX}"
"""Has the digest of the last sources that did not compile, so that they are not tried again."""


class Failed(Exception):
    """A step has failed. The arguments are a short reason and the step's output."""


def say(text: str) -> None:
    print(text, file=sys.stderr, flush=True)


def modules() -> list[str]:
    """The names of the compiled modules."""
    lines = (HERE / "modules.txt").read_text(encoding="utf-8").splitlines()
    return [line for line in lines if line and not line.startswith("#")]


def c_compiler() -> list[str]:
    """The command of the C compiler; empty if there is none."""
    chosen = os.environ.get("CC")
    for command in [chosen] if chosen else [sysconfig.get_config_var("CC") or "cc", "cc"]:
        words = shlex.split(command)
        if words and shutil.which(words[0]):
            return words
    return []


def obstacle() -> str:
    """Why this machine does not compile; empty if it does."""
    if choice() == "0":
        return f"{VARIABLE} is 0"
    if sys.implementation.name != "cpython" or sysconfig.get_config_var("Py_GIL_DISABLED"):
        return "only CPython with its global lock is compiled for"
    if os.name != "posix" or not c_compiler():
        return "there is no C compiler (Debian: gcc)"
    if not Path(sysconfig.get_path("include"), "Python.h").exists():
        return "Python's headers are missing (Debian: python3-dev)"
    return ""


def _run(command: Sequence[str], folder: Path, reason: str, **variables: str) -> None:
    done = subprocess.run(
        command,
        cwd=folder,
        env=os.environ | variables,
        stdin=subprocess.DEVNULL,
        capture_output=True,
        check=False,
    )
    if done.returncode:
        raise Failed(reason, (done.stdout + done.stderr).decode(errors="replace"))


def _sources() -> list[str]:
    found = [path for name in PACKAGES for path in (ROOT / name).rglob("*.py*")]
    found = [path for path in found if not path.is_relative_to(TOOLS)]
    return sorted(str(path.relative_to(ROOT)) for path in found if path.suffix in (".py", ".pyi"))


def _has_mypy() -> bool:
    try:
        return importlib.metadata.version("mypy").startswith(f"{MYPY_RELEASE}.")
    except importlib.metadata.PackageNotFoundError:
        return False


def install_mypy(scratch: Path) -> None:
    """Install it to `OWN_MYPY` if the environment lacks it. That folder appears whole or not at
    all, and the environment, from which brokers may be running, stays as it is."""
    if _has_mypy() or OWN_MYPY.exists():
        return
    scratch.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="work-", dir=scratch) as name:
        command = [sys.executable, "-m", "pip", "install", "--only-binary=:all:", "--target=mypy"]
        command += [f"--constraint={path}" for path in ROOT.glob("constraints.txt")]
        _run([*command, f"mypy=={MYPY_RELEASE}.*"], Path(name), "pip cannot install mypy")
        if not OWN_MYPY.exists():  # another build may have been faster
            Path(name, "mypy").rename(OWN_MYPY)


def translate(work: Path) -> compiled.Index:
    """Write the C files to `work/tree/c`."""
    if not _has_mypy() and not OWN_MYPY.exists():
        raise Failed(f"mypy {MYPY_RELEASE} is not installed", "")
    for path in _sources():
        (work / "original" / path).parent.mkdir(parents=True, exist_ok=True)
        shutil.copyfile(ROOT / path, work / "original" / path)
    tree = Path(shutil.copytree(work / "original", work / "tree"))
    command = [sys.executable, "-P", str(HERE / "translate.py"), compiled.GROUP, *modules()]
    variables = {} if _has_mypy() else {"PYTHONPATH": str(OWN_MYPY)}
    _run(command, tree, "mypyc refuses the sources", **variables)
    sources = (tree / "sources.txt").read_text().split()
    key = compiled.digest(str(work / "original"), sources)
    return compiled.Index(key, _recipe(), modules(), sources)


def _recipe() -> str:
    options = f"{os.environ.get('CC', '')} {os.environ.get('CFLAGS', '')}"
    text = compiled.digest(str(HERE), RECIPE) + options
    return importlib.util.source_hash(os.fsencode(text)).hex()


def _units(folder: Path) -> dict[str, tuple[str, ...]]:
    """Write files that include several modules each. Return all files to compile with their
    options, the slowest first."""
    main = folder / f"__native_{compiled.GROUP}.c"
    parts = sorted(set(folder.glob("*.c")) - {main}, key=lambda path: -path.stat().st_size)
    count = -(-sum(path.stat().st_size for path in parts) // UNIT_BYTES)
    for number in range(count):
        lines = [f'#include "{path.name}"\n' for path in parts[number::count]]
        (folder / f"unit{number}.c").write_text("".join(lines))
    for name in C_FILES:
        shutil.copy(HERE / name, folder)
    generated = {f"unit{number}.c": GENERATED_FLAGS for number in range(count)}
    return generated | dict.fromkeys((main.name, "lookups.c", "loader.c"), RUNTIME_FLAGS)


def _cores() -> int:
    """Return how many compilers may run at once, within a container's memory limit."""
    fitting = [max(1, size // JOB_BYTES) for size, _ in cgroup_memory_limits()]
    return min(JOBS_MAX, os.process_cpu_count() or 1, *fitting)


def link(folder: Path, library: Path) -> None:
    """Compile the C files of `folder` to `library`."""
    units, began = _units(folder), time.monotonic()
    headers = {sysconfig.get_path("include"), sysconfig.get_path("platinclude")}
    own_flags = shlex.split(os.environ.get("CFLAGS", ""))  # They come last, so that they win.
    command = [*c_compiler(), *FLAGS]
    command += ["-I.", "-Iruntime", *(f"-I{path}" for path in headers), "-include", "definitions.h"]
    pool, reason = ThreadPoolExecutor(_cores()), "the C compiler fails"
    try:
        jobs = [
            pool.submit(_run, [*command, *flags, *own_flags, "-c", unit], folder, reason)
            for unit, flags in units.items()
        ]
        for done, job in enumerate(jobs, start=1):
            job.result()
            if done % max(_cores(), len(jobs) // 4) == 0 and done < len(jobs) - 3:
                left_s = (time.monotonic() - began) * (len(jobs) - 2 - done) / done
                say(f"  C compiler: {done} of {len(jobs)} files, about {left_s:.0f} s left")
    finally:
        pool.shutdown(cancel_futures=True)
    kind = ["-bundle", "-undefined", "dynamic_lookup"] if sys.platform == "darwin" else ["-shared"]
    objects = [f"{unit.removesuffix('.c')}.o" for unit in units]
    _run([*c_compiler(), *kind, *objects, "-lm", "-o", str(library)], folder, "the linker fails")


def build(folder: Path, scratch: Path | None = None) -> None:
    """Compile to `folder`, and remove this Python's former build. Running processes keep theirs.
    The work is done in `scratch`, if that is given, which must be on the same file system."""
    if folder != CHECKOUT and (made := current(CHECKOUT)):
        folder.mkdir(parents=True, exist_ok=True)
        for each in (made.library, compiled.INDEX):
            shutil.copy(CHECKOUT / each, folder)
        return
    began = time.monotonic()
    say(
        f"compiling the hot path ({len(modules())} modules), once for these sources. "
        f"{VARIABLE}=0 skips this, and runs plain Python"
    )
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(prefix="work-", dir=scratch or folder) as name:
        work = Path(name)
        index = translate(work)
        say(f"  translated to C in {time.monotonic() - began:.0f} s")
        link(work / "tree/c", work / index.library)
        index = index._replace(content=compiled.digest(name, [index.library]))
        (work / compiled.INDEX).write_text(index.text(), encoding="utf-8")
        for each in (index.library, compiled.INDEX):
            os.replace(work / each, folder / each)
    for former in folder.glob(f"*{index.library[index.library.index('.') :]}"):
        if former.name != index.library:
            former.unlink(missing_ok=True)
    (folder / FAILURE).unlink(missing_ok=True)
    say(f"compiled in {time.monotonic() - began:.0f} s")


def current(folder: Path) -> compiled.Index | None:
    """The index in `folder`, if it has the build that `build` would make."""
    index = compiled.current(str(folder))
    return index if index is not None and index.recipe == _recipe() else None


def _attempt() -> str:
    return compiled.digest(str(ROOT), _sources()) + _recipe()


def why_not(folder: Path) -> str:
    """Why a build to `folder` is not worth trying; empty if it is."""
    if reason := obstacle():
        return reason
    with suppress(OSError):
        if (folder / FAILURE).read_text() == _attempt():
            return "compiling has failed before; `make compiled` tries again, and shows why"
    return ""


def try_to_build(folder: Path, scratch: Path | None = None) -> str:
    """Like `build`, but returns the reason of a failure, which it records for `why_not`."""
    try:
        attempt = _attempt()
        try:
            build(folder, scratch)
        except Failed as error:
            (folder / FAILURE).write_text(attempt)
            return f"{error.args[0]}; `make compiled` shows why"
    except OSError as error:
        return f"compiling has failed: {error}"
    return ""


def say_plain(reason: str) -> None:
    say(f"quorate runs as plain Python, which is slower: {reason}")


def _build_or_fail(folder: Path, *, may_install: bool) -> None:
    if reason := obstacle():
        raise Failed(reason, "")
    if may_install:
        install_mypy(OWN_MYPY.parent)
    build(folder)


def main(arguments: Sequence[str] | None = None) -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("--into", type=Path, default=CHECKOUT, metavar="FOLDER")
    parser.add_argument("--install-mypy", action="store_true", help="into build/, if it is missing")
    mode = parser.add_mutually_exclusive_group()
    mode.add_argument("--if-possible", action="store_true", help="a notice instead of a failure")
    mode.add_argument("--check", action="store_true", help="only translate, and keep nothing")
    mode.add_argument("--probe", action="store_true", help="only fail if a tool is missing")
    options = parser.parse_args(arguments)
    folder = options.into.resolve()
    try:
        if options.check:
            with tempfile.TemporaryDirectory() as work:
                translate(Path(work))
        elif options.probe:
            return bool(obstacle())
        elif current(folder) and choice() != "0":
            pass
        elif options.if_possible and choice() != "1":
            if reason := why_not(folder) or try_to_build(folder):
                say_plain(reason)
        else:
            _build_or_fail(folder, may_install=options.install_mypy)
    except Failed as error:
        say(f"{error.args[1]}the hot path is not compiled: {error.args[0]}")
        return 1
    except OSError as error:
        say(f"the hot path is not compiled: {error}")
        return 1
    except KeyboardInterrupt:
        return 130
    return 0


if __name__ == "__main__":
    sys.exit(main())
