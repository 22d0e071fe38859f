"""Large ranges, watches from later revisions, limits and probes are answered as by etcd 3.6."""

from collections.abc import Iterator
from contextlib import closing
from http.client import HTTPConnection
from queue import SimpleQueue
from random import Random
from typing import Any

import grpc
import pytest

from metadata.store.etcd import messages as pb
from tests.kits.programs import etcd_release
from tests.kits.store import real_etcd as etcd
from tests.metadata.store.etcd.servers import PATIENCE_S, Server, store

pytestmark = [pytest.mark.live, pytest.mark.soak]

RANGE, PUT, DELETE, TXN = (f"/v3/kv/{each}" for each in ("range", "put", "deleterange", "txn"))
KEYS = 3_000
ALL: dict[str, Any] = {"key": b"\0", "range_end": b"\0"}


class Both:
    """etcd and a store, which get the same requests."""

    def __init__(self, *servers: Server) -> None:
        self.servers = servers
        self.revision = 1

    def ask(self, path: str, request: Any) -> Any:
        wanted, answer = (server.ask(path, request) for server in self.servers)
        same = answer == wanted  # pytest would take long to show the difference
        assert same, f"{path} {str(request)[:300]}\n{str(answer)[:300]}\n{str(wanted)[:300]}"
        if isinstance(answer, dict):
            self.revision = int(answer["header"]["revision"])
        return answer

    def call(self, path: str, request: Any, **options: Any) -> None:
        """Compare the status of any method, and the responses of those without a header."""

        def result(server: Server) -> Any:
            method = server.channel.unary_stream(path)
            try:
                first = next(method(request.SerializeToString(), timeout=PATIENCE_S, **options))
            except grpc.RpcError as error:
                return error.code(), error.details()
            return first if "health" in path else None

        wanted, answer = map(result, self.servers)
        assert answer == wanted, f"{path} {request}"


@pytest.fixture
def both(tmp_path) -> Iterator[Both]:
    with (
        etcd.running(tmp_path, etcd_release.program()) as original,
        store(tmp_path / "store") as port,
        closing(Server(original.port)) as theirs,
        closing(Server(port)) as ours,
    ):
        yield Both(theirs, ours)


def some_range(random: Random) -> dict[str, Any]:
    low, high = sorted(random.sample(range(KEYS), 2))
    return ALL if random.random() < 0.2 else {"key": b"%04d" % low, "range_end": b"%04d" % high}


def write_some(both: Both, random: Random) -> None:
    size = random.choice([3, 3, 5_000])
    values = {b"%04d" % n: random.randbytes(size) for n in random.sample(range(KEYS), 100)}
    values[random.choice(list(values))] = random.randbytes(random.choice([4, 900_000]))
    puts = [{"request_put": {"key": k, "value": v, "prev_kv": True}} for k, v in values.items()]
    both.ask(TXN, pb.TxnRequest(success=puts))


def some_read(random: Random, revision: int) -> dict[str, Any]:
    """Sorted only by fields without equal values: etcd's sort is not stable."""
    return some_range(random) | {
        "limit": random.choice([0, 0, 1, 700]),
        "revision": random.choice([0, random.randint(1, revision)]),
        "keys_only": random.random() < 0.2,
        "count_only": random.random() < 0.1,
        "sort_target": random.choice(["KEY", "KEY", "VALUE"]),
        "sort_order": random.choice(["NONE", "ASCEND", "DESCEND"]),
        "min_mod_revision": random.choice([0, 0, revision // 2]),
    }


def test_large_ranges(both: Both) -> None:
    seed = Random().getrandbits(32)
    print("seed", seed)
    random = Random(seed)
    for _ in range(40):
        write_some(both, random)
    for _ in range(60):
        write_some(both, random)
        read = some_read(random, both.revision)
        both.ask(RANGE, pb.RangeRequest(**read))
        if random.random() < 0.2:
            both.ask(TXN, pb.TxnRequest(success=[{"request_range": read}]))
        if random.random() < 0.05:
            both.ask(DELETE, pb.DeleteRangeRequest(**some_range(random), prev_kv=True))


def watch(server: Server, create: dict[str, Any]) -> tuple[Any, SimpleQueue[Any]]:
    requests: SimpleQueue[Any] = SimpleQueue()
    requests.put(pb.WatchRequest(create_request=create))
    method = server.channel.stream_stream(
        "/etcdserverpb.Watch/Watch", pb.WatchRequest.SerializeToString, pb.WatchResponse.FromString
    )
    responses = method(iter(requests.get, None), timeout=4 * PATIENCE_S)
    assert next(responses).created
    requests.put(pb.WatchRequest(progress_request={}))
    return responses, requests


def test_watches_from_earlier_and_later_revisions(both: Both) -> None:
    """Each ends at a last put. Progress may come or not, but never before the start."""
    seed = Random().getrandbits(32)
    print("seed", seed)
    random, started = Random(seed), []
    for _ in range(20):
        write_some(both, random)
        if random.random() < 0.4:
            create = {"key": b"%04d" % random.randrange(KEYS), "range_end": b"\0"}
            create["start_revision"] = max(1, both.revision + random.randint(-5, 8))
            create |= {"prev_kv": random.random() < 0.5, "fragment": random.random() < 0.5}
            started.append((create, [watch(server, create) for server in both.servers]))
    both.ask(DELETE, pb.DeleteRangeRequest(**ALL))
    for _ in range(8):
        both.ask(PUT, pb.PutRequest(key=b"0"))
    both.ask(PUT, pb.PutRequest(key=b"last"))
    for create, streams in started:
        found = []
        for responses, requests in streams:
            events = []
            while not events or events[-1].kv.key != b"last":
                response = next(responses)
                assert response.events or response.header.revision >= create["start_revision"]
                events += response.events
            responses.cancel()
            requests.put(None)
            found.append(events)
        same = found[0] == found[1]
        assert same, create


def test_limits(both: Both) -> None:
    for size in (2**20 + 1, 1_572_834, 1_572_844, 2_097_132, 2_097_152):
        both.ask(PUT, pb.PutRequest(key=b"a", value=bytes(size)))
    both.ask(PUT, pb.PutRequest(key=b"k" * 1_000_000))
    both.ask(RANGE, pb.RangeRequest(key=b"k" * 1_900_000))
    both.ask(DELETE, pb.DeleteRangeRequest(key=b"k", range_end=b"l" * 100_000))
    read = deep = {"request_range": {"key": b"z"}}
    for _ in range(30):
        deep = {"request_txn": {"success": [deep]}}
    wide = [{"request_txn": {"success": [read] * 64}}] * 64
    for parts in ([read] * 128, [read] * 129, wide, [deep]):
        both.ask(TXN, pb.TxnRequest(success=parts))
        both.ask(TXN, pb.TxnRequest(success=parts, failure=[{"request_put": {"key": b"b"}}]))
    for lease, ttl in ((-5, 100), (6, 0), (7, -1), (8, 9_000_000_000), (9, 9_000_000_001)):
        both.ask("/v3/lease/grant", pb.LeaseGrantRequest(ID=lease, TTL=ttl))
    both.ask(PUT, pb.PutRequest(key=b"n", lease=-5))
    both.ask(RANGE, pb.RangeRequest(key=b"n"))
    both.ask("/v3/lease/revoke", pb.LeaseRevokeRequest(ID=-5))
    gzip = grpc.Compression.Gzip
    both.call("/etcdserverpb.KV/Range", pb.RangeRequest(key=b"z" * 999), compression=gzip)


PAGES = (
    *("/health", "/health?serializable=true", "/health?exclude=NOSPACE", "/livez?verbose"),
    *("/livez", "/livez/serializable_read", "/readyz", "/readyz?verbose&exclude=non_learner"),
    *("/readyz?exclude=data_corruption", "/readyz/data_corruption", "/readyz/non_learner?verbose"),
)


def page(server: Server, target: str) -> Any:
    with closing(HTTPConnection("127.0.0.1", server.port, timeout=PATIENCE_S)) as connection:
        connection.request("GET", target)
        response = connection.getresponse()
        return response.status, response.getheader("Content-Type"), sorted(response.readlines())


def test_probes_and_alarms(both: Both) -> None:
    for name in ("Check", "Watch", "List"):
        for service in ("", "other"):
            both.call(f"/grpc.health.v1.Health/{name}", pb.HealthCheckRequest(service=service))
    for kind in ("NONE", "NOSPACE", "CORRUPT"):
        alarm = "/etcdserverpb.Maintenance/Alarm"
        both.call(alarm, pb.AlarmRequest(action="ACTIVATE", memberID=1, alarm=kind))
        for target in PAGES:
            wanted, answer = (page(server, target) for server in both.servers)
            assert answer == wanted, f"{kind}: {target}"
        both.ask(PUT, pb.PutRequest(key=b"a"))
        both.ask(TXN, pb.TxnRequest(success=[{"request_delete_range": {"key": b"a"}}]))
        both.ask(DELETE, pb.DeleteRangeRequest(key=b"a"))
        both.call("/etcdserverpb.Lease/LeaseGrant", pb.LeaseGrantRequest(TTL=100))
        both.call(alarm, pb.AlarmRequest(action="DEACTIVATE", memberID=1, alarm=kind))
