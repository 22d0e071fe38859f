"""etcd's alarms, which a full member or a client raises.

Clients' alarms are kept in the memory of the members until they are disarmed. A CORRUPT alarm
refuses all writes of keys and leases over etcd's API. A NOSPACE alarm refuses only the writes that
need more space.
"""

from collections.abc import Callable, Mapping
from typing import Any, Final

from metadata.rpc import OnAnswer, RpcAnswer
from metadata.store.etcd.ask_members import ask_members
from metadata.store.etcd.call import GrpcStatus
from metadata.store.etcd.errors import CORRUPT, NO_SPACE
from metadata.store.member import StoreMember, grows
from metadata.store.operations import Compact, Delete, Grant, Operation, Put, Revoke, Txn
from raftlog.cbor_schema import Int, Items, tuple_of
from raftlog.types import ReplicaId

OPERATION: Final = "etcd_alarm"
GET, ACTIVATE, DEACTIVATE = range(3)
EVERY_KIND, NO_SPACE_ALARM, CORRUPT_ALARM = range(3)
ALARMS_MAX: Final = 1_000
"""A member keeps at most this many alarms that clients raised."""
ID_MAX: Final = 2**63 - 1
_ID: Final = Int(0, ID_MAX)
_KIND: Final = Int(EVERY_KIND, CORRUPT_ALARM)
_REQUEST: Final = tuple_of(action=Int(GET, DEACTIVATE), member=_ID, kind=_KIND)
_ALARMS: Final = Items(tuple_of(member=_ID, kind=_KIND), 2 * ALARMS_MAX)

Alarm = tuple[int, int]
"""An alarm is the etcd id of the member that it concerns, and its kind (NOSPACE or CORRUPT)."""


class Alarms:
    """The alarms that one member knows, and exchanges with the others."""

    def __init__(self, member: StoreMember, own_id: int) -> None:
        self._member = member
        self._own_id = own_id
        self._raised: dict[Alarm, None] = {}
        member.rpc.serve(OPERATION, _REQUEST, self._serve)

    def refusal(self, write: Operation) -> GrpcStatus | None:
        """Return the error for a write that is forbidden by an alarm (CORRUPT or NOSPACE) which a
        client has raised through etcd's API. Return None if the write may proceed.

        The NOSPACE alarm of a store that is really full is not checked here, because such a store
        refuses writes by itself.
        """
        if not self._raised or not isinstance(write, Put | Delete | Txn | Compact | Grant | Revoke):
            return None
        if any(kind == CORRUPT_ALARM for _, kind in self._raised):
            return CORRUPT
        return NO_SPACE if grows(write) else None

    def present(self) -> list[Alarm]:
        """Return the alarms that clients raised, plus NOSPACE if this member's store is full."""
        own = {(self._own_id, NO_SPACE_ALARM): None} if self._member.full else {}
        return list(self._raised | own)

    def ask(self, action: int, alarm: Alarm, then: Callable[[list[Alarm]], None]) -> None:
        """List, raise or disarm alarms on all reachable members, and pass the result to `then`."""

        def answered(found: Mapping[int, Any]) -> None:
            then(sorted({tuple(each) for alarms in found.values() for each in alarms}))

        ask_members(self._member, OPERATION, [action, *alarm], _ALARMS, answered)

    def _serve(self, sender: ReplicaId, request: Any, on_answer: OnAnswer) -> None:
        action, *alarm = request
        on_answer(RpcAnswer(list(map(list, self._carry_out(action, tuple(alarm))))))

    def _carry_out(self, action: int, alarm: Alarm) -> list[Alarm]:
        """List, raise or disarm alarms on this member alone, as `action` of etcd's AlarmRequest
        says. Return the alarms that were listed or changed."""
        if action == GET:
            return [each for each in self.present() if alarm[1] in (EVERY_KIND, each[1])]
        if action == DEACTIVATE:
            was_raised = alarm in self._raised
            self._raised.pop(alarm, None)
            return [alarm] if was_raised else []
        if alarm[1] == EVERY_KIND or len(self._raised) >= ALARMS_MAX:
            return []
        self._raised[alarm] = None
        return [alarm]
