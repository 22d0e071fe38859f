"""Waits until the cluster can do without this container's brokers, and reserves their stop."""

from __future__ import annotations

import secrets
from collections.abc import Awaitable, Callable, Iterable, Iterator
from contextlib import contextmanager, suppress
from pathlib import Path
from typing import Any, Final

import msgspec
import trio

from cli.container.survey import PAUSE_S
from partitions.ops import stopping
from partitions.replicas.redundancy import Cause
from raftlog.disk.properties import FILE_NAME

PATH: Final = f"{stopping.PATH}?{stopping.IGNORE}"
"""Waiting does not help partitions that have too few replicas to spare one."""
SILENCES_MAX: Final = 3
ALIVE_S: Final = 3.0
"""A broker that runs answers `/livez` in this time. Its verdict may take much longer."""
Ask = Callable[[str], Awaitable[bytes]]


class Verdict(msgspec.Struct):
    """The part of the route's answer that matters here."""

    can_stop: bool
    risks: list[dict[str, Any]] = []


@contextmanager
def ticket_in(directories: Iterable[Path]) -> Iterator[str]:
    """Leave a ticket in the data directory of each worker, for a while. A broker that needs it and
    finds none says so, but only when a stop is safe: a hook that fails early protects nothing."""
    ticket = stopping.TICKET_PREFIX + secrets.token_hex(16)
    paths = [directory / ticket for directory in directories]
    try:
        for path in paths:
            with suppress(OSError):
                if path.with_name(FILE_NAME).exists():
                    path.touch()
        yield ticket
    finally:
        for path in paths:
            with suppress(OSError):
                path.unlink()


async def wait_until_spared(ask: Ask, wait_s: float, ticket: str | None) -> Verdict:
    """The last verdict. A broker that gives none several times in a row has not joined, or hangs:
    nothing rests on it, and it must not delay its own restart. Without a ticket, it only asks."""
    deadline, silences = trio.current_time() + wait_s, 0
    path = PATH if ticket is None else f"{PATH}&{stopping.RESERVE}={ticket}"
    while True:
        try:
            verdict = msgspec.json.decode(await _ask_if_alive(ask, path), type=Verdict)
        except msgspec.DecodeError:
            silences += 1
            if silences == SILENCES_MAX:
                return Verdict(can_stop=True)
        else:
            silences = 0
            is_final = Cause.NO_TICKET.name.lower() in [each["cause"] for each in verdict.risks]
            if verdict.can_stop or is_final or trio.current_time() >= deadline:
                return verdict
        await trio.sleep(PAUSE_S)


async def _ask_if_alive(ask: Ask, path: str) -> bytes:
    sign_of_life = b""
    with trio.move_on_after(ALIVE_S):
        sign_of_life = await ask("/livez")
    return await ask(path) if sign_of_life else b""
