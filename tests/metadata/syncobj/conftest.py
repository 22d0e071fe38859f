"""Programs with one member, which are started again with what they had."""

import threading
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from importlib import import_module
from pathlib import Path
from queue import SimpleQueue
from typing import Any

import pytest
from structlog.testing import capture_logs

from metadata.syncobj import SyncObj, SyncObjConf, SyncObjConsumer, replicated
from raftlog import free_ports
from tests.kits.live.waiting import wait_for

PATIENCE_S = 30.0
"""For what takes milliseconds."""


class Answers:
    """A callback, for one thread to hear what another was told."""

    def __init__(self) -> None:
        self._heard: SimpleQueue[tuple[Any, ...]] = SimpleQueue()

    def __call__(self, *what: Any) -> None:
        self._heard.put(what)

    def next(self) -> tuple[Any, ...]:
        return self._heard.get(timeout=PATIENCE_S)


class Start:
    """Starts the program, and ends it before it starts it again."""

    def __init__(self, directory: Path) -> None:
        self.address = f"127.0.0.1:{free_ports.pick(1)[0]}"
        self._directory = directory
        self._program: SyncObj | None = None

    def __call__(self, *consumers: Any, kind: Callable[..., Any] = SyncObj, **settings: Any) -> Any:
        """Returns once it has all that it had."""
        self.end()
        ready = threading.Event()
        conf = SyncObjConf(
            directory=str(self._directory), fsync=False, **{"onReady": ready.set, **settings}
        )
        program = self._program = kind(self.address, [], conf, consumers)
        assert "onReady" in settings or not conf.autoTick or ready.wait(PATIENCE_S)
        return program

    def end(self) -> None:
        if self._program is not None:
            self._program.destroy_synchronous()
            self._program = None


@pytest.fixture(autouse=True)
def directory(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """Members have their own below the working directory."""
    monkeypatch.chdir(tmp_path)


@pytest.fixture
def start(tmp_path: Path) -> Iterator[Start]:
    starter = Start(tmp_path / "member")
    yield starter
    starter.end()


@contextmanager
def two_members(
    *consumers: Callable[[], Any], engine: str = "metadata.syncobj", **settings: Any
) -> Iterator[list[Any]]:
    """Two programs in the working directory, each with an object of its own, when both are ready.

    The other engine is `pysyncobj`.
    """
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(2)]
    syncobj, programs = import_module(engine), []
    try:
        for address, make in zip(addresses, consumers, strict=True):
            others = [other for other in addresses if other != address]
            conf = syncobj.SyncObjConf(**settings)
            programs.append(syncobj.SyncObj(address, others, conf, [make()]))
        wait_for(lambda: all(each.isReady() for each in programs), PATIENCE_S, "two members")
        yield programs
    finally:
        for program in programs:
            program.destroy()
        wait_for(lambda: not any(p.tick_thread_alive() for p in programs), PATIENCE_S, "their end")


@pytest.fixture
def logged() -> Iterator[Callable[[str], bool]]:
    """Was this said in the log?"""
    with capture_logs() as lines:
        yield lambda event: any(line["event"] == event for line in [*lines])


class Nothing(SyncObjConsumer):  # type: ignore[misc]
    """Calls of it are entries of the log."""

    @replicated
    def happens(self) -> None: ...


def take_snapshot(program: SyncObj, nothing: Nothing) -> None:
    """Have the member begin with a snapshot next time: what came before is not called again."""
    store = program._SyncObj__host.store  # type: ignore[attr-defined]
    replica = store.member.replica
    applied = replica.applied
    replica._snapshots._max_entries = 1
    while replica.log.snapshot().position.index < applied:
        nothing.happens(sync=True)

    def checkpoint() -> None:  # Without one, a start rebuilds the whole log.
        program.removeOnTickCallback(checkpoint)
        replica._engine.checkpoints.step([replica._group], staged.set)

    staged = threading.Event()
    program.addOnTickCallback(checkpoint)
    assert staged.wait(PATIENCE_S)
    nothing.happens(sync=True)  # This makes the checkpoint durable.
