"""Checks of a change of a store's members, which a client can make before it asks for one."""

from collections.abc import Iterable

from metadata.store.errors import Unavailable
from metadata.store.operations import NEW_ADDRESS
from metadata.store.values import MemberStatus
from raftlog.addresses import InvalidAddress, normal
from raftlog.cbor_schema import SchemaError, shown


def check_address(address: str) -> None:
    """Raise InvalidAddress unless the address is valid for a new member."""
    try:
        NEW_ADDRESS.unpack(normal(address))
    except SchemaError as error:
        raise InvalidAddress(f"{shown(address)} is not an address: {error.reason}") from None


def check_removal(members: Iterable[MemberStatus], gone: MemberStatus) -> None:
    """Raise Unavailable if the remaining voters would have no reachable majority without `gone`."""
    others = [member.reachable for member in members if member.votes and member != gone]
    if gone.votes and 2 * sum(others) <= len(others):
        raise Unavailable(
            f"without {gone.address} there would be no majority: start other members first"
        )
