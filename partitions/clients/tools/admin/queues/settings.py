"""Defines the settings with which a queue is created. A queue is a topic, a share group that reads
it, and that group's dead-letter topic."""

from collections.abc import Mapping
from typing import Final

from partitions.clients.tools.admin.queues.lookup import DEAD_LETTER_SETTING, PREFIX

OPTIONS: Final = {
    "deliveries": "share.delivery.count.limit",
    "lock": "share.record.lock.duration.ms",
    "backoff": "share.redelivery.backoff.ms",
    "backoff_factor": "share.redelivery.backoff.factor",
    "backoff_max": "share.redelivery.backoff.max.ms",
}
"""The share group's setting behind each option of a queue."""
OF_MESSAGES: Final = {"cleanup.policy": "delete"}
"""A queue's topics are created with these settings, whatever the cluster's defaults are. A
compacted topic refuses messages without a key, and removes open ones whose key is used again."""
OF_DEAD_LETTERS: Final = {
    "errors.deadletterqueue.group.enable": "true",
    "retention.ms": "-1",
    "retention.bytes": "-1",
}
"""A new dead-letter topic gets these settings. Its retention is unlimited, so records stay until an
operator sends them back or deletes them."""


def of_workers(queue: str) -> dict[str, str]:
    """Return the settings for the share group that is to read the new topic `queue`, such as its
    dead-letter topic and delivery limit. They override the brokers' defaults."""
    return {
        "errors.deadletterqueue.copy.record.enable": "true",
        DEAD_LETTER_SETTING: PREFIX + queue,
        "share.auto.offset.reset": "earliest",
        OPTIONS["deliveries"]: "5",
        OPTIONS["lock"]: "30000",
    }


def all_pauses_ms(settings: Mapping[str, str]) -> int:
    """Return the longest total time, in ms, that one message can spend in redelivery backoff."""
    from partitions.protocol.redelivery_backoff import RedeliveryBackoff

    first, most, factor, deliveries = (
        float(settings.get(OPTIONS[name], 0))
        for name in ("backoff", "backoff_max", "backoff_factor", "deliveries")
    )
    backoff = RedeliveryBackoff(int(first) * 1000, int(most) * 1000, factor)
    return sum(backoff.pause_us(count, 1.0) for count in range(1, int(deliveries))) // 1000
