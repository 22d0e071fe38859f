"""What a file declares, and the steps that lead there. A `location` is a key of the file."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from partitions.client import ClientError
from partitions.tools.admin.connecting import failure
from partitions.tools.errors import Failed


@dataclass(frozen=True)
class DeclaredSettings:
    """The settings of a group or a topic."""

    location: str
    name: str
    config: Mapping[str, str]
    defaults: Mapping[str, str] = field(default_factory=dict)
    """These are set only where the group or topic has no value of its own."""


@dataclass(frozen=True)
class DeclaredTopic(DeclaredSettings):
    """-1 leaves a number to the cluster. A topic with a `target` is a delay topic."""

    partitions: int = -1
    replication_factor: int = -1
    target: str = ""


class DeclaredSchema(NamedTuple):
    location: str
    subject: str
    type: str
    text: str
    references: Mapping[str, tuple[str, int | None]]
    """The subject and the version, by the name that the text uses."""
    compatibility: str
    normalize: bool


class Declarations(NamedTuple):
    """Each delay topic comes after its target, and each schema after those that it refers to."""

    groups: list[DeclaredSettings]
    topics: list[DeclaredTopic]
    schemas: list[DeclaredSchema]

    def with_at_most(self, replicas: int) -> Declarations:
        """The same for a cluster with so few brokers."""
        topics = [
            replace(each, replication_factor=min(replicas, each.replication_factor))
            for each in self.topics
        ]
        return self._replace(topics=topics)


class Difference(NamedTuple):
    """A row of the command's result."""

    kind: str
    name: str
    change: str
    setting: str | None = None
    before: str | None = None
    after: str | None = None


class ApplyStep(NamedTuple):
    """One operation, and the differences that it removes. It does no harm to take it twice.

    A step without `take` only has a `warning`, about a difference that has to stay.
    """

    location: str
    differences: list[Difference]
    take: Callable[[], object] | None
    warning: str = ""


@contextmanager
def at(location: str) -> Iterator[None]:
    """Name the location in the failures of the block."""
    try:
        yield
    except ClientError as error:
        raise failure(error, location) from error
    except Failed as error:
        error.reason = f"{location}: {error.reason}"
        raise
