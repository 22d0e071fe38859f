"""What a member answers to clients whose connections come and go."""

from typing import Any

from metadata.rpc import Rpc, RpcAnswer
from metadata.store.auth.guests import UNAVAILABLE, Guest
from metadata.store.errors import InvalidRequest
from metadata.store.large_answers import PART_ROWS
from metadata.store.operations import NESTED_MAX, Delete, OpenSession, Operation, Put, Range, Txn
from metadata.store.pending import WAITING_BYTES_MAX
from metadata.store.service import StoreService
from metadata.store.state.machine import encode_write
from metadata.store.state.rows import KEY
from raftlog.types import Buffer, ReplicaId
from tests.kits.store.virtual import VirtualStore

CLIENT = ReplicaId(9, b"")


class Client:
    """Of member 1, with a connection that delivers at once."""

    def __init__(self, store: VirtualStore) -> None:
        member = store.members[1]
        self.closed: list[int] = []
        me, reactor = member.me, member.reactor
        self._served = Rpc(reactor, me, lambda _, body: _carry(self._rpc, me, body))
        self._rpc = Rpc(reactor, CLIENT, lambda _, body: _carry(self._served, CLIENT, body))
        StoreService(reactor, self._served, member, "", self.closed.append).connected(
            CLIENT.node, Guest()
        )

    def ask(self, operation: str, arguments: Any) -> list[RpcAnswer]:
        answers: list[RpcAnswer] = []
        self._rpc.call(1, operation, arguments, answers.append, 10_000_000)
        return answers


def _carry(receiver: Rpc, sender: ReplicaId, body: list[Buffer]) -> None:
    receiver.receive(sender, memoryview(b"".join(map(bytes, body))))


def test_who_got_no_answer_in_time_begins_the_same_watch_again() -> None:
    store = VirtualStore(1)
    client = Client(store)
    store.do(1, Put(b"a", b""))
    for after in (0, 0, 1):
        assert client.ask("watch", [7, b"a", None, after]) == [RpcAnswer(2)]
    changes = client.ask("changes", 7)
    store.run_until(lambda: bool(changes))
    seen, found, _ = changes[0].value
    assert (seen, [revision for revision, _ in found]) == (2, [2])
    client.ask("unwatch", 7)
    assert len(store.members[1].watchers) == 0


def test_a_revision_that_is_too_large_for_one_answer_comes_in_parts() -> None:
    store = VirtualStore(2)
    client = Client(store)
    names = [b"key-%05d" % number for number in range(10 * PART_ROWS + 1)]
    for first in range(0, len(names), 100):
        store.do(1, Txn((), tuple([Put(name, b"") for name in names[first : first + 100]]), ()))
    revision = store.do(1, Delete(b"key-", b"key."))[0]
    client.ask("watch", [1, b"key-", b"key.", revision - 1])
    gone = []
    while True:
        changes = client.ask("changes", 1)
        store.run_until(lambda changes=changes: bool(changes))  # type: ignore[misc]
        seen, found, more = changes[0].value
        gone += [row[KEY] for _, rows in found for row, _ in rows]
        if not more:
            break
        assert len(gone) < len(names)
    assert gone == names
    assert seen == revision


def write(number: int, operation: Operation) -> bytes:
    return encode_write(1, number, 1, operation)


def test_a_read_is_no_write() -> None:
    store = VirtualStore(3)
    everything = Range(b"a", b"z", limit=2**63 - 1)
    (answer,) = Client(store).ask("write", write(1, everything))
    assert answer.value[0] == InvalidRequest.__name__
    assert store.do(1, Txn((), (everything,), ()))[1][0]


def test_the_first_request_of_a_client_of_0_13_0_is_served() -> None:
    assert Client(VirtualStore(3)).ask("in_parts", None) == [RpcAnswer()]


def test_writes_that_wait_for_a_majority_take_so_much_memory_at_most() -> None:
    store = VirtualStore(4)
    client = Client(store)
    store.service.network.partition([1], [2, 3])
    store.service.run(3)
    large = Put(b"a", bytes(1_000_000))
    answers = [client.ask("write", write(number, large)) for number in range(1, 100)]
    assert sum(not each for each in answers) <= WAITING_BYTES_MAX // 1_000_000 + 1
    assert answers[-1][0].error == UNAVAILABLE


def test_the_answer_to_the_deepest_transaction_arrives() -> None:
    store = VirtualStore(5)
    client = Client(store)
    store.do(1, Put(b"a", b""))
    session = store.do(1, OpenSession())[1]
    operation: Operation = Range(b"a")
    for _ in range(NESTED_MAX):
        operation = Txn((), (operation,), ())
    answers = client.ask("write", encode_write(session, 1, 1, operation))
    store.run_until(lambda: bool(answers))
    assert answers[0].error is None
