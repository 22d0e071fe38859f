"""Goes through a page from top to bottom, and does what its blocks say."""

from collections.abc import Iterator, Sequence
from contextlib import contextmanager

from tests.kits.live.waiting import wait_for
from tests.kits.pages.blocks import DOCS, Block, Command, blocks
from tests.kits.pages.machines import Machine, Process

SOON_S = 120.0


class Reader:
    """Each method names a block by a text in it, or by its file's name.

    The blocks before that one are followed first, on `machine`: files are saved, and commands have
    to succeed and to print the lines that are shown.
    """

    def __init__(self, page: str, machine: Machine) -> None:
        self.machine = machine
        self.own: dict[str, str] = {}
        """Values that a reader has to replace, such as a pid."""
        self._blocks = blocks(DOCS / page)

    def follow(self, text: str) -> str:
        """Follow this block too; what it prints."""
        return follow(self._reach(text), self.machine)

    def take(self, text: str) -> None:
        """The block has no commands, and the test uses it in another way."""
        self._reach(text)

    def repeat(self, text: str) -> str:
        """Type the block until it prints what is shown: the page says to wait for that."""
        block, failures = self._reach(text), []

        def attempt() -> list[str]:
            try:
                return [follow(block, self.machine)]
            except AssertionError as error:
                failures.append(error)
                return []

        try:
            return wait_for(attempt, SOON_S, text)[0]
        except AssertionError as error:
            raise failures[-1] from error

    def start(self, text: str, machines: Sequence[Machine] = ()) -> list[Process]:
        """The block's last command keeps running, in a terminal of its own."""
        block, started = self._reach(text), []
        for machine in machines or [self.machine]:
            *others, last = (numbered(block, machine) if machines else block).commands()
            for command in others:
                check(command, machine.type(command.text))
            started.append((last, machine.start(last.text)))
        for command, process in started:
            wait_until_shown(command, process)
        return [process for _, process in started]

    def on_each(self, text: str, machines: Sequence[Machine]) -> None:
        """Follow a block that is written for machine 1 on these, one after the other."""
        block = self._reach(text)
        for machine in machines:
            follow(numbered(block, machine), machine)

    def finish(self) -> None:
        while self._blocks:
            follow(self._blocks.pop(0).replaced(self.own), self.machine)

    def _reach(self, text: str) -> Block:
        assert any(text in each.text or text == each.file for each in self._blocks), text
        while True:
            block = self._blocks.pop(0)
            if text in block.text or text == block.file:
                return block.replaced(self.own)
            follow(block.replaced(self.own), self.machine)


@contextmanager
def reading(page: str, machine: Machine) -> Iterator[Reader]:
    """At the end, the rest of the page is followed."""
    reader = Reader(page, machine)
    yield reader
    reader.finish()


def block_of(page: str, text: str) -> Block:
    """The one block with this text, for a page that refers to another."""
    (found,) = [each for each in blocks(DOCS / page) if text in each.text]
    return found


def numbered(block: Block, machine: Machine) -> Block:
    """What was written for machine 1, for this one."""
    places = ("node.id = {}", "/{}.toml", "quorate@{}", '"broker{}.example', "//broker{}.example")
    places += (" 10.0.0.{}:", "/{}.pem", "can-stop {}")
    return block.replaced({each.format(1): each.format(machine.number) for each in places})


def follow(block: Block, machine: Machine) -> str:
    """What its commands print."""
    if block.file:
        machine.save(block.file, block.text)
        return ""
    return "".join(check(command, machine.type(command.text)) for command in block.commands())


def check(command: Command, process: Process) -> str:
    code, output = process.wait(), process.output
    assert code == 0, f"{command.text}exits with {code}:\n{output[-3000:]}"
    missing = command.missing(output)
    assert not missing, f"{command.text}does not print {missing}, but:\n{output[-3000:]}"
    return output


def wait_until_shown(command: Command, process: Process) -> None:
    try:
        wait_for(lambda: not (process.runs and command.missing(process.output)), SOON_S, "output")
    finally:
        missing = command.missing(process.output)
        assert not missing, f"{command.text}does not print {missing}:\n{process.output[-3000:]}"
