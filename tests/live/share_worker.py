"""A member of a share group in a process of its own.

python -m tests.live.share_worker BOOTSTRAP GROUP TOPIC [hangs]

It prints `accepted OFFSET` for each record whose acknowledgement is stored. One that `hangs` prints
`holds OFFSET` for those of its first poll, and does nothing more.
"""

import signal
import sys

from confluent_kafka import AcknowledgeType, ShareConsumer

POLL_S = 0.2


def main(bootstrap: str, group: str, topic: str, *hangs: str) -> None:
    consumer = ShareConsumer(
        {
            "bootstrap.servers": bootstrap,
            "group.id": group,
            "share.acknowledgement.mode": "explicit",
            "log_level": 0,
        }
    )
    consumer.subscribe([topic])
    while True:
        records = [each for each in consumer.poll(POLL_S) if each.error() is None]
        if records and hangs:
            _say("holds", [each.offset() for each in records])
            signal.pause()
        for each in records:
            consumer.acknowledge(each, AcknowledgeType.ACCEPT)
        results = consumer.commit_sync(10.0) if records else {}
        if all(error is None for error in results.values()):
            _say("accepted", [each.offset() for each in records])


def _say(what: str, offsets: list[int | None]) -> None:
    print(what, *offsets, flush=True)


if __name__ == "__main__":
    main(*sys.argv[1:])
