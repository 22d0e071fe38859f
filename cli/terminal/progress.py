"""Tells the user when no broker is reachable, and when one is again."""

import time
from collections.abc import Callable, Iterable

from cli.terminal.output import note
from raftlog.addresses import Address

LOOK_S = 1.0
CONNECT_S = 0.5


def accepts(address: Address, timeout_s: float = CONNECT_S) -> bool:
    """Return whether a TCP connection to the address succeeds within `timeout_s`."""
    from partitions.clients.kafka.dialing import dial

    try:
        dial(address, timeout_s).close()
    except OSError:
        return False
    return True


class ReachabilityReporter:
    """Reports when no broker is reachable, and when one is reachable again."""

    def __init__(
        self, addresses: Iterable[Address], listens: Callable[[Address], bool] = accepts
    ) -> None:
        self._addresses = list(addresses)
        self._listens = listens
        self._suspected = self._said = False
        self._looked_s = 0.0

    def also(self, addresses: Iterable[Address]) -> None:
        """Add broker addresses to those that are tried when checking whether any broker is
        reachable."""
        self._addresses += [each for each in addresses if each not in self._addresses]

    def suspect(self) -> None:
        """Record that the Kafka client has lost all its connections, so that `look` starts checking
        whether any broker is reachable."""
        self._suspected = True

    def look(self) -> None:
        """Tell the user when no broker is reachable, and when one is reachable again.

        This only tries the brokers' addresses after `suspect` was called, and at most once a
        second, so it may be called as often as you like.
        """
        if not self._suspected or time.monotonic() - self._looked_s < LOOK_S:
            return
        self._suspected = not any(map(self._listens, self._addresses))
        if self._suspected and not self._said:
            where = ", ".join(map(str, self._addresses))
            note(f"quorate: no broker is reachable ({where}); waiting for one. Stop with Ctrl-C")
        elif self._said and not self._suspected:
            note("quorate: a broker is reachable again")
        self._said = self._suspected
        self._looked_s = time.monotonic()
