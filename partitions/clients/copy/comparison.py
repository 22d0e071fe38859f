"""Compares a copy with what was requested. Every backup, restore and mirror command bases its
success on this.

Each topic, partition, group, setting, ACL, quota and user of the source gets a verdict. Topics are
matched by name, because copies have ids of their own.
"""

from collections import Counter
from collections.abc import Collection, Iterator, Mapping
from enum import StrEnum
from typing import Any, NamedTuple

from metadata.cluster.settings import topic_definition
from partitions.clients.copy import entries, refusals
from partitions.clients.copy.cluster import settings
from partitions.clients.copy.entries import ClusterEntry, Made
from partitions.clients.copy.in_use import InUse
from partitions.clients.copy.model import (
    NOT_READ,
    OVERTAKEN_ENDING,
    UNREADABLE,
    ClusterDescription,
    CopiedGroup,
    CopiedOffset,
    CopySubject,
    OffsetSpan,
    SourceTopic,
    offsets_text,
)
from partitions.clients.copy.refusals import Refusals
from partitions.clients.kafka import delays
from partitions.clients.kafka.groups.progress import GroupPosition
from partitions.protocol.records.dead_letters import REPLAY_GROUP
from partitions.protocol.records.unsent import JournalEntry, Unsent, decode_entry


class CopyVerdict(StrEnum):
    """Classifies how one item of the source, such as a topic or an ACL, compares with its copy."""

    EQUAL = "equal"
    LEFT_OUT = "left_out"
    """The user's options excluded the item from the copy."""
    NOTICE = "notice"
    """The copy differs from the source, but for a harmless reason that the manual lists."""
    BEHIND = "behind"
    """The copy lags behind the source. That counts as a difference, but a running mirror always has
    some."""
    DIFFERENT = "different"


class ComparedItem(NamedTuple):
    """The result of comparing one item of the source cluster, such as a topic or an ACL, with its
    copy. It has a message, unless the item is equal or was excluded from the copy."""

    subject: CopySubject | None
    """The kind of item that was compared, such as a topic or an ACL. It is None for a message about
    no such item, for example about something that could not be read from the source cluster."""
    verdict: CopyVerdict
    text: str = ""
    location: tuple[str, int | None] | None = None
    """The topic and the partition whose records the message is about. Without a partition, it is
    about all records of the topic."""


class CopyComparison(NamedTuple):
    """The result of comparing a source with its copy: a verdict on every item of the source."""

    items: list[ComparedItem]

    @property
    def differences(self) -> list[str]:
        """Return the messages about items that differ or lag behind. The copy is complete if there
        are none."""
        return self.texts(CopyVerdict.DIFFERENT, CopyVerdict.BEHIND)

    @property
    def notices(self) -> list[str]:
        """Return the messages that are shown to the user, but do not change the exit code."""
        return self.texts(CopyVerdict.NOTICE)

    def texts(self, *verdicts: CopyVerdict) -> list[str]:
        """Return the distinct messages of the items that have one of these verdicts."""
        return list({each.text: None for each in self.items if each.verdict in verdicts})

    def counts(self) -> dict[str, dict[str, int]]:
        """Count the compared items by their kind (such as topic or ACL), and then by outcome (such
        as equal or different)."""
        found: dict[str, dict[str, int]] = {}
        for (subject, verdict), count in Counter([each[:2] for each in self.items]).items():
            if subject is not None:
                found.setdefault(subject.value, {})[verdict.value] = count
        return found


def is_purge(topic: str, groups: Mapping[str, CopiedOffset | GroupPosition], gap: range) -> bool:
    """Return whether deleting a partition's offsets `gap` was a *purge*: all its `groups` (at least
    one) had read that far, or a replay had sent these dead letters back."""
    offsets = {name: each.offset for name, each in groups.items()}
    if (replay := groups.get(REPLAY_GROUP + topic)) and replay.offset >= gap.stop:
        # A replay's offset passes dead letters that it has not sent. Its metadata lists those.
        entry = decode_entry(replay.metadata or "") or JournalEntry([replay.offset])
        if Unsent(0, entry.bounds[-1], [entry]).first_from(gap.start) >= gap.stop:
            return True
        if not entry.previous_page:
            del offsets[REPLAY_GROUP + topic]
    return bool(offsets) and min(offsets.values()) >= gap.stop


def purge_text(start: int, end: int) -> str:
    """Return the message for records that the source purged before they were copied."""
    return f"the source has purged {offsets_text(start, end)}, consumed but not copied"


def overtaken_text(start: int, end: int) -> str:
    """Return the message for records that the source deleted before they were copied, and that a
    group may still have needed."""
    return f"the source has deleted {offsets_text(start, end)}{OVERTAKEN_ENDING}"


def compare(
    source: ClusterDescription,
    copy: ClusterDescription,
    made: Mapping[CopySubject, Made] | None = None,
    in_use: InUse | None = None,
    refused: Refusals | None = None,
) -> CopyComparison:
    """Compare the descriptions of a source cluster and its copy, and give a verdict on each topic,
    partition, group, setting, ACL, quota and user of the source.

    `made` and `in_use` are for mirrors. `made` has the values that the mirror has recorded as
    written by itself. `in_use` identifies entries that it must not change because topics open to
    producers depend on them. A difference in those is only a notice.

    If the target has `refused` an item that differs, the finding has the sentence about that.
    """
    refused = refused or {}
    found = [ComparedItem(CopySubject.TOPIC, CopyVerdict.LEFT_OUT) for _ in source.left_out]
    found += [
        ComparedItem(
            CopySubject.TOPIC, CopyVerdict.DIFFERENT, f"{name}: {UNREADABLE}", (name, None)
        )
        for name in source.unreadable
    ]
    for text in source.omitted:
        found.append(
            ComparedItem(
                None, CopyVerdict.DIFFERENT if text in source.denied else CopyVerdict.NOTICE, text
            )
        )
    copies = {topic.name: topic for topic in copy.topics}
    for topic in source.topics:
        own = list(_topic(topic, copies.get(topic.name)))
        found += own
        if CopyComparison(own).differences:
            found += _refusals_of_topic(topic.name, refused)
    pairs = {
        topic.id: (topic, copies[topic.name]) for topic in source.topics if topic.name in copies
    }
    groups = {(group.name, group.is_share): group for group in copy.groups}
    has_lacking_groups = False
    for group in source.groups:
        if group.offsets:
            own = list(_group(group, groups.get((group.name, group.is_share)), pairs, refused))
            has_lacking_groups |= bool(own)
            found += own or [ComparedItem(CopySubject.GROUP, CopyVerdict.EQUAL)]
    for text in copy.denied if has_lacking_groups else ():
        found.append(ComparedItem(None, CopyVerdict.NOTICE, f"in the target, {text}"))
    present = entries.of_description(copy)
    for subject, wanted in entries.of_description(source).items():
        if wanted and NOT_READ.get(subject) in copy.omitted:
            refusal = refused.get(refusals.WHOLE.get(subject, ""))
            text = refusal or f"in the target, {NOT_READ[subject]}"
            found.append(ComparedItem(subject, CopyVerdict.DIFFERENT, text))
            continue
        written = (made or {}).get(subject, {})
        kept = in_use.kept(subject, wanted, present[subject], written) if in_use else {}
        found += _entries(subject, wanted, present[subject], written, kept, refused)
        if made is not None and subject not in source.unseen:
            found += _surplus(subject, wanted, present[subject], written, kept, refused)
    return CopyComparison(found)


def _topic(topic: SourceTopic, copy: SourceTopic | None) -> Iterator[ComparedItem]:
    if copy is None:
        text = f"{topic.name}: the topic is not copied"
        yield ComparedItem(CopySubject.TOPIC, CopyVerdict.DIFFERENT, text, (topic.name, None))
        return
    yield from list(_topic_settings(topic, copy)) or [
        ComparedItem(CopySubject.TOPIC, CopyVerdict.EQUAL)
    ]
    for number, span in enumerate(topic.partitions):
        verdict, text = _records(
            span, copy.partitions[number] if number < len(copy.partitions) else None
        )
        if verdict is CopyVerdict.EQUAL and topic.delay_states and copy.delay_target:
            verdict, text = _delay_state(topic, copy, number)
        yield ComparedItem(
            CopySubject.PARTITION,
            verdict,
            text and f"{topic.name}-{number}: {text}",
            (topic.name, number),
        )


def _refusals_of_topic(name: str, refused: Refusals) -> Iterator[ComparedItem]:
    for what in (refusals.of_topic(name), refusals.of_topic_settings(name)):
        if what in refused:
            yield ComparedItem(None, CopyVerdict.DIFFERENT, refused[what])


def _topic_settings(topic: SourceTopic, copy: SourceTopic) -> Iterator[ComparedItem]:
    texts: list[str] = []
    if len(copy.partitions) > len(topic.partitions):
        texts.append(f"the copy has {len(copy.partitions)} partitions, not {len(topic.partitions)}")
    present, left_out = copy.effective, list[str]()
    unequal = {key: value for key, value in topic.settings.items() if present.get(key) != value}
    for key, value in settings.accepted(unequal, topic_definition, (), left_out.append).items():
        if settings.follows_source(key) and not settings.is_same(key, value, present.get(key)):
            texts.append(
                f"{key} is {present.get(key) or 'not set'} in the copy, and {value} in the source"
            )
    for verdict, own in (CopyVerdict.DIFFERENT, texts), (CopyVerdict.NOTICE, left_out):
        yield from (
            ComparedItem(CopySubject.TOPIC, verdict, f"topic {topic.name}: {text}") for text in own
        )


def _records(span: OffsetSpan | None, copied: OffsetSpan | None) -> tuple[CopyVerdict, str]:
    if span is None:
        return CopyVerdict.DIFFERENT, "its leader in the source has not answered"
    if copied is None:
        return CopyVerdict.DIFFERENT, "the partition is not copied, or its copy cannot be read"
    if copied.end < span.end:
        return CopyVerdict.BEHIND, f"the copy lacks {offsets_text(copied.end, span.end)}"
    if copied.end > max(span.end, copied.start):
        return CopyVerdict.DIFFERENT, f"the source ends at offset {span.end}, before the copy"
    if copied.start > span.start:
        return CopyVerdict.DIFFERENT, f"the copy lacks {offsets_text(span.start, copied.start)}"
    return CopyVerdict.EQUAL, ""


def _delay_state(topic: SourceTopic, copy: SourceTopic, number: int) -> tuple[CopyVerdict, str]:
    state, copied = [
        each.delay_states[number] if number < len(each.delay_states) else None
        for each in (topic, copy)
    ]
    if state is None or (
        state.data and (copied is None or not delays.includes(copied.data, state.data))
    ):
        text = "the copy does not know all that the delay topic has delivered or cancelled"
        if state is None or copied is None:
            text += ", or that cannot be read: it takes a leader, and READ on the topic"
        return CopyVerdict.BEHIND, text
    return CopyVerdict.EQUAL, ""


def _group(
    group: CopiedGroup,
    copy: CopiedGroup | None,
    topics: Mapping[str, tuple[SourceTopic, SourceTopic]],
    refused: Refusals,
) -> Iterator[ComparedItem]:
    copied = {(each.topic_id, each.partition): each.offset for each in copy.offsets} if copy else {}
    for each in group.offsets:
        if each.topic_id not in topics:  # the topic has its own finding
            continue
        topic, topic_copy = topics[each.topic_id]
        span = topic.partitions[each.partition]
        offset = copied.get((topic_copy.id, each.partition))
        why = ""
        if offset is None:
            verdict = CopyVerdict.DIFFERENT
        elif offset < min(each.offset, span.end if span else each.offset):
            verdict = CopyVerdict.BEHIND
        elif offset > max(each.offset, span.start if span and group.is_share else 0):
            verdict = CopyVerdict.NOTICE
        elif span and each.offset > max(offset, topic.watermarks.get(each.partition, span.end)):
            verdict, why = CopyVerdict.NOTICE, ", which is beyond the partition's end"
        else:
            continue
        names = (
            refusals.of_offset(group.name, topic.name, each.partition),
            refusals.of_offsets(group.name),
        )
        if verdict is not CopyVerdict.NOTICE and (refusal := refusals.first(refused, *names)):
            yield ComparedItem(CopySubject.GROUP, CopyVerdict.DIFFERENT, refusal)
            continue
        has = "no offset" if offset is None else f"offset {offset}"
        text = f"group {group.name} has {has} in {topic.name}-{each.partition}"
        yield ComparedItem(
            CopySubject.GROUP, verdict, f"{text}, and {each.offset} in the source{why}"
        )


def _entries(
    subject: CopySubject,
    wanted: Mapping[str, ClusterEntry[Any]],
    present: Mapping[str, ClusterEntry[Any]],
    made: Made,
    kept: Mapping[str, str],
    refused: Refusals,
) -> Iterator[ComparedItem]:
    """Compare the source's entries of one kind (`wanted`), such as its ACLs or quotas, with the
    target's (`present`), and yield a verdict on each source entry.

    A setting that was never copied is only a notice, because a target skips settings that are
    unknown or have side effects.
    """
    foreign = entries.foreign(present, made)
    is_setting = subject in (CopySubject.SETTING, CopySubject.GROUP_SETTING)
    for key, entry in wanted.items():
        if key in present and present[key].value == entry.value:
            yield ComparedItem(subject, CopyVerdict.EQUAL)
        elif entry.name in foreign:
            yield ComparedItem(
                subject, CopyVerdict.NOTICE, entries.kept_text(foreign[entry.name], entry)
            )
        elif key in kept:
            yield ComparedItem(subject, CopyVerdict.NOTICE, kept[key])
        elif refusal := _refusal_of(subject, entry, refused):
            yield ComparedItem(subject, CopyVerdict.DIFFERENT, refusal)
        else:
            is_left_out = is_setting and key not in present and key not in made
            text = f"{entry.name} {entries.change_text(True, key in present)}"
            yield ComparedItem(
                subject, CopyVerdict.NOTICE if is_left_out else CopyVerdict.DIFFERENT, text
            )


def _refusal_of(subject: CopySubject, entry: ClusterEntry[Any], refused: Refusals) -> str | None:
    return refusals.first(refused, refusals.of_entry(entry), refusals.WHOLE.get(subject, ""))


def _surplus(
    subject: CopySubject,
    wanted: Collection[str],
    present: Mapping[str, ClusterEntry[Any]],
    made: Made,
    kept: Mapping[str, str],
    refused: Refusals,
) -> Iterator[ComparedItem]:
    foreign = entries.foreign(present, made)
    for key, entry in [each for each in present.items() if each[0] not in wanted]:
        if entry.name not in foreign and key in kept:
            yield ComparedItem(subject, CopyVerdict.NOTICE, kept[key])
        elif entry.name not in foreign:
            text = f"{entry.name} {entries.change_text(False, True)}"
            refusal = _refusal_of(subject, entry, refused)
            yield ComparedItem(subject, CopyVerdict.DIFFERENT, refusal or text)
        elif subject in (CopySubject.ACL, CopySubject.USER):
            yield ComparedItem(
                subject, CopyVerdict.NOTICE, f"{entry.name} is only in this cluster, and stays"
            )
