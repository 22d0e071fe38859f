"""The embedded store of real brokers, as programs beside them use it."""

import pytest

import metadata.blocking
from jepsen.clients.client import Failed, Unknown
from jepsen.clients.etcd import EtcdKeys
from metadata.store.errors import InvalidRequest, Unavailable
from raftlog import free_ports
from tests.kits.live.cluster import Cluster
from tests.kits.live.waiting import wait_for

pytestmark = pytest.mark.live

PATIENCE_S = 60.0
SECRET = "between-friends"


@pytest.mark.guard
def test_it_is_there_with_any_majority_of_the_brokers(cluster: Cluster) -> None:
    addresses = [f"127.0.0.1:{port}" for port in free_ports.pick(3)]

    def start(broker: int, address: str) -> None:
        cluster.start(broker, {"QUORATE_STORE_LISTENER": address, "QUORATE_STORE_SECRET": SECRET})

    for broker, address in enumerate(addresses, 1):
        cluster.terminate(broker)
        start(broker, address)
    with metadata.blocking.connect(*addresses, secret=SECRET, timeout=60) as store:
        revisions = [store.put("number", "0")]
        for broker, address in enumerate(addresses, 1):
            cluster.kill(broker)
            revisions.append(store.put("number", str(broker)))
            start(broker, address)
        assert revisions == sorted(set(revisions))
        assert store.get("number") == (b"number", b"3", revisions[0], revisions[3], 4, 0)
        assert [member.node for member in store.members()] == [1, 2, 3]
        with pytest.raises(InvalidRequest, match="metadata quorum"):
            store.add_member("127.0.0.1:1")
    with metadata.blocking.connect(*addresses, timeout=0.2) as stranger:

        def refusal() -> str:
            with pytest.raises(Unavailable) as raised:
                stranger.get("number")
            return str(raised.value)

        wait_for(lambda: "secret" in refusal(), 60, "the reason")


def test_clients_of_etcd_use_it(cluster: Cluster) -> None:
    ports = free_ports.pick(3)
    for broker, port in enumerate(ports, 1):
        cluster.terminate(broker)
        cluster.start(broker, {"QUORATE_STORE_ETCD_LISTENER": f"127.0.0.1:{port}"})
    clients = [EtcdKeys("127.0.0.1", port) for port in ports]
    wait_for(lambda: _serves(clients[0]), PATIENCE_S, "the store")
    assert clients[2].get(["ready"])["ready"][0] == "1"
    urls = [url for member in clients[1].members() for url in member["clientURLs"]]
    assert urls == [f"http://127.0.0.1:{port}" for port in ports]


def _serves(client: EtcdKeys) -> bool:
    try:
        return client.put({"ready": "1"})
    except Failed, Unknown:
        return False
