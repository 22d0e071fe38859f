"""Frames with a length before them."""

from struct import Struct

from raftlog.host.stream import Stream

_SIZE = Struct(">I")


def frame(payload: bytes) -> bytes:
    return _SIZE.pack(len(payload)) + payload


class Frames:
    """A `Consume` that collects length-prefixed frames, up to a budget before it pauses."""

    def __init__(self) -> None:
        self.got: list[bytes] = []
        self.budget = 1 << 60
        self.stream: Stream

    def has(self, count: int) -> bool:
        return len(self.got) == count

    def consume(self, view: memoryview) -> tuple[int, int]:
        at, end = 0, len(view)
        while end - at >= 4:
            if not self.budget:
                self.stream.pause()
                return at, 0
            (size,) = _SIZE.unpack_from(view, at)
            if end - at - 4 < size:
                return at, size + 4
            self.got.append(bytes(view[at + 4 : at + 4 + size]))
            self.budget -= 1
            at += 4 + size
        return at, 0
