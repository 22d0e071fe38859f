"""Observers are remembered while they are registered."""

from __future__ import annotations

from metadata.quorum.fetch import LastFetch
from tests.metadata.cluster.samples import registered, replica
from tests.metadata.quorum.voters import INITIAL, Net, entries


def test_observers_are_remembered_as_long_as_they_are_registered() -> None:
    net = Net()
    voter = net.voter
    voter.commit(entries([*INITIAL, [registered(9, 0)]]))
    for node in (9, *range(20, 40)):
        voter.source._fetch(replica(node), [2, 1000], lambda answer: None)
    assert set(voter.source.asked) == {replica(9), replica(39)}
    assert voter.source.asked[replica(9)] == LastFetch(2, net.reactor.now_us())
