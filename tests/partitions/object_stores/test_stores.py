"""The real stores: a folder, and obstore against a server on loopback, with fixed credentials."""

import base64
import itertools
import os
import socket
import sys
import threading
from collections.abc import Callable, Iterator
from datetime import timedelta
from pathlib import Path
from types import SimpleNamespace
from typing import Any

import pytest
import trio

from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import LiveSettings
from metadata.cluster.settings.tiering.url import parse_url
from partitions.object_stores import cloud, folder, threads
from partitions.object_stores.cloud_errors import explained
from partitions.object_stores.seam import (
    PART_BYTES,
    BytesContent,
    ContentFailed,
    ObjectMissing,
    ObjectStore,
    ObjectStoreDenied,
    ObjectStoreUnavailable,
)
from partitions.object_stores.threads import ObjectStoreThreads
from raftlog.disk.fs import OsFile, OsFileSystem
from raftlog.host import TrioReactor
from tests.kits import s3_server
from tests.kits.s3_server import ACCESS_KEY, BUCKET, DROP, SECRET_KEY, S3Server

Open = Callable[..., ObjectStore]
LARGE = bytes(range(256)) * (PART_BYTES // 256) + b"end"


@pytest.fixture
def server() -> Iterator[S3Server]:
    with s3_server.serving() as running:
        yield running


@pytest.fixture
async def open_store(server: S3Server, nursery: trio.Nursery, tmp_path: Path) -> Open:
    reactor, threads = TrioReactor(), ObjectStoreThreads()
    await nursery.start(reactor.run)

    def opened(url: str = f"s3://{BUCKET}/in/here", **changed: str) -> ObjectStore:
        settings = server.settings(url[:2]) | {"log.dirs": str(tmp_path / "data")}
        settings |= {f"remote.log.storage.{k.replace('_', '.')}": v for k, v in changed.items()}
        return threads.open(parse_url(url), LiveSettings(settings, 1, MetadataImage), reactor)

    return opened


@pytest.fixture(params=["file", "s3", "gs"])
async def store(request: pytest.FixtureRequest, open_store: Open, tmp_path: Path) -> ObjectStore:
    place = tmp_path if request.param == "file" else f"{BUCKET}/in/here"
    return open_store(f"{request.param}://{place}")


async def ask(method: Callable[..., object], *arguments: Any, **options: Any) -> Any:
    results, ended = [], trio.Event()

    def done(result: object) -> None:
        results.append(result)
        ended.set()

    method(*arguments, done, **options)
    assert not results, "never before the method has returned"
    await ended.wait()
    return results[0]


async def put(store: ObjectStore, *keys: str, data: bytes = b"0123456789") -> None:
    for key in keys:
        assert await ask(store.put, key, BytesContent(data)) is None


async def keys_of(store: ObjectStore, below: str) -> list[str]:
    keys: list[str] = []
    while True:
        page = await ask(store.list, below, keys[-1] if keys else "")
        keys += [each.key for each in page.objects]
        if not page.more:
            return keys


def files_in(root: Path) -> list[Path]:
    return list(root.glob("c/*"))


def failing(server: S3Server, operation: str, *faults: tuple[int, str]) -> None:
    left = list(faults)
    server.fault = lambda asked: left.pop(0) if asked == operation and left else None


class Broken(BytesContent):
    def read(self, position: int, length: int) -> bytes:
        if position + length == self.size:
            raise OSError("bad sector")
        return super().read(position, length)


async def test_ranges_copies_and_removals(store: ObjectStore) -> None:
    await put(store, "c/t/a")
    await put(store, "c/t/empty", data=b"")
    ranges = {(0, 10): b"0123456789", (3, 2): b"34", (8, 99): b"89", (10, 1): b"", (2, 0): b""}
    assert {each: await ask(store.get, "c/t/a", *each) for each in ranges} == ranges
    assert await ask(store.get, "c/t/empty", 0, 5) == b""
    assert await ask(store.copy, "c/t/a", "d/t/b") is None
    assert await ask(store.delete, ["c/t/never", "c/t/a", "c/t/empty"]) is None
    assert await ask(store.get, "d/t/b", 0, 99) == b"0123456789"
    assert isinstance(await ask(store.get, "c/t/a", 0, 1), ObjectMissing)
    assert isinstance(await ask(store.copy, "c/t/a", "d/t/c"), ObjectMissing)
    assert await ask(store.folders, "") == ("d",)
    assert isinstance(await ask(store.get, "d/../../outside", 0, 1), ObjectStoreDenied)


async def test_a_download_reports_its_progress(store: ObjectStore) -> None:
    data, reports = bytes(100_000), []
    await put(store, "c/a", data=data)
    assert await ask(store.get, "c/a", 0, len(data), on_progress=lambda: reports.append(1)) == data
    assert reports


async def test_an_empty_range_is_the_end_of_the_object(open_store: Open, server: S3Server) -> None:
    store, server.sends_empty_ranges = open_store(), True
    for data in (b"", b"0123"):
        await put(store, "k", data=data)
        assert await ask(store.get, "k", len(data), 1) == b""


async def test_listings_follow_short_and_empty_pages(
    store: ObjectStore, server: S3Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    for module in (cloud, folder):
        monkeypatch.setattr(module, "PAGE_OBJECTS_MAX", 2)
    server.page_keys = itertools.cycle([1, 0, 2]).__next__
    keys = ["c/1/a.b", "c/1/a/b", "c/1/a/c", "c/1/a0", "c/1/z"]
    await put(store, *keys, "c/10/other", "c/2/other")
    assert await keys_of(store, "c/1") == keys
    assert await keys_of(store, "c/3") == []
    assert await ask(store.folders, "c") == ("1", "10", "2")
    assert (await ask(store.list, "c/2", "")).objects[0].size == 10


async def test_a_large_object_is_whole_or_leaves_nothing(
    store: ObjectStore, server: S3Server, tmp_path: Path
) -> None:
    for data in (b"small", LARGE):
        error = await ask(store.put, "c/broken", Broken(data))
        assert isinstance(error, ContentFailed) and isinstance(error.__cause__, OSError)
    assert not (
        server.uploads or server.objects or await trio.to_thread.run_sync(files_in, tmp_path)
    )
    await put(store, "c/large", data=LARGE)
    assert await ask(store.get, "c/large", PART_BYTES - 2, 99) == b"\xfe\xffend"


async def test_parts_are_aborted_when_one_is_refused_or_the_upload_is_cancelled(
    open_store: Open, server: S3Server
) -> None:
    store = open_store()
    failing(server, "part", (403, "AccessDenied"))
    assert isinstance(await ask(store.put, "k", BytesContent(LARGE)), ObjectStoreDenied)
    assert not server.uploads
    uploads = []

    class Cancelling(BytesContent):
        def read(self, position: int, length: int) -> bytes:
            uploads[0].cancel()
            return super().read(position, length)

    error = await ask(lambda done: uploads.append(store.put("k", Cancelling(LARGE), done)))
    assert "cancelled" in str(error) and not (server.uploads or server.objects)


@pytest.mark.parametrize(
    ("operation", "fault"),
    [
        ("put", (503, "SlowDown")),
        ("get", (429, "TooManyRequests")),
        ("get", DROP),
        ("copy", (200, "InternalError")),
        ("list", (500, "InternalError")),
    ],
)
async def test_passing_faults_are_retried(
    open_store: Open, server: S3Server, operation: str, fault: tuple[int, str]
) -> None:
    store = open_store()
    failing(server, operation, fault)
    await put(store, "c/a")
    assert await ask(store.copy, "c/a", "c/b") is None
    assert await ask(store.get, "c/b", 0, 3) == b"012"
    assert await keys_of(store, "c") == ["c/a", "c/b"]
    assert server.operations.count(operation) == 2


@pytest.mark.parametrize(
    ("changed", "fault", "kind", "says"),
    [
        ({"access_key": "AKIDUNKNOWN"}, None, ObjectStoreDenied, "does not know the access key"),
        ({"url": "s3://other"}, None, ObjectStoreDenied, "the bucket does not exist"),
        ({}, (403, "SignatureDoesNotMatch"), ObjectStoreDenied, "the secret key is wrong"),
        ({}, (403, "AccessDenied"), ObjectStoreDenied, "denies access (403 AccessDenied)"),
        ({}, (301, "PermanentRedirect"), ObjectStoreDenied, "set remote.log.storage.region"),
        ({}, (503, "SlowDown"), ObjectStoreUnavailable, "throttles requests (503 SlowDown)"),
        ({}, (500, "InternalError"), ObjectStoreUnavailable, "has failed (500 InternalError)"),
        ({}, DROP, ObjectStoreUnavailable, "the connection has failed"),
    ],
)
async def test_errors_name_their_cause_and_no_credentials(
    open_store: Open,
    server: S3Server,
    monkeypatch: pytest.MonkeyPatch,
    changed: dict[str, str],
    fault: tuple[int, str] | None,
    kind: type,
    says: str,
) -> None:
    monkeypatch.setattr(cloud, "RETRIES", 0)
    server.fault = lambda operation: fault
    store = open_store(**changed)
    for error in (
        await ask(store.get, "c/a", 0, 1),
        await ask(store.put, "c/a", BytesContent(b"")),
        await ask(store.list, "c", ""),
        await ask(store.delete, ["c/a"]),
    ):
        assert isinstance(error, kind) and says in str(error)
        assert not any(word in str(error) for word in ("AKID", SECRET_KEY, "Signature="))
        assert error.__cause__ is None


@pytest.mark.parametrize("scheme", ["s3", "gs"])
async def test_a_404_without_a_code_needs_a_listing_to_mean_a_missing_object(
    open_store: Open, server: S3Server, scheme: str
) -> None:
    store = open_store(f"{scheme}://{BUCKET}/in/here")
    await put(store, "c/a", "top")
    server.fault = lambda operation: (404, "")
    for error in (
        await ask(store.get, "c/b", 0, 1),
        await ask(store.put, "c/a", BytesContent(b"")),
        await ask(store.delete, ["c/a"]),
    ):
        assert isinstance(error, ObjectStoreUnavailable) and "gateway" in str(error)
    server.fault = lambda operation: (404, "") if operation == "get" else None
    for key in ("c/a", "top"):
        assert isinstance(await ask(store.get, key, 0, 1), ObjectStoreUnavailable)
    assert isinstance(await ask(store.get, "c/b", 0, 1), ObjectMissing)


@pytest.mark.parametrize(
    ("text", "kind"),
    [
        ("token request: status code: 503 Service Unavailable", ObjectStoreUnavailable),
        ("GET /metadata/identity/oauth2: status code: 429", ObjectStoreUnavailable),
        (
            "status code: 400 Bad Request: <Code>IDPCommunicationError</Code>",
            ObjectStoreUnavailable,
        ),
        ("status code: 400 Bad Request: <Code>Throttling</Code>", ObjectStoreUnavailable),
        ("token request: status code: 401 Unauthorized", ObjectStoreDenied),
        ("token request: connection refused", ObjectStoreDenied),
        ("status code: 409 Conflict: <Code>BlobImmutableDueToPolicy</Code>", ObjectStoreDenied),
        ("status code: 404 Not Found: <Code>BlobNotFound</Code>", ObjectMissing),
    ],
)
def test_which_errors_of_the_clouds_pass(text: str, kind: type) -> None:
    assert type(explained(OSError(text), "the store", "key")) is kind


@pytest.mark.parametrize("scheme", ["s3", "gs"])
async def test_a_retained_object_stops_the_removal_of_no_other(
    open_store: Open, server: S3Server, scheme: str
) -> None:
    store, keys = open_store(f"{scheme}://{BUCKET}"), [f"c/{number}" for number in range(40)]
    server.objects |= dict.fromkeys(keys, b"")
    server.retained = {"c/0", "c/20"}
    assert isinstance(await ask(store.delete, keys), ObjectStoreDenied)
    assert server.objects.keys() == server.retained


async def test_a_server_that_is_down_and_a_missing_package(
    open_store: Open, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cloud, "RETRIES", 0)
    with socket.socket() as closed:
        closed.bind(("127.0.0.1", 0))
        store = open_store(endpoint=f"http://127.0.0.1:{closed.getsockname()[1]}")
        assert "refuses connections" in str(await ask(store.get, "k", 0, 1))
    monkeypatch.delitem(sys.modules, cloud.__name__)
    monkeypatch.setitem(sys.modules, "obstore.store", None)
    assert "pip install obstore" in str(await ask(open_store().get, "k", 0, 1))


@pytest.mark.parametrize("end", ["", "\r", "\n"])
async def test_the_usual_variables_name_endpoint_and_credentials(
    open_store: Open, server: S3Server, end: str
) -> None:
    os.environ.update(  # until the server ends
        AWS_ENDPOINT_URL=server.endpoint + end,
        AWS_ACCESS_KEY_ID=ACCESS_KEY + end,
        AWS_SECRET_ACCESS_KEY=SECRET_KEY + end,
        AWS_SESSION_TOKEN="token" + end,
        AWS_DEFAULT_REGION="eu-west-1" + end,
    )
    await put(open_store(endpoint="", access_key="", secret_key=""), "k")
    assert list(server.objects) == ["in/here/k"]
    os.environ["AWS_SESSION_TOKEN"] = "two\nlines"
    store = open_store(access_key="", secret_key="")
    assert "AWS_SESSION_TOKEN has a line break" in str(await ask(store.get, "k", 0, 1))


async def test_tls_needs_a_trusted_authority_and_bodies_have_a_checksum(
    open_store: Open, server: S3Server, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cloud, "RETRIES", 0)
    await put(open_store(), "k")
    assert server.signed_bytes == 10
    with s3_server.serving(authority := tmp_path / "ca.pem") as secure:
        error = await ask(open_store(endpoint=secure.endpoint).get, "k", 0, 1)
        assert "its certificate is not trusted" in str(error)
        trusting = {"endpoint": secure.endpoint, "truststore_location": str(authority)}
        await put(open_store(**trusting), "k")
        assert secure.objects == server.objects and secure.signed_bytes == 10
        os.environ["AWS_UNSIGNED_PAYLOAD"] = "true"  # until the server ends
        await put(open_store(**trusting), "k", data=b"123456789")
        check_value = base64.b64encode(bytes.fromhex("ae8b14860a799888")).decode()
        assert secure.last_headers["x-amz-checksum-crc64nvme"] == check_value
        assert secure.signed_bytes == 10


@pytest.mark.parametrize("scheme", ["s3", "gs"])
@pytest.mark.parametrize("data", [b"small", LARGE], ids=["small", "large"])
async def test_an_upload_that_is_changed_on_its_way_fails(
    open_store: Open, server: S3Server, scheme: str, data: bytes
) -> None:
    server.flips_bits = True
    error = await ask(open_store(f"{scheme}://{BUCKET}").put, "k", BytesContent(data))
    assert ("other bytes" if scheme == "gs" else "400 XAmzContentSHA") in str(error)


@pytest.mark.parametrize("operation", ["put", "get", "list"])
async def test_a_stalled_request_is_tried_again_within_its_time(
    open_store: Open, server: S3Server, operation: str
) -> None:
    store, repeated = open_store(request_timeout_ms="2000"), threading.Event()

    def fault(asked: str) -> None:
        if asked == operation:
            repeated.wait(30) if server.operations.count(asked) == 1 else repeated.set()

    server.fault = fault
    await put(store, "c/a")
    assert await ask(store.get, "c/a", 0, 1) == b"0" and await keys_of(store, "c") == ["c/a"]
    assert repeated.is_set()


async def test_repeated_reads_have_threads_beside_the_stalled_ones(
    open_store: Open, server: S3Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(threads, "READS_MAX", 1)
    store, all_arrived = open_store(), threading.Barrier(1 + threads.REPEATED_READS_MAX)
    await put(store, "c/a")

    def fault(asked: str) -> None:
        all_arrived.wait(30)

    server.fault = fault
    async with trio.open_nursery() as nursery:
        for _ in range(all_arrived.parties):
            nursery.start_soon(ask, store.get, "c/a", 0, 1)
    assert not all_arrived.broken and server.operations.count("get") == all_arrived.parties


async def test_credentials_of_settings_and_variables_do_not_mix(
    open_store: Open, server: S3Server
) -> None:
    os.environ.update(AWS_SESSION_TOKEN="token", AWS_ACCESS_KEY_ID="A", AWS_SECRET_ACCESS_KEY="s")
    await put(open_store(), "k")
    assert "x-amz-security-token" not in server.last_headers
    assert "incomplete" in str(await ask(open_store(secret_key="").get, "k", 0, 1))


@pytest.mark.parametrize("ends", [True, False])
def test_a_pending_copy_of_azure_is_not_finished(
    server: S3Server, monkeypatch: pytest.MonkeyPatch, ends: bool
) -> None:
    sizes = [0, 0, 7 * ends]
    library = SimpleNamespace(
        copy=lambda source, key: None,
        head=lambda key: {"size": 7 if key == "source" else sizes.pop(0)},
    )
    monkeypatch.setattr(cloud, "_connect", lambda *_: library)
    monkeypatch.setattr(cloud, "COPY_PAUSES_S", (0, 0))
    store = cloud.Cloud(parse_url("az://container"), {"endpoint": server.endpoint}, 1000)
    if ends:
        store.copy("source", "copy")
        assert not sizes
    else:
        monkeypatch.setattr(cloud, "COPY_TIMEOUT", timedelta())
        with pytest.raises(ObjectStoreUnavailable, match="has not finished the copy"):
            store.copy("source", "copy")


async def test_requests_that_hang_end_in_time_and_delay_no_other_kind(
    open_store: Open, tmp_path: Path
) -> None:
    store, released = open_store(f"file://{tmp_path}"), threading.Event()
    await put(store, "c/a")

    class Hanging(BytesContent):
        def read(self, position: int, length: int) -> bytes:
            released.wait()
            raise OSError

    impatient = open_store(f"file://{tmp_path}", request_timeout_ms="100")
    errors: list[Any] = []
    try:
        for data in [LARGE] * threads.WRITERS + [b""] * threads.WRITERS:
            store.put("c/hangs", Hanging(data), errors.append)
        assert await ask(store.get, "c/a", 0, 1) == b"0"
        assert await keys_of(store, "c") == ["c/a"]
        assert await ask(store.copy, "c/a", "c/b") is await ask(store.delete, ["c/b"]) is None
        error = await ask(impatient.put, "c/b", BytesContent(b""))
        assert "did not respond within 0.1 s" in str(error)
        assert not errors
    finally:
        released.set()
    assert await ask(store.get, "c/a", 0, 1, background=True) == b"0"


@pytest.mark.parametrize("name", ["data", "data/inner", "link"])
async def test_a_folder_in_the_data_directory_is_refused(
    open_store: Open, tmp_path: Path, name: str
) -> None:
    (tmp_path / "data/inner").mkdir(parents=True)
    (tmp_path / "link").symlink_to("data/inner")
    error = await ask(open_store(f"file://{tmp_path}/{name}").put, "k", BytesContent(b""))
    assert isinstance(error, ObjectStoreDenied) and "log.dirs" in str(error)


def test_a_file_and_its_directories_are_synced_before_it_counts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    steps: list[tuple[str, bool]] = []

    def note(what: str) -> None:
        steps.append((what, (tmp_path / "c/t/key").exists()))

    monkeypatch.setattr(OsFile, "sync", lambda self: note("file"))
    monkeypatch.setattr(OsFileSystem, "sync_directory", lambda self, path: note(f"/{path}"))
    folder.Folder(str(tmp_path)).put("c/t/key", 1, iter([b"x"]))
    assert steps == [("file", False), ("/c/t", True), ("/c", True), ("/", True)]


@pytest.mark.parametrize(("is_private", "mode"), [(False, 0o770), (True, 0o700)])
def test_other_users_cannot_read_a_folders_objects(tmp_path: Path, is_private, mode) -> None:
    before = os.umask(0)
    try:
        folder.Folder(str(tmp_path), is_private=is_private).put("a/b", 1, iter([b"x"]))
    finally:
        os.umask(before)
    assert [(tmp_path / x).stat().st_mode & 0o777 for x in ("a", "a/b")] == [mode, mode & 0o666]


def test_a_folder_is_never_created_and_forgets_abandoned_files(tmp_path: Path) -> None:
    with pytest.raises(ObjectStoreDenied, match="there is no folder"):
        folder.Folder(str(tmp_path / "missing"))
    (root := tmp_path / "mounted").mkdir()
    (root / "c").mkdir()
    store = folder.Folder(str(root))
    for name in ("~old", "~new"):
        (root / "c" / name).touch()
    os.utime(root / "c/~old", (0, 0))
    assert not store.list("c", "").objects and os.listdir(root / "c") == ["~new"]
    root.rename(tmp_path / "gone")
    for request in (
        lambda: store.put("c/k", 0, iter([])),
        lambda: store.get("c/k", 0, 1),
        lambda: store.list("c", ""),
        lambda: store.delete(["c/k"]),
    ):
        with pytest.raises(ObjectStoreDenied, match="there is no folder"):
            request()
    assert not root.exists()


async def test_a_page_takes_one_request(
    open_store: Open, server: S3Server, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(cloud, "PAGE_OBJECTS_MAX", 10)
    store, requests = open_store(f"s3://{BUCKET}"), []
    keys = [f"c/{n:02}" for n in range(30)]
    await put(store, *keys)
    server.page_keys = lambda: requests.append("list") or 10
    assert await keys_of(store, "c") == keys
    assert len(requests) == 4
