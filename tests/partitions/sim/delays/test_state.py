"""The state of a delay topic, as backups and mirrors carry it to a copy."""

from random import Random

import pytest

from partitions.broker.api.admin.delays import copies
from partitions.clients.kafka import ClientError, TopicPartition, delays, imports, results
from tests.partitions.sim.delay_topics import Scene, after

pytestmark = pytest.mark.sim
ORIGINAL, COPY = TopicPartition("r", 0), TopicPartition("copy", 0)
TO_OTHER = {"delay.target.topic": "other"}


def exported(scene, place=ORIGINAL):
    return results(scene.run(delays.export_state(scene.client, [place])))[place]


def imported(scene, data):
    results(scene.run(delays.import_state(scene.client, {COPY: data})))


def copy_records(scene, settings):
    scene.run(scene.client.create_topic("copy", 1, 3, {imports.SOURCE: "r"} | settings))
    batches = scene.run(scene.client.fetch("r", 0, 0)).records
    piece = imports.ImportPiece(0, batches, scene.leading("r").end_offset)
    results(scene.run(imports.append(scene.client, {COPY: piece})))


def test_a_copy_delivers_what_still_waited_when_it_is_opened(monkeypatch):
    monkeypatch.setattr(copies, "CANCELLED_PER_PAGE", 1)
    monkeypatch.setattr(delays, "_CANCELLED_PER_PAGE", 1)
    monkeypatch.setattr(delays, "PAGE_RECORDS", 1)
    scene, large = Scene(), Random(1).randbytes(900)
    scene.send(*[after("1s", large)] * 3, after("1s", b"done"))
    scene.send(after("4s", b"gone"), after("4s", b"gone"), after("4s", b"waits"))
    scene.alter("t", {"max.message.bytes": "500"})
    scene.wait(2)
    older = exported(scene)
    scene.cancel(4, 5)
    scene.run(delays.drop(scene.client, "r", 0, [1]))
    newer = exported(scene)
    scene.run(scene.client.create_topic("other", 1, 3))
    copy_records(scene, TO_OTHER)
    for data in (older, newer, older):
        imported(scene, data)
    scene.restart()
    scene.wait(5)
    assert (exported(scene, COPY), scene.values("other")) == (newer, [])
    scene.alter("copy", {imports.SOURCE: None} | TO_OTHER)
    scene.wait(1)
    assert scene.run(delays.retry(scene.client, "copy", 0, range(7))) == {0: "", 2: ""}
    assert scene.values("other") == [b"waits", large, large]
    with pytest.raises(ClientError, match="not being filled"):
        imported(scene, newer)


def test_a_state_does_not_reach_beyond_the_records_of_the_copy():
    scene = Scene()
    scene.send(after("1s", b"old"))
    copy_records(scene, {})
    scene.alter("copy", TO_OTHER)
    scene.wait(0.1)
    with pytest.raises(ClientError, match="not the state"):
        imported(scene, delays.all_done(100)[:9])
    imported(scene, delays.all_done(100))
    scene.run(scene.client.create_topic("other", 1, 3))
    scene.alter("copy", {imports.SOURCE: None})
    scene.wait(0.1)
    scene.send(after("0s", b"new"), topic="copy")
    assert "set delay.target.topic" in scene.run(delays.describe(scene.client, "copy", 0)).problem
    scene.alter("copy", TO_OTHER)
    scene.wait(2)
    assert scene.values("other") == [b"new"]
