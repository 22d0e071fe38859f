"""Probes of a member in trouble. `test_against_etcd` compares their answers with etcd's."""

from urllib.parse import parse_qs

from metadata.store.etcd.gateway.connection import HttpPage
from metadata.store.etcd.services.backend import EtcdBackend
from metadata.store.etcd.services.health import probes_of
from tests.kits.store.virtual import VirtualStore


def test_a_member_without_a_majority_is_alive_but_not_ready() -> None:
    store = VirtualStore(1)
    leader = store.leader()
    probes = probes_of(EtcdBackend(store.members[leader], "cluster"))

    def get(target: str) -> HttpPage:
        path, _, query = target.partition("?")
        pages: list[HttpPage] = []
        probes[path](parse_qs(query, keep_blank_values=True), pages.append)
        store.run_until(lambda: bool(pages))
        return pages[0]

    assert (get("/health").status, get("/readyz").body) == (200, b"ok\n")
    for number, node in store.service.nodes.items():
        if number != leader:
            node.kill()
    assert b"RANGE ERROR:etcdserver: request timed out" in get("/health").body, "it still leads"
    assert b"RAFT NO LEADER" in get("/health").body
    assert b"[-]linearizable_read failed" in get("/readyz").body
    assert get("/health").status == get("/readyz/linearizable_read").status == 503
    for target in ("/livez", "/health?serializable=true", "/readyz?exclude=linearizable_read"):
        assert get(target).status == 200
