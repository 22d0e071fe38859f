"""Members, status and hashes over etcd's API."""

import pytest

from metadata.store.auth.changes import AuthErrorReason
from metadata.store.etcd import errors
from metadata.store.values import StoreLimits
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient


@pytest.fixture(scope="module")
def client() -> EtcdClient:
    store = VirtualStore(8)
    store.leader()
    return EtcdClient(store)


def test_every_member_lists_the_addresses_of_all(client: EtcdClient) -> None:
    for member in (1, 2, 3):
        members = client.ask("MemberList", member=member, linearizable=True).members
        assert {each.name: each.clientURLs for each in members if each.name} == {
            str(number): [f"http://member:{2379 + number}"] for number in (1, 2, 3)
        }


def test_members_are_added_and_removed(client: EtcdClient) -> None:
    added = client.ask("MemberAdd", peerURLs=["http://new:2380"])
    assert (added.member.peerURLs, added.member.name) == (["http://new:2380"], "")
    assert len(added.members) == 4
    assert client.ask("MemberAdd", peerURLs=["http://new:2380"]) == errors.PEER_URL_EXISTS
    assert client.ask("MemberAdd", peerURLs=["nowhere"]) == errors.MEMBER_BAD_URLS
    assert client.ask("MemberAdd") == errors.MEMBER_BAD_URLS
    assert len(client.ask("MemberRemove", ID=added.member.ID).members) == 3
    assert client.ask("MemberRemove", ID=added.member.ID) == errors.MEMBER_NOT_FOUND


def test_the_status_names_the_leader_and_a_full_store() -> None:
    store = VirtualStore(9, StoreLimits(quota_bytes=1_000))
    client = EtcdClient(store)
    leader = store.leader()
    client.ask("Put", key=b"a", value=bytes(2_000))
    status = client.ask("Status", member=leader)
    assert status.leader == status.header.member_id
    assert status.raftAppliedIndex == status.raftIndex > 0
    assert {alarm.alarm for alarm in client.ask("Alarm", member=leader).alarms} == {1}
    assert "NOSPACE" in status.errors[0]
    assert client.ask("Put", member=leader, key=b"b", value=b"") == errors.NO_SPACE


def test_clients_raise_and_disarm_alarms(client: EtcdClient) -> None:
    member = client.ask("Status").header.member_id
    assert len(client.ask("Alarm", action="ACTIVATE", alarm="NOSPACE").alarms) == 1
    assert len(client.ask("Alarm", action="ACTIVATE", memberID=member, alarm="NOSPACE").alarms) == 1
    assert len(client.ask("Alarm", member=2).alarms) == 2
    assert client.ask("Put", member=3, key=b"a", value=b"") == errors.NO_SPACE
    assert client.ask("Range", member=3, key=b"a").count == 0
    for alarm in client.ask("Alarm", member=2).alarms:
        fields = {"memberID": alarm.memberID, "alarm": alarm.alarm}
        assert len(client.ask("Alarm", action="DEACTIVATE", **fields).alarms) == 1
    assert not client.ask("Alarm", member=2).alarms
    assert client.ask("Put", member=3, key=b"a", value=b"").header.revision
    for fields in ({"action": 9}, {"alarm": 7}, {"memberID": 2**64 - 1}):
        assert client.ask("Alarm", **fields) == errors.INVALID_ALARM


def test_the_leadership_moves(client: EtcdClient) -> None:
    leader = client.store.leader()
    target = leader % 3 + 1
    targets = [client.ask("Status", member=each).header.member_id for each in (leader, target)]
    assert client.ask("MoveLeader", member=target, targetID=targets[1]) == errors.NOT_LEADER
    assert client.ask("MoveLeader", member=leader, targetID=5) == errors.BAD_TRANSFEREE
    client.ask("MoveLeader", member=leader, targetID=targets[1])
    client.store.run_until(
        lambda: client.store.members[target].replica.state.leader == client.store.members[target].me
    )


def test_members_have_the_same_hash(client: EtcdClient) -> None:
    revision = 0
    for number in range(30):
        revision = client.ask(
            "Put", key=b"h%d" % (number % 7), value=b"%d" % number
        ).header.revision
    for member in (1, 2, 3):
        client.ask("Range", member=member, key=b"h")  # has applied all writes then
    hashes = {client.ask("HashKV", member=each, revision=revision).hash for each in (1, 2, 3)}
    assert len(hashes) == 1
    client.ask("Put", key=b"h", value=b"")
    assert client.ask("HashKV", revision=revision).hash in hashes
    assert client.ask("HashKV").hash not in hashes
    assert client.ask("HashKV", revision=revision + 100) == errors.FUTURE_REVISION


def test_authentication_is_not_enabled(client: EtcdClient) -> None:
    assert not client.ask("AuthStatus").enabled
    assert client.ask("AuthEnable") == errors.OF_REASONS[AuthErrorReason.NO_ROOT_USER]
    assert client.ask("Authenticate") == errors.OF_REASONS[AuthErrorReason.NOT_ENABLED]


def test_a_member_gets_another_address() -> None:
    client = EtcdClient(VirtualStore(11))
    first, second, _ = client.ask("MemberList", linearizable=True).members
    for _ in range(2):
        moved = client.ask("MemberUpdate", ID=second.ID, peerURLs=["http://new:2380"]).members
        assert [each.peerURLs[0] for each in moved[:2]] == ["http://member:1", "http://new:2380"]
    for node, url, error in (
        (first.ID, "http://new:2380", errors.PEER_URL_EXISTS),
        (first.ID, "nowhere", errors.MEMBER_BAD_URLS),
        (7, "http://other:1", errors.MEMBER_NOT_FOUND),
    ):
        assert client.ask("MemberUpdate", ID=node, peerURLs=[url]) == error
