"""Waits until the cluster can do without this container's brokers. That needs no login."""

from __future__ import annotations

from collections.abc import Awaitable, Callable
from typing import Any, Final

import msgspec
import trio

from cli.container.survey import PAUSE_S
from partitions.ops import stopping

PATH: Final = f"{stopping.PATH}?{stopping.IGNORE}"
"""Waiting does not help partitions that have too few replicas to spare one."""
SILENCES_MAX: Final = 3


class Verdict(msgspec.Struct):
    """The part of the route's answer that matters here."""

    can_stop: bool
    risks: list[dict[str, Any]] = []


async def wait_until_spared(ask: Callable[[str], Awaitable[bytes]], wait_s: float) -> Verdict:
    """The last verdict. A broker that gives none several times in a row has not joined, or hangs:
    nothing rests on it, and it must not delay its own restart."""
    deadline, silences = trio.current_time() + wait_s, 0
    while True:
        try:
            verdict = msgspec.json.decode(await ask(PATH), type=Verdict)
        except msgspec.DecodeError:
            silences += 1
            if silences == SILENCES_MAX:
                return Verdict(can_stop=True)
        else:
            silences = 0
            if verdict.can_stop or trio.current_time() >= deadline:
                return verdict
        await trio.sleep(PAUSE_S)
