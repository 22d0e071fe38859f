"""Authorize operations on a subject by the user's ACLs on its topic, which the brokers evaluate.

`orders-key` and `orders-value` belong to the topic `orders` in every context, and that topic need
not exist. All other subjects, and the global and per-context settings, belong to the registry's own
topic.
"""

from collections.abc import Iterable
from contextlib import suppress
from enum import Enum
from math import inf
from typing import Final
from weakref import WeakKeyDictionary

import trio

from cli.servers.web.logins import WebUser
from metadata.cluster.decisions.topics import name_fault
from partitions.clients.kafka import ANY, ClientError
from partitions.clients.registry.codes import Code, RegistryRefusal
from partitions.clients.registry.reader import SILENCE_S
from partitions.protocol import wire
from partitions.protocol.schemas import names

KEPT_S: Final = 5.0
"""The schema registry caches a user's topic permissions for this many seconds. While no broker
responds, it keeps using the expired entries."""
TOPICS_MAX: Final = 50_000
"""A user's cache of permissions is cleared when it has more topics than this."""
_TOPICS_AT_ONCE: Final = 1000
_OPERATIONS: Final = {"Read": 3, "Write": 4, "Delete": 6, "AlterConfigs": 11}
"""Kafka's codes for the ACL operations."""


class RequiredOperations(Enum):
    """The kinds of access to a subject.

    Each value has the Kafka ACL operations that grant that access: the user needs any one of them
    on the subject's topic.
    """

    READ = ("Read", "Write")
    REGISTER = ("Write",)
    DELETE = ("Delete",)
    CONFIGURE = ("AlterConfigs",)

    def __init__(self, *operations: str) -> None:
        self.bits = sum(1 << _OPERATIONS[each] for each in operations)


class SubjectPermissions:
    """Checks and caches users' permissions. Without authentication, everything is allowed."""

    def __init__(self, own_topic: str) -> None:
        self._own_topic = own_topic
        self._known: WeakKeyDictionary[WebUser, dict[str, tuple[int, float]]] = WeakKeyDictionary()
        """By user and topic, the bit set of allowed operations and its expiry time."""

    def topic_of(self, subject: str | None) -> str:
        """Return the topic whose ACLs govern a subject. None stands for the registry as a whole."""
        topic, _, part = names.split(subject or "")[1].rpartition("-")
        return topic if part in ("key", "value") and not name_fault(topic) else self._own_topic

    async def require(self, user: WebUser, need: RequiredOperations, subject: str | None) -> None:
        """Raise RegistryRefusal if the user lacks the permission, or ClientError if it is
        unknown."""
        if user.authenticator is not None and not await self.allowed(user, need, [subject or ""]):
            what = "the registry" if subject is None else f"the subject {subject}"
            raise RegistryRefusal(
                Code.FORBIDDEN,
                f"User is denied access to {what}: this needs {' or '.join(need.value)} "
                f"on the topic {self.topic_of(subject)}.",
            )

    async def allowed(
        self, user: WebUser, need: RequiredOperations, subjects: Iterable[str]
    ) -> list[str]:
        """Return the subjects, among those given, on which the user has this permission."""
        if user.authenticator is None:
            return list(subjects)
        topics = {subject: self.topic_of(subject) for subject in subjects}
        known, now_s = self._known.setdefault(user, {}), user.network.now_s()
        if len(known) > TOPICS_MAX:
            known = self._known[user] = {}
        asked = sorted({each for each in topics.values() if known.get(each, (0, -inf))[1] < now_s})
        # An unknown topic needs a broker's response. Expired entries are extended before they are
        # refreshed, so that during an outage only one request in every `KEPT_S` waits for them.
        if any(each not in known for each in asked):
            await _ask(user, asked, known)
        elif asked:
            known.update({each: (known[each][0], now_s + KEPT_S) for each in asked})
            with trio.move_on_after(user.with_login(SILENCE_S)), suppress(ClientError):
                await _ask(user, asked, known)
        return [name for name, each in topics.items() if known.get(each, (0,))[0] & need.bits]


async def _ask(user: WebUser, topics: list[str], known: dict[str, tuple[int, float]]) -> None:
    for first in range(0, len(topics), _TOPICS_AT_ONCE):
        some = topics[first : first + _TOPICS_AT_ONCE]
        request = wire.metadata.MetadataRequest(
            topics=[wire.metadata.MetadataRequestTopic(name=name) for name in some],
            allow_auto_topic_creation=False,
            include_topic_authorized_operations=True,
        )
        try:
            response = await _send(user, request)
        except trio.Cancelled:
            user.client.routes.rotate()  # next time, ask another one than the silent broker
            raise
        until_s = user.network.now_s() + KEPT_S
        for each in response.topics:
            known[each.name or ""] = (max(0, each.topic_authorized_operations), until_s)


async def _send(
    user: WebUser, request: wire.metadata.MetadataRequest
) -> wire.metadata.MetadataResponse:
    """Send the request, and once more if a check of the login has closed its connection."""
    reconnects = user.reconnects
    try:
        return await user.client.send(ANY, request, version=range(8, 14))
    except ClientError:
        if user.reconnects == reconnects:
            raise
    return await user.client.send(ANY, request, version=range(8, 14))
