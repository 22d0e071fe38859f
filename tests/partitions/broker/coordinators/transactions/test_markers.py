"""Markers reach every partition that still exists."""

from collections.abc import Iterable

import pytest

from partitions.broker.coordinators.transactions import markers
from partitions.broker.coordinators.transactions.markers import MarkerSender
from partitions.broker.replicas.interface import AppendOutcome
from partitions.broker.storage import TransactionEnd
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.fakes import FakeServices

END = TransactionEnd(7, 2, 5, True, False)


class Sender:
    """Sends markers to the partitions of topic `t`, all on this broker."""

    def __init__(self, partitions: int) -> None:
        self.services = services = FakeServices()
        self.replicas = services.add_topic("t", partitions)
        self.written: list[int] = []
        self._markers = MarkerSender(
            services.reactor, services.rpc, services.image, services.catching_up.append, services
        )

    def send(self, number: int, partitions: Iterable[int]) -> None:
        """Send an end, which has `number` in `written` when all partitions have it."""
        places = [("t", partition) for partition in partitions]
        self._markers.send(END, places, lambda: self.written.append(number), lambda: True)

    def write(self) -> None:
        """The partitions write what has reached them."""
        self.services.reactor.settle()
        for replica in self.replicas:
            for _, done in replica.ends:
                done(AppendOutcome(ErrorCode.NONE, 0, -1, 0))
            replica.ends.clear()
        self.services.reactor.settle()


def test_many_markers_are_sent_in_several_requests(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(markers, "MARKERS_MAX", 2)
    sender = Sender(5)
    sender.send(1, range(5))
    sender.send(2, [0])
    sender.write()
    assert sorted(sender.written) == [1, 2]


def test_a_partition_that_a_topic_no_longer_has_needs_no_marker() -> None:
    sender = Sender(1)
    sender.send(1, [0, 3])
    sender.write()
    assert sender.written == []
    (caught_up,) = sender.services.catching_up
    caught_up(True)
    sender.services.reactor.advance(markers.AGAIN_US)
    assert sender.written == [1]
