"""Questions to all members of a store."""

from types import SimpleNamespace
from typing import Any

from metadata.store.etcd.ask_members import ask_members
from raftlog.cbor_schema import ANYTHING


def test_a_removed_member_asks_nobody_and_answers() -> None:
    member: Any = SimpleNamespace(membership=SimpleNamespace(status=list))
    told: list[dict[int, Any]] = []
    ask_members(member, "question", None, ANYTHING, told.append)
    assert told == [{}]
