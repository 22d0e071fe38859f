"""Copies what waiting rooms know besides their records, and decides where the copies deliver.

A room that is being filled delivers nothing. It is bound to its target when it is opened, and an
open room that is not bound holds its records until somebody sets its target again.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping

from msgspec.structs import replace

from metadata.input.text import hint
from metadata.settings.delays import DELAY_TARGET
from partitions.copy.model import RoomState, Topic


def unbound_text(room: str, target: str, why: str) -> str:
    """Return the sentence for a room that is opened without delivering."""
    cure = hint("quorate topic alter", room, options=f"--config {DELAY_TARGET}={target}")
    return f"{room} holds its records and delivers none, because {why}; to deliver them: {cure}"


def stateless_text(room: str, *, redelivers: bool) -> str:
    """Return the sentence for a room whose copy does not say which records are done."""
    effect = (
        "all its records are delivered, so some may arrive twice or though they were cancelled"
        if redelivers
        else "it delivers only new records; --redeliver delivers all the old ones too"
    )
    return f"the copy of {room} does not say which records were delivered: {effect}"


def repeats_text(room: str, target: str) -> str:
    """Return the sentence for a room whose state is older than the copy of its target."""
    return f"the last records that {room} has delivered may arrive twice in {target}"


def for_restore(
    topics: list[Topic],
    new_names: Mapping[str, str],
    *,
    is_asked: bool,
    keeps_target: bool,
    redelivers: bool,
    is_cut: bool,
    differs: Callable[[str], None],
) -> list[Topic]:
    """Point each room at the copy of its target. `new_names` has all restored topics by their old
    names. Into other topics, rooms only deliver if that `is_asked` for. With `keeps_target`, the
    user has named the target. `is_cut` means that the records end between two recovery points."""

    def restored(room: Topic) -> Topic:
        target = room.room_target
        is_brought = room.is_bound and target in new_names
        target = target if keeps_target else new_names.get(target, target)
        if not is_brought and not is_asked:
            differs(unbound_text(room.name, target, "this restore does not bring its target"))
        states = room.rooms + [None] * (len(room.partitions) - len(room.rooms))
        has_records = any(span and span.start < span.end for span in room.partitions)
        if has_records and (not room.rooms or None in room.rooms):
            differs(stateless_text(room.name, redelivers=redelivers or bool(room.rooms)))
        elif has_records and (is_cut or room.may_repeat or (is_asked and not is_brought)):
            differs(repeats_text(room.name, target))
        return replace(
            room,
            settings=room.settings | {DELAY_TARGET: target},
            rooms=[each or RoomState(b"") for each in states] if room.rooms or redelivers else [],
            is_bound=is_brought or is_asked,
        )

    return [restored(topic) if topic.room_target else topic for topic in topics]
