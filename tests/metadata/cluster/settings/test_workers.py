"""Several brokers on one machine: what differs between them, and what cannot run."""

import pytest

from metadata.cluster.settings.loading import BrokerSettings, InvalidSettings, load_settings
from metadata.cluster.settings.workers import ID_DISTANCE, worker_settings

MACHINE = {
    "node.id": "1",
    "broker.workers": "3",
    "log.dirs": "/data",
    "listeners": "PLAINTEXT://:9092,INSIDE://10.0.0.1:9292",
    "advertised.listeners": "PLAINTEXT://a.example:9092",
    "listener.security.protocol.map": "PLAINTEXT:PLAINTEXT,INSIDE:PLAINTEXT",
    "peer.listener": "0.0.0.0:9192",
    "peer.advertised.listener": "a.example:9192",
    "peer.secret": "secret",
    "admin.listener": "a.example:9644",
    "store.listener": "a.example:7001",
    "store.secret": "of-its-clients",
    "broker.rack": "r1",
}


def worker(number: int, **changes: str) -> BrokerSettings:
    """The whole settings of a worker, as its process loads them."""
    given = MACHINE | {name.replace("_", "."): text for name, text in changes.items()}
    own = worker_settings(load_settings(flags=given).values, number)
    return load_settings(flags=given | own)


def refusal(**changes: str) -> str:
    with pytest.raises(InvalidSettings) as refused:
        worker(0, **changes)
    (problem,) = refused.value.problems
    return problem


def test_the_first_worker_is_the_broker_that_the_settings_describe() -> None:
    machine, first = load_settings(flags=MACHINE), worker(0)
    changed = {name for name, value in machine.values.items() if first.values[name] != value}
    assert changed == {"broker.workers", "admin.listener"}
    assert first.text("admin.listener") == "127.0.0.1:9645"


def test_other_workers_have_ids_ports_and_directories_of_their_own() -> None:
    last = worker(2)
    assert last.integer("node.id") == 2001
    assert last.text("log.dirs") == "/data/worker-2"
    assert [(each.host, each.port) for each in last.listeners] == [("", 9094), ("10.0.0.1", 9294)]
    assert [each.address for each in last.advertised_listeners] == [
        "a.example:9094",
        "10.0.0.1:9294",
    ]
    assert last.peer_listener.port == 9194
    assert last.peer_advertised_listener.address == "a.example:9194"
    assert last.text("admin.listener") == "127.0.0.1:9647"
    assert last.store_listener is None
    assert last.text("broker.rack") == "r1"
    assert last.integer("broker.workers") == 1


def test_free_ports_stay_free_ports() -> None:
    assert worker(2, peer_listener="127.0.0.1:0").peer_listener.port == 0


def test_ids_of_machines_never_collide() -> None:
    ids = [
        worker(at, node_id=str(machine)).integer("node.id")
        for machine in (1, 2, 3)
        for at in range(3)
    ]
    assert len(set(ids)) == len(ids)
    assert f"node.id = 1000 must be less than {ID_DISTANCE}" in refusal(node_id="1000")


def test_only_the_first_worker_votes() -> None:
    assert worker(1, controller_quorum_voters="1@a:1,2@b:1").voters
    assert "broker 1001" in refusal(controller_quorum_voters="1@a:1,1001@a:2")


@pytest.mark.parametrize(
    ("setting", "text", "said"),
    [
        ("peer_listener", "127.0.0.1:9093", "peer.listener of worker 0 and PLAINTEXT of worker 1"),
        ("admin_listener", "a.example:9190", "both bind port 9192"),
        ("admin_listener", "a.example:0", "admin.listener needs a port"),
        ("peer_listener", "127.0.0.1:65534", "peer.listener: worker 2 would have port 65536"),
    ],
)
def test_ports_that_collide_are_refused(setting: str, text: str, said: str) -> None:
    assert said in refusal(**{setting: text})


def test_one_broker_may_have_any_id_and_neighbouring_ports() -> None:
    one = {"node_id": "5000", "peer_listener": "127.0.0.1:9093", "broker_workers": "1"}
    assert worker(0, **one).integer("node.id") == 5000
