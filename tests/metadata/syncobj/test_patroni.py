"""Patroni's own store on PySyncObj, a large program that ticks by itself, unchanged on ours."""

import os
import threading
from collections.abc import Iterator
from contextlib import contextmanager
from importlib.util import find_spec
from pathlib import Path
from types import ModuleType
from typing import Any

import pytest

from raftlog import free_ports
from tests.kits.live.waiting import wait_for

PATIENCE_S = 30.0
IMPORT = "from pysyncobj import FAIL_REASON, replicated, SyncObj, SyncObjConf\n"


@pytest.fixture(scope="module", autouse=True)
def umask() -> Iterator[None]:
    """Importing Patroni sets it to 077."""
    before = os.umask(0o022)
    yield
    os.umask(before)


@pytest.fixture(scope="module")
def raft() -> ModuleType:
    """`patroni.dcs.raft` with one line changed."""
    found = find_spec("patroni.dcs.raft")
    assert found is not None
    assert found.origin is not None
    source = Path(found.origin).read_text()
    assert IMPORT in source
    module = ModuleType("patroni.dcs.raft_here")
    module.__package__ = "patroni.dcs"
    changed = source.replace(IMPORT, IMPORT.replace("pysyncobj", "metadata.syncobj"))
    exec(compile(changed, found.origin, "exec"), vars(module))
    return module


class Three:
    """Patroni's store in three places, each ticked by a thread of its own."""

    def __init__(self, raft: ModuleType, directory: Path) -> None:
        self._raft = raft
        self._directory = directory
        self._addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]
        self.deleted: list[str] = []
        """By the first, as its callback hears of it."""

    @contextmanager
    def running(self, number: int) -> Iterator[Any]:
        ready = threading.Event()
        store = self._raft.KVStoreTTL(
            ready.set,
            None,
            self.deleted.append if number == 0 else None,
            commandsWaitLeader=False,
            self_addr=self._addresses[number],
            partner_addrs=self._addresses,
            data_dir=str(self._directory),
        )
        store.startAutoTick()
        try:
            yield store
        finally:
            store.destroy()


def wait_for_value(store: Any, key: str, value: str) -> None:
    """Until this member has carried out what another one was asked."""
    wait_for(lambda: (store.get(key) or {}).get("value") == value, PATIENCE_S, f"{key}={value}")


def test_conditions_and_times(raft: ModuleType, tmp_path: Path) -> None:
    three = Three(raft, tmp_path)
    with three.running(0) as first, three.running(1) as second, three.running(2) as third:
        made = first.set("/a/leader", "one", prevExist=False)
        wait_for_value(second, "/a/leader", "one")
        assert second.get("/a/leader") == made

        assert not second.set("/a/leader", "two", prevExist=False)
        assert not second.retry(second._set, "/a/leader", made, prevExist=False)
        assert not second.set("/a/leader", "two", prevValue="two")
        changed = second.set("/a/leader", "two", prevValue="one", prevIndex=made["index"])
        assert changed["index"] > made["index"]
        assert changed["created"] == made["created"]
        assert not second.set("/a/leader", "three", prevIndex=made["index"])

        third.set("/a/member", "three", ttl=1)
        wait_for_value(first, "/a/member", "three")
        wait_for(lambda: three.deleted == ["/a/member"], PATIENCE_S, "its end")
        assert first.get("/a/member") is None

        assert third.set("/b", "stays")
        assert third.delete("/a/", recursive=True)
        assert third.get("/", recursive=True).keys() == {"/b"}
        assert not third.delete("/b", prevValue="goes")


def test_one_begins_again(raft: ModuleType, tmp_path: Path) -> None:
    three = Three(raft, tmp_path)
    with three.running(1) as second, three.running(2):
        with three.running(0) as first:
            assert first.set("/a", "before")
        assert second.set("/b", "without it")
        with three.running(0) as again:
            wait_for(lambda: again.applied_local_log, PATIENCE_S, "what it had")
            assert again.get("/a")["value"] == "before"
            assert again.set("/a", "after", prevValue="before")
            wait_for_value(again, "/b", "without it")
            wait_for_value(second, "/a", "after")
