"""Wait until this container's brokers can be stopped without making a partition unavailable.

The stop can also be reserved with the controller, so that no other container stops at the same
time.
"""

from collections.abc import Awaitable, Callable, Sequence
from pathlib import Path
from typing import Any, Final

import msgspec
import trio

from cli.container.discovery import PAUSE_S
from cli.container.uninstall import UninstallWatch
from partitions.broker.ops import stopping
from partitions.broker.replicas.redundancy import RiskCause
from raftlog.disk.tickets import ticket_in

PATH: Final = f"{stopping.PATH}?{stopping.IGNORE}"
"""Asks the admin port whether the broker can be stopped safely. It ignores partitions that have too
few replicas to ever tolerate a stop, since waiting cannot help them."""
SILENCES_MAX: Final = 3
ALIVE_S: Final = 3.0
"""A running broker responds to `/livez` within this time. `/can-stop` may take much longer."""
Ask = Callable[[str], Awaitable[bytes]]


class Verdict(msgspec.Struct):
    """The part of the `/can-stop` response that tells whether the broker may stop now."""

    can_stop: bool
    risks: list[dict[str, Any]] = []


async def wait_until_spared(
    ask: Ask, wait_s: float, directories: Sequence[Path], hosts: Sequence[str] = ()
) -> Verdict:
    """Poll the broker's `/can-stop` endpoint until it may be stopped or `wait_s` has passed, and
    return the last answer.

    A broker that gives no answer several times in a row has not joined the cluster, or hangs. It
    may stop, since nothing depends on it and it must not delay its own restart.

    If `directories` has the data directories of this container's brokers, the stop is also
    reserved, so that no other container stops at the same time.

    If `hosts` names the Helm chart's Service, the broker may also stop once the chart has been
    uninstalled, since the brokers that it waits for will never return.
    """
    deadline, silences, watch = trio.current_time() + wait_s, 0, UninstallWatch(hosts)
    while True:
        try:
            verdict = msgspec.json.decode(await _ask_if_alive(ask, directories), type=Verdict)
        except msgspec.DecodeError:
            silences += 1
            if silences == SILENCES_MAX:
                return Verdict(can_stop=True)
        else:
            silences = 0
            is_final = RiskCause.NO_TICKET.name.lower() in [each["cause"] for each in verdict.risks]
            if verdict.can_stop or is_final or trio.current_time() >= deadline:
                return verdict
            if await watch.is_uninstalled():
                return Verdict(can_stop=True)
        await trio.sleep(PAUSE_S)


async def _ask_if_alive(ask: Ask, directories: Sequence[Path]) -> bytes:
    sign_of_life = b""
    with trio.move_on_after(ALIVE_S):
        sign_of_life = await ask("/livez")
    if not sign_of_life:
        return b""
    with ticket_in(directories) as ticket:
        return await ask(f"{PATH}&{stopping.RESERVE}={ticket}" if directories else PATH)
