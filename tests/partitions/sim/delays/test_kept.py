"""A record that is refused after its acknowledgement stays until it is retried or dropped."""

from random import Random

import pytest

from partitions.broker.delays import control_entries, replicas, state
from partitions.broker.delays.delivery import PartitionDelivery
from partitions.broker.delays.kept import FirstKept
from partitions.clients.kafka import ClientError, delays
from partitions.protocol.records import Record
from tests.partitions.sim.delay_topics import Scene, after

pytestmark = pytest.mark.sim
SMALL, USUAL = {"max.message.bytes": "500"}, {"max.message.bytes": None}
LARGE = [Random(seed).randbytes(900) for seed in range(3)]


def refusing(**options):
    """The delay topic keeps the offsets 0 to 2, and has delivered offset 3."""
    scene = Scene(**options)
    scene.send(*[after("1s", value) for value in [*LARGE, b"small"]])
    scene.alter("t", SMALL)
    scene.wait(2)
    return scene


def kept(scene):
    found = scene.run(delays.refused(scene.client, "r", 0, with_contents=True))
    return {each.offset: each.value for each in found}


def retry(scene, *offsets):
    return scene.run(delays.retry(scene.client, "r", 0, offsets))


def drop(scene, *offsets):
    return scene.run(delays.drop(scene.client, "r", 0, offsets))


def test_they_outlast_retention_without_holding_it_back():
    scene = refusing(delay_topic={"retention.ms": "1000"})
    scene.until(lambda: scene.leading("r").log.files_start > 3)
    scene.wait(60)  # A checkpoint takes the trimmed segment off the disk.
    end = scene.leading("r").end_offset
    scene.restart()
    scene.wait(8)
    assert (kept(scene), scene.leading("r").end_offset) == (dict(enumerate(LARGE)), end)
    assert (scene.state().waiting, scene.cancel(0, end - 1)) == (0, [])
    assert scene.warnings() == {"waiting_room_keeps_records"}
    assert "max.message.bytes" in retry(scene, 0)[0]
    scene.alter("t", USUAL)
    scene.wait(0.1)
    assert drop(scene, 1, 3) == [1]
    assert (retry(scene, 0, 1, 2), retry(scene, 0)) == ({0: "", 2: ""}, {})
    assert (scene.values(), scene.warnings()) == ([b"small", LARGE[0], LARGE[2]], set())
    scene.until(lambda: scene.leading("r").log_start_offset == end)


def test_mutant_retention_that_ignores_them_loses_them(monkeypatch):
    monkeypatch.setattr(FirstKept, "offset", lambda self, committed, start, limit: limit)
    scene = refusing(delay_topic={"retention.ms": "1000"})
    scene.wait(3)
    assert kept(scene) == {}


@pytest.mark.parametrize("moment", ["_numbered", "_send", "_sent"])
def test_a_retry_delivers_once_through_a_crash(monkeypatch, moment):
    scene, reached, original = refusing(), [], getattr(PartitionDelivery, moment)
    scene.alter("t", USUAL)
    scene.wait(0.1)
    monkeypatch.setattr(
        PartitionDelivery, moment, lambda *args: reached.append(1) or original(*args)
    )
    scene.cluster.spawn(delays.retry(scene.cluster.client(), "r", 0, [0, 1]))
    scene.until(lambda: bool(reached))
    scene.cluster.leader("r", 0).crash()
    scene.wait(15)
    assert (scene.values(), kept(scene)) == ([b"small", *LARGE[:2]], {2: LARGE[2]})


def test_limits_stop_producers_first_and_lose_nothing(monkeypatch):
    monkeypatch.setattr(replicas, "KEPT_MAX", 1)
    monkeypatch.setattr(state, "ROWS_MAX", 2)
    scene = Scene()
    scene.send(*[after(f"{seconds}s", value) for seconds, value in enumerate(LARGE, 1)])
    scene.alter("t", SMALL)
    scene.wait(10)
    with pytest.raises(ClientError, match="quorate delay retry"):
        scene.send(Record())
    assert "keeps 2 refused records already" in scene.state().problem
    drop(scene, 0, 1)
    scene.wait(2)
    assert (drop(scene, 2), scene.send(Record())) == ([2], 3)


def test_the_refusals_of_the_former_release_are_kept_too():
    scene = refusing()
    rows = [[each.offset, each.due_time, each.reason] for each in scene.state().refused]
    drop(scene, 0, 1, 2)
    scene.leading("r").write_state_control(
        control_entries.REFUSED, control_entries.cbor2.dumps([3, rows]), None
    )
    scene.wait(1)
    scene.restart()
    assert drop(scene, 1) == [1]
    scene.restart()
    assert kept(scene) == {0: LARGE[0], 2: LARGE[2]}
