"""Our state machine, to compare with a running etcd."""

from typing import Any

from metadata.store import errors
from metadata.store.errors import Refused
from metadata.store.operations import Operation
from metadata.store.state.machine import StoreMachine, checked_write, encode_entry, encode_write
from metadata.store.state.results import RangeRows
from raftlog.types import LogPosition
from tests.kits.store.real_etcd import Answer, Event


def unpacked(value: Any) -> Any:
    """An answer with lists for the rows of large results."""
    return [unpacked(each) for each in value] if type(value) in (list, RangeRows) else value


class Ours:
    """A machine that begins where etcd is."""

    def __init__(self, base: int) -> None:
        machine = StoreMachine()
        machine.on_answer = lambda session, number, answer: self._answers.append(answer)
        self._machine = machine
        self._answers: list[Any] = []
        self.keys, self.auth = machine.keys, machine.auth
        self.keys.restore(base, base, [])

    def ask(self, operation: Operation) -> Answer:
        """As a write that came from outside."""
        write = encode_write(0, 0, 0, operation)
        try:
            checked_write(write)
        except Refused as error:
            return 0, type(error), None
        self._machine.apply(encode_entry([write]), LogPosition(1, 1, 0))
        revision, refusal, value = self._answers.pop()
        if refusal is not None:
            return 0, type(errors.decode(refusal)), None
        return revision, None, unpacked(value)

    def events(self) -> list[Event]:
        """All that is kept."""
        kept = range(self.keys.compacted, self.keys.revision + 1)
        return [change for revision in kept for change in self.keys.changes(revision)]
