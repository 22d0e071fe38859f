"""Decides who may redirect a share group's dead letters, or have its records copied into them.

Either would hand the group's records to the readers of the dead-letter topic. So it takes READ on
the topics of the group, which only its coordinator knows. For the topics that it reads later,
see `partitions.broker.api.framework.dead_letter_owners`.
"""

from collections.abc import Callable, Mapping

from metadata.cluster.records import ConfigResource, ConfigResourceType
from metadata.cluster.settings.consistency import DEAD_LETTERS
from metadata.cluster.settings.groups.dead_letter_owner import COPIES
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.framework.authorization import REFUSALS
from partitions.broker.api.framework.context import RequestContext, guarded
from partitions.broker.api.framework.dead_letter_owners import gains_nothing
from partitions.broker.coordinators.groups.share_topics import TopicsOfGroup
from partitions.broker.security import Operation, group_resource, topic_resource
from partitions.protocol.errors import KafkaError


def needs_check(
    services: AdminServices, context: RequestContext, group: str, given: Mapping[str, str | None]
) -> bool:
    """Return whether `check` has to allow these new values of the group's settings."""
    access = services.access
    if not access.authorizer.has_acls or access.authorizer.is_super_user(context):
        return False
    stored = services.image().config(ConfigResource(ConfigResourceType.GROUP, group))
    topic = (given.get(DEAD_LETTERS) or "").strip() or stored.get(DEAD_LETTERS)
    copies = (given.get(COPIES) or "false").strip().lower()
    if topic == stored.get(DEAD_LETTERS) and copies in ("false", stored.get(COPIES)):
        return False
    return not gains_nothing(services, context, group, topic)


def check(
    services: AdminServices,
    context: RequestContext,
    group: str,
    done: Callable[[KafkaError | None], None],
) -> None:
    """Call `done` with None if the client may read the group's topics, or else with the error.

    A queue's topic has the name of its group, and counts before any worker has joined. A group
    that has no topic yet may only be set up by somebody who could join it.
    """

    def answered(found: TopicsOfGroup) -> None:
        if not found.is_known:
            text = "the group's coordinator does not say which topics it reads: try again, or ask "
            done(KafkaError(found.error, text + "a super user"))
            return
        image = services.image()
        topics = [image.topics[each].name for each in found.ids if each in image.topics]
        topics += [*found.subscribed, *([group] if image.topic(group) else [])]
        for each in [topic_resource(name) for name in topics] or [group_resource(group)]:
            if not services.access.may_access(context, Operation.READ, each):
                what = "all topics that the group reads" if topics else "the group"
                text = f"changing the dead letters of a group needs READ on {what}"
                done(KafkaError(REFUSALS[each.kind], text))
                return
        done(None)

    services.share_group_topics.ask(group, guarded(context, answered))
