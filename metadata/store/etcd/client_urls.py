"""Finds the URLs at which the store's members serve etcd's clients.

Clients connect to the URLs that MemberList returns. Each member knows only its own URL, and asks
the other members for theirs.
"""

from collections.abc import Callable, Mapping
from typing import Final

from metadata.rpc import OnAnswer, RpcAnswer
from metadata.store.etcd.ask_members import ask_members
from metadata.store.member import StoreMember
from raftlog.addresses import URL_CHARACTERS_MAX
from raftlog.cbor_schema import ANYTHING, Text
from raftlog.types import ReplicaId

OPERATION: Final = "etcd_url"
URL: Final = Text(URL_CHARACTERS_MAX)


class ClientUrls:
    """The client URLs that one member has learned from the others."""

    def __init__(self, member: StoreMember, own: str) -> None:
        self._member = member
        self._own = own
        self._known: dict[int, str] = {}
        member.rpc.serve(OPERATION, ANYTHING, self._serve)

    def _serve(self, sender: ReplicaId, arguments: object, on_answer: OnAnswer) -> None:
        on_answer(RpcAnswer(self._own))

    def of(self, node: int) -> str:
        """Return the last known client URL of a member, or "" if it has never answered."""
        return self._known.get(node, "")

    def refresh(self, then: Callable[[], None]) -> None:
        """Fetch the URLs of all reachable members, then call `then`."""

        def found(urls: Mapping[int, str]) -> None:
            self._known |= urls
            then()

        ask_members(self._member, OPERATION, None, URL, found)
