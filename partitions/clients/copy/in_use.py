"""Decides which settings, ACLs, quotas and users a mirror must no longer change in its target
cluster, although it wrote them itself.

A *promoted* topic is one that is no longer mirrored, and is open to producers. But users, quotas,
ACLs and default settings apply to the whole cluster, so changing them could still break the clients
of such a topic.
"""

from bisect import bisect_left
from collections.abc import Collection, Iterable, Mapping
from typing import Any, Final

from metadata.cluster.acls import WILDCARD, AclPermission, AclResourceType, PatternType
from partitions.clients.copy import entries
from partitions.clients.copy.entries import ClusterEntry, Made, may_be_anybody
from partitions.clients.copy.model import AclBinding, CopiedUser, CopySubject, Quota

_SETTINGS: Final = (CopySubject.SETTING, CopySubject.GROUP_SETTING, CopySubject.QUOTA)


class InUse:
    """Decides whether a mirror's change to a setting, ACL, quota or user could disturb clients of
    the target cluster.

    It knows the promoted topics (former mirror topics that are now open to producers), the
    principals and groups that use them, and whether any other topic is open.
    """

    def __init__(
        self,
        promoted: Collection[str] = (),
        *,
        has_open_topics: bool = False,
        acls: Iterable[AclBinding] = (),
        groups: Mapping[str, Collection[str]] | None = None,
    ) -> None:
        """Describe the target cluster: `promoted` names its former mirror topics that are now open
        to producers, and `acls` are its ACLs. `groups` maps each consumer group to the topics in
        which it has offsets."""
        self._promoted = sorted(promoted)
        self._has_open_topics = has_open_topics
        self._groups = groups or {}
        matching = [(acl, topic) for acl in acls if (topic := self._matched_by(acl))]
        self._principals = {acl.principal: topic for acl, topic in matching}
        """Maps each principal that an ACL of a promoted topic names to one such topic."""
        wide = [(acl, topic) for acl, topic in matching if may_be_anybody(acl.principal)]
        self._for_all = next((topic for _, topic in wide), None)
        """A promoted topic with an ACL that may apply to any user, or None."""
        allowed = (topic for acl, topic in wide if acl.permission == AclPermission.ALLOW)
        self._open_to_all = next(allowed, None)
        """A promoted topic that an ACL may open to any user, or None."""

    def kept(
        self,
        subject: CopySubject,
        source: Mapping[str, ClusterEntry[Any]],
        present: Mapping[str, ClusterEntry[Any]],
        made: Made,
    ) -> dict[str, str]:
        """Find the settings, ACLs, quotas or users that differ from the source, but that a mirror
        must not change, for example because the target's clients depend on them. Returns a message
        for each, by key."""
        found, names = {}, {entry.name for entry in present.values()}
        for key, entry in {**present, **source}.items():
            if key in source and key in present and present[key].value == entry.value:
                continue
            was_removed = key not in present and entries.was_written(made.get(key, ()))
            is_new = entry.name not in names and not was_removed
            what = f"{entry.name} {entries.change_text(key in source, key in present)}"
            if was_removed and subject in _SETTINGS:
                found[key] = f"{what}, because it was removed in this cluster"
            elif topic := self._reached_by(subject, entry.thing, is_new, key in present):
                found[key] = f"{what}; it stays as it is here, because topic {topic} is promoted"
            elif subject is CopySubject.SETTING and key in present and self._has_open_topics:
                found[key] = f"{what}; it stays as it is here, because there are other topics"
        return found

    def _reached_by(
        self, subject: CopySubject, thing: object, is_new: bool, is_present: bool
    ) -> str | None:
        """Return the name of a promoted topic (a former mirror topic, now open to producers) whose
        clients may be affected if the ACL, user, quota or setting `thing` is added, changed or
        removed. Returns None if the change is safe."""
        if not self._promoted:
            return None
        any_topic = self._promoted[0]
        match thing:
            case AclBinding() if thing.resource_type == AclResourceType.TOPIC:
                return self._matched_by(thing)
            case AclBinding() if not is_present and thing.permission == AclPermission.ALLOW:
                return None
            case AclBinding():  # Clients also need their groups and transactional ids.
                if may_be_anybody(thing.principal) and self._principals:
                    return any_topic
                return self._principals.get(thing.principal) or self._for_all
            case CopiedUser() if is_new:
                return self._principals.get(f"User:{thing.user}") or self._open_to_all
            case Quota() if is_new and all(name is not None for _, name in thing.entity):
                # Any client may have the client id or the address of a quota without a user.
                if (user := dict(thing.entity).get("user")) is not None:
                    return self._principals.get(f"User:{user}") or self._open_to_all
            case (str(group), _) if subject is CopySubject.GROUP_SETTING and (
                is_new or group in self._groups
            ):
                return next(filter(self._is_promoted, self._groups.get(group, ())), None)
        return any_topic

    def _matched_by(self, acl: AclBinding) -> str | None:
        name = acl.resource_name
        if acl.resource_type != AclResourceType.TOPIC:
            return None
        if acl.pattern_type == PatternType.PREFIXED:
            return self._first_with_prefix(name)
        if name == WILDCARD:
            return self._first_with_prefix("")
        return name if self._is_promoted(name) else None

    def _is_promoted(self, name: str) -> bool:
        return self._first_with_prefix(name) == name

    def _first_with_prefix(self, prefix: str) -> str | None:
        at = bisect_left(self._promoted, prefix)
        return next((each for each in self._promoted[at : at + 1] if each.startswith(prefix)), None)
