"""Versions of methods: releases that run beside each other carry out the same ones."""

from typing import Any

import pytest

from metadata.syncobj import (
    FAIL_REASON,
    SyncObj,
    SyncObjConsumer,
    SyncObjException,
    replicated,
    replicated_sync,
)
from tests.metadata.syncobj.conftest import Answers, Nothing, Start, take_snapshot


class Prices(SyncObjConsumer):  # type: ignore[misc]
    """Has several versions of a method, which PySyncObj's decorator keeps."""

    def __init__(self) -> None:
        super().__init__()
        self.prices: dict[str, Any] = {}

    @replicated
    def set(self, name: str, price: int) -> str:
        self.prices[name] = price
        return "first"

    @replicated(ver=1)  # type: ignore[no-redef]
    def set(self, name: str, price: int) -> str:  # noqa: F811
        self.prices[name] = (price, "EUR")
        return "second"

    @replicated_sync(ver=2)  # type: ignore[no-redef]
    def set(self, name: str, price: int, currency: str = "EUR") -> str:  # noqa: F811
        self.prices[name] = (price, currency)
        return "third"

    @replicated_sync(ver=1)
    def forget(self, name: str) -> None:
        del self.prices[name]


class Program(SyncObj):
    """Its own methods have versions too."""

    @replicated_sync(ver=3)
    def latest(self) -> str:
        return "latest"


def turn_to(program: SyncObj, version: int) -> None:
    heard = Answers()
    program.setCodeVersion(version, callback=heard)
    assert heard.next() == (None, FAIL_REASON.SUCCESS)


def test_the_members_turn_to_a_version(start: Start) -> None:
    prices, turned = Prices(), Answers()
    program = start(prices, kind=Program, onCodeVersionChanged=turned)
    assert (program.getCodeVersion(), program.getStatus()["self_code_version"]) == (0, 3)
    assert prices.set("tea", 1, sync=True) == "first"
    for method in (lambda: prices.forget("tea"), program.latest):
        with pytest.raises(AttributeError, match="setCodeVersion"):
            method()
    turn_to(program, 1)
    assert turned.next() == (0, 1)
    assert prices.set("milk", 2, sync=True) == "second"
    prices.forget("tea")
    turn_to(program, 3)
    assert prices.set("rum", 3, currency="GBP") == "third"
    assert program.latest() == "latest"
    assert prices.prices == {"milk": (2, "EUR"), "rum": (3, "GBP")}
    for version in (2, 4):
        with pytest.raises(SyncObjException, match="not within 3 and 3"):
            program.setCodeVersion(version)


@pytest.mark.parametrize("saved", [False, True], ids=["log", "snapshot"])
def test_after_a_restart_the_version_is_what_it_was(start: Start, saved: bool) -> None:
    prices, nothing, turned = Prices(), Nothing(), Answers()
    program = start(prices, nothing)
    prices.set("tea", 1, sync=True)
    turn_to(program, 1)
    prices.set("milk", 2, sync=True)
    if saved:
        take_snapshot(program, nothing)
    prices = Prices()
    program = start(prices, Nothing(), onCodeVersionChanged=turned)
    assert turned.next() == (0, 1)
    assert program.getCodeVersion() == 1
    assert prices.prices == {"tea": 1, "milk": (2, "EUR")}
