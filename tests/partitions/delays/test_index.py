"""The index of waiting records, against a plain model."""

from __future__ import annotations

import pytest

from partitions.delays.progress import STEPS_MAX
from partitions.records import Codec
from tests.partitions.delays.index_kit import NOW, Room


def damage(room):
    if paths := [path for path in room.files() if room.disk.size(path)]:
        path, kind = room.random.choice(paths), room.random.randrange(3)
        if kind == 0:
            room.disk.unlink(path)
        elif kind == 1:
            room.disk.flip_bit(path, room.random.randrange(room.disk.size(path)))
        else:
            file = room.disk.open(path)
            file.truncate(room.random.randrange(file.size()))
            file.close()


def produce(room, now):
    random = room.random
    producer = random.choice([-1, -1, -1, 1, 2])
    dues = [now + random.randint(-20, 150) for _ in range(random.choice([1, 1, 3, 30]))]
    codec = random.choice([Codec.NONE, Codec.GZIP, Codec.LZ4])
    room.produce(dues, codec=codec, producer=producer, size=random.choice([0, 0, 120]))


def deliver(room, now):
    if room.random.random() < 0.5:
        room.deliver(now, room.random.choice([1, 5, 50]), room.random.choice([0.5, 1]))
        return
    room.check(now)
    expected = [each[:2] for each in room.expected() if each[0] <= now]
    found = [each[:2] for each in room.deliver(now, 20)]
    if len(room.progress.steps) < STEPS_MAX:
        assert found == expected[: len(found)]
        assert found or not expected


def act(room, now):
    random = room.random
    action = random.randrange(40)
    if action < 18:
        produce(room, now)
    elif action < 27 and room.transactions:
        room.end_transaction(random.choice(list(room.transactions)), commit=action % 3 > 0)
    elif action < 33:
        deliver(room, now)
    elif action < 35:
        room.restart(kill=action == 33)
    elif action < 36:
        room.restart(meanwhile=lambda: damage(room))
    elif action < 37:
        damage(room)
    elif action < 38:
        room.trim(random.randint(room.start, (room.start + room.stable()) // 2))
    else:
        room.disk.evict()


def story(seed):
    """A crash comes after any number of events, so also in the middle of writes and merges."""
    room, now = Room(seed), NOW
    for _ in range(120):
        now += room.random.randint(-2, 4)
        act(room, now)
        for _ in range(room.random.choice([0, 3, 30])):
            room.reactor.step()
    for producer in list(room.transactions):
        room.end_transaction(producer, commit=False)
    room.check(now)
    while room.deliver(now + 1000):
        pass
    assert not room.records
    room.check(now)
    assert sum(map(room.disk.size, room.files())) < 100


@pytest.mark.parametrize("seed", range(8))
def test_every_record_comes_out_once_and_in_order_through_crashes_and_damage(seed):
    story(seed)


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(8, 300))
def test_more_stories(seed):
    story(seed)
