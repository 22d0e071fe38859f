"""The metrics in etcd's alerts and dashboard move when they should."""

import json
from pathlib import Path
from urllib.error import HTTPError
from urllib.request import urlopen

import pytest

import metadata.blocking
from docs.generators.store_metrics import document
from metadata.store.etcd import messages
from metadata.store.etcd.gateway.connection import GatewayConnection
from metadata.store.etcd.grpc import GrpcConnection
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.host.etcd import api_of
from metadata.store.metrics import collector
from metadata.store.metrics.table import SECTIONS
from metadata.store.operations import Delete, Grant, Put, Range, Txn
from raftlog import free_ports
from tests.kits.store.gateway_client import post
from tests.kits.store.grpc_client import START, WATCH, data, headers, whole_call
from tests.kits.store.virtual import VirtualStore
from tests.kits.strict_metrics import parse
from tests.metadata.store.host.processes import PATIENCE_S

PAGE = Path(__file__).resolve().parents[3] / "docs/reference/store-metrics.md"


def scraped(store: VirtualStore, number: int, name: str, **labels: str) -> float:
    """The sum of the samples with these labels."""
    families = parse(collector.page(store.members[number], "cluster").decode())
    return sum(
        value
        for family in families.values()
        for (sample, given), value in family.samples.items()
        if sample == name and labels.items() <= set(given)
    )


def id_of(store: VirtualStore, number: int) -> str:
    return f"{EtcdBackend(store.members[number], 'cluster').member_id:x}"


def test_the_page_is_what_the_table_makes() -> None:
    assert PAGE.read_text(encoding="utf-8") == document(), "generate it again, as it says"


def test_leaders_and_peers() -> None:
    store = VirtualStore(1)
    first = store.leader()
    store.service.run(2)
    other, to = first % 3 + 1, id_of(store, first)
    assert scraped(store, first, "etcd_server_id", server_id=to) == 1
    assert [scraped(store, n, "etcd_server_is_leader") for n in (first, other)] == [1, 0]
    assert scraped(store, other, "etcd_server_leader_changes_seen_total") == 1
    assert scraped(store, other, "etcd_network_active_peers") == 2
    trips = "etcd_network_peer_round_trip_time_seconds_{}".format
    mean = scraped(store, other, trips("sum"), To=to) / scraped(store, other, trips("count"), To=to)
    assert 0.0002 <= mean <= 0.003  # the virtual network's
    store.do(first, Put(b"a", bytes(500_000)))
    store.service.run(1)
    sent = scraped(store, first, "etcd_network_peer_sent_bytes_total", To=id_of(store, other))
    assert 500_000 < sent < 600_000
    assert (
        500_000 < scraped(store, other, "etcd_network_peer_received_bytes_total", From=to) <= sent
    )

    assert scraped(store, other, "etcd_network_peer_sent_failures_total") == 0
    store.service.nodes[first].kill()
    second = store.leader()
    store.service.run(10)
    assert scraped(store, second, "etcd_server_leader_changes_seen_total") == 2
    assert scraped(store, second, "etcd_network_active_peers", Remote=to) == 0
    failures = scraped(store, second, "etcd_network_peer_sent_failures_total", To=to)
    store.service.run(10)
    assert scraped(store, second, "etcd_network_peer_sent_failures_total", To=to) > failures > 0

    assert scraped(store, second, "etcd_server_has_leader") == 1
    store.service.nodes[6 - first - second].kill()
    store.service.run(10)
    assert scraped(store, second, "etcd_server_has_leader") == 0


def test_writes_size_and_leases() -> None:
    store = VirtualStore(2, nodes=1)
    store.do(1, Put(b"first", b""))
    rising = {
        "etcd_server_proposals_committed_total": 1,
        "etcd_server_proposals_applied_total": 1,
        "etcd_disk_wal_fsync_duration_seconds_count": 1,
        "etcd_mvcc_db_total_size_in_bytes": 10_000,
        "etcd_mvcc_db_total_size_in_use_in_bytes": 10_000,
    }
    before = {name: scraped(store, 1, name) for name in rising}
    store.do(1, Txn((), (Put(b"a", bytes(10_000)), Delete(b"first"), Range(b"a", b""))))
    assert [name for name in rising if scraped(store, 1, name) < before[name] + rising[name]] == []
    store.do(1, Range(b"a"))
    store.do(1, Grant(7, 5))
    counts = [scraped(store, 1, f"etcd_mvcc_{n}_total") for n in ("put", "delete", "range", "txn")]
    assert counts == [2, 1, 2, 1]
    assert scraped(store, 1, "etcd_server_quota_backend_bytes") == store.limits.quota_bytes
    leases = (
        "debugging_lease_granted",
        "debugging_lease_revoked",
        "debugging_server_lease_expired",
    )
    assert [scraped(store, 1, f"etcd_{name}_total") for name in leases] == [1, 0, 0]
    store.service.run(10)
    assert [scraped(store, 1, f"etcd_{name}_total") for name in leases] == [1, 1, 1]


def test_calls_and_failed_proposals() -> None:
    store = VirtualStore(3)
    store.leader()
    member, run = store.members[1], store.service.run
    api, ways = api_of(member, "cluster", ""), (lambda _: None, member.reactor.call_soon, print)
    grpc, put = GrpcConnection(api.paths, *ways), messages.PutRequest(key=b"a", value=bytes(100))
    watch = headers(3, WATCH) + data(3, messages.WatchRequest(create_request={"key": b"a"}))
    grpc.receive(memoryview(START + whole_call(1, put) + watch))
    GatewayConnection(api.routes, api.pages, *ways).receive(memoryview(post("/v3/kv/put", b"{}")))
    run(1)

    def handled(code: str, method: str = "Put") -> float:
        return scraped(store, 1, "grpc_server_handled_total", grpc_code=code, grpc_method=method)

    unary = {"grpc_service": "etcdserverpb.KV", "grpc_type": "unary"}
    assert scraped(store, 1, "grpc_server_started_total", **unary) == 2
    assert scraped(store, 1, "grpc_server_started_total", grpc_type="bidi_stream") == 1
    assert (handled("OK"), handled("InvalidArgument"), handled("Unavailable")) == (1, 1, 0)
    assert scraped(store, 1, "etcd_network_client_grpc_received_bytes_total") == put.ByteSize() + 5
    assert scraped(store, 1, "etcd_network_client_grpc_sent_bytes_total") > 100
    watching = ("etcd_debugging_mvcc_watcher_total", "etcd_debugging_mvcc_watch_stream_total")
    assert [scraped(store, 1, name) for name in watching] == [1, 1]

    store.service.network.isolate(1, [2, 3])
    proposals = ("etcd_server_proposals_pending", "etcd_server_proposals_failed_total")
    grpc.receive(memoryview(whole_call(5, put)))
    assert [scraped(store, 1, name) for name in proposals] == [1, 0]
    run(10)
    assert [scraped(store, 1, name) for name in proposals] == [0, 1]
    assert handled("Unavailable") == 1
    times = "grpc_server_handling_seconds_bucket"
    assert [scraped(store, 1, times, le=le, **unary) for le in ("0.131072", "+Inf")] == [2, 3]
    grpc.lost()
    assert handled("Canceled", "Watch") == 1
    assert [scraped(store, 1, name) for name in watching] == [0, 0]


def test_a_port_of_their_own_has_all_metrics_and_no_keys(tmp_path: Path) -> None:
    with metadata.blocking.open(tmp_path / "store", f"127.0.0.1:{free_ports.pick(1)[0]}") as store:
        url = store.serve_metrics(0)
        store.put("a", "1")
        with urlopen(f"{url}/metrics", timeout=PATIENCE_S) as response:
            families = parse(response.read().decode())
        assert {each.name for section in SECTIONS for each in section.metrics} < set(families)
        assert families["etcd_debugging_mvcc_keys_total"].value() == 1
        assert families["process_cpu_seconds_total"].value() > 0
        with urlopen(f"{url}/health", timeout=PATIENCE_S) as response:
            assert json.load(response)["health"] == "true"
        with pytest.raises(HTTPError, match="404") as refused:
            urlopen(f"{url}/v3/kv/range", b'{"key":"YQ=="}', timeout=PATIENCE_S)
        refused.value.close()
