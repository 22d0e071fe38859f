"""docs/internals/scenarios.md, from the table."""

from collections import Counter

from tests.scenarios.case import Case
from tests.scenarios.running import ROOT
from tests.scenarios.table import CASES

PAGE = ROOT / "docs/internals/scenarios.md"

_HEAD = """\
# Known bugs of other Raft implementations

Bugs that were found in other Raft implementations in production, and the tests that check for them
here. For each bug there is a mutant, which reintroduces it by removing our fix; its docstring
says how. `pytest tests/scenarios` shows that the tests of each row fail with its mutant; use `-k`
and a mutant's name to run one row.

- "copycat#265" is issue 265 of that project. S1 to S4 are bugs of PySyncObj; with S1 to S3 it loses
  acknowledged writes.
- Transcripts (`.txt`) are run by `pytest tests/raftlog/core/test_transcripts.py -k NAME`.
- Simulations have to detect the mutants in `jepsen.mutants` and `tests.raftlog.sim.mutants` too.
- Stale copies and clones of a directory are faults of the scenario `operator`, but only while the
  other voters have all that the directory has promised:
  [how far exactly](simulations.md#an-operator).

This page is generated from `tests/scenarios/table.py` by `python -m tests.scenarios`.

| | Bug | Tests | Mutant |
|---|---|---|---|
"""


def render() -> str:
    """The page's text."""
    totals = Counter(case.number for case in CASES)
    seen: Counter[int] = Counter()
    lines = []
    for case in CASES:
        letter = chr(ord("a") + seen[case.number]) if totals[case.number] > 1 else ""
        seen[case.number] += 1
        number = f"{case.number or 'also '}{letter}"
        lines.append(f"| {number} | {case.what} | {_tests(case)} | {_mutant(case)} |\n")
    return _HEAD + "".join(lines)


def _tests(case: Case) -> str:
    return "<br>".join(f"`{name}`" for name in case.names)


def _mutant(case: Case) -> str:
    return f"`{case.mutant.__module__}.{case.mutant.__name__}`"
