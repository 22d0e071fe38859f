"""Defines what a file of `quorate apply` declares, and the steps that bring a cluster there.

A `location` is the file's name and the key of a declaration in it, for error messages.
"""

from collections.abc import Awaitable, Callable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import dataclass, field, replace
from typing import NamedTuple

from partitions.clients.kafka import ClientError
from partitions.clients.tools.admin.connecting import failure
from partitions.clients.tools.errors import Failed


@dataclass(frozen=True)
class DeclaredSettings:
    """The settings that a file of `quorate apply` declares for a group or a topic."""

    location: str
    name: str
    config: Mapping[str, str]
    defaults: Mapping[str, str] = field(default_factory=dict)
    """`quorate apply` sets each of these settings only if the group or topic has no value of its
    own for it."""
    never_shortens: frozenset[str] = frozenset()
    """These settings of an existing topic stay as they are if the declared value would delete
    more."""


@dataclass(frozen=True)
class DeclaredTopic(DeclaredSettings):
    """A topic that a file of `quorate apply` declares. A count of -1 means the cluster's default,
    and a topic with a `target` is a delay topic."""

    partitions: int = -1
    replication_factor: int = -1
    target: str = ""
    initial: Mapping[str, str] = field(default_factory=dict)
    """A new topic gets these settings, unless the file has other values. An old one does not."""


class DeclaredSchema(NamedTuple):
    location: str
    subject: str
    type: str
    text: str
    references: Mapping[str, tuple[str, int | None]]
    """The subject and version of each name that the schema imports. The version is None if the user
    has given none."""
    compatibility: str
    normalize: bool


class Declarations(NamedTuple):
    """The groups, topics and schemas that a file of `quorate apply` declares, in dependency order.
    A delay topic comes after the topic to which it delivers its records, and a schema after those
    that it refers to."""

    groups: list[DeclaredSettings]
    topics: list[DeclaredTopic]
    schemas: list[DeclaredSchema]
    accepts_moved_keys: bool = False
    """Whether the user lets compacted topics grow although they have records."""

    def with_at_most(self, replicas: int) -> Declarations:
        """Return a copy in which every declared topic's replication factor is lowered to at most
        `replicas`."""
        topics = [
            replace(each, replication_factor=min(replicas, each.replication_factor))
            for each in self.topics
        ]
        return self._replace(topics=topics)


class Difference(NamedTuple):
    """One change that `quorate apply` makes, as a row of its output."""

    kind: str
    name: str
    change: str
    setting: str | None = None
    before: str | None = None
    after: str | None = None


class ApplyStep(NamedTuple):
    """One idempotent operation of `quorate apply`, such as creating a topic. Calling `take`
    performs it, which removes the listed `differences` between the file and the cluster.

    If `take` is None, there is only a `warning` or a `shortfall`, about a difference that cannot be
    removed.
    """

    location: str
    differences: list[Difference]
    take: Callable[[], Awaitable[object]] | None
    warning: str = ""
    stage: str = ""
    """A name for a run of steps in which those of different locations may be taken at the same
    time. A step without one is taken by itself."""
    shortfall: str = ""
    """Says what the cluster lacks, if no step can add it. The run then fails at its end."""


@contextmanager
def at(location: str) -> Iterator[None]:
    """Prefix the message of any failure in the body of a `with` statement with `location`, which
    says where in the file of `quorate apply` the affected item is declared."""
    try:
        yield
    except ClientError as error:
        raise failure(error, location) from error
    except Failed as error:
        error.reason = f"{location}: {error.reason}"
        raise
