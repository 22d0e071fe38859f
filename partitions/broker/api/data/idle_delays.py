"""Detects producers that request delayed delivery from an ordinary topic, which cannot provide it.

A delay topic, usually named `delay.X`, holds each record for the delay in its header, and then
delivers it to the topic X. If somebody has created `delay.X` as an ordinary topic, its records
never reach X.
"""

from typing import Final

from metadata.cluster.image import MetadataImage
from metadata.cluster.settings.kinds import ORDINARY, kind_of
from partitions.broker.delays.times import DELIVER_AFTER, DELIVER_AT
from partitions.broker.replicas.interface import Replica
from partitions.protocol.errors import KafkaError
from partitions.protocol.records import HEADER_BYTES, decompress, parse_header
from raftlog.logs import get_logger

log = get_logger()

TOPICS_MAX: Final = 100
LOOKS_PER_SECOND: Final = 20
LOOKED_BYTES: Final = 2 * 1024 * 1024
WARNED_MS: Final = 86_400_000


class IdleDelays:
    """Finds ordinary topics that receive delay headers, which only a delay topic would honour.

    It samples a few produced batches each second, and remembers the topics for a health warning.
    """

    def __init__(self) -> None:
        self._seen_ms: dict[bytes, int] = {}
        self._second = self._looks = 0

    def look(self, replica: Replica, batch: memoryview, now_ms: int) -> None:
        """Note the topic if it is an ordinary one, and `batch` has a delay header.

        Call this for topics whose names begin with `delay.`.
        """
        if replica.config.kind is not ORDINARY:
            return
        if now_ms // 1000 != self._second:
            self._second, self._looks = now_ms // 1000, 0
        self._looks += 1
        if self._looks > LOOKS_PER_SECOND or not _has_delay(batch):
            return
        if self._seen_ms.pop(replica.topic_id, None) is None:
            log.warning(
                "records have a delay, but their topic is not a delay topic", topic=replica.topic
            )
        self._seen_ms[replica.topic_id] = now_ms
        if len(self._seen_ms) > TOPICS_MAX:
            del self._seen_ms[next(iter(self._seen_ms))]

    def topics(self, image: MetadataImage, now_ms: int) -> list[str]:
        """Return the ordinary topics that, within the last day, received records with a header that
        requests delayed delivery. Only a topic that is configured as a delay topic honours such a
        header."""
        names = [
            image.topics[topic_id].name
            for topic_id, seen_ms in self._seen_ms.items()
            if topic_id in image.topics and now_ms < seen_ms + WARNED_MS
        ]
        return sorted(name for name in names if kind_of(name, image.topic_config(name)) is ORDINARY)


def _has_delay(batch: memoryview) -> bool:
    """Return whether the batch seems to contain a record header that requests delayed delivery. No
    record is decoded: the bytes are searched for the names of those headers, each after its encoded
    length."""
    try:
        data = bytes(decompress(parse_header(batch).codec, batch[HEADER_BYTES:], LOOKED_BYTES))
    except KafkaError:
        return False
    return any(bytes([2 * len(x)]) + x.encode() in data for x in (DELIVER_AT, DELIVER_AFTER))
