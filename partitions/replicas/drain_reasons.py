"""The reasons for which a broker hands over its leaderships."""

from __future__ import annotations

from enum import Enum
from typing import Final


class DrainReason(Enum):
    """Why a broker should not lead. The values are shown in its log, in health and by `/readyz`."""

    STOPPING = "it is stopping"
    REQUESTED = "it was drained (broker.drain.enable)"
    DISK_FULL = "its disk is nearly full"
    DISK_HANGS = "its disk hangs"
    DISK_SLOW = "its disk is slow (log.dirs.sync.ms.max)"
    NO_CONTROLLER = "it has reached no controller since its start"
    STARVED = "its process is starved"
    APPENDS_LOST = "its appends do not arrive"


STAYS_READY: Final = frozenset({DrainReason.STARVED, DrainReason.APPENDS_LOST})
"""These do not fail readiness. They outlast their cause by up to an hour, in which a rolling
restart would wait for a broker that works."""
NEEDS_HEALTHY_SUCCESSOR: Final = STAYS_READY | {DrainReason.DISK_SLOW}
"""With only these reasons, nothing is gained by a successor that has such trouble too."""
