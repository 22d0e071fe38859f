"""Files and directories of a VirtualDisk, with their current and their durable content."""

from collections.abc import Iterable
from random import Random

from raftlog.types import Buffer

SECTOR_BYTES = 512
"""A sector is written as a whole or not at all; pages and group commits may be torn."""


class Inode:
    """A simulated file: its current content, and the old content that a crash could bring back.

    Each page is in one of three states:

        state       entered by               a successful sync    a crash
        durable     a successful sync        changes nothing      changes nothing
        at_risk     a write                  makes it durable     keeps, drops or tears it
        forgotten   a failed sync of it      changes nothing      keeps, drops or tears it

    `at_risk` and `forgotten` map a page to its durable bytes, which are shorter than a page, or
    empty, where the durable file ended. The kernel no longer counts a forgotten page as dirty, so
    only a new write moves it back to `at_risk`.

    If the failed sync was the first of the page's block, the page is also `unwritten`: as on ext4
    of Linux 6.12, no write makes it durable until it was truncated away or has left the cache.
    """

    __slots__ = (
        "at_risk",
        "cold",
        "content",
        "durable_size",
        "forgotten",
        "forgotten_size",
        "freed",
        "modified_ms",
        "page_bytes",
        "unreadable",
        "unwritten",
    )

    def __init__(self, page_bytes: int) -> None:
        self.page_bytes = page_bytes
        self.content = bytearray()
        self.durable_size = 0
        self.modified_ms = 0
        self.at_risk: dict[int, bytes] = {}
        self.forgotten: dict[int, bytes] = {}
        self.forgotten_size: int | None = None
        """The file's size when its sync failed. A later sync makes the size durable only if it was
        set again since, even to the same value."""
        self.unwritten: set[int] = set()
        self.freed: set[int] = set()
        """The pages that were truncated away since the last sync, and so get new blocks."""
        self.unreadable = False
        self.cold: set[int] = set()
        """The pages that are not in the page cache, so that reading them waits for the disk."""

    def copy(self) -> Inode:
        """Return a copy of the file in which all of the current content is durable."""
        copy = Inode(self.page_bytes)
        copy.content.extend(self.content)
        copy.durable_size, copy.modified_ms = len(self.content), self.modified_ms
        return copy

    def synced_copy(self) -> Inode:
        """Return a copy of the file that has only its durable content."""
        copy = self.copy()
        copy.content.extend(bytes(max(0, self.durable_size - len(self.content))))
        for page, old in {**self.forgotten, **self.at_risk}.items():
            copy.content[page * self.page_bytes : page * self.page_bytes + len(old)] = old
        del copy.content[self.durable_size :]
        copy.durable_size = self.durable_size
        return copy

    def pages(self, length: int, offset: int) -> range:
        """Return the numbers of the pages that this byte range covers within the file."""
        end = min(offset + length, len(self.content))
        return range(offset // self.page_bytes, -(-end // self.page_bytes) if end > offset else 0)

    def write(self, data: Buffer, offset: int) -> None:
        """Change the content, after saving the durable content of the affected pages."""
        end = offset + len(data)
        if end == offset:
            return
        content = self.content
        size = len(content)
        if offset > size:
            self._touch(size, offset)
            content.extend(bytes(offset - size))
        page = offset // self.page_bytes
        if page != (end - 1) // self.page_bytes:
            self._touch(offset, end)
        elif page not in self.at_risk:
            self._put_aside(page)
        if offset >= size:
            content.extend(data)  # Assigning to a slice would copy the data twice.
        else:
            content[offset:end] = data
        if self.cold:
            self.cold.difference_update(self.pages(end - offset, offset))
        if end > size:
            self.forgotten_size = None

    def _touch(self, start: int, end: int) -> None:
        page_bytes, at_risk = self.page_bytes, self.at_risk
        for page in range(start // page_bytes, (end - 1) // page_bytes + 1):
            if page not in at_risk:
                if page * page_bytes >= self.durable_size and not self.forgotten:
                    at_risk[page] = b""
                else:
                    self._put_aside(page)

    def _put_aside(self, page: int) -> None:
        if page in self.forgotten:
            self.at_risk[page] = self.forgotten.pop(page)
            return
        first, last = page * self.page_bytes, self.durable_size
        if first >= last:
            self.at_risk[page] = b""
            return
        if last > first + self.page_bytes:
            last = first + self.page_bytes
        with memoryview(self.content) as content:
            self.at_risk[page] = content[first:last].tobytes()

    def truncate(self, size: int) -> None:
        """Truncate the file, or extend it with zeros."""
        present = len(self.content)
        if size < present:
            self._touch(size, present)
            gone = range(-(-size // self.page_bytes), -(-present // self.page_bytes))
            self.freed.update(gone)
            self.unwritten.difference_update(gone)
            del self.content[size:]
            self.forgotten_size = None
        elif size > present:
            self.write(bytes(size - present), present)

    def evict(self, pages: Iterable[int]) -> None:
        """Drop pages from the page cache. An unwritten one then reads as zeros, unless it is
        dirty."""
        for page in pages:
            self.cold.add(page)
            if page in self.unwritten and page not in self.at_risk:
                self.unwritten.remove(page)
                first = page * self.page_bytes
                end = min(first + self.page_bytes, len(self.content))
                self.content[first:end] = bytes(end - first)

    def synced(self) -> None:
        """Make the file durable, as a successful fdatasync does, except pages whose earlier sync
        failed."""
        for page in self.unwritten:
            self.forgotten[page] = b""
        self.at_risk.clear()
        self.freed.clear()
        size = len(self.content)
        if size != self.forgotten_size:
            self.durable_size = size
            self.forgotten_size = None

    def sync_failed(self) -> None:
        """Mark the dirty pages as clean without making them durable, as a failed fdatasync does."""
        for page, old in self.at_risk.items():
            self.forgotten.setdefault(page, old)
            if (not old or page in self.freed) and page * self.page_bytes < len(self.content):
                self.unwritten.add(page)
        self.at_risk.clear()
        if len(self.content) != self.durable_size:
            self.forgotten_size = len(self.content)

    def crash(self, random: Random) -> None:
        """Simulate a power loss: keep, drop or tear each unsynced page, and keep, undo or partly
        undo a change of size."""
        size = self._size_after_crash(random)
        for page, old in sorted({**self.forgotten, **self.at_risk}.items()):
            self._crash_page(page, old, random)
        content = self.content
        if len(content) > size:
            del content[size:]
        else:
            content.extend(bytes(size - len(content)))
        self.at_risk = {}
        self.forgotten = {}
        self.unwritten.clear()
        self.freed.clear()
        self.forgotten_size = None
        self.durable_size = size

    def _size_after_crash(self, random: Random) -> int:
        present, durable = len(self.content), self.durable_size
        if present == durable:
            return present
        fate = random.random()
        if fate < 0.4:
            return present
        if fate < 0.8:
            return durable
        return random.randint(min(present, durable), max(present, durable))

    def _crash_page(self, page: int, old: bytes, random: Random) -> None:
        # The new page survives in 40% of crashes, is lost in 40%, and is torn in 20%: only its
        # first `kept` bytes are new. An unwritten page is always lost.
        fate = 0.5 if page in self.unwritten else random.random()
        if fate < 0.4:
            return
        first = page * self.page_bytes
        kept = 0
        if fate >= 0.8:
            kept = random.randrange(self.page_bytes // SECTOR_BYTES) * SECTOR_BYTES
        whole = old + bytes(self.page_bytes - len(old))
        if len(self.content) < first + self.page_bytes:
            # An undone truncation restores the old bytes: extend the file, `crash` sets its size.
            self.content.extend(bytes(first + self.page_bytes - len(self.content)))
        self.content[first + kept : first + self.page_bytes] = whole[kept:]


class DirectoryChange:
    """One atomic change of a simulated directory. It maps each affected name to its new file or
    subdirectory, or to None if the name is removed."""

    __slots__ = ("kept", "names", "counterpart")

    def __init__(
        self,
        names: dict[str, Inode | SimDirectory | None],
        counterpart: DirectoryChange | None = None,
    ) -> None:
        self.names = names
        self.kept: bool | None = None
        """Whether the change survives a crash; None if undecided. Both halves of a rename between
        directories get the same value."""
        self.counterpart = counterpart
        if counterpart is not None:
            counterpart.counterpart = self

    def decide(self, kept: bool) -> bool:
        """Set whether this directory change survives a power loss, unless that is decided already,
        and return the decision. A rename between two directories is two changes, which get the same
        decision."""
        if self.kept is None:
            self.kept = kept
            if self.counterpart is not None:
                self.counterpart.kept = kept
        return self.kept


class SimDirectory:
    """A simulated directory: its current entries, its durable entries, and the ordered changes that
    lead from the durable ones to the current ones."""

    __slots__ = ("changes", "durable", "entries")

    def __init__(self) -> None:
        self.entries: dict[str, Inode | SimDirectory] = {}
        self.durable: dict[str, Inode | SimDirectory] = {}
        self.changes: list[DirectoryChange] = []

    def copy(self) -> SimDirectory:
        """Return a deep copy of the directory in which all current entries are durable."""
        copy = SimDirectory()
        for name, node in self.entries.items():
            copy.entries[name] = node.copy()
        copy.synced()
        return copy

    def synced_copy(self) -> SimDirectory:
        """Return a deep copy of the directory that has only the durable names and contents."""
        copy = SimDirectory()
        for name, node in self.durable.items():
            copy.entries[name] = node.synced_copy()
        copy.synced()
        return copy

    def change(self, change: DirectoryChange) -> None:
        """Apply a change to the entries. A crash can undo it until `synced` is called."""
        _apply(self.entries, change)
        self.changes.append(change)

    def synced(self) -> None:
        """Make all entries durable, including the other half of a rename between directories."""
        for change in self.changes:
            change.decide(True)
        self.changes.clear()
        self.durable = dict(self.entries)

    def crash(self, random: Random) -> None:
        """Simulate a power loss: keep only a random prefix of the directory's unsynced changes, and
        then do the same to the files and directories in it."""
        kept = random.randint(0, len(self.changes)) if self.changes else 0
        for number, change in enumerate(self.changes):
            if change.decide(number < kept):
                _apply(self.durable, change)
        self.changes.clear()
        self.entries = dict(self.durable)
        for _, node in sorted(self.entries.items(), key=_name):
            node.crash(random)

    def used_bytes(self) -> int:
        """Return the total length of all files below this directory."""
        return sum(
            len(node.content) if isinstance(node, Inode) else node.used_bytes()
            for node in self.entries.values()
        )


def _apply(entries: dict[str, Inode | SimDirectory], change: DirectoryChange) -> None:
    for name, node in change.names.items():
        if node is None:
            entries.pop(name, None)
        else:
            entries[name] = node


def _name(item: tuple[str, Inode | SimDirectory]) -> str:
    return item[0]
