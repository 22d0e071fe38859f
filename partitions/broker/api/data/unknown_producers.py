"""Decides whether a producer that a partition does not know may begin above sequence 0.

Such a batch has two possible causes, and the partition cannot tell them apart:

- The producer is new, and its first batch is still on its way to the former leader. If the later
  batch were appended, the first could never be: it would be lost, or stored out of order.
- The partition has forgotten the producer: its state has expired, or the topic was created again or
  restored. The producer cannot go back to 0, and librdkafka takes a lasting refusal as fatal.

The client knows which it is, and its retry shows that. Clients retry in order, so a batch comes
again only when no earlier one is outstanding, or directly behind that one on the same connection
(`refused_batches`). So the batch is refused once with a retriable error, and its retry is accepted.

Producers may be set to retry only once, so a broker refuses no batch twice for this reason, nor one
that it has refused while its topic was missing. But only its own memory has the refusals: after a
change of the leader, the batch is refused once more.

Old clients are never refused: see `SAFE_RETRY_VERSION`.
"""

from collections import OrderedDict
from typing import NamedTuple

from partitions.protocol.records import BatchHeader

REFUSALS_MAX = 10_000
"""The most refusals that a broker remembers. Further batches are accepted at once, as by Kafka."""
KEPT_US = 300_000_000
"""The least time for which a refusal is remembered, so that its retry is not refused again. Clients
retry within seconds, or within their request timeout if an earlier batch is outstanding."""
SAFE_RETRY_VERSION = 8
"""Earlier versions of Produce are never refused. KafkaJS, which sends at most version 7, loses and
duplicates records if only some partitions of a `send` fail."""


class _Batch(NamedTuple):
    group: int
    producer_id: int
    producer_epoch: int
    base_sequence: int


class UnknownProducers:
    """The batches that a broker has refused once, because their producers were unknown."""

    def __init__(self) -> None:
        self._refused_us: OrderedDict[_Batch | BatchHeader, int] = OrderedDict()
        """The time of each refusal, oldest first. A batch for a missing topic has no Raft group,
        and is recognized by its whole header."""

    def admits(self, group: int, header: BatchHeader, now_us: int) -> bool:
        """Return whether the batch may be appended to the Raft group. If not, its retry may.

        The refusal is kept after the retry, which may still fail for another reason.
        """
        batch = _Batch(group, header.producer_id, header.producer_epoch, header.base_sequence)
        if batch in self._refused_us or header in self._refused_us:
            return True
        if not self._make_space(now_us):
            return True
        self._refused_us[batch] = now_us
        return False

    def note_missing_topic(self, header: BatchHeader, now_us: int) -> None:
        """Remember a batch for a missing topic, whose retry may find the topic created again."""
        if header.base_sequence > 0 and self._make_space(now_us):
            self._refused_us.setdefault(header, now_us)

    def _make_space(self, now_us: int) -> bool:
        """Return whether another refusal fits, if necessary in place of an old one.

        If a recent refusal made way, producers could displace each other's for ever.
        """
        if len(self._refused_us) < REFUSALS_MAX:
            return True
        oldest_us = next(iter(self._refused_us.values()))
        if now_us - oldest_us < KEPT_US:
            return False
        self._refused_us.popitem(last=False)
        return True
