"""Writes the folder that a user sends to the makers of a system: what explains a verdict, in plain
text, without secrets and without the nodes' data."""

import platform
import re
import sys
from collections.abc import Iterable, Iterator, Mapping, Sequence
from datetime import datetime, timedelta
from importlib import metadata
from itertools import islice, starmap
from pathlib import Path
from typing import Any, Final

from jepsen.histories import files
from jepsen.histories.fault_words import described
from jepsen.histories.injections import SCHEDULE, healed_together
from jepsen.histories.operation import INVOKE, NEMESIS, Op
from jepsen.reports import anomalies, losses, moments, suspects, timeline
from jepsen.reports.fault_windows import windows
from jepsen.reports.markup import brief
from jepsen.reports.moments import HistoryLine
from jepsen.reports.outcomes import summary, word
from jepsen.reports.report import command, figure, lines_of_keys
from jepsen.reports.run_directories import STAMP
from jepsen.reports.secrets import Secrets, is_masked
from raftlog import __version__

FOLDER: Final = "bug-report"
README: Final = "README.txt"
OPERATIONS: Final = "operations.txt"
HISTORY_BYTES_MAX: Final = 50_000_000
"""A longer history is left out."""
LOG_START_BYTES: Final = 2_000_000
LOG_END_BYTES: Final = 8_000_000
"""Of a longer log, only the start and the end are copied."""
VALUE_CHARS_MAX: Final = 200
NAMED_VALUE_CHARS_MAX: Final = 100_000
"""An operation that an anomaly names may have the proof anywhere in its value."""
VERSION_LINES_MAX: Final = 3
_NODE_LOG: Final = re.compile(r"[0-9]+(-.*)?\.log")
"""Nodes may keep their data in the run's directory too, in files such as `wal.log`."""
_VERSION: Final = re.compile(r"(?:version|starting \w+)\W{1,4}v?[0-9]+\.[0-9]", re.IGNORECASE)
_OUTCOMES: Final = (
    "Each operation has two lines: `invoke`, and then `ok` (it was acknowledged), `fail` (it had "
    "no effect)\nor `info` (its outcome is unknown). A process is one client. The nemesis injects "
    "the faults."
)
_POWER_LOSS: Final = (
    "A node without power was killed, and lost what it had not synced in its data directory."
)


def write(
    history: Path, results: Mapping[str, Any], began: datetime, secrets: Secrets
) -> dict[str, Any]:
    """Write the folder beside the file `history`, of a run whose times count from `began`.

    Return the `results` without their secrets.
    """
    folder = history.parent / FOLDER
    folder.mkdir()
    results = _without_secrets(results, secrets)
    results |= {"directory": FOLDER, suspects.IS_BUG_REPORT: True, STAMP: None}
    ops: Iterable[Op] = _Redacted(files.Recording(history), secrets)
    if history.stat().st_size <= HISTORY_BYTES_MAX:
        with files.Recorder(folder / history.name) as copy:
            for op in ops:
                copy.append(op)
        ops = files.Recording(folder / history.name)
    logs = {path.name: secrets.in_text(_log_text(path)) for path in _node_logs(history.parent)}
    readme = _readme(results, ops, began, logs, has_history=(folder / history.name).exists())
    texts = {README: "\n".join(readme), OPERATIONS: "\n".join(_operations(results, ops)), **logs}
    for name, text in texts.items():
        (folder / name).write_text(text, encoding="utf-8", errors="replace")
    return results


def _without_secrets(results: Mapping[str, Any], secrets: Secrets) -> dict[str, Any]:
    options = secrets.in_message(results["system_options"])
    # Losses name operations, and have to match the history.
    verdict = secrets.in_message(results["verdict"]) | {"losses": results["verdict"]["losses"]}
    schedules = {name: secrets.in_message(results.get(name)) for name in (SCHEDULE, "replay")}
    return {**results, **schedules, "system_options": options, "verdict": verdict}


class _Redacted:
    """A history without secrets, which can be read several times."""

    def __init__(self, history: Iterable[Op], secrets: Secrets) -> None:
        self._history, self._secrets = history, secrets

    def __iter__(self) -> Iterator[Op]:
        data, message = self._secrets.in_data, self._secrets.in_message
        for kind, process, f, value, time, error in self._history:
            yield Op(kind, process, f, data(value), time, message(error))


def _node_logs(directory: Path) -> list[Path]:
    named = (path for path in directory.iterdir() if _NODE_LOG.fullmatch(path.name))
    return sorted(path for path in named if path.is_file())


def _log_text(path: Path) -> str:
    with path.open("rb") as log:
        data = log.read(LOG_START_BYTES)
        if (gap := path.stat().st_size - LOG_START_BYTES - LOG_END_BYTES) > 0:
            log.seek(LOG_START_BYTES + gap)
            # Whole lines only, since half a secret would not be recognized.
            start, end = data.rpartition(b"\n")[0], log.read(LOG_END_BYTES).partition(b"\n")[2]
            data = b"\n".join([start, f"[about {gap:,} bytes are left out]".encode(), end])
        else:
            data += log.read(LOG_END_BYTES)
    return data.decode(errors="replace")


def _readme(
    results: Mapping[str, Any],
    history: Iterable[Op],
    began: datetime,
    logs: Mapping[str, str],
    *,
    has_history: bool,
) -> Iterator[str]:
    verdict = results["verdict"]
    yield f"{results['system']}, workload {results['workload']}: {word(results)}\n"
    yield "Clients used the system while faults were injected. Then their history was checked."
    yield f"Times are seconds since {began.isoformat(' ', 'milliseconds')}.\n"
    yield from _section("Anomalies", anomalies.told(verdict["anomalies"], anomalies.SHOWN))
    rows = summary(verdict["figures"]).items()
    yield from _section("Results", (f"{name}: {figure(value)}" for name, value in rows))
    again = [command(results), f"The seed is {results['seed']}. Timing differs from run to run."]
    yield from _section("Command", again)
    yield from _section("Replay", _replay(results))
    yield from _section("Versions", _versions(logs))
    yield from _section("Faults", _faults(history, began))
    listed = [f"{OPERATIONS}: the operations that show the anomalies, or else the last ones"]
    listed += [f"{name}: a log of node {re.split('[-.]', name)[0]}" for name in logs]
    listed.append("results.json: the options and the whole verdict")
    if has_history:
        listed.append("history.jsonl: all operations, with times in nanoseconds")
        listed.append("report.html: plots and a timeline, for any browser")
    else:
        listed.append("The whole history is too long to be included.")
    yield from _section("Files", listed)


def _section(title: str, lines: Iterable[str]) -> Iterator[str]:
    yield f"{title}\n{'-' * len(title)}"
    yield from list(lines) or ["none"]
    yield ""


def _replay(results: Mapping[str, Any]) -> Iterator[str]:
    """Say how the reader can repeat the run, and what that needs besides this folder."""
    found, schedule = suspects.of(results), suspects.schedule_of(results)
    if found is None or schedule is None:
        return
    yield f"With quorate {__version__}, in the directory that has this folder:"
    yield f"  {suspects.replay_command(results)}"
    yield from (f"That also needs {each}." for each in _needs(results))
    yield "`--only` selects faults by these numbers:"
    yield from (f"  {suspects.listed(group)}" for group in healed_together(schedule.faults))
    yield from found.lines()


def _needs(results: Mapping[str, Any]) -> Iterator[str]:
    for role, name in ("adapter", results["system"]), ("workload", results["workload"]):
        module, _, attribute = name.partition(":")
        if attribute:
            file = f"{module.replace('.', '/')}.py"
            yield f"the {role}'s file {file} in that directory, with whatever it runs or imports"
    for name, value in results["system_options"].items():
        if is_masked(value):
            yield f"the secret of `-O {name}=...`"
    if results.get("has_client_config"):
        yield "the credentials of `--client-config FILE`"


def _versions(logs: Mapping[str, str]) -> Iterator[str]:
    """Name the suite, the machine, the Python libraries in use, and what a node says of itself."""
    yield f"quorate {__version__}, Python {platform.python_version()}, {platform.platform()}"
    known = metadata.packages_distributions()
    used = {name for module in known.keys() & set(sys.modules) for name in known[module]}
    yield ", ".join(f"{name} {metadata.version(name)}" for name in sorted(used - {"quorate"}))
    for name, text in islice(logs.items(), 1):
        lines = dict.fromkeys(line.strip() for line in text.splitlines() if _VERSION.search(line))
        yield from (f"{name}: {brief(line, 500)}" for line in islice(lines, VERSION_LINES_MAX))


def _faults(history: Iterable[Op], began: datetime) -> Iterator[str]:
    """List the faults, also by the clock, so that they can be found in the nodes' logs."""
    faults = windows(history)
    for each in faults:
        clock = (began + timedelta(seconds=each.begun / 1e9)).time().isoformat("milliseconds")
        span = f"{each.begun / 1e9:.3f} s ({clock}) to {each.ended / 1e9:.3f} s"
        yield f"{span}: {described(each.fault, each.whom)}"
    if any(each.fault == "power" for each in faults):
        yield _POWER_LOSS


def _operations(results: Mapping[str, Any], history: Iterable[Op]) -> Iterator[str]:
    """Show the operations that the anomalies name, among their neighbours."""
    found, nodes = results["verdict"]["anomalies"], dict(enumerate(results["client_nodes"]))
    lines = moments.located(history, anomalies.mentioned(found))
    lost = losses.located(history, results["verdict"]["losses"])
    positions = losses.positions(lost) | {line.position for line in lines.values()}
    named = _with_other_ends(history, positions)
    yield f"{_OUTCOMES}\n`>` marks the operations that the anomalies in {README} name.\n"
    for key, excerpt, _ in lines_of_keys(history, found, lines):
        title = f"Key {key}, from {moments.seconds(excerpt[0].op.time)} s"
        yield from _section(title, _rows(excerpt, named, nodes))
    around = named or {sum(1 for _ in history)}
    numbered = starmap(HistoryLine, enumerate(history))
    for excerpt in filter(None, timeline.excerpts(numbered, around, 0)):
        title = f"Lines {excerpt[0].position + 1} to {excerpt[-1].position + 1} of the history"
        yield from _section(title, _rows(excerpt, named, nodes))


def _with_other_ends(history: Iterable[Op], positions: set[int]) -> set[int]:
    """Add the completion of each invocation at these positions, and the other way round."""
    found, invoked = set(positions), dict[int | str, int]()
    for position, op in enumerate(history):
        if op.type == INVOKE:
            invoked[op.process] = position
        elif op.process in invoked:
            both = {invoked.pop(op.process), position}
            found |= both if both & positions else set()
    return found


def _rows(lines: Sequence[HistoryLine], named: set[int], nodes: Mapping[Any, int]) -> Iterator[str]:
    for position, op in lines:
        who = NEMESIS if op.process == NEMESIS else f"process {op.process}"
        who += f" (node {nodes[op.process]})" if op.process in nodes else ""
        mark, length = (">", NAMED_VALUE_CHARS_MAX) if position in named else (" ", VALUE_CHARS_MAX)
        said = f"{op.type:6} {op.f} {brief(op.value, length)}"
        said += f": {brief(op.error, length)}" if op.error else ""
        yield f"{mark} {moments.seconds(op.time):>11} s  {who:21} {' '.join(said.splitlines())}"
