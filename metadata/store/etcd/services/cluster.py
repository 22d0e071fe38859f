"""etcd's service `Cluster`, which lists and changes the members."""

from functools import partial
from typing import Any

from metadata.store.errors import InvalidRequest, Unavailable
from metadata.store.etcd.call import EtcdCall
from metadata.store.etcd.client_urls import ClientUrls
from metadata.store.etcd.errors import (
    MEMBER_BAD_URLS,
    MEMBER_NOT_FOUND,
    MEMBER_NOT_LEARNER,
    PEER_URL_EXISTS,
    TOO_FEW_STARTED,
)
from metadata.store.etcd.messages import (
    Member,
    MemberAddResponse,
    MemberListResponse,
    MemberRemoveResponse,
    MemberUpdateResponse,
)
from metadata.store.etcd.services.backend import EtcdBackend, Rejected, attempt
from metadata.store.member_checks import check_removal
from metadata.store.operations import AddMember, RemoveMember, UpdateMember
from metadata.store.state.machine import refuse_invalid
from metadata.store.state.members import ListedMember
from metadata.store.values import MemberStatus
from raftlog.addresses import normal

SCHEME = "http://"


class ClusterService:
    """Serves `Cluster`. A member's peer URL is its address in the store.

    Unlike in etcd, a new member becomes a voter automatically.
    """

    def __init__(self, backend: EtcdBackend, urls: ClientUrls) -> None:
        self._backend = backend
        self._urls = urls

    def _members(self) -> list[Any]:
        membership = self._backend.member.membership
        voters = {member.node for member in membership.status() if member.votes}
        return [self._member(member, member.node in voters) for member in membership.listed]

    def _member(self, member: ListedMember, votes: bool) -> Any:
        """Describe a member. As in etcd, one that has never started has an empty name."""
        started, url = bool(member.directory), self._urls.of(member.node)
        return Member(
            ID=self._backend.id_of(member.node),
            name=str(member.node) if started else "",
            peerURLs=[SCHEME + member.address],
            clientURLs=[url] if url else [],
            isLearner=started and not votes,
        )

    def list(self, call: EtcdCall, request: Any) -> None:
        """List all members."""

        def answer() -> None:
            call.reply(
                MemberListResponse(header=self._backend.cluster_header(), members=self._members())
            )

        def refresh(call: EtcdCall, request: Any) -> None:
            self._urls.refresh(partial(attempt, call, answer))

        if request.linearizable:
            self._backend.confirmed(call, refresh, request)
        else:
            refresh(call, request)

    def _free_address(self, request: Any, owner: int | None = None) -> str:
        """Return the request's peer address. Reject it if a member other than `owner` has it."""
        try:
            (url,) = request.peerURLs
            address = normal(url.removeprefix(SCHEME).removeprefix("https://"))
            refuse_invalid(AddMember(address))
        except ValueError, InvalidRequest:
            raise Rejected(MEMBER_BAD_URLS) from None
        listed = self._backend.member.membership.listed
        if any(member.address == address and member.node != owner for member in listed):
            raise Rejected(PEER_URL_EXISTS)
        return address

    def add(self, call: EtcdCall, request: Any) -> None:
        """Add a member, which then has to be started."""
        address = self._free_address(request)

        def added(revision: int, node: int) -> None:
            members, header = self._members(), self._backend.cluster_header()
            member = Member(ID=self._backend.id_of(node), peerURLs=[SCHEME + address])
            call.reply(MemberAddResponse(header=header, member=member, members=members))

        self._backend.write(call, AddMember(address), added)

    def _find(self, request: Any) -> MemberStatus:
        for member in self._backend.member.membership.status():
            if self._backend.id_of(member.node) == request.ID:
                return member
        raise Rejected(MEMBER_NOT_FOUND)

    def remove(self, call: EtcdCall, request: Any) -> None:
        """Remove a member, unless the others would have no majority."""
        gone = self._find(request)
        try:
            check_removal(self._backend.member.membership.status(), gone)
        except Unavailable:
            raise Rejected(TOO_FEW_STARTED) from None

        def removed(revision: int, answer: int) -> None:
            header = self._backend.cluster_header()
            call.reply(MemberRemoveResponse(header=header, members=self._members()))

        self._backend.write(call, RemoveMember(gone.node, False), removed)

    def update(self, call: EtcdCall, request: Any) -> None:
        """Change the address of a member."""
        node = self._find(request).node

        def updated(revision: int, answer: None) -> None:
            header = self._backend.cluster_header()
            call.reply(MemberUpdateResponse(header=header, members=self._members()))

        self._backend.write(call, UpdateMember(node, self._free_address(request, node)), updated)

    def promote(self, call: EtcdCall, request: Any) -> None:
        """Reject the promotion, because learners become voters by themselves once caught up."""
        self._find(request)
        raise Rejected(MEMBER_NOT_LEARNER)
