"""Sizes and numbers of keys are walked across each constant at which the store changes its way,
through every API that writes or reads them."""

import json
from collections.abc import Iterable, Iterator
from contextlib import ExitStack, closing
from http.client import HTTPConnection
from itertools import islice
from pathlib import Path
from random import Random
from typing import Any
from urllib.parse import urlsplit

import grpc
import pytest
from google.protobuf.json_format import MessageToDict, ParseDict

import metadata
import metadata.blocking
from metadata.store import large_answers, operations, snapshots, watchers, writes
from metadata.store.etcd import messages
from metadata.store.etcd import snapshots as etcd_snapshots
from metadata.store.etcd.gateway import json_messages
from metadata.store.etcd.grpc.calls import GrpcCall
from metadata.store.etcd.grpc.frames import FRAME_BYTES_MAX
from metadata.store.etcd.services import sending, watches
from metadata.store.etcd.services.requests import ENVELOPE_BYTES
from metadata.store.operations import Put
from metadata.store.state import keyspace, machine, packing, ranges, sessions
from metadata.store.state.transactions import ROW_BYTES
from raftlog import free_ports
from tests.metadata.store.host.processes import PATIENCE_S

Pairs = list[tuple[bytes, bytes]]
ALL = {"key": b"k", "range_end": b"l"}
KEY_BYTES = 7
PACKED_BYTES = len(packing.pack(packing.name_of(bytes([1]) * KEY_BYTES), b"", *[0] * 6))
OVERHEADS = (0, KEY_BYTES, PACKED_BYTES, *[KEY_BYTES + ROW_BYTES + 64 * n for n in range(5)])
"""What the code may add to the size of a value before it compares it."""
PATHS = {
    "Range": ("KV", "kv/range"),
    "Put": ("KV", "kv/put"),
    "DeleteRange": ("KV", "kv/deleterange"),
    "Txn": ("KV", "kv/txn"),
    "Watch": ("Watch", "watch"),
    "Snapshot": ("Maintenance", "maintenance/snapshot"),
}


class Etcd:
    """A client of gRPC, or of the JSON gateway."""

    def __init__(self, where: str, channel: grpc.Channel | None) -> None:
        self._where, self._channel = where, channel

    def stream(self, name: str, **fields: Any) -> Iterator[Any]:
        service, route = PATHS[name]
        request = getattr(messages, f"{name}Request")(**fields)
        kind = getattr(messages, f"{name}Response")
        if self._channel is not None:
            path = f"/etcdserverpb.{service}/{name}"
            method: Any = self._channel.stream_stream(path, None, kind.FromString)
            call = method(iter([request.SerializeToString()]), timeout=PATIENCE_S)
            try:
                yield from call
            finally:
                call.cancel()
            return
        with closing(HTTPConnection(self._where, timeout=PATIENCE_S)) as connection:
            connection.request("POST", f"/v3/{route}", json.dumps(MessageToDict(request)))
            for line in connection.getresponse():
                document = json.loads(line)
                yield ParseDict(document.get("result", document), kind())

    def ask(self, name: str, **fields: Any) -> Any:
        (response,) = self.stream(name, **fields)
        return response

    def events(self, count: int, **fields: Any) -> list[Any]:
        with closing(self.stream("Watch", create_request={**ALL, **fields})) as responses:
            return list(islice((event for each in responses for event in each.events), count))


class Member:
    """A real member, with a client of each API."""

    def __init__(self, directory: Path, stack: ExitStack) -> None:
        address = f"127.0.0.1:{free_ports.pick(1)[0]}"
        self.file = directory / "snapshot"
        self.local = stack.enter_context(
            metadata.blocking.open(directory / "store", address, sync=False, timeout=PATIENCE_S)
        )
        self.own = [self.local, stack.enter_context(metadata.blocking.connect(address))]
        where = urlsplit(self.local.serve_etcd(0)).netloc
        options = [("grpc.max_receive_message_length", -1), ("grpc.enable_http_proxy", 0)]
        channel = stack.enter_context(grpc.insecure_channel(where, options))
        self.etcd = [Etcd(where, channel), Etcd(where, None)]

    def empty(self) -> int:
        """Delete all keys and their history; returns the revision."""
        self.local.delete(prefix="")
        self.local.compact(revision := self.local.put("other", ""))
        return revision

    def check_reads(self, pairs: Pairs, after: int) -> None:
        """The keys were written once each, in this order, after that revision."""
        by_value = sorted(pairs, key=lambda pair: pair[1])
        for store in self.own:
            assert paired(store.range(prefix="k")) == pairs
            with store.watch(prefix="k", after=after, timeout=PATIENCE_S) as events:
                assert paired(islice(events, len(pairs))) == pairs
            store.save(self.file)
            assert [row[:2] for row in rows(snapshots.read(self.file.read_bytes()))] == pairs
        for etcd in self.etcd:
            assert paired(etcd.ask("Range", **ALL).kvs) == pairs
            ordered = etcd.ask("Txn", success=[{"request_range": {**ALL, "sort_target": "VALUE"}}])
            assert paired(ordered.responses[0].response_range.kvs) == by_value
            found = etcd.events(len(pairs), start_revision=after + 1, fragment=etcd is self.etcd[0])
            assert paired(event.kv for event in found) == pairs
        file = b"".join(each.blob for each in self.etcd[0].stream("Snapshot"))
        assert [row[:2] for row in rows(etcd_snapshots.read(file))] == pairs

    def check_deletion(self, pairs: Pairs, through: Etcd) -> None:
        deleted = through.ask("DeleteRange", **ALL, prev_kv=True)
        assert paired(deleted.prev_kvs) == pairs
        revision = deleted.header.revision
        for etcd in self.etcd:
            found = etcd.events(len(pairs), start_revision=revision, prev_kv=True)
            assert paired(event.prev_kv for event in found) == pairs
        for store in self.own:
            assert paired(store.range(prefix="k", revision=revision - 1)) == pairs
            with store.watch(prefix="k", after=revision - 1, timeout=PATIENCE_S) as events:
                assert paired(event.previous for event in islice(events, len(pairs))) == pairs


def paired(found: Iterable[Any]) -> Pairs:
    return [(each.key, each.value) for each in found]


def rows(state: machine.StoreMachine) -> Iterator[Any]:
    return state.keys.rows(b"k", b"l")


def pairs_of(sizes: Iterable[int]) -> Pairs:
    return [(b"k%06d" % n, Random(n).randbytes(size)) for n, size in enumerate(sizes)]


@pytest.fixture(scope="module")
def member(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Member]:
    with ExitStack() as stack:
        yield Member(tmp_path_factory.mktemp("thresholds"), stack)


def walk(member: Member, sizes: Iterable[int], *, singly: int = 1) -> None:
    """Write values through the APIs in turn; read them together, and every `singly`th alone."""
    pairs, after = pairs_of(sizes), member.empty()
    for number, (key, value) in enumerate(pairs):
        if number % 4 < 2:
            member.own[number % 2].put(key, value)
        else:
            member.etcd[number % 2].ask("Put", key=key, value=value)
    member.check_reads(pairs, after)
    for key, value in pairs[::singly]:
        for store in member.own:
            assert store.get(key).value == value
            assert store.txn(then=[metadata.get(key)]).results[0][0].value == value
        for etcd in member.etcd:
            assert etcd.ask("Range", key=key).kvs[0].value == value
            assert etcd.ask("Put", key=key, ignore_value=True, prev_kv=True).prev_kv.value == value
    member.check_deletion(pairs, member.etcd[len(pairs) % 2])


def around(threshold: int, overheads: Iterable[int] = OVERHEADS) -> list[int]:
    return sorted({threshold - overhead + step for overhead in overheads for step in (0, 1)})


def test_values_that_are_viewed_or_copied_in_a_response_in_pieces(member: Member) -> None:
    sizes = range(packing.VIEW_BYTES - PACKED_BYTES - 2, packing.VIEW_BYTES + 3)
    assert sum(sizes) > sending.WHOLE_BYTES
    walk(member, sizes, singly=16)


def test_values_on_a_congested_connection(member: Member, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(GrpcCall, "congested", True)
    walk(member, around(sending.CONGESTED_WHOLE_BYTES) + around(packing.VIEW_BYTES, OVERHEADS[:3]))


SIZES = {
    "a piece of base64": json_messages._BASE64_BYTES,
    "a frame of HTTP/2": FRAME_BYTES_MAX,
    "a whole answer": large_answers.WHOLE_BYTES_MAX,
}
LARGE_SIZES = {
    "a whole response": sending.WHOLE_BYTES,
    "an answer that is kept": sessions.ANSWER_BYTES_MAX,
    "a part of an answer": large_answers.PART_BYTES,
    "a slice of a snapshot": machine.SLICE_BYTES,
    "a part of a snapshot": machine.PART_BYTES_MAX,
    "a batch of writes": writes.BATCH_BYTES_MAX,
    "changes at once": watchers.BYTES_AT_ONCE_MAX,
    "a value of level 1": operations.LEVEL_1_VALUE_BYTES,
    "two in a fragment": watches.FRAGMENT_BYTES // 2,
}


@pytest.mark.parametrize("name", SIZES)
def test_values_around_a_size(member: Member, name: str) -> None:
    walk(member, around(SIZES[name]))


@pytest.mark.parametrize(
    "size",
    [
        pytest.param(size, marks=[pytest.mark.guard] * (size > sending.WHOLE_BYTES))
        for size in sorted({*LARGE_SIZES.values()})
    ],
)
def test_values_around_a_large_size(member: Member, size: int) -> None:
    walk(member, around(size, OVERHEADS if size <= sending.WHOLE_BYTES else OVERHEADS[:3]))


def test_the_largest_request_is_served_and_the_next_is_refused(member: Member) -> None:
    most, key = operations.REQUEST_BYTES_MAX, b"k000000"
    envelope = messages.PutRequest(key=key, value=bytes(most)).ByteSize() - most + ENVELOPE_BYTES
    walk(member, [0, 0, most - envelope])
    with pytest.raises(grpc.RpcError, match="request is too large"):
        member.etcd[0].ask("Put", key=key, value=bytes(most - envelope + 1))
    for store in member.own:
        outcomes = []
        for size in range(most - 20, most - 15):
            try:
                outcomes.append(store.put(key, bytes(size)) > 0)
            except metadata.TooLarge:
                outcomes.append(False)
        assert outcomes == sorted(outcomes, reverse=True)
        assert set(outcomes) == {True, False}


COUNTS = {keyspace.STEP_ROWS}
LARGE_COUNTS = {
    sending.STEP_PIECES,
    machine.SLICE_ITEMS,
    large_answers.PART_ROWS,
    watchers.VERSIONS_AT_ONCE_MAX,
    ranges.SORTED_ROWS,
    watchers.SCANNED_MAX,
}


@pytest.mark.parametrize(
    "threshold",
    [*sorted(COUNTS), *[pytest.param(n, marks=pytest.mark.guard) for n in sorted(LARGE_COUNTS)]],
)
def test_keys_around_a_number(member: Member, threshold: int) -> None:
    for count in (threshold - 1, threshold, threshold + 1):
        pairs, after = pairs_of([2] * count), member.empty()
        for start in range(0, count, 100):
            member.local.txn(then=[Put(*pair) for pair in pairs[start : start + 100]])
        member.check_reads(pairs, after)
        member.check_deletion(pairs, member.etcd[count % 2])
