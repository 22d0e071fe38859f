"""Finds the ranges that contain given keys, without a look at all the others.

The ranges are the nodes of an AVL tree, in the order of their first keys. Each node also knows the
highest end in its subtree, so a search skips the subtrees that end before a key.
"""

from bisect import bisect_left
from collections.abc import Sequence

Interval = tuple[bytes, bytes]
"""A first key and an exclusive end. The end b"" means all keys from the first one on."""


class _Node:
    __slots__ = ("end", "height", "highest_end", "interval", "left", "right")

    def __init__(self, interval: Interval) -> None:
        self.interval = interval
        self.end = self.highest_end = (not interval[1], interval[1])
        """As a pair, so that an open end sorts last."""
        self.height = 1
        self.left: _Node | None = None
        self.right: _Node | None = None


class IntervalTree:
    """A set of ranges of keys."""

    def __init__(self) -> None:
        self._root: _Node | None = None

    def add(self, interval: Interval) -> None:
        """Add a range that is not in the set."""
        self._root = _with(self._root, interval)

    def remove(self, interval: Interval) -> None:
        """Remove a range that is in the set."""
        self._root = _without(self._root, interval)

    def containing(self, keys: Sequence[bytes]) -> list[Interval]:
        """Return each range that contains any of the sorted keys, once."""
        found: list[Interval] = []
        _search(self._root, keys, 0, found)
        return found


def _search(node: _Node | None, keys: Sequence[bytes], at: int, found: list[Interval]) -> None:
    """The keys before position `at` lie before all ranges of this subtree."""
    while node is not None and at < len(keys) and (False, keys[at]) < node.highest_end:
        if node.left is not None:
            _search(node.left, keys, at, found)
        at = bisect_left(keys, node.interval[0], at)
        if at < len(keys) and (False, keys[at]) < node.end:
            found.append(node.interval)
        node = node.right


def _with(node: _Node | None, interval: Interval) -> _Node:
    if node is None:
        return _Node(interval)
    if interval < node.interval:
        node.left = _with(node.left, interval)
    else:
        node.right = _with(node.right, interval)
    return _balanced(node)


def _without(node: _Node | None, interval: Interval) -> _Node | None:
    assert node is not None
    if interval < node.interval:
        node.left = _without(node.left, interval)
    elif interval > node.interval:
        node.right = _without(node.right, interval)
    elif node.left is None or node.right is None:
        return node.left or node.right
    else:
        following = node.right
        while following.left is not None:
            following = following.left
        node.interval, node.end = following.interval, following.end
        node.right = _without(node.right, following.interval)
    return _balanced(node)


def _height(node: _Node | None) -> int:
    return 0 if node is None else node.height


def _balanced(node: _Node) -> _Node:
    left, right = node.left, node.right
    if left is not None and left.height > _height(right) + 1:
        if _height(left.right) > _height(left.left):
            node.left = _rotated_left(left)
        return _rotated_right(node)
    if right is not None and right.height > _height(left) + 1:
        if _height(right.left) > _height(right.right):
            node.right = _rotated_right(right)
        return _rotated_left(node)
    return _updated(node)


def _rotated_left(node: _Node) -> _Node:
    top = node.right
    assert top is not None
    node.right = top.left
    top.left = _updated(node)
    return _updated(top)


def _rotated_right(node: _Node) -> _Node:
    top = node.left
    assert top is not None
    node.left = top.right
    top.right = _updated(node)
    return _updated(top)


def _updated(node: _Node) -> _Node:
    node.height, node.highest_end = 1, node.end
    for child in (node.left, node.right):
        if child is not None:
            node.height = max(node.height, child.height + 1)
            node.highest_end = max(node.highest_end, child.highest_end)
    return node
