"""Where a broker looks for the others, and which addresses in its settings are outdated."""

from random import Random
from types import SimpleNamespace

from metadata.cluster.settings import load_settings
from partitions.broker.assembly.directory import PeerAddresses
from partitions.broker.ops.warnings import of_addresses
from partitions.testing.broker import SETTINGS
from raftlog.disk.properties import Properties, Voter
from raftlog.testing import VirtualDisk


def started(disk: VirtualDisk, *hosts: str) -> PeerAddresses:
    """Broker 1, which was formatted with the hosts a and b, and has these in its settings."""
    initial_voters = (Voter(1, b"1" * 16, "a", 9), Voter(2, b"2" * 16, "b", 9))
    voters = ",".join(f"{node}@{host}:9" for node, host in enumerate(hosts, 1))
    settings = load_settings(flags={**SETTINGS, "node.id": "1", "controller.quorum.voters": voters})
    return PeerAddresses(
        disk, Properties("c", 1, b"1" * 16, initial_voters), "a:9", len, settings=settings
    )


def register(peers: PeerAddresses, before: str | None, after: str) -> None:
    def at(host):
        return host and SimpleNamespace(
            node=2, registration=SimpleNamespace(peer_host=host, peer_port=9)
        )

    peers.update(SimpleNamespace(brokers=[(at(before), at(after))]))


def test_the_settings_are_searched_where_they_differ_from_what_is_known():
    assert started(VirtualDisk(Random(1)), "a", "b").to_search() == []
    assert started(VirtualDisk(Random(1)), "x", "y").to_search() == ["y:9"]


def test_a_former_address_is_a_warning_until_the_settings_are_corrected():
    disk = VirtualDisk(Random(1))
    peers = started(disk, "a", "b")
    register(peers, None, "b")
    register(peers, "b", "y")
    assert peers.outdated() == started(disk, "a", "b").outdated() == {2: "b:9"}
    (warning,) = of_addresses(1, peers.outdated())
    assert "broker 2 at the former address b:9" in warning.text
    assert started(disk, "a", "y").outdated() == {}
    register(peers, "y", "b")
    assert peers.outdated() == {}


def test_a_second_name_of_a_machine_is_no_former_address():
    peers = started(VirtualDisk(Random(1)), "a", "b")
    register(peers, None, "b.example")
    register(peers, "b.example", "b.example")
    assert peers.outdated() == {}
