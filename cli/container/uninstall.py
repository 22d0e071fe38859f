"""Tells from the cluster's DNS that the Helm chart has been uninstalled.

To a pod, an uninstall looks like a restart, except that the chart's two Services are deleted too.
DNS shows that without any permission. But a name server that is failing may also deny that a name
exists, so it is believed only while it still resolves the API server's Service.
"""

import re
import socket
from collections.abc import Sequence
from typing import Final

import trio

LOOKUP_S: Final = 2.0
CONFIRM_S: Final = 32.0
"""How long a Service must be missing. The API server's name may come from a cache for 30 s after
the name server has failed, and this outlasts that."""
_HEADLESS: Final = re.compile(r"([^.]+)-headless\.([^.]+)\.svc\.(.+?)\.?")
"""The chart's QUORATE_CLUSTER_HOSTS: its name, its namespace and the cluster's domain. An option
would be plainer, but the hook of an earlier image would fail on it, and not wait at all."""


class UninstallWatch:
    """Remembers since when each Service of the chart has been missing from DNS."""

    def __init__(self, hosts: Sequence[str]) -> None:
        self._chart = next(filter(None, map(_HEADLESS.fullmatch, hosts)), None)
        self._missing_since: dict[str, float] = {}

    async def is_uninstalled(self) -> bool:
        """Ask DNS again, and return whether both Services are gone. Outside the chart: False."""
        if self._chart is None:
            return False
        name, namespace, domain = self._chart.groups()
        services = [f"{each}.{namespace}.svc.{domain}." for each in (f"{name}-headless", name)]
        missing = [each for each in services if await _exists(each) is False]
        now = trio.current_time()
        if missing and not await _exists(f"kubernetes.default.svc.{domain}."):
            missing = []
        self._missing_since = {each: self._missing_since.get(each, now) for each in missing}
        # The time counts from the first of them, since clients keep the other in the caches.
        return missing == services and now - min(self._missing_since.values()) >= CONFIRM_S


async def _exists(name: str) -> bool | None:
    """Return whether DNS has the name, or None if it has not said."""
    with trio.move_on_after(LOOKUP_S):
        try:
            await trio.socket.getaddrinfo(name, None, type=socket.SOCK_STREAM)
        except (OSError, UnicodeError) as error:
            is_denied = isinstance(error, socket.gaierror) and error.errno == socket.EAI_NONAME
            return False if is_denied else None
        return True
    return None
