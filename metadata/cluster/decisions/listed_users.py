"""Makes SCRAM's users follow the list that a container's broker reports at each start.

Only a difference from that broker's previous list counts. So a broker that restarts with outdated
variables takes nothing back. `metadata.cluster.listed_users` describes the records.
"""

from collections.abc import Iterable, Mapping
from typing import Final

from metadata.cluster.decisions.credentials import alter_credentials
from metadata.cluster.decisions.decision import Decision
from metadata.cluster.image import MetadataImage
from metadata.cluster.listed_users import (
    ONCE,
    ORIGINS,
    REPORTERS,
    ListedUser,
    UserList,
    fingerprint,
    followed_digest,
    list_of,
    origin_record,
    stored,
)
from metadata.cluster.records import ConfigSet, Record, ScramCredentialSet
from metadata.cluster.scram_credentials import NOBODY, ScramMechanism

_NAMES_SHOWN: Final = 20
_NOT_FOLLOWING: Final = (
    "these SCRAM users do not follow KAFKA_CLIENT_USERS, because they were created, changed or "
    "deleted by other means, or are of unknown origin. Manage them with `quorate user`"
)
_LEFT: Final = (
    "these users are not in KAFKA_CLIENT_USERS, but can still log in with SCRAM, because they were "
    "changed by other means, or are of unknown origin. Run `quorate user delete` for each that has "
    "left"
)
_LISTED_ELSEWHERE: Final = (
    "these users can log in until they are removed from KAFKA_CLIENT_USERS of all running brokers"
)


def follow_list(
    image: MetadataImage, node: int, reported: UserList, secret: bytes
) -> Decision[list[str]]:
    """Create, change and delete users as the list of broker `node` has changed, and return warnings
    for its log. `secret` is that of `alter_credentials`."""
    records: list[Record] = []
    placeholder: list[Record] = []
    for user in reported.users:
        if _is_taken_from_list(image, node, user):
            changes = dict(zip(map(int, ScramMechanism), user.credentials, strict=True))
            made = alter_credentials(image, user.name, changes, secret).records
            if NOBODY not in image.credentials:
                placeholder, made = [made[0]], made[1:]
            records += [*made, origin_record(user)]
    taken = {each.user for each in records if isinstance(each, ScramCredentialSet)}
    now = {user.name: user.digest for user in reported.users}
    apart = [
        name
        for name in now.keys() - taken
        if not followed_digest(image, name) and image.config(ORIGINS).get(name) != ONCE
    ]
    left = [
        name
        for name, expected in reported.unknown.items()
        if name not in image.config(ORIGINS) and fingerprint(stored(image, name)) == expected
    ]
    removed = [each for each in map(int, image.config(REPORTERS)) if each not in image.brokers]
    lists = {each: dict[str, str]() for each in removed} | {node: now}
    dropped = {name for each in lists for name in image.config(list_of(each))} - now.keys()
    elsewhere = _listed_by_others(image, node, dropped)
    for name in sorted(dropped - elsewhere):
        if followed_digest(image, name):
            records += [ScramCredentialSet(name, int(each), None) for each in ScramMechanism]
        elif any(stored(image, name)):
            left.append(name)
        records.append(ConfigSet(*ORIGINS, name, None))
    for each, digests in lists.items():
        records += _list_records(image, each, digests)
    records += [ConfigSet(*REPORTERS, str(each), None) for each in removed if each != node]
    if str(node) not in image.config(REPORTERS):
        records.append(ConfigSet(*REPORTERS, str(node), ""))
    warnings = {_NOT_FOLLOWING: apart, _LEFT: left, _LISTED_ELSEWHERE: list(elsewhere)}
    texts = [f"{text}: {_shown(names)}" for text, names in warnings.items() if names]
    return Decision((*placeholder, *records), texts)


def _is_taken_from_list(image: MetadataImage, node: int, user: ListedUser) -> bool:
    """Return whether a user gets the credentials of the list."""
    before = image.config(list_of(node)).get(user.name)
    if user.name in image.config(ORIGINS):
        present = followed_digest(image, user.name)
        return present is not None and user.digest not in (present, before)
    if any(credentials := stored(image, user.name)):
        return credentials == user.credentials  # as an earlier release has created it
    # A user who is missing at a broker's first report may have been deleted by other means.
    return before is None and str(node) in image.config(REPORTERS)


def _listed_by_others(image: MetadataImage, node: int, names: set[str]) -> set[str]:
    """Return those of `names` that another running broker lists."""
    running = [each for each, broker in image.brokers.items() if not broker.fenced]
    others = [image.config(list_of(each)) for each in running if each != node]
    return {name for name in names if any(name in each for each in others)}


def _list_records(image: MetadataImage, node: int, digests: Mapping[str, str]) -> list[ConfigSet]:
    before = image.config(list_of(node))
    return [
        ConfigSet(*list_of(node), name, digests.get(name))
        for name in sorted({*before, *digests})
        if before.get(name) != digests.get(name)
    ]


def _shown(names: Iterable[str]) -> str:
    ordered = sorted(set(names))
    more = len(ordered) - _NAMES_SHOWN
    return ", ".join(ordered[:_NAMES_SHOWN]) + (f" and {more} more" if more > 0 else "")
