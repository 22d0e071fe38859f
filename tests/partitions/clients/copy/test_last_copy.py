"""A forced promotion copies what can be read, and waits for the rest only once."""

from itertools import count

import pytest

from partitions.clients.copy import copier
from partitions.clients.copy.mirror.promotion import QUIET_S, Promotion
from tests.kits.clients.copies import SCHEMAS, Site, pause, values
from tests.partitions.clients.copy.pair import everything

STEPS_S = 2.5
"""The simulated time for everything but waiting."""


class Behind(Site):
    """Broker 1 has the only replica of `near`, and broker 3 that of the topic `far`. The standby
    lacks the second record of both."""

    def __init__(self, far="far"):
        super().__init__(nodes=3)
        for name, node in ("near", 1), (far, 3):
            self.run(self.topic_on(name, node))
        self.run(self.process().mirror().cycle())
        for name in "near", far:
            self.run(self.write(name, b"b"))
        self.promoter = self.process()
        self.client = self.promoter.client(self.source)

    def silence(self, node):
        """The broker runs, but nothing gets from it to the promotion."""
        self.source.cut_one_way(node, self.promoter.address)

    def force(self):
        """Return the obstacles, and the simulated seconds."""
        promotion = Promotion(self.client, self.promoter.client(self.target), everything)
        began_ms = self.now_ms()
        outcome = self.run(promotion.run(0, force=True))
        assert outcome.is_open
        return outcome.obstacles, (self.now_ms() - began_ms) / 1000


@pytest.mark.parametrize("far", ["far", SCHEMAS])
@pytest.mark.parametrize("is_silent", [False, True])
def test_a_lost_broker_costs_only_its_own_records(far, is_silent):
    site = Behind(far)
    if is_silent:
        site.silence(3)
    else:
        site.source.brokers[3].kill()
    obstacles, seconds = site.force()
    assert site.run(values(site.new, "near")) == [b"a", b"b"]
    assert (
        f"{far}-0: it has no leader that answers, so offsets from 1 on are not copied" in obstacles
    )
    before_progress_s = site.client.timeout_s if is_silent else 0
    assert seconds < before_progress_s + site.client.retry.timeout_s + QUIET_S + STEPS_S


def test_a_broker_that_returns_within_the_timeout_is_read():
    site = Behind()
    site.source.brokers[3].kill()

    async def restart():
        await pause(site.old, 2)
        site.source.start()

    site.source.spawn(restart())
    assert site.force()[0] == []
    assert site.run(values(site.new, "far")) == [b"a", b"b"]


def test_producers_that_go_on_do_not_prolong_the_wait():
    site = Behind()
    site.source.brokers[3].kill()

    async def produce():
        for _ in range(200):
            await site.write("near", b"c")
            await pause(site.old, 0.2)

    site.source.spawn(produce())
    assert site.force()[1] < site.client.retry.timeout_s + QUIET_S + STEPS_S


def test_a_source_that_is_gone_is_waited_for_once():
    site = Behind()
    for node in site.source.brokers:
        site.silence(node)
    obstacles, seconds = site.force()
    assert "near-0: offsets from 1 on may be missing" in obstacles
    assert seconds < len(site.source.bootstrap) * site.client.timeout_s + STEPS_S


def test_a_cycle_that_took_longer_than_the_timeout_is_repeated_after_progress():
    site = Behind()
    site.source.brokers[3].kill()

    async def restart_during_a_long_cycle():
        site.source.start()
        await pause(site.promoter.client(site.target), site.client.retry.timeout_s)

    site.promoter.before["FETCH"] = restart_during_a_long_cycle
    assert site.force()[0] == []
    assert site.run(values(site.new, "far")) == [b"a", b"b"]


@pytest.mark.soak
def test_a_slow_copy_goes_on_however_often_its_connection_breaks(monkeypatch):
    monkeypatch.setattr(copier, "READ_BYTES", 1000)
    site = Behind()
    backlog = [bytes([n]) * 1000 for n in range(16)]
    for value in backlog:
        site.run(site.write("near", value))
    fetches = count(1)

    async def slow_link():
        site.promoter.before["FETCH"] = slow_link
        await pause(site.old, site.client.retry.timeout_s / 3)
        if next(fetches) % 5 == 0:
            raise ConnectionResetError

    site.promoter.before["FETCH"] = slow_link
    site.force()
    assert site.run(values(site.new, "near")) == [b"a", b"b", *backlog]


def test_a_broker_that_is_frozen_for_longer_than_one_request_is_read():
    site = Behind()
    frozen_us = round(1.2 * site.client.timeout_s * 1_000_000)
    site.source.brokers[3].process.pause(site.source.reactor.now_us() + frozen_us)
    site.force()
    assert site.run(values(site.new, "far")) == [b"a", b"b"]


def test_a_broker_that_stays_frozen_costs_only_its_own_records():
    site = Behind()
    site.source.brokers[3].process.pause(site.source.reactor.now_us() + 3600_000_000)
    site.force()
    assert site.run(values(site.new, "near")) == [b"a", b"b"]


def test_a_broker_that_missed_one_request_is_asked_again():
    site = Behind()

    async def heal():
        await pause(site.old, site.client.timeout_s + 0.5)
        site.source.heal()

    async def interrupt():
        for node in site.source.brokers:
            site.silence(node)
        site.source.spawn(heal())

    site.promoter.before["LIST_OFFSETS"] = interrupt
    site.force()
    assert [site.run(values(site.new, name)) for name in ("near", "far")] == [[b"a", b"b"]] * 2
