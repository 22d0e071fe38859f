"""Slow links, buckets with Object Lock, and large directories."""

import os
import socket
import threading
import time

import pytest

from metadata.cluster.settings.tiering.url import parse_url
from partitions.object_stores import cloud, folder
from partitions.object_stores.seam import PART_BYTES, ObjectStoreStalled, ObjectStoreUnavailable
from tests.kits import s3_server
from tests.kits.s3_server import ACCESS_KEY, BUCKET, PIECE_BYTES, SECRET_KEY


@pytest.fixture
def server():
    with s3_server.serving() as running:
        running.socket.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, PIECE_BYTES)
        yield running


def bucket(server, timeout_ms=30_000):
    given = {"endpoint": server.endpoint, "access.key": ACCESS_KEY, "secret.key": SECRET_KEY}
    given |= {"region": "", "truststore.location": ""}
    return cloud.Cloud(parse_url(f"s3://{BUCKET}"), given, timeout_ms)


def put(store, data):
    parts = [data[at : at + PART_BYTES] for at in range(0, len(data), PART_BYTES)]
    store.put("k", len(data), iter(parts))


@pytest.mark.guard
def test_a_transfer_that_makes_progress_outlasts_every_time_limit(server):
    store, data = bucket(server, timeout_ms=3000), os.urandom(100 * PIECE_BYTES)
    server.on_piece = lambda: time.sleep(0.065)  # This is the speed of the link.
    put(store, data)
    assert store.get("k", 0, len(data) + 1, lambda: None) == data
    assert server.operations == ["put", "get"]


@pytest.mark.parametrize("size", [10, 10 * PIECE_BYTES, PART_BYTES + 1])
def test_a_transfer_without_progress_ends(server, size, monkeypatch):
    monkeypatch.setattr(cloud, "RETRIES", 0)
    store, released = bucket(server, timeout_ms=100), threading.Event()
    server.objects["k"], server.on_piece = bytes(size), released.wait
    try:
        with pytest.raises(ObjectStoreStalled):
            put(store, bytes(size))
        with pytest.raises(ObjectStoreStalled):
            store.get("k", 0, size, lambda: None)
    finally:
        released.set()


@pytest.mark.parametrize("size", [10, 10 * PIECE_BYTES, PART_BYTES + 1])
def test_a_bucket_with_object_lock_gets_its_checksum(server, size):
    store = bucket(server)
    put(store, b"plain")
    assert "x-amz-checksum-sha256" not in server.last_headers
    server.is_locked = True
    if size > PART_BYTES:
        with pytest.raises(ObjectStoreUnavailable, match="the next attempt"):
            put(store, bytes(size))
    put(store, bytes(size))
    assert server.objects == {"k": bytes(size)} and not server.uploads


def test_a_file_that_was_given_up_during_its_last_sync_never_appears(tmp_path):
    def goes_on():
        raise ObjectStoreUnavailable("the upload was cancelled")

    with pytest.raises(ObjectStoreUnavailable):
        folder.Folder(str(tmp_path), sync=False).put("c/1", 4, iter([b"late"]), goes_on)
    assert not list(tmp_path.glob("c/*"))


def test_a_directory_is_only_scanned_again_after_a_change(tmp_path, monkeypatch):
    for name, value in {"PAGE_OBJECTS_MAX": 2, "TICK_S": 0, "COARSE_TICK_S": 0}.items():
        monkeypatch.setattr(folder, name, value)
    (tmp_path / "c").mkdir()
    for number in range(10, 50):
        (tmp_path / f"c/{number}").touch()
    os.utime(tmp_path / "c", (0, 0))
    store, scans, scandir = folder.Folder(str(tmp_path)), [], os.scandir
    monkeypatch.setattr(os, "scandir", lambda path: scans.append(path) or scandir(path))
    keys = [""]
    while page := store.list("c", keys[-1]):
        keys += [each.key for each in page.objects]
        if keys[-1] == "c/29":
            (tmp_path / "c/50").touch()
        if not page.more:
            break
    assert keys[1:] == [f"c/{number}" for number in range(10, 51)] and len(scans) == 2


def test_a_listing_has_a_file_or_the_one_that_replaces_it(tmp_path, monkeypatch):
    store = folder.Folder(str(tmp_path), sync=False)
    store.put("c/1", 0, iter([]))

    def scan_and_replace(name):
        monkeypatch.undo()
        names = store._scan(name)
        (tmp_path / "c/1").rename(tmp_path / "c/2")
        return names

    monkeypatch.setattr(store, "_scan", scan_and_replace)
    assert [each.key for each in store.list("c", "").objects] == ["c/2"]
