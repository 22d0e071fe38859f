"""Members come and go while the store works, on virtual time."""

import pytest

from metadata.store.errors import InvalidRequest, NotAMember
from metadata.store.operations import AddMember, JoinMember, Put, Range, RemoveMember
from tests.kits.store.virtual import GROUP, VirtualStore


def wait_voters(store: VirtualStore, *nodes: int) -> None:
    """Until the group is led by, and has come to, just these."""

    def agreed() -> bool:
        leader = store.service.leader(GROUP)
        if leader is None:
            return False
        node = leader.replicas[GROUP].group.node
        voters = {voter.node for voter in node.configuration.voters}
        done = not node.configuration.outgoing and node.configuration_index <= node.commit
        return done and voters == set(nodes) and leader.id.node in nodes

    store.run_until(agreed)


def add(store: VirtualStore, asked: int, number: int) -> None:
    address = f"member:{number}"
    assert store.do(asked, AddMember(address))[1] == number
    store.do(asked, JoinMember(address, store.service.nodes[number].id.directory))


def test_one_member_grows_to_three_and_can_be_lost() -> None:
    store = VirtualStore(1, nodes=3, founders=1)
    store.do(1, Put(b"key", b"value"))
    for number in (2, 3):
        add(store, 1, number)
        wait_voters(store, *range(1, number + 1))
    store.service.nodes[1].kill()
    assert store.do(2, Range(b"key"))[0][0][1] == b"value"


def test_a_newcomer_that_cannot_be_reached_holds_up_nobody() -> None:
    store = VirtualStore(2, nodes=5, founders=3)
    store.leader()
    store.service.nodes[4].kill()
    add(store, 1, 4)
    add(store, 1, 5)
    wait_voters(store, 1, 2, 3, 5)
    store.do(1, RemoveMember(3, False))
    wait_voters(store, 1, 2, 5)
    store.start(4)
    wait_voters(store, 1, 2, 4, 5)


def test_the_next_leader_goes_on() -> None:
    store = VirtualStore(3, nodes=4, founders=3)
    leader = store.leader()
    add(store, leader, 4)
    store.service.nodes[leader].kill()
    wait_voters(store, 1, 2, 3, 4)


@pytest.mark.parametrize("gone", [1, 2])
def test_one_of_two_is_removed_while_both_run(gone: int) -> None:
    """The leader or the other."""
    store = VirtualStore(4, nodes=2)
    store.leader()
    store.do(1, RemoveMember(gone, False))
    wait_voters(store, 3 - gone)
    assert store.do(3 - gone, Put(b"key", b""))


def test_nobody_goes_while_the_rest_has_no_majority() -> None:
    store = VirtualStore(5)
    leader = store.leader()
    lost, other = (number for number in store.members if number != leader)
    store.service.nodes[lost].kill()
    store.do(leader, Put(b"key", b""))
    store.service.run(5)
    store.do(leader, RemoveMember(other, False))
    store.service.run(5)
    assert store.do(leader, Put(b"key", b""))
    store.start(lost)
    wait_voters(store, leader, lost)


def test_node_ids_are_given_once() -> None:
    store = VirtualStore(6)
    assert store.do(1, RemoveMember(3, True))[1] == 4
    with pytest.raises(NotAMember):
        store.do(1, RemoveMember(3, False))
    with pytest.raises(InvalidRequest):
        store.do(1, AddMember("member:2"))
    assert store.do(1, RemoveMember(4, False))[1] == 0
    assert store.do(1, AddMember("member:3"))[1] == 5


@pytest.mark.parametrize("seed", range(8))
def test_once_three_are_said_to_vote_any_one_can_be_lost(seed: int) -> None:
    store = VirtualStore(seed, nodes=3, founders=2)
    leader = store.leader()
    add(store, leader, 3)
    store.run_until(lambda: all(m.votes for m in store.members[leader].membership.status()))
    store.service.nodes[leader].kill()
    assert store.do(3, Put(b"key", b""))
