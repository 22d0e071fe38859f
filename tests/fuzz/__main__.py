"""Runs fuzz targets with atheris: `python -m tests.fuzz [TARGET ...] [--seconds N]`.

Corpora and failing inputs are kept in build/fuzz/TARGET. `--replay FILE` runs one input.
"""

import argparse
import resource
import subprocess
import sys
from importlib import import_module
from pathlib import Path

from tests.fuzz import TARGETS

RESIDENT_MB = 512
"""For the whole run, so it also finds memory that grows from input to input."""
ADDRESS_SPACE_BYTES = 2 * 1024**3
"""Finds large allocations whose pages are never touched."""
INPUT_SECONDS = 20
INPUT_BYTES = 64 * 1024


def fuzz(name: str, seconds: int) -> None:
    """Ends the process."""
    import atheris

    with atheris.instrument_imports(include=["metadata", "raftlog"], exclude=["raftlog.testing"]):
        target = import_module(f"tests.fuzz.{name}")
    import structlog

    structlog.configure(processors=[lambda *_: ""], logger_factory=structlog.ReturnLoggerFactory())
    corpus = Path("build/fuzz", name, "corpus")
    corpus.mkdir(parents=True, exist_ok=True)
    for number, seed in enumerate(target.seeds()):
        (corpus / f"seed-{number}").write_bytes(seed)
    for number in range(64 if hasattr(target, "drawn") else 0):
        (corpus / f"drawn-{number}").write_bytes(target.drawn(number))
    resource.setrlimit(resource.RLIMIT_AS, (ADDRESS_SPACE_BYTES, ADDRESS_SPACE_BYTES))
    options = {
        "max_total_time": seconds,
        "timeout": INPUT_SECONDS,
        "rss_limit_mb": RESIDENT_MB,
        "max_len": INPUT_BYTES,
        "artifact_prefix": f"{corpus.parent}/",
        "entropic_scale_per_exec_time": 1,
        "print_final_stats": 1,
        "verbosity": 0,
    }
    flags = [f"-{option}={value}" for option, value in options.items()]
    atheris.Setup([sys.argv[0], *flags, str(corpus)], target.run)
    atheris.Fuzz()


def main() -> int:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("targets", nargs="*", metavar="TARGET", help=", ".join(TARGETS))
    parser.add_argument("--seconds", type=int, default=600, help="for each target")
    parser.add_argument("--replay", type=Path, metavar="FILE")
    given = parser.parse_args()
    names = given.targets or TARGETS
    if not set(names) <= set(TARGETS) or given.seconds < 1 or (given.replay and len(names) > 1):
        parser.error(f"targets are {', '.join(TARGETS)}; a replay needs one, and a run a second")
    if len(names) > 1:
        command = [sys.executable, "-m", "tests.fuzz", "--seconds", str(given.seconds)]
        failed = [name for name in names if subprocess.call([*command, name])]
        print(f"failed: {', '.join(failed)}" if failed else f"passed: {', '.join(names)}")
        return bool(failed)
    if given.replay:
        import_module(f"tests.fuzz.{names[0]}").run(given.replay.read_bytes())
    else:
        print(f"fuzzing {names[0]} for {given.seconds} s", flush=True)
        fuzz(names[0], given.seconds)
    return 0


if __name__ == "__main__":
    sys.exit(main())
