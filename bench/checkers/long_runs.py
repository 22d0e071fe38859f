"""Long histories in files, and what it takes to read and check one.

Generating millions of operations would take longer than checking them. So a round of them is
written again and again, with other leading digits in its times, and in its keys or offsets.
"""

import resource
import sys
import tempfile
import time
from collections.abc import Iterable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec

from bench.table import say
from jepsen.histories.files import Recording
from jepsen.histories.operation import Op
from jepsen.workloads import WORKLOADS, judging
from raftlog import launcher

OPERATIONS: Final = 200_000
ROUND: Final = 10_000
"""Operations."""
_NUMBER, _TIME = b"7777777", b"8888888"
SHIFTED: Final = int(_NUMBER) * 10**10
"""Added to a number, it makes that higher in each round."""
Part = tuple[Sequence[Op], int]
"""Lines, and the number of their rounds."""


def measure(workload: str, parts: Iterable[Part]) -> None:
    """Check the history in a new process, whose memory is its own."""
    with tempfile.TemporaryDirectory(prefix="quorate-bench-") as directory:
        path = Path(directory, "history.jsonl")
        _write(path, parts)
        with launcher.pool(1, tasks_max=1) as pool:
            say(f"long run of {workload}", **pool.apply(_checked, (path, workload)))


def _write(path: Path, parts: Iterable[Part]) -> None:
    clock = 0
    with path.open("xb") as file:
        for lines, rounds in parts:
            timed = (op._replace(time=int(_TIME) * 10**10 + 1000 * n) for n, op in enumerate(lines))
            fields = ({k: v for k, v in op._asdict().items() if v is not None} for op in timed)
            text = msgspec.json.Encoder().encode_lines(list(fields))
            for number in range(1, rounds + 1):
                clock += 1
                file.write(text.replace(_TIME, b"%d" % clock).replace(_NUMBER, b"%d" % number))


def _checked(path: Path, workload: str) -> dict[str, Any]:
    began = time.process_time()
    verdict = judging.judge(Recording(path), WORKLOADS[workload]())
    seconds, count = time.process_time() - began, verdict.figures["succeeded"]["all"]
    assert verdict.valid, verdict
    peak = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss
    return {
        "operations": count,
        "per_second": round(count / seconds),
        "file_mb": round(path.stat().st_size / 1e6),
        "memory_mb": round(peak / (1e6 if sys.platform == "darwin" else 1e3)),
    }
