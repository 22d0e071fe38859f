"""Who may do what with a subject: whoever may do that with its topic, as the brokers say.

`orders-key` and `orders-value` belong to the topic `orders`, which need not exist, in every
context. All other subjects, and the settings for all or for a context, belong to the
registry's own topic.
"""

from __future__ import annotations

from collections.abc import Iterable
from contextlib import suppress
from enum import Enum
from math import inf
from typing import Final
from weakref import WeakKeyDictionary

import trio

from cli.servers.web.logins import WebUser
from metadata.cluster.decisions.topics import name_fault
from partitions import wire
from partitions.client import ANY, ClientError
from partitions.registry import names
from partitions.registry.codes import Code, RegistryRefusal
from partitions.registry.reader import SILENCE_S

KEPT_S: Final = 5.0
"""A change of ACLs takes this long. While no broker responds, the last answer counts."""
TOPICS_MAX: Final = 50_000
"""Answers that are kept for one user."""
_TOPICS_AT_ONCE: Final = 1000
_OPERATIONS: Final = {"Read": 3, "Write": 4, "Delete": 6, "AlterConfigs": 11}
"""Kafka's numbers."""


class RequiredOperations(Enum):
    """Any of these operations is enough."""

    READ = ("Read", "Write")
    REGISTER = ("Write",)
    DELETE = ("Delete",)
    CONFIGURE = ("AlterConfigs",)

    def __init__(self, *operations: str) -> None:
        self.bits = sum(1 << _OPERATIONS[each] for each in operations)


class SubjectPermissions:
    """The brokers' recent answers. Without authentication, everybody may do everything."""

    def __init__(self, own_topic: str) -> None:
        self._own_topic = own_topic
        self._known: WeakKeyDictionary[WebUser, dict[str, tuple[int, float]]] = WeakKeyDictionary()
        """By topic: the bits of the operations, and until when they count."""

    def topic_of(self, subject: str | None) -> str:
        """The topic whose ACLs decide."""
        topic, _, part = names.split(subject or "")[1].rpartition("-")
        return topic if part in ("key", "value") and not name_fault(topic) else self._own_topic

    async def require(self, user: WebUser, need: RequiredOperations, subject: str | None) -> None:
        """Raises RegistryRefusal, and ClientError if no broker can tell."""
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
        """Those of the subjects that the user has this permission on."""
        if user.authenticator is None:
            return list(subjects)
        topics = {subject: self.topic_of(subject) for subject in subjects}
        known, now_s = self._known.setdefault(user, {}), user.network.now_s()
        if len(known) > TOPICS_MAX:
            known = self._known[user] = {}
        asked = sorted({each for each in topics.values() if known.get(each, (0, -inf))[1] < now_s})
        if any(each not in known for each in asked):
            await _ask(user, asked, known)
        elif asked:
            known.update({each: (known[each][0], now_s + KEPT_S) for each in asked})
            with trio.move_on_after(SILENCE_S), suppress(ClientError):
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
            response = await user.client.send(ANY, request, version=range(8, 14))
        except trio.Cancelled:
            user.client.routes.rotate()  # next time, ask another one than the silent broker
            raise
        until_s = user.network.now_s() + KEPT_S
        for each in response.topics:
            known[each.name or ""] = (max(0, each.topic_authorized_operations), until_s)
