"""Who bootstraps a store, and that nobody can bootstrap a second one that works."""

from contextlib import suppress
from random import Random

import pytest

from metadata.store.bootstrap import INTRODUCTION, Bootstrapped, Introduction, New, decide
from metadata.store.errors import MemberLost, NotAMember
from metadata.store.state.members import ListedMember

ADDRESSES = ("a:1", "b:1", "c:1")


def new(address: str, directory: int = 0, addresses: tuple[str, ...] = ADDRESSES) -> New:
    return New(address, bytes([directory or ord(address[0])]) * 16, addresses)


A, B, C = map(new, ADDRESSES)
INITIAL_VOTERS = tuple(
    [ListedMember(n, m.directory, m.address) for n, m in enumerate((A, B, C), 1)]
)
STORE = Bootstrapped("id", INITIAL_VOTERS, INITIAL_VOTERS)


def test_the_lowest_address_bootstraps_once_all_have_answered() -> None:
    assert decide(A, {"b:1": B, "c:1": C}, "id") == STORE
    assert decide(B, {"a:1": A, "c:1": C}, "id") == ["a:1 has to create the store"]
    assert decide(A, {"b:1": B, "c:1": "c:1 does not answer"}, "id") == ["c:1 does not answer"]


def test_one_member_bootstraps_alone() -> None:
    alone = new("a:1", addresses=("a:1",))
    initial_voters = (ListedMember(1, alone.directory, "a:1"),)
    assert decide(alone, {}, "id") == Bootstrapped("id", initial_voters, initial_voters)


@pytest.mark.parametrize(
    ("answer", "reason"),
    [
        (new("c:1", addresses=("a:1", "c:1")), "c:1 was given other addresses: a:1, c:1"),
        (new("d:1"), "c:1 calls itself d:1: write it the same everywhere"),
        (new("c:1", ord("a")), "c:1 is this member, or one with a copy of its directory"),
    ],
)
def test_who_contradicts_is_named(answer: New, reason: str) -> None:
    assert decide(A, {"b:1": B, "c:1": answer}, "id") == [reason]


def test_a_store_is_joined_by_whom_it_names() -> None:
    assert decide(C, {"a:1": "a:1 does not answer", "b:1": STORE}, "other") == STORE
    with pytest.raises(MemberLost):
        decide(new("c:1", 9), {"a:1": STORE, "b:1": B}, "other")
    with pytest.raises(NotAMember):
        decide(new("d:1"), {"a:1": STORE}, "other")


@pytest.mark.parametrize("introduction", [A, STORE])
def test_introductions_travel(introduction: Introduction) -> None:
    assert INTRODUCTION.unpack(INTRODUCTION.pack(introduction)) == introduction


class Machine:
    """An address, with whatever directory is there now."""

    def __init__(self, address: str) -> None:
        self.address = address
        self.wipe(0)

    def wipe(self, drawn: int) -> None:
        self.me = New(self.address, f"{self.address}{drawn:13}".encode(), ADDRESSES)
        self.store: Bootstrapped | None = None
        self.start()

    def start(self) -> None:
        """What it was told is forgotten."""
        self.answers: dict[str, Introduction | str] = {}

    def go_on(self, machines: dict[str, Machine], random: Random, cluster_id: str) -> None:
        """Hear of one more machine; decide after the last."""
        missing = [each for each in machines if each != self.address and each not in self.answers]
        if missing:
            asked = machines[random.choice(missing)]
            self.answers[asked.address] = asked.store or asked.me
            return
        with suppress(MemberLost):
            found = decide(self.me, self.answers, cluster_id)
            self.store = found if type(found) is Bootstrapped else None
        self.start()


def works_at_last(seed: int) -> bool:
    """Processes end at any time, and one directory is wiped again and again."""
    random, worked = Random(seed), set[str]()
    machines = {address: Machine(address) for address in ADDRESSES}
    careless = machines[random.choice(ADDRESSES)]
    for step in range(100):
        machine, chance = machines[random.choice(ADDRESSES)], random.random()
        if chance < 0.1:
            careless.wipe(step)
        elif chance < 0.2:
            machine.start()
        elif machine.store is None:
            machine.go_on(machines, random, f"{step}")
        stores = [each.store.cluster_id for each in machines.values() if each.store]
        worked |= {store for store in stores if stores.count(store) > 1}
        assert len(worked) <= 1, f"seed {seed}: two stores had a majority"
    return bool(worked)


def test_only_one_store_ever_has_a_majority() -> None:
    assert sum(map(works_at_last, range(1_000))) > 900
