"""The settings that make a queue of a topic, its workers' group and a topic for dead letters."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Final

from partitions.tools.admin.queues.lookup import DEAD_LETTER_SETTING, PREFIX

OPTIONS: Final = {
    "deliveries": "share.delivery.count.limit",
    "lock": "share.record.lock.duration.ms",
    "backoff": "share.redelivery.backoff.ms",
    "backoff_factor": "share.redelivery.backoff.factor",
    "backoff_max": "share.redelivery.backoff.max.ms",
}
"""The group's settings by their short names."""
OF_DEAD_LETTERS: Final = {
    "errors.deadletterqueue.group.enable": "true",
    "retention.ms": "-1",
    "retention.bytes": "-1",
}
"""Dead letters stay until they are sent again or trimmed."""


def of_workers(queue: str) -> dict[str, str]:
    """The settings of a new queue's group, whatever the brokers' defaults are."""
    return {
        "errors.deadletterqueue.copy.record.enable": "true",
        DEAD_LETTER_SETTING: PREFIX + queue,
        "share.auto.offset.reset": "earliest",
        OPTIONS["deliveries"]: "5",
        OPTIONS["lock"]: "30000",
    }


def all_pauses_ms(settings: Mapping[str, str]) -> int:
    """Return the longest time for which a group's backoff can pause one message in all."""
    from partitions.coordinators.groups.share.backoff import RedeliveryBackoff

    first, most, factor, deliveries = (
        float(settings.get(OPTIONS[name], 0))
        for name in ("backoff", "backoff_max", "backoff_factor", "deliveries")
    )
    backoff = RedeliveryBackoff(int(first) * 1000, int(most) * 1000, factor)
    return sum(backoff.pause_us(count, 1.0) for count in range(1, int(deliveries))) // 1000
