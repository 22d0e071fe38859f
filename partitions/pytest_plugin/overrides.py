"""Tells a project's own fixtures and settings from ours. pytest has no public API for that."""

from collections.abc import Iterator, Sequence
from inspect import isasyncgenfunction, iscoroutinefunction
from traceback import walk_tb
from typing import Any

import pytest

NAME = "kafka_broker"
TESTBROKER = "partitions.testbroker"


def setting_help(config: pytest.Config, name: str) -> str | None:
    """Return the help text of a setting's latest declaration, or None if it has none."""
    declared = config._parser._inidict.get(name)
    return declared[0] if declared else None


def read_setting(config: pytest.Config, name: str) -> Any:
    """Read a setting without letting pytest cache it: a conftest.py that is not loaded yet may
    declare the same name with another type or default."""
    was_cached, value = name in config._inicache, config.getini(name)
    if not was_cached:
        del config._inicache[name]
    return value


def is_ours(definition: Any, name: str = NAME) -> bool:
    module = getattr(definition.func, "__module__", None) or ""
    return definition.argname == name and module.endswith("partitions.pytest_plugin.fixtures")


def uses_ours(item: Any, name: str) -> bool:
    """Return whether the fixture that a test gets under this name is ours, or wraps ours."""
    is_named = name in getattr(item, "fixturenames", ())
    return is_named and any(is_ours(each, name) for each in _needed(item, name, set()))


def named_broker(request: pytest.FixtureRequest) -> Any:
    """Return the test's `kafka_broker`, or None if the project uses the name for something else."""
    found: Any = None
    if _may_feed_kafka(request.node):
        try:
            found = request.getfixturevalue("kafka_broker")
        except (Exception, pytest.skip.Exception) as error:
            modules = [
                frame.f_globals.get("__name__", "") for frame, _ in walk_tb(error.__traceback__)
            ]
            if any(each.endswith(TESTBROKER) for each in modules):  # It was to yield our broker.
                raise
    # Not `isinstance`: the module may be loaded under two names, and mocks pass that check.
    is_broker = any(each.__module__.endswith(TESTBROKER) for each in type(found).__mro__)
    return found if is_broker else None


def _may_feed_kafka(item: Any) -> bool:
    """Return whether our fixture `kafka` can ask for the test's `kafka_broker`."""
    needed = list(_needed(item, NAME, set()))
    return bool(needed) and not any(
        is_ours(each, "kafka")
        or iscoroutinefunction(each.func)
        or isasyncgenfunction(each.func)
        or (each.params and each.argname not in item.fixturenames)
        for each in needed
    )


def _needed(item: Any, name: str, seen: set[str]) -> Iterator[Any]:
    """Yield the definitions of a fixture and of all that it depends on."""
    seen.add(name)
    for definition in reversed(_definitions(item, name)):
        yield definition
        for other in definition.argnames:
            if other not in seen:
                yield from _needed(item, other, seen)
        if name not in definition.argnames:  # Otherwise it uses the one that it overrides.
            break


def _definitions(item: Any, name: str) -> Sequence[Any]:
    node = item if getattr(pytest, "version_tuple", ()) >= (8, 1) else item.nodeid
    known = item._fixtureinfo.name2fixturedefs if hasattr(item, "_fixtureinfo") else {}
    return known.get(name) or item.session._fixturemanager.getfixturedefs(name, node) or ()
