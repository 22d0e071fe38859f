"""What programs rely on, as lines of text: commands, settings, metrics, routes, Python names.

`python -P interface.py` prints them for the packages on the path, which may be of an old release.
So this module imports nothing of the tests.
"""

from __future__ import annotations

import importlib
import inspect
import pkgutil
import re
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Any
from unittest.mock import Mock

import click

PUBLIC = """
    raftlog raftlog.host raftlog.engine raftlog.disk raftlog.wal raftlog.testing
    metadata metadata.aio metadata.blocking metadata.syncobj metadata.syncobj.batteries
    metadata.tooz.Driver
    partitions.testbroker partitions.pytest_plugin.kafka partitions.pytest_plugin.kafka_broker
    jepsen.adapter jepsen.systems.processes.Processes jepsen.checkers.verdict.Verdict
    jepsen.clients.key_value.Register jepsen.clients.client.Failed jepsen.clients.client.Unknown
    jepsen.clients.client.Unsuitable
""".split()  # noqa: SIM905
"""Modules and single names, as docs/reference/compatibility.md lists them."""
_PROCESS = "reactor, name, random, clock_offset_us, drift_ppm"
SAME_AS = {
    # These were the only options.
    "call raftlog.host.RaftHost.add (self, group, machine, **options)": (
        "call raftlog.host.RaftHost.add "
        "(self, group, machine, *, snapshot_entries=, snapshot_bytes=)"
    ),
    # Seven positional arguments are told from six by their number: see `test_former_names`.
    f"call raftlog.testing.VirtualProcess ({_PROCESS}, wall_skew_ms, latency)": (
        f"call raftlog.testing.VirtualProcess ({_PROCESS}, latency, *former, wall_skew_ms)"
    ),
}
"""Former signatures that cannot be compared by the names of their parameters."""


def find(*names: str) -> Any:
    """What the first of these names stands for that the release has; None if it has none."""
    for name in names:
        try:
            return pkgutil.resolve_name(name)
        except (ImportError, AttributeError):
            continue
    return None


def public_names() -> Iterator[tuple[str, Any]]:
    for name in PUBLIC:
        found = find(name)
        if inspect.ismodule(found):
            own = [key for key, it in vars(found).items() if getattr(it, "__module__", "") == name]
            for key in getattr(found, "__all__", own):
                if not key.startswith("_"):
                    yield f"{name}.{key}", getattr(found, key)
        elif found is not None:
            yield name, found


def _python() -> Iterator[str]:
    for name, thing in public_names():
        yield from _signature(name, thing)
        if inspect.isclass(thing):
            for base in thing.__mro__:
                if base.__module__.startswith(("raftlog", "metadata", "partitions", "jepsen")):
                    for key in {*vars(base), *inspect.get_annotations(base)}:
                        if not key.startswith("_"):
                            yield from _signature(f"{name}.{key}", getattr(thing, key, None))


def _signature(name: str, thing: Any) -> Iterator[str]:
    yield f"python {name}"
    if inspect.isfunction(thing):
        yield f"{'async' if inspect.iscoroutinefunction(thing) else 'sync'} {name}"
    elif not inspect.ismethod(thing) and (not inspect.isclass(thing) or issubclass(thing, Enum)):
        return
    try:
        parameters = inspect.signature(thing).parameters.values()
    except ValueError:  # an exception without a constructor of its own
        return
    bare = [
        each.replace(annotation=each.empty, default=each.empty if each.default is each.empty else 0)
        for each in parameters
    ]
    yield f"call {name} {inspect.Signature(bare)}".replace("=0", "=")


def _commands(command: click.Command, words: str) -> Iterator[str]:
    yield f"command {words}"
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    for each in command.params:
        names = [f"#{arguments.index(each) + 1}"] if each in arguments else each.opts
        for name in (*names, *each.secondary_opts):
            where = f"{words} {name}"
            yield f"{'flag' if getattr(each, 'is_flag', False) else 'value'} {where}"
            if each.required:
                yield f"required {where}"
            if each.multiple or each.nargs == -1:
                yield f"repeated {where}"
            if each.envvar:
                yield f"variable {where} {each.envvar}"
            for choice in getattr(each.type, "choices", ()):
                yield f"choice {where} {str(choice).lower()}"
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            yield from _commands(command.get_command(context, name), f"{words} {name}")


def _settings() -> Iterator[str]:
    table = find("metadata.settings.table", "metadata.configs.table")
    yield from (f"setting broker {name}" for name in table.ALIASES)
    for kind in ("broker", "topic", "group"):
        every = getattr(table, f"every_{kind}_config", dict)()
        for name in (*every, *getattr(table, f"{kind.upper()}_CONFIGS", ())):
            yield f"setting {kind} {name}"


def _monitoring() -> Iterator[str]:
    table = find("partitions.ops.exported_metrics", "partitions.ops.table")
    for name, metric in table.METRICS.items():
        yield f"metric {name} {metric.kind.name.lower()}"
        yield from (f"label {name} {label}" for label in metric.labels)
    for path in find("partitions.ops.endpoints.PATHS", "partitions.ops.answering.PATHS"):
        yield f"route {path}"


def _etcd_routes() -> Iterator[str]:
    if methods_of := find("metadata.etcd.services.table.methods_of"):
        routes = find("metadata.etcd.gateway.connection.routes_of")(methods_of(Mock(), Mock()))
        pages = find("metadata.etcd.services.pages.pages_of")(Mock())
        if probes_of := find("metadata.etcd.services.health.probes_of"):
            pages |= probes_of(Mock())
        yield from (f"route etcd {path}" for path in (*routes, *pages))


def describe() -> set[str]:
    main = importlib.import_module("cli.main")
    makefile = (Path(main.__file__).parents[1] / "Makefile").read_text()
    return {
        *_commands(main.cli, "quorate"),
        *(f"exit {code.name} {code.value}" for code in find("cli.exits.ExitCode")),
        *(f"make {target}" for target in re.findall(r"^([a-z-]+):", makefile, re.MULTILINE)),
        *_settings(),
        *_monitoring(),
        *_etcd_routes(),
        *_python(),
    }


def broken(former: set[str], now: set[str]) -> list[str]:
    """The lines of `former` that do not hold any more, and what is newly required of its users."""
    calls = {line.split()[1]: line for line in now if line.startswith("call ")}
    found = []
    for line in {SAME_AS.get(each, each) for each in former} - now:
        kind, name, *_ = line.split()
        if kind != "required" and not (kind == "call" and _accepts(calls.get(name), line)):
            found.append(line)
    for line in now - former:
        kind, *command, _ = line.split()
        if kind == "required" and " ".join(["command", *command]) in former:
            found.append(f"now {line}")
    return sorted(found)


def _parameters(line: str) -> tuple[list[str], dict[str, bool], set[str]]:
    """The positional ones, whether each is optional, and `*` and `**` if it takes any others."""
    words = line.partition("(")[2].removesuffix(")").replace(",", "").split()
    words = [word for word in words if word != "/"]
    stars = [at for at, word in enumerate(words) if word.startswith("*")]
    positional = [word.rstrip("=") for word in words[: stars[0] if stars else None]]
    named = {word.rstrip("="): word.endswith("=") for word in words if not word.startswith("*")}
    return positional, named, {"*" * word.count("*") for word in words if word.strip("*")} - {""}


def _accepts(new: str | None, old: str) -> bool:
    """Whether all calls of `old` fit `new`. A parameter may give its position to a new one, if its
    name stays as a keyword."""
    if new is None:
        return False
    (before, known, took), (after, named, takes) = _parameters(old), _parameters(new)
    kept = [
        at < len(after) and (after[at] == name or (after[at] not in known and name not in after))
        for at, name in enumerate(before)
    ]
    return (
        took <= takes
        and known.keys() <= named.keys()
        and all(optional or known.get(name) is False for name, optional in named.items())
        and all(kept)
    )


if __name__ == "__main__":
    print(*sorted(describe()), sep="\n")
