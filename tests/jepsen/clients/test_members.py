"""The group assignment. Simulated runs of `offsets` and `copy` test the rest."""

import json

from jepsen.clients.members import shares
from partitions.protocol import wire

_JOIN = wire.join_group


def test_keys_go_in_turn_to_members_that_want_them() -> None:
    wanted = {"a": [0, 1, 2, 3], "b": [0, 1, 2, 3], "c": [5], "d": [3]}
    members = [
        _JOIN.JoinGroupResponseMember(member_id=member, metadata=json.dumps(keys).encode())
        for member, keys in wanted.items()
    ]
    given = {each.member_id: json.loads(each.assignment) for each in shares(members)}
    assert given == {"a": [0, 2, 3], "b": [1], "c": [5], "d": []}
