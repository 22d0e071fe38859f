"""Creates a store when its members first start, without a separate initialization step.

All members are configured with the same addresses. Each generates an id for its directory and
stores it. Then it asks all others for an `Introduction`, round after round, until a store includes
that id. The member with the lowest address creates the store, once all others have answered in one
round that they have no store and the same addresses.

There are never two stores with a majority each:

- A store is created with one directory for each address. A directory id belongs to one list of
  addresses: with another list, its member generates another id.
- A directory durably joins one store, and from then on never answers that it has none. So once a
  member has joined a store, every later round finds that store.
- A second store is only created if the directory of the lowest address was wiped after the first
  creation, before any other member joined. Each of the n - 1 others can join only one of the two.
  The first store needs more than half of n from them, and the second needs one less than that.
  Together that is n or more. With three members, the first needs both others, and the second needs
  one of them.

Wiping a majority of the directories wipes the store, and allows a new one.
"""

from collections.abc import Mapping
from typing import Any, Final, NamedTuple

from metadata.store.errors import MemberLost, NotAMember, StoreError
from metadata.store.operations import ADDRESS_CHARACTERS_MAX
from metadata.store.state.members import ListedMember
from raftlog.cbor_schema import Id, Int, Items, Map, Struct, Tagged, Text
from raftlog.disk.properties import DIRECTORY_ID_BYTES
from raftlog.errors import Misconfigured

INTRODUCE: Final = "introduce"
"""A new member introduces itself with this RPC. The argument is a `New`, and the answer an
`Introduction`."""
IS_NEEDED: Final = "is_needed"
"""The RPC with which a member, identified by its directory id, asks another whether it has been
removed from the store."""
COMPARE_INITIAL: Final = "compare_initial"
"""The RPC with which new members that have replicated objects exchange INITIAL_CHECKSUMS. Releases
before 0.14.0 answer that they do not know it."""
INITIAL_CHECKSUMS: Final = Map(Int(0))


class InitialValuesDiffer(Misconfigured):
    """The members of a new store would begin with different states of their replicated objects."""


def differing(own: Mapping[str, int], theirs: Mapping[str, int]) -> list[str]:
    """Return the names for which two members have different checksums."""
    return sorted(
        [name for name, checksum in theirs.items() if own.get(name, checksum) != checksum]
    )


class New(NamedTuple):
    """A member that has no store yet introduces itself with this message."""

    address: str
    directory: bytes
    addresses: tuple[str, ...]
    """Of all members, in canonical order."""


class Bootstrapped(NamedTuple):
    """A member that has a store introduces itself with this message, which names the store and its
    members."""

    cluster_id: str
    initial_voters: tuple[ListedMember, ...]
    members: tuple[ListedMember, ...]


Introduction = New | Bootstrapped


_ADDRESS: Final = Text(ADDRESS_CHARACTERS_MAX)
_DIRECTORY: Final = Id(DIRECTORY_ID_BYTES)
_MEMBERS: Final = Items(
    Struct(
        ListedMember,
        (
            ("node", Int(0)),
            ("directory", Id(DIRECTORY_ID_BYTES, or_empty=True)),
            ("address", _ADDRESS),
        ),
    ),
    high=1_000,
)
INTRODUCTION: Final = Tagged(
    (
        Struct(
            New,
            (
                ("address", _ADDRESS),
                ("directory", _DIRECTORY),
                ("addresses", Items(_ADDRESS, high=1_000)),
            ),
        ),
        Struct(
            Bootstrapped,
            (
                ("cluster_id", Text(ADDRESS_CHARACTERS_MAX)),
                ("initial_voters", _MEMBERS),
                ("members", _MEMBERS),
            ),
        ),
    )
)


def decide(
    me: New, answers: Mapping[str, Introduction | str], cluster_id: str
) -> Bootstrapped | list[str]:
    """Decide which store the new member `me` joins, after it has asked all other configured
    addresses whether they have one. Return that store, or a list of reasons why there is none yet.

    `answers` has an item for every other address: its reply, or the reason why none arrived.
    `cluster_id` is used if `me` has to create the store. Raises MemberLost or NotAMember if a store
    exists that does not include the data directory of `me`.
    """
    stores = [answer for answer in answers.values() if type(answer) is Bootstrapped]
    for store in stores:
        if any(member.directory == me.directory for member in store.members):
            return store
    if stores:
        raise _left_out(me, stores[0])
    problems = [_problem(me, address, answer) for address, answer in answers.items()]
    reasons = [problem for problem in problems if problem]
    if not reasons and me.address != me.addresses[0]:
        reasons = [f"{me.addresses[0]} has to create the store"]
    return reasons or _bootstrap(me, answers, cluster_id)


def _bootstrap(me: New, answers: Mapping[str, Any], cluster_id: str) -> Bootstrapped:
    directories = {address: answer.directory for address, answer in answers.items()}
    directories[me.address] = me.directory
    numbered = enumerate(me.addresses, start=1)
    initial_voters = tuple(
        [ListedMember(node, directories[address], address) for node, address in numbered]
    )
    return Bootstrapped(cluster_id, initial_voters, initial_voters)


def _left_out(me: New, store: Bootstrapped) -> StoreError:
    if any(member.address == me.address for member in store.members):
        return MemberLost(
            f"the store knows {me.address} with another directory, which was lost or is not the "
            "one given here. If it is lost for good: call `replace_member` at another member, "
            "then start this one again"
        )
    return NotAMember(
        f"there is a store at these addresses, and {me.address} is not a member of it: call "
        "`add_member` at a member, then start this one again"
    )


def _problem(me: New, address: str, answer: Introduction | str) -> str:
    """Return why this answer prevents the creation of the store, or "" if it does not."""
    if type(answer) is not New:
        return str(answer)
    if answer.directory == me.directory:
        return f"{address} is this member, or one with a copy of its directory"
    if answer.address != address:
        return f"{address} calls itself {answer.address}: write it the same everywhere"
    if answer.addresses != me.addresses:
        return f"{address} was given other addresses: {', '.join(answer.addresses)}"
    return ""
