"""Brokers that name others without end, or take their time, cost a bounded time."""

import time
from pathlib import Path
from typing import Any
from unittest.mock import AsyncMock

import pytest

from cli.debug_bundle import brokers
from cli.debug_bundle.collector import BROKERS_MAX, BundleRequest, collect
from cli.debug_bundle.contents import BundleContents
from cli.shared_options import Address, Target
from partitions.clients.kafka import Client, ClientError, FailureStage
from partitions.clients.kafka.sockets import Sockets, run
from partitions.clients.tools.admin.broker_views import BrokerView, ask_brokers

FIRST = Address("10.0.0.1", 9092)
NAMED = 1_000


def naming(address: Address) -> BrokerView:
    """Itself and as many others, which no other answer names."""
    brokers = {n: Address(f"{address.host}.{n}", 9092) for n in range(1, NAMED)}
    return BrokerView("c", None, {0: address, **brokers}, (), None)


@pytest.fixture
def asked(monkeypatch: pytest.MonkeyPatch) -> list[Address]:
    """Whom `ask_brokers` asked, of a cluster without an end."""
    addresses: list[Address] = []

    async def ask(client: Client, address: Address) -> BrokerView:
        addresses.append(address)
        return naming(address)

    async def silent(*_: Any) -> None:
        raise ClientError("gone", FailureStage.UNREACHABLE)

    monkeypatch.setattr("partitions.clients.tools.admin.broker_views.view_of", ask)
    monkeypatch.setattr("partitions.clients.kafka.sockets._Connection.open", silent)
    monkeypatch.setattr(
        "cli.debug_bundle.groups.collect", lambda *_: pytest.fail("asked for groups")
    )
    return addresses


def bundled(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, timeout_s: float) -> dict[str, str]:
    """What is missing, and why."""
    monkeypatch.setattr("tempfile.tempdir", str(tmp_path))
    contents = BundleContents(1 << 30)
    collect(contents, BundleRequest(Target((FIRST,), timeout_s)))
    status = next(each for each in contents.members if each.name == "cluster/status.json")
    assert status.data.count(b'"address"') <= BROKERS_MAX
    return {each["what"]: each["why"] for each in contents.missing}


def test_as_many_brokers_are_asked_as_there_may_be(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, asked: list[Address]
) -> None:
    missing = bundled(tmp_path, monkeypatch, 10)
    assert asked[0] == FIRST
    assert len(asked) == len(set(asked)) == BROKERS_MAX
    left_out = BROKERS_MAX * (NAMED - 1) + 1 - BROKERS_MAX
    assert "at most 128 are queried" in missing[f"{left_out} more brokers"]
    assert missing["cluster/groups.json"] == "not queried: too many brokers are named"


def test_nobody_is_asked_when_the_time_for_all_is_over(
    monkeypatch: pytest.MonkeyPatch, asked: list[Address]
) -> None:
    now = time.monotonic()
    client = Client(Sockets("test"), [FIRST])
    assert run(ask_brokers(client, [FIRST], BROKERS_MAX, now - 1)) == {}
    assert asked == []
    (answers,) = run(brokers.ask_all(client, {FIRST: naming(FIRST)}, now - 1))
    assert set(answers.missing.values()) == {"not queried: the time for all brokers is over"}
    assert answers.missing.keys() == brokers.QUERIES.keys()


def test_a_fenced_broker_is_asked_though_nobody_names_it(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, asked: list[Address]
) -> None:
    fenced = Address("10.0.0.2", 9092)
    monkeypatch.setattr("tests.cli.debug_bundle.test_bounds.NAMED", 1)
    monkeypatch.setattr(
        "partitions.clients.tools.admin.cluster_description.brokers",
        AsyncMock(return_value={0: FIRST, 1: fenced}),
    )
    monkeypatch.setattr("cli.debug_bundle.groups.collect", AsyncMock(return_value=[]))
    missing = bundled(tmp_path, monkeypatch, 10)
    assert asked == [FIRST, fenced]
    assert not [what for what in missing if "more" in what]
