"""The size of a run, and the intervals that follow from it."""

from typing import NamedTuple

from partitions.broker.replicas.preferred_leaders import CLIENTS_BACK_US

EVENTS, STATES, ARCHIVE = "events", "states", "archive"
RECORD_BYTES = 2048
DELIVERY_S = 60
"""Producers retry for so long, so brokers must remember them for longer."""
CYCLES = 18
CYCLE_S_MIN, CYCLE_S_MAX = 4.0, 150.0
ROLLS_PER_SECOND_MAX = 50
RETENTION_S_MIN = 20.0
"""The consumer and the backup must outlast a restart."""
RESTARTS_MAX, RESTART_S_MIN = 8, 150.0
"""Restarts are so far apart that the leaders are balanced for most of a run."""


class Plan(NamedTuple):
    """The options of the command."""

    seconds: float
    partitions: int
    rate: int
    leak: str = ""

    @property
    def cycle_s(self) -> float:
        """Each partition gets a new segment so often."""
        least = max(CYCLE_S_MIN, self.partitions / ROLLS_PER_SECOND_MAX)
        return max(least, min(self.seconds / CYCLES, CYCLE_S_MAX))

    @property
    def retention_s(self) -> float:
        return max(2 * self.cycle_s, RETENTION_S_MIN)

    @property
    def filling_s(self) -> float:
        """After this time, retention and the backup's prune remove as much as is written."""
        return self.retention_s + 4 * self.cycle_s

    @property
    def sample_s(self) -> float:
        """It is no simple fraction of a cycle, so that samples meet all its phases."""
        return self.cycle_s / 4.3

    @property
    def imbalance_check_s(self) -> int:
        """Leaders look this often for partitions whose preferred replica could lead again."""
        return round(self.cycle_s / 4)

    def restarts_s(self) -> list[float]:
        """The times of the restarts. Each has an equal share of the run, and the broker gets its
        leaderships back in the middle of that share."""
        count = max(1, min(RESTARTS_MAX, int(self.seconds / RESTART_S_MIN)))
        share_s = self.seconds / count
        first_s = max(share_s / 2 - CLIENTS_BACK_US / 1e6, share_s / 8)
        return [first_s + number * share_s for number in range(count)]

    def topics(self) -> dict[str, int]:
        """The partitions of the topics with keyed records."""
        few = max(1, self.partitions // 40)
        return {EVENTS: self.partitions - 3 * few, STATES: few, ARCHIVE: 2 * few}

    def configs(self, topic: str) -> dict[str, str]:
        """Every record stays for `retention_s`, so the consumer has to get them all."""
        kept = ms(self.retention_s)
        own = {
            EVENTS: {"retention.ms": kept},
            STATES: {"cleanup.policy": "compact", "min.compaction.lag.ms": kept},
            ARCHIVE: {"retention.ms": kept, **self.tiered()},
        }
        return {"segment.ms": ms(self.cycle_s), **own[topic]}

    def tiered(self) -> dict[str, str]:
        """The settings of a topic whose segments leave the disks soon."""
        return {
            "remote.storage.enable": "true",
            "segment.ms": ms(self.cycle_s),
            "local.retention.ms": ms(self.cycle_s / 2),
        }


def ms(seconds: float) -> str:
    """A time as the value of a setting."""
    return str(round(1000 * seconds))
