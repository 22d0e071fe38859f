"""The seeds of the fuzz targets are valid, and get past the parsers."""

from importlib import import_module

import pytest

from tests.fuzz import TARGETS, fields
from tests.fuzz.requests import methods, sessions

REACHED = {
    "http2": b"new",
    "grpc": b"new",
    "gateway": b'"prev_kv"',
    "snapshots": b"root",
    "peers": b"accepted",
    "fields": b"new",
}
"""What only the code behind the parser answers."""


@pytest.mark.parametrize("name", TARGETS)
def test_seeds_reach_the_store(name: str) -> None:
    target = import_module(f"tests.fuzz.{name}")
    results = [target.run(seed) for seed in target.seeds()]
    assert [number for number, result in enumerate(results) if not result] == []
    assert any(REACHED[name] in result for result in results)
    target.run(b"")


@pytest.mark.parametrize(
    "seeds", [range(40), pytest.param(range(40, 2_000), marks=pytest.mark.soak)], ids=str
)
def test_odd_values_in_fields_raise_nothing_in_the_member(seeds: range) -> None:
    answered = [fields.run(fields.drawn(seed)) for seed in seeds]
    assert sum(map(bool, answered)) > len(seeds) * 3 // 4


def test_every_method_of_the_gateway_has_a_seed() -> None:
    seeded = {method.path for session in sessions() for method, _ in session}
    assert {method.path for method in methods() if method.routes} <= seeded
