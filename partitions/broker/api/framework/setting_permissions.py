"""Decides who may give a setting to a topic, a group or brokers.

Some settings make the brokers read or write other data on the client's behalf. Their definitions
say what that needs (`ConfigDef.permissions`). Every path that takes such settings from a client
asks here, besides checking that the client may create or change the resource at all.
"""

from collections.abc import Iterable, Mapping

from metadata.cluster.acls import AclOperation
from metadata.cluster.decisions.delays import target_of
from metadata.cluster.image import MetadataImage
from metadata.cluster.live_settings import ALL_BROKERS
from metadata.cluster.records import ConfigResource, ConfigResourceType
from metadata.cluster.settings.definition import ConfigDef, PermissionOn, SettingPermission
from metadata.cluster.settings.delays import DELAY_TARGET
from metadata.cluster.settings.table import BROKER_CONFIGS, TOPIC_CONFIGS, every_group_config
from partitions.broker.api.framework.authorization import REFUSALS
from partitions.broker.api.framework.context import RequestContext
from partitions.broker.api.framework.delay_permissions import require_write_on_targets
from partitions.broker.api.framework.services import BaseServices
from partitions.broker.security import CLUSTER, Resource, ResourceKind, topic_resource
from partitions.protocol.errors import KafkaError

_NAME_CHARACTERS_MAX = 249


def require_setting_permissions(
    services: BaseServices,
    context: RequestContext,
    owner: Resource,
    given: Iterable[tuple[str, str | None]],
    *,
    is_new: bool,
) -> None:
    """Raise KafkaError unless the client may give these settings to `owner`: a topic, a group, or
    the cluster for settings of brokers.

    A value that is stored already needs nothing, because tools send all settings again to change
    one. With `is_new`, nothing counts as stored: a topic of that name may be gone by the time that
    the controller decides.
    """
    definitions = _definitions(owner)
    stored = {} if is_new else _stored(services.image(), owner)
    for name, text in given:
        value = (text or "").strip()
        if name in definitions and value and value != stored.get(name):
            for permission in definitions[name].permissions:
                _require(services, context, name, permission, _resource(permission, owner, value))
                if permission.on is PermissionOn.NAMED_TOPIC:
                    require_write_on_targets(services, context, value)


def _definitions(owner: Resource) -> Mapping[str, ConfigDef]:
    if owner == CLUSTER:
        return BROKER_CONFIGS
    return TOPIC_CONFIGS if owner.kind is ResourceKind.TOPIC else every_group_config()


def _stored(image: MetadataImage, owner: Resource) -> Mapping[str, str]:
    """Return the settings that change nothing if they are sent again."""
    if owner == CLUSTER:
        return image.config(ALL_BROKERS)  # A single broker has no setting with permissions.
    if owner.kind is not ResourceKind.TOPIC:
        return image.config(ConfigResource(ConfigResourceType.GROUP, owner.name))
    stored = dict(image.topic_config(owner.name))
    if target_of(image, stored) is None:
        # The same name would bind the delay topic to a topic that it does not deliver to yet.
        stored.pop(DELAY_TARGET, None)
    return stored


def _resource(permission: SettingPermission, owner: Resource, value: str) -> Resource:
    if permission.on is PermissionOn.NAMED_TOPIC:
        return topic_resource(value)
    return CLUSTER if permission.on is PermissionOn.CLUSTER else owner


def _require(
    services: BaseServices,
    context: RequestContext,
    setting: str,
    permission: SettingPermission,
    resource: Resource,
) -> None:
    operations = [AclOperation[name] for name in permission.any_of]
    if any(services.access.is_allowed(context, each, resource) for each in operations):
        return
    services.access.audit.refused(context, operations[0], resource)
    where = f"{resource.kind.name.lower()} {resource.name[:_NAME_CHARACTERS_MAX]}"
    if resource == CLUSTER:
        where = "the cluster"
    text = f"{setting} needs {' or '.join(permission.any_of)} on {where}"
    raise KafkaError(REFUSALS[resource.kind], text)
