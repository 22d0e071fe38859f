"""The addresses at which the members serve etcd's clients.

Clients connect to the addresses that MemberList returns. Each member knows only its own one, and
asks the others.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from typing import Final

from metadata.etcd.ask_members import ask_members
from metadata.rpc import OnAnswer, RpcAnswer
from metadata.store.member import StoreMember
from raftlog.addresses import URL_CHARACTERS_MAX
from raftlog.cbor_schema import ANYTHING, Text
from raftlog.types import ReplicaId

OPERATION: Final = "etcd_url"
URL: Final = Text(URL_CHARACTERS_MAX)


class ClientUrls:
    """The members' URLs, as far as one member knows them."""

    def __init__(self, member: StoreMember, own: str) -> None:
        self._member = member
        self._own = own
        self._known: dict[int, str] = {}
        member.rpc.serve(OPERATION, ANYTHING, self._serve)

    def _serve(self, sender: ReplicaId, arguments: object, on_answer: OnAnswer) -> None:
        on_answer(RpcAnswer(self._own))

    def of(self, node: int) -> str:
        """The last known URL of a member, or ""."""
        return self._known.get(node, "")

    def refresh(self, then: Callable[[], None]) -> None:
        """Ask the reachable members, then call `then`."""

        def found(urls: Mapping[int, str]) -> None:
            self._known |= urls
            then()

        ask_members(self._member, OPERATION, None, URL, found)
