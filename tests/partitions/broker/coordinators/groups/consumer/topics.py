"""The cluster's topics, as a test has them."""

import re
from collections.abc import Mapping

from partitions.protocol.errors import ErrorCode, KafkaError


class FakeTopics:
    """Topics by name with their number of partitions."""

    def __init__(self, **sizes: int) -> None:
        self.image = 0
        self.time_ms = 0
        self.ids: Mapping[str, bytes] = {}
        self._sizes: dict[bytes, int] = {}
        self.set(**sizes)

    def set(self, **sizes: int) -> None:
        """Create topics, or add partitions."""
        self.image += 1
        self.ids = {**self.ids, **{name: name.encode().ljust(16, b"-") for name in sizes}}
        self._sizes.update({self.ids[name]: size for name, size in sizes.items()})

    def delete(self, name: str) -> None:
        self.image += 1
        self.ids = {each: topic_id for each, topic_id in self.ids.items() if each != name}

    def size(self, topic_id: bytes) -> int:
        return self._sizes[topic_id]

    def matching(self, pattern: str) -> frozenset[str]:
        if pattern == "(":
            raise KafkaError(ErrorCode.INVALID_REGULAR_EXPRESSION, pattern)
        return frozenset([name for name in self.ids if re.fullmatch(pattern, name)])
