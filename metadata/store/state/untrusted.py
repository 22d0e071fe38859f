"""Loads the store's state from a user's backup file, and validates it. The file's checksum detects
damage, but does not prove that the content is valid.

Members skip this validation for their own Raft snapshots and their leader's, which they trust.
"""

from collections.abc import Iterable
from struct import error as StructError
from typing import Final

from metadata.rpc import DEPTH_MAX
from metadata.store.auth.changes import NAME, READ, READ_WRITE, PasswordHash
from metadata.store.errors import Refused
from metadata.store.operations import KEY_BYTES_MAX, TTL_SECONDS_MAX, shown
from metadata.store.state.machine import StoreMachine, encoded_parts
from raftlog.cbor_schema import BOOL, Bytes, Int, Items, Maybe, Text, tuple_of
from raftlog.errors import CorruptLog
from raftlog.types import ZERO_POSITION, Buffer
from raftlog.untrusted_cbor import decode_plain

_WRONG_SHAPE: Final = (TypeError, LookupError, AttributeError, ArithmeticError, StructError)
"""The state machine raises these exceptions when it is given data of a shape that it never
writes."""
_MANY: Final = 2**31
_COUNTER: Final = Int(0, 2**63 - 2**40)
"""The bound on a backup's counters, such as the revision and the last session id. It is well below
2**63, because restoring raises them by a large gap, and the new store counts on from there."""
_HEAD: Final = tuple_of(
    revision=_COUNTER, session=_COUNTER, auth=BOOL, auth_revision=_COUNTER, changes=_COUNTER
)
_LEASE: Final = tuple_of(lease=Int(), ttl=Int(1, TTL_SECONDS_MAX))
_USER: Final = tuple_of(
    user=NAME, password=PasswordHash(), generation=_COUNTER, roles=Items(Text(_MANY), _MANY)
)
_GRANT: Final = tuple_of(
    key=Bytes(KEY_BYTES_MAX), end=Maybe(Bytes(KEY_BYTES_MAX)), access=Int(READ, READ_WRITE)
)


def restored(snapshot: bytes | None, entries: Iterable[Buffer] = ()) -> StoreMachine:
    """Load a snapshot, if any, apply the entries, and return the validated state. Raises
    ValueError."""
    machine = StoreMachine()
    try:
        if snapshot is not None:
            for part in encoded_parts(iter([snapshot])):
                decode_plain(part, items_max=len(part), depth_max=DEPTH_MAX)
            machine.restore(snapshot)
        for entry in map(bytes, entries):
            decode_plain(entry[1:], items_max=len(entry), depth_max=DEPTH_MAX)
            machine.apply(entry, ZERO_POSITION)
        _check(machine)
    except (CorruptLog, Refused) as error:
        raise ValueError(str(error)) from error
    except _WRONG_SHAPE as error:
        raise ValueError(f"the snapshot's content is not that of a store ({error!r})") from error
    return machine


def _check(machine: StoreMachine) -> None:
    """Validate everything that a restored store takes over from this state."""
    keys, auth = machine.keys, machine.auth
    (session, _), _ = machine.sessions.captured()
    _HEAD.unpack([keys.revision, session, auth.enabled, auth.revision, auth.changes])
    for lease in keys.leases.captured():
        _LEASE.unpack(list(lease))
    if 0 in keys.leases:
        raise ValueError("the snapshot has a lease without an id")
    for key, _, created, modified, version, held in keys.rows(b"", b""):
        if not key or max(created, modified, version) > keys.revision:
            raise ValueError(f"key {shown(key)} is empty, or its revisions are wrong")
        if held and held not in keys.leases:
            raise ValueError(f"the lease of key {shown(key)} does not exist")
    for name, (password, generation, roles) in auth.users.items():
        _USER.unpack([name, password, generation, list(roles)])
    for role, grants in auth.roles.items():
        NAME.unpack(role)
        for grant in grants:
            _GRANT.unpack(list(grant))
