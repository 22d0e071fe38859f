"""The settings that make a queue of a topic, its workers' group and a topic for dead letters."""

from __future__ import annotations

from typing import Final

from cli.kafka.queues.stats import PREFIX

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
        "errors.deadletterqueue.topic.name": PREFIX + queue,
        "share.auto.offset.reset": "earliest",
        OPTIONS["deliveries"]: "5",
        OPTIONS["lock"]: "30000",
    }
