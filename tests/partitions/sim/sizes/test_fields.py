"""Whatever a client puts into a field is refused, or else stored so that it can be read again: in
every version of every API, from the log and from a snapshot."""

from dataclasses import replace

import pytest

from metadata.cluster.codec import ENTRY_BYTES_MAX, encode_entry
from metadata.cluster.records import ScramCredential, ScramCredentialSet
from metadata.cluster.settings.definition import STORED_BYTES_MAX
from partitions.testing import SimCluster
from raftlog.disk.peer_addresses import read_addresses, write_addresses
from raftlog.types import EntryKind
from tests.kits.sim.clusters import batch_of
from tests.kits.waiting import run_until
from tests.partitions.sim.compacted_replicas import run
from tests.partitions.sim.sizes import stories
from tests.partitions.sim.sizes.stories import STORIES, TOPIC, Teller, everything

pytestmark = pytest.mark.sim

WIDE = "\U0001f600"
LARGEST_REQUEST = 1_040_000
SETTINGS = {
    "authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer",
    "super.users": "User:ANONYMOUS",
    "metadata.log.max.record.bytes.between.snapshots": "5000",
    "broker.heartbeat.interval.ms": "500",
    "group.initial.rebalance.delay.ms": "0",
    "offsets.topic.segment.bytes": "1000000",
    "transaction.state.log.min.isr": "1",
}
for _topic in ("offsets.topic", "transaction.state.log", "share.coordinator.state.topic"):
    SETTINGS |= {f"{_topic}.num.partitions": "1", f"{_topic}.replication.factor": "1"}
for _kind in ("consumer", "share", "streams"):
    SETTINGS |= {f"group.{_kind}.{most}session.timeout.ms": "1800000" for most in ("", "max.")}
UNDECIDED = ("LOAD_IN_PROGRESS", "NOT_AVAILABLE", "SERVER_ERROR", "TIMED_OUT", "NETWORK")
"""Errors that tell the client to try again, or nothing."""


def started(**settings):
    cluster = SimCluster(1, 2, voters=(1,), settings=SETTINGS | settings, whole_trace=False)
    cluster.start()
    client = cluster.client()
    cluster.run(client.create_topic(TOPIC, 1, 1))
    cluster.run(client.produce(TOPIC, 0, batch_of(b"value")))
    return cluster


def restart(cluster):
    for broker in cluster.running():
        broker.crash()
    cluster.start()
    cluster.run(cluster.all_alive())


def longest(value):
    """Around the most that a string of the protocol holds."""
    if isinstance(value, str):
        yield from (lambda text, size=size: text.ljust(size, "1") for size in (32_767, 32_768))


def extremes(value):
    if isinstance(value, str):
        for size in (
            126,
            127,
            128,
            249,
            250,
            1000,
            1001,
            4096,
            4097,
            32_767,
            32_768,
            LARGEST_REQUEST // 4,
        ):
            yield lambda text, size=size: text.ljust(size, "1")
        for end in ("\0" * 9000, WIDE * 240, WIDE * 4000, WIDE * 9000):
            yield lambda text, end=end: text + end
        yield lambda text: ""
    elif isinstance(value, bytes):
        for size in (0, 127, 257, LARGEST_REQUEST):
            yield lambda data, size=size: data.ljust(size, b"\0")[:size]
    elif isinstance(value, list):
        yield from (lambda items, times=times: items * times for times in (0, 2, 5000))
    elif isinstance(value, bool):
        yield lambda flag: not flag
    elif isinstance(value, int | float):
        numbers = [-(2**63), -(2**31), -(2**15), -2, 127, 2**15 - 1, 2**31 - 1, 2**63 - 1]
        if isinstance(value, float):
            numbers = [float("nan"), float("inf"), 1e-300, 2.0**63, 0.0012345678901234567]
        yield from (lambda _, number=number: number for number in numbers)


def check(story, changes, lowest):
    cluster = started()
    plain = Teller(cluster, "plain", lowest=lowest)
    cluster.run(plain.tell(story))
    assert plain.errors == []
    cases = [(field, change) for field, value in plain.fields.items() for change in changes(value)]
    accepted = ["plain"]
    for number, (field, change) in enumerate(cases):
        teller = Teller(cluster, f"case-{number}-", lowest=lowest, field=field, change=change)
        cluster.run(teller.tell(story))
        assert not [each for each in teller.errors if any(map(each.count, UNDECIDED))], field
        accepted += [] if teller.errors else [teller.name]
    cluster.run(everything(cluster, lowest=True))
    before = cluster.run(everything(cluster))
    restart(cluster)
    after = cluster.run(everything(cluster))
    for name in before:  # A group whose rebalance has failed was never stored.
        if not name or name.startswith(tuple(accepted)):
            assert after[name] == before[name]
    assert len(cluster.running()) == 2


@pytest.mark.parametrize("story", STORIES)
def test_the_longest_strings(story):
    check(story, longest, lowest=True)


@pytest.mark.parametrize(
    "lowest",
    [pytest.param(False, marks=pytest.mark.guard), pytest.param(True, marks=pytest.mark.soak)],
)
@pytest.mark.parametrize("story", STORIES)
def test_every_field_at_its_extremes(story, lowest):
    check(story, extremes, lowest)


@pytest.mark.parametrize("size", [STORED_BYTES_MAX, STORED_BYTES_MAX + 1])
def test_a_setting_that_is_accepted_can_be_described(size):
    cluster = started()
    many = ",".join([f"{number}:1" for number in range(10_000, 14_095)])
    value = f"{many},1:".ljust(size, "1")
    field = ("AlterableConfig", "value")
    teller = Teller(cluster, "g", field=field, change=lambda text: value if ":" in text else text)
    cluster.run(teller.tell(stories.settings))
    assert teller.errors == ([] if size == STORED_BYTES_MAX else ["INVALID_CONFIG"])
    assert (value in repr(cluster.run(everything(cluster, lowest=True)))) == (not teller.errors)


def commit_unchecked(cluster, records):
    """As a controller of an earlier release does."""
    metadata = cluster.brokers[1].broker.metadata
    entry = metadata.group.propose(EntryKind.DATA, 1, encode_entry(records))
    replicas = [each.broker.metadata for each in cluster.running()]
    run_until(cluster, lambda: all(each.applied >= entry.index for each in replicas))


def test_many_long_user_names_are_saved_and_reach_a_new_broker():
    cluster = started(**{"metadata.log.max.record.bytes.between.snapshots": "2300000"})
    cluster.brokers[2].kill()
    run(cluster, 3)
    keys = ScramCredential(bytes(32), 4096, bytes(64), bytes(64))
    for first in range(0, 2100, 700):
        names = [f"{number:01000d}" for number in range(first, first + 700)]
        commit_unchecked(cluster, [ScramCredentialSet(name, 2, keys) for name in names])
    metadata = cluster.brokers[1].broker.metadata
    run_until(cluster, lambda: metadata.log.snapshot_size() > ENTRY_BYTES_MAX)
    restart(cluster)
    assert cluster.brokers[2].broker.metadata.log.snapshot_size() > ENTRY_BYTES_MAX
    restart(cluster)
    assert [len(each.broker.metadata.image.credentials) for each in cluster.running()] == [2100] * 2


def test_a_mistyped_address_that_an_earlier_release_has_committed_stops_no_broker():
    cluster = started()
    first = cluster.brokers[1]
    image = first.broker.metadata.image
    cluster.brokers[2].kill()
    mistyped = {"peer_host": "broker2..example", "epoch": image.next_broker_epoch}
    commit_unchecked(cluster, [replace(image.brokers[2].registration, **mistyped)])
    right = read_addresses(first.disk)
    assert first.broker.peers.known == right and right[2].startswith("broker2:")
    write_addresses(first.disk, right | {2: "broker2..example:9093"})
    restart(cluster)
    cluster.run(cluster.client().create_topic("on-both", 1, 2))
    assert read_addresses(first.disk) == right
