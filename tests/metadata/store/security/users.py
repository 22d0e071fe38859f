"""A virtual store with users, and clients of both its protocols."""

from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

from metadata.rpc import Rpc, RpcAnswer
from metadata.store import errors
from metadata.store.auth import changes
from metadata.store.auth.changes import ChangeAuth
from metadata.store.auth.guests import REFUSED, Guest
from metadata.store.auth.passwords import hash_password
from metadata.store.etcd.call import OK
from metadata.store.operations import OpenSession, Operation, prefix_end
from metadata.store.service import StoreService
from metadata.store.state.machine import encode_write
from raftlog.types import ReplicaId
from tests.kits.store.virtual import VirtualStore
from tests.metadata.store.etcd.services.client import EtcdClient, VirtualCall

ENABLE = ChangeAuth(changes.ENABLE)


def account(name: str) -> list[ChangeAuth]:
    """Add a user whose password is its name, and whose role has the keys below its name."""
    prefix = f"{name}/".encode()
    return [
        ChangeAuth(changes.ADD_USER, name, password=hash_password(name.encode())),
        ChangeAuth(changes.ADD_ROLE, role=name),
        ChangeAuth(
            changes.GRANT_PERMISSION, "", name, None, prefix, prefix_end(prefix), changes.READ_WRITE
        ),
        ChangeAuth(changes.GRANT_ROLE, name, name),
    ]


def revocation(name: str) -> ChangeAuth:
    return ChangeAuth(changes.REVOKE_ROLE, name, name)


class Secured(VirtualStore):
    """Has the users root, alice and bob."""

    def __init__(self, *, enabled: bool = True) -> None:
        super().__init__(1)
        self.first = self.leader()
        self.other = self.first % 3 + 1
        self.change(*account("root"), *account("alice"), *account("bob"), *[ENABLE] * enabled)
        self.etcd = EtcdClient(self)

    def change(self, *operations: Operation) -> None:
        """As a member; all others have applied it afterwards."""
        for operation in operations:
            self.do(self.first, operation)
        applied = self.members[self.first].replica.applied
        self.run_until(
            lambda: all(each.replica.applied >= applied for each in self.members.values())
        )

    @contextmanager
    def behind(self) -> Iterator[None]:
        """The member `other` hears nothing of what happens in the block, until time goes on."""
        self.service.network.isolate(self.other, self.members)
        yield
        self.service.network.heal()

    def token(self, name: str) -> bytes:
        found = self.etcd.ask("Authenticate", self.first, name=name, password=name)
        return bytes(found.token.encode())

    def call(self, token: bytes, method: str, member: int = 0) -> VirtualCall:
        call = self.etcd.call(method, member or self.first)
        call.token = token
        return call

    def result(self, call: VirtualCall) -> Any:
        """The response, or the text of the error."""
        self.run_until(lambda: call.ended)
        assert call.status is not None
        return call.responses[0] if call.status == OK else call.status.text

    def request(self, token: bytes, method: str, **fields: Any) -> Any:
        return self.result(self.call(token, method).request(**fields))


class Client:
    """A connection in the store's own protocol."""

    def __init__(
        self, store: VirtualStore, number: int, certified: str = "", refusal: str = ""
    ) -> None:
        self._store, self._number, member = store, number, store.members[number]
        self.closed: list[int] = []
        me, client = member.me, ReplicaId(77, b"")
        self.served: Rpc = Rpc(
            member.reactor, me, lambda _, body: self._rpc.receive(me, memoryview(b"".join(body)))
        )
        self._rpc: Rpc = Rpc(
            member.reactor,
            client,
            lambda _, body: self.served.receive(client, memoryview(b"".join(body))),
        )
        StoreService(member.reactor, self.served, member, "", self.closed.append).connected(
            77, Guest(False, certified, refusal)
        )

    def send(self, operation: str, arguments: Any) -> list[RpcAnswer]:
        answers: list[RpcAnswer] = []
        self._rpc.call(self._number, operation, arguments, answers.append, 60_000_000)
        return answers

    def result(self, answers: list[RpcAnswer]) -> Any:
        self._store.run_until(lambda: bool(answers))
        if answers[0].error == REFUSED:
            raise errors.decode(answers[0].value)
        assert answers[0].error is None, answers
        return answers[0].value

    def ask(self, operation: str, arguments: Any = None) -> Any:
        return self.result(self.send(operation, arguments))

    def authenticate(self, name: str) -> Client:
        self.ask("login", [name, name.encode()])
        return self

    def write(self, session: int, number: int, operation: Operation) -> Any:
        (_, error, value), _ = self.ask("write", encode_write(session, number, 1, operation))
        if error:
            raise errors.decode(error)
        return value

    def session(self, drawn: int = 5) -> int:
        return int(self.write(0, drawn, OpenSession()))
