"""Checks the public histories of other checkers, and compares the verdicts with theirs.

    python -m tests.interop.histories FOLDER

FOLDER has some of these, which are not part of this repository:

- `knossos`, a checkout of jepsen-io/knossos. `data/MODEL/good` and `bad` give the verdicts.
- `elle-cli`, a checkout of ligurio/elle-cli. Its `test.sh` has the options and the verdicts.
- `porcupine/histories.xz`, the histories of anishathalye/porcupine's tests as JSON lines: a name,
  whether it is linearizable, and the operations as `[type, process, f, value]`.

Exit code 1 if a verdict differs that is not listed in `DIFFERENT`, or for another reason, or if
there are no histories.
"""

import json
import lzma
import re
import sys
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from jepsen.checkers import linearizability
from jepsen.checkers.models import IMPOSSIBLE, REGISTER, Model, State
from jepsen.checkers.verdict import Verdict
from jepsen.histories import files
from jepsen.histories.foreign import completed
from jepsen.histories.operation import Op
from jepsen.reports.outcomes import WORDS
from jepsen.tools import analysis

Compared = tuple[str, bool, Verdict]
"""The name of a history, the verdict of its repository, and ours."""
DIFFERENT = {
    **{f"mongodb-v0-ack-rollback-{n}": "no operation succeeded" for n in ("", 9, 10, 11)},
    "counter": "no read succeeded",
    "bank-neg": "no write succeeded",
    "rw-register": "garbage-read",
}
"""Histories that others call valid, and all that we have against them. A history that tests nothing
is unknown here, and Elle does not check that somebody wrote the value of a read."""
_TEST = re.compile(r'^run_test (\d) "--model (\S+) .*?(histories/[^\s"]+)(.*)"', re.MULTILINE)


def _judged(folder: Path, name: str, expected: bool, *options: Any) -> Iterator[Compared]:
    if (folder / name).exists():
        found = completed(files.read(folder / name))
        yield name, expected, analysis.judge(found, analysis.AnalysisOptions(*options))
    else:
        print(f"not run: {folder / name} is missing")


def knossos(folder: Path) -> Iterator[Compared]:
    """Its tests begin with 0 in every register."""
    for path in sorted(folder.glob("data/*/*/*.edn")):
        _, model, kind, _ = path.relative_to(folder).parts
        yield from _judged(folder, str(path.relative_to(folder)), kind == "good", model, None, 0)


def elle_cli(folder: Path) -> Iterator[Compared]:
    """Each history once, whatever the options for its plots."""
    tests = {each[2]: each for each in _TEST.findall((folder / "test.sh").read_text())}
    for code, workload, name, more in tests.values():
        model = re.search(r"--consistency-models (\S+)", more)
        workload = "set-full" if workload == "set" else workload
        yield from _judged(folder, name, code == "0", workload, model and model[1])


def _text(state: State, f: str, argument: Any, result: Any) -> State:
    if f == "get":
        return state if result == state else IMPOSSIBLE
    return str(argument) if f == "put" else state + argument


def porcupine(folder: Path) -> Iterator[Compared]:
    """Registers of etcd, and texts in a key-value store."""
    text = Model(_text, initial="", reads=frozenset({"get"}), overwrites=frozenset({"put"}))
    with lzma.open(folder / "histories.xz") as lines:
        for name, expected, ops in map(json.loads, lines):
            keyed = name.startswith("kv")
            history = [Op(*op) for op in ops]
            verdict = linearizability.judge(history, text if keyed else REGISTER, keyed=keyed)
            yield name, expected, verdict


SOURCES = {"knossos": knossos, "elle-cli": elle_cli, "porcupine": porcupine}


def main(folder: Path) -> int:
    """Print the verdicts that differ, and the counts of each source."""
    checked = surprises = 0
    for source, compare in SOURCES.items():
        if not (folder / source).is_dir():
            print(f"not run: {source}: {folder / source} is missing")
            continue
        found = list(compare(folder / source))
        others = [each for each in found if each[1] != each[2].valid]
        print(f"{source}: {len(found) - len(others)} of {len(found)} verdicts are the same")
        for name, expected, ours in others:
            reason = "; ".join(ours.anomalies or ours.doubts())
            is_listed = expected and DIFFERENT.get(Path(name).stem) == reason
            surprises += not is_listed
            said = f"{WORDS[ours.valid]}, not {WORDS[expected]}: {reason}"
            print(f"  {name}: {said}{'' if is_listed else ': NOT EXPECTED'}")
        checked += len(found)
    return int(surprises > 0 or not checked)


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1]).expanduser()) if len(sys.argv) == 2 else __doc__)
