"""Handles UpdateFeatures (57), which raises the cluster's feature level, `quorate.version`.

Either all changes of a request are made, or none. The levels of Kafka's own features are fixed by
the release, so they can only be "changed" to the level that they have.
"""

from collections.abc import Mapping

from metadata.cluster.feature_levels import LEVEL_FEATURE
from metadata.cluster.quorum.controller_operations import UPDATE_FEATURES
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.api.discovery.api_versions import kafka_features
from partitions.broker.api.framework.context import Answer, RequestContext
from partitions.broker.api.framework.controller_calls import RequestItems
from partitions.broker.security import CLUSTER, Operation
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import update_features as schema

FEATURES_MAX = 100
_CHANGEABLE = f"The only feature that can be changed is {LEVEL_FEATURE}"
_UPGRADE_TYPES = (1, 2, 3)
"""Upgrade, safe downgrade and unsafe downgrade."""


def handle(
    services: AdminServices, context: RequestContext, request: schema.UpdateFeaturesRequest
) -> Answer[schema.UpdateFeaturesResponse]:
    """Forward a new feature level to the controller, which asks the brokers whether they support
    it."""
    services.access.require(context, Operation.ALTER, CLUSTER)
    updates = request.feature_updates
    if len(updates) > FEATURES_MAX:
        raise KafkaError(ErrorCode.INVALID_REQUEST, f"at most {FEATURES_MAX} features are allowed")
    if len({each.feature for each in updates}) < len(updates):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "a feature is given twice")
    items = RequestItems[schema.UpdateFeaturesResponse]()
    body = schema.UpdateFeaturesResponse(
        results=[schema.UpdatableFeatureResult(feature=each.feature) for each in updates]
    )
    for each in updates:
        if each.feature == LEVEL_FEATURE:
            level = each.max_version_level
            items.ask(body, {"level": level}, f"feature:{LEVEL_FEATURE}={level}")
        else:
            _check_fixed(each, kafka_features(services.image().feature_level))
    extra = {"validate_only": request.validate_only}
    return services.calls.forward(context, UPDATE_FEATURES, extra, items, body, request.timeout)


def _check_fixed(update: schema.FeatureUpdateKey, levels: Mapping[str, int]) -> None:
    name, level = update.feature, update.max_version_level
    if update.upgrade_type not in _UPGRADE_TYPES:
        text = f"upgrade_type {update.upgrade_type} is unknown"
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, text)
    if name not in levels:
        text = f"there is no feature {name[:80]!r}. {_CHANGEABLE}"
        raise KafkaError(ErrorCode.INVALID_UPDATE_VERSION, text)
    if level != levels[name]:
        raise KafkaError(
            ErrorCode.INVALID_UPDATE_VERSION,
            f"{name} is always at level {levels[name]}. {_CHANGEABLE}",
        )
