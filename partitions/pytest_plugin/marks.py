"""Reads the marks `kafka_broker`, `bad_day` and `nemesis` of a test."""

from typing import Any

import pytest

MARKERS = (
    "kafka_broker(settings=None, secure=False): `kafka` is a broker with these settings, or with "
    "TLS, SCRAM and ACLs",
    "bad_day(brokers=3, settings=None, secure=False): the test can inject faults into the brokers "
    'of `kafka`, for example `kafka.kill_leader("orders")`',
    "nemesis(seed=None, faults=..., brokers=3, settings=None, secure=False): brokers crash, pause "
    "and are partitioned while the test runs, in an order from the seed",
)
ARGUMENTS = {"kafka_broker": (), "bad_day": ("brokers",), "nemesis": ("seed", "faults", "brokers")}
KEYWORDS = ("settings", "secure")
"""The arguments that all marks have, only by name."""
FOR_FAULTS = ("bad_day", "nemesis")
BROKERS = 3


def is_marked(item: pytest.Item) -> bool:
    """Return whether the test is marked for faults."""
    return any(map(item.get_closest_marker, FOR_FAULTS))


def is_declared_by_project(config: pytest.Config, name: str) -> bool:
    """Return whether the project, or another plugin, has registered a mark with this name."""
    others = (line for line in config.getini("markers") if line not in MARKERS)
    return any(line.partition(":")[0].partition("(")[0].strip() == name for line in others)


def marks_with_options(item: pytest.Item) -> list[pytest.Mark]:
    marks = item.iter_markers()
    return [each for each in marks if each.name in ARGUMENTS and each.kwargs.keys() & KEYWORDS]


def arguments_of(item: pytest.Item) -> dict[str, Any]:
    """Return the arguments of a test's marks by name. Raises ValueError if one is invalid."""
    found: dict[str, Any] = {}
    for name, known in ARGUMENTS.items():
        if mark := item.get_closest_marker(name):
            by_name = (*known[len(mark.args) :], *KEYWORDS)
            if len(mark.args) > len(known) or mark.kwargs.keys() - by_name:
                names = ", ".join([*known, *(f"{each}=" for each in KEYWORDS)])
                raise ValueError(f"the mark `{name}` takes only {names}, each once")
            found |= dict(zip(known, mark.args, strict=False), **mark.kwargs)
    size = found.get("brokers", BROKERS)
    if type(size) is not int or size < 1:
        raise ValueError(f"brokers={size!r} is not a number of brokers")
    if isinstance(found.get("faults"), str):
        found["faults"] = found["faults"].split(",")
    return found
