"""What programs rely on: Python names, commands, exit codes, settings, metrics and routes.

`python -P interface.py` prints it for the packages on the path, which may be those of a release.
So this module imports nothing of the tests.
"""

import inspect
import json
import pkgutil
import re
from collections.abc import Iterator
from enum import Enum
from pathlib import Path
from typing import Any, ParamSpec, TypeVar
from unittest.mock import Mock

import click
import quorate
from quorate._aliases import MEMBERS, MODULES

Tree = dict[str, "Tree"]
"""Names, each with its parts: a command has flags, and a flag has choices. A key in parentheses is
a property of what has it."""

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
REQUIRED = "(required)"
HIDDEN = "(hidden)"


def public_names() -> Iterator[tuple[str, Any]]:
    for name in PUBLIC:
        found = pkgutil.resolve_name(name)
        if inspect.ismodule(found):
            own = [key for key, it in vars(found).items() if getattr(it, "__module__", "") == name]
            for key in getattr(found, "__all__", own):
                thing = getattr(found, key)
                if not key.startswith("_") and not isinstance(thing, TypeVar | ParamSpec):
                    yield f"{name}.{key}", thing
        else:
            yield name, found


def as_imported(name: str) -> str:
    """A public name as the manual spells it."""
    for alias, module in MODULES.items():
        if name.startswith(f"{module}."):
            return f"quorate.{alias}{name.removeprefix(module)}"
    return name


def leaves(*names: Any) -> Tree:
    return {str(name): {} for name in names if name}


def python_object(thing: Any) -> Tree:
    found = _call(thing)
    for base in thing.__mro__ if inspect.isclass(thing) else ():
        if base.__module__.startswith(("raftlog", "metadata", "partitions", "jepsen")):
            for key in {*vars(base), *inspect.get_annotations(base)}:
                if not key.startswith("_"):
                    member = _call(getattr(thing, key, None)) or leaves("(attribute)")
                    found[key] = found.get(key, {}) | member
    return found


def _call(thing: Any) -> Tree:
    if inspect.isfunction(thing) or inspect.ismethod(thing):
        found = leaves("(async)" if inspect.iscoroutinefunction(thing) else "(sync)")
    elif inspect.isclass(thing) and not issubclass(thing, Enum):
        found = {}
    else:
        return {}
    try:
        parameters = inspect.signature(thing).parameters.values()
    except ValueError:  # an exception without a constructor of its own
        return found
    for at, each in enumerate(each for each in parameters if each.name != "self"):
        if each.kind is each.VAR_POSITIONAL:
            found["(position *)"] = {}
        elif each.kind is each.VAR_KEYWORD:
            found["(any keyword)"] = {}
        else:
            found[each.name] = leaves(
                each.kind is not each.POSITIONAL_ONLY and "(keyword)",
                each.kind is not each.KEYWORD_ONLY and f"(position {at})",
                each.default is each.empty and REQUIRED,
            )
    return found


def _python() -> Tree:
    from jepsen.pytest_plugin import metadata_store
    from partitions.clients.tools.tables.table import TopicTable

    things = {as_imported(name): thing for name, thing in public_names()}
    things |= {f"quorate.{name}": getattr(quorate, name) for name in MEMBERS}
    things["jepsen.pytest_plugin.metadata_store"] = metadata_store
    found = {name: python_object(thing) for name, thing in things.items()}
    table = python_object(TopicTable)  # Only `read_table` calls its constructor.
    found["quorate.TopicTable"] = {key: table[key] for key in table if hasattr(TopicTable, key)}
    return found


def commands(command: click.Command, words: str = "quorate", *, hidden: bool = False) -> Tree:
    """This command and those in it, by their words after `quorate`."""
    hidden |= command.hidden
    own = leaves(hidden and HIDDEN)
    arguments = [each for each in command.params if isinstance(each, click.Argument)]
    for each in command.params:
        names = [f"#{arguments.index(each) + 1}"] if each in arguments else each.opts
        for name in (*names, *each.secondary_opts):
            own[name] = leaves(
                "(flag)" if getattr(each, "is_flag", False) else "(value)",
                getattr(each, "hidden", False) and HIDDEN,
                each.required and name == max(names, key=len) and REQUIRED,
                (each.multiple or each.nargs == -1) and "(repeated)",
                each.envvar,
                *(str(choice).lower() for choice in getattr(each.type, "choices", ())),
            )
    found = {words.removeprefix("quorate "): own}
    if isinstance(command, click.Group):
        context = click.Context(command)
        for name in command.list_commands(context):
            found |= commands(command.get_command(context, name), f"{words} {name}", hidden=hidden)
    return found


def _exits() -> Tree:
    from cli.exits import ExitCode, exit_code
    from partitions.broker.server.host.process import EXIT_BROKEN
    from partitions.clients.tools import errors

    kinds = [it for it in vars(errors).values() if inspect.isclass(it) and "kind" in vars(it)]
    return {
        "exit code": {str(code.value): leaves(f"({code.name})") for code in ExitCode}
        | leaves(EXIT_BROKEN),
        "error kind": {
            each.kind: leaves(f"(exits with {exit_code(each.__new__(each)).value})")
            for each in kinds
        },
    }


def _settings() -> Tree:
    from metadata.cluster.settings import table

    return {
        "broker setting": leaves(*table.every_broker_config(), *table.ALIASES),
        "topic setting": leaves(*table.every_topic_config()),
        "group setting": leaves(*table.every_group_config()),
    }


def _metrics() -> Tree:
    from metadata.store.metrics import table as store
    from partitions.broker.ops.exported_metrics import SECTIONS, WORKERS
    from partitions.clients.copy import metrics as copy
    from raftlog.metrics.process import PROCESS

    return {
        metric.name: leaves(f"({metric.kind.name.lower()})", *metric.labels)
        for section in (*SECTIONS, WORKERS, *store.SECTIONS, store.FAULTS, PROCESS, copy.SECTION)
        for metric in section.metrics
    }


def _routes() -> Tree:
    from metadata.store.etcd.gateway.connection import routes_of
    from metadata.store.etcd.services.health import probes_of
    from metadata.store.etcd.services.pages import pages_of
    from metadata.store.etcd.services.table import methods_of
    from partitions.broker.ops.endpoints import PATHS

    of_etcd = (*routes_of(methods_of(Mock(), Mock())), *pages_of(Mock()), *probes_of(Mock()))
    return {"admin route": leaves(*PATHS), "etcd route": leaves(*of_etcd)}


def describe() -> Tree:
    """Everything but the fields of JSON, by its kind."""
    from cli import main

    makefile = (Path(main.__file__).parents[1] / "Makefile").read_text()
    targets = re.findall(r"^([a-z-]+):", makefile, re.MULTILINE)
    return {
        "python": _python(),
        "command": commands(main.cli),
        "metric": _metrics(),
        "target": {f"make {target}": leaves(HIDDEN) for target in targets},
        **_exits(),
        **_settings(),
        **_routes(),
    }


if __name__ == "__main__":
    print(json.dumps(describe()))
