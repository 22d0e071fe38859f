"""The dict that `View.copy` returns."""

from collections.abc import ItemsView, Iterator, KeysView
from typing import Any, Self, overload

from metadata.store.values import Key


def _stored(key: Any) -> Any:
    """Convert text and buffers to bytes. Other objects stay as they are, so that looking them up
    fails as in any dict."""
    if isinstance(key, str):
        return key.encode()
    return bytes(key) if isinstance(key, bytearray | memoryview) else key


class _Keys(KeysView[bytes]):
    """Unlike a dict's own view of its keys, this one tests membership through the mapping, so it
    accepts text."""

    def __reversed__(self) -> Iterator[bytes]:
        return reversed(list(self))


class _Items(ItemsView[bytes, bytes]):
    """Unlike a dict's own view of its items, this one looks keys up through the mapping, so it
    accepts text."""

    def __reversed__(self) -> Iterator[tuple[bytes, bytes]]:
        return reversed(list(self))


class ViewCopy(dict[Any, bytes]):
    """A copy of a view, whose keys can be given as bytes or text.

    The keys are kept as bytes. Changing the copy does not change the store.
    """

    def __getitem__(self, key: Key) -> bytes:
        return super().__getitem__(_stored(key))

    def __setitem__(self, key: Key, value: bytes) -> None:
        super().__setitem__(_stored(key), value)

    def __delitem__(self, key: Key) -> None:
        super().__delitem__(_stored(key))

    def __contains__(self, key: object) -> bool:
        return super().__contains__(_stored(key))

    @overload
    def get(self, key: Key, default: None = None, /) -> bytes | None: ...
    @overload
    def get[T](self, key: Key, default: T, /) -> bytes | T: ...
    def get(self, key: Key, default: object = None, /) -> object:
        return super().get(_stored(key), default)

    @overload
    def pop(self, key: Key, /) -> bytes: ...
    @overload
    def pop[T](self, key: Key, default: T, /) -> bytes | T: ...
    def pop(self, key: Key, /, *default: object) -> object:
        return super().pop(_stored(key), *default)

    def setdefault(self, key: Key, default: Any = None, /) -> Any:
        return super().setdefault(_stored(key), default)

    def update(self, other: Any = (), /, **named: bytes) -> None:
        super().update({_stored(key): value for key, value in dict(other, **named).items()})

    def __ior__(self, other: Any) -> Self:  # type: ignore[override]
        self.update(other)
        return self

    def __or__(self, other: Any) -> ViewCopy:  # type: ignore[override]
        return self.copy().__ior__(other) if isinstance(other, dict) else NotImplemented

    def __ror__(self, other: Any) -> ViewCopy:  # type: ignore[override]
        return ViewCopy() | other | self if isinstance(other, dict) else NotImplemented

    def items(self) -> ItemsView[bytes, bytes]:  # type: ignore[override]
        return _Items(self)

    def keys(self) -> KeysView[bytes]:  # type: ignore[override]
        return _Keys(self)

    def copy(self) -> ViewCopy:
        return ViewCopy(self)
