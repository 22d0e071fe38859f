"""Encodes the *copy state* of a topic that a mirror or a restore is filling, in its setting
`import.source`.

    mirror    CLUSTER/TOPIC_ID [stopped: REASON]
    restore   CLUSTER/TOPIC_ID restore of POINT_MS [until TIME_MS] [with all records] [opening CRC]

Copiers of earlier releases compare these texts, so the format must not change. Only this module
parses it.
"""

from collections.abc import Callable
from typing import Final, NamedTuple

from partitions.clients.copy.cluster.current_broker import latest_metadata
from partitions.clients.copy.cluster.describing import Entries, described
from partitions.clients.copy.model import OVERTAKEN_ENDING, CopyFaultKind
from partitions.clients.kafka import Client, imports
from partitions.clients.kafka.configs import ConfigOwnerType

_REASON_CHARACTERS_MAX: Final = 800
_HEX_DIGITS: Final = frozenset("0123456789abcdef")
_STOPPED: Final = " stopped: "
_RESTORE: Final = " restore of "
_OPENING: Final = " opening "
_UNTIL: Final = " until "
_ALL_RECORDS: Final = " with all records"


class RestoreScope(NamedTuple):
    """The arguments with which a restore was started. Only a restore with the same scope may resume
    it."""

    point_ms: int
    """The time of the backup's newest recovery point at the moment when the restore was first
    started. A resumed restore ignores later points."""
    until_ms: int | None = None
    all_records: bool = False


class CopyState(NamedTuple):
    """Names the source cluster and topic from which a topic is being mirrored or restored."""

    cluster_id: str
    topic_id: str
    restore: RestoreScope | None = None
    """The arguments of the restore that fills the topic, or None if a mirror fills it."""
    stopped: str | None = None
    """The reason why the topic's mirroring has stopped, or None while it continues."""
    opening: str = ""
    """A checksum of the names of all topics of a restore, or empty. A restore sets it on its last
    topic once all data is written, so that it can be resumed if it crashes while opening the topics
    to producers."""
    stopped_by: CopyFaultKind | None = None
    """The kind of fault that stopped the topic's mirroring. Only the fault's message is stored, so
    after `decode` this is either OVERTAKEN (the source deleted records before they were copied) or
    None."""


def encode(copy_state: CopyState) -> str:
    """Serialize a copy state (the source from which a topic is mirrored or restored) as the value
    of the topic setting `import.source`. If mirroring has stopped, the reason is included,
    shortened to one line of limited length."""
    text = f"{copy_state.cluster_id}/{copy_state.topic_id}"
    if (scope := copy_state.restore) is not None:
        until = "" if scope.until_ms is None else f"{_UNTIL}{scope.until_ms}"
        text += f"{_RESTORE}{scope.point_ms}{until}{_ALL_RECORDS * scope.all_records}"
        return f"{text}{_OPENING}{copy_state.opening}" if copy_state.opening else text
    words = (copy_state.stopped or "").translate(dict.fromkeys(range(32), " ")).split()
    return text + _STOPPED + " ".join(words)[:_REASON_CHARACTERS_MAX] if words else text


def decode(text: str) -> CopyState | None:
    """Parse the topic setting `import.source`, which names the source from which a topic is being
    mirrored or restored. Returns None if the text is empty, as it is for an ordinary topic, or if
    another tool wrote it."""
    head, _, reason = text.partition(_STOPPED)
    source, is_restore, scope = head.partition(_RESTORE)
    cluster_id, slash, topic_id = source.rpartition("/")
    if not slash or len(topic_id) != 32 or not _HEX_DIGITS.issuperset(topic_id):
        return None
    if not is_restore:
        kind = CopyFaultKind.OVERTAKEN if reason.endswith(OVERTAKEN_ENDING) else None
        return CopyState(cluster_id, topic_id, stopped=reason or None, stopped_by=kind)
    scope, _, opening = scope.partition(_OPENING)
    point, _, until = scope.removesuffix(_ALL_RECORDS).partition(_UNTIL)
    try:
        times = int(point), int(until) if until else None
    except ValueError:
        return None
    return CopyState(
        cluster_id, topic_id, RestoreScope(*times, scope.endswith(_ALL_RECORDS)), opening=opening
    )


def text_in(entries: Entries) -> str:
    """Return a topic's setting `import.source`, which names the source while a mirror or restore
    fills the topic. The result is empty for an ordinary topic, which is open to producers."""
    entry = entries.get(imports.SOURCE)
    return "" if entry is None else entry.value or ""


async def mirrored(
    client: Client, on_unreadable: Callable[[str], None] = lambda name: None
) -> dict[str, CopyState]:
    """Find the topics of a cluster that a mirror is filling. Returns, by topic name, each one's
    source cluster and topic, and the reason if its mirroring has stopped.

    `on_unreadable` is called for each topic that may be one, but whose settings are hidden.
    """
    names = [topic.name for topic in (await latest_metadata(client)).topics if topic.name]
    settings = await client.retrying(lambda: described(client, ConfigOwnerType.TOPIC, names))
    for name in names:
        if name not in settings:
            on_unreadable(name)
    copy_states = {name: decode(text_in(entries)) for name, entries in settings.items()}
    return {
        name: copy_state
        for name, copy_state in sorted(copy_states.items())
        if copy_state and copy_state.restore is None
    }
