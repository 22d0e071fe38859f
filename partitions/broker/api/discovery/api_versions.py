"""Handles ApiVersions (18), which lists the APIs and versions that this broker serves.

Kafka's tools read the cluster's version from the feature `metadata.version`. We report that of the
Kafka release whose APIs we have, and nothing here depends on it. `group.version`, `share.version`
and `streams.version` show whether those kinds of groups are available. The cluster's own feature
level is `quorate.version`.
"""

from bisect import bisect_right
from collections.abc import Iterable
from typing import NamedTuple

from metadata.cluster.feature_levels import (
    CONSUMER_GROUPS,
    DEAD_LETTERS,
    FEATURES,
    LEVEL_FEATURE,
    STREAMS_GROUPS,
)
from partitions.broker.api.discovery.services import DiscoveryServices
from partitions.broker.api.framework.context import RequestContext
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import api_versions as schema
from partitions.protocol.wire.apikeys import OWN_KEYS_FROM, OWN_SOFTWARE

_SOFTWARE_CHARACTERS_MAX = 256
FEATURES_VERSION = 3
"""From this version, ApiVersions has the client's name (KIP-511) and features (KIP-584)."""
LEVEL_ZERO_VERSION = 4
"""From this version, ApiVersions may list features that begin at level 0. Older Java clients fail
on those."""
ROUTE_VERSION = 5
"""From this version of ApiVersions, the client may name the broker that it expects (KIP-1242)."""

FIXED_FEATURES = (
    # Kafka's levels of 3.3-IV3, the lowest that Kafka 4 knows, and of 4.4-IV2.
    ("metadata.version", 7, 33),
    # With 2, clients use the transactions of KIP-890.
    ("transaction.version", 0, 2),
)
"""ApiVersions reports these feature flags of Kafka, each given by its name and its lowest and
highest supported level. The highest level is always reported as finalized."""
GROUP_FEATURES = {
    "group.version": (CONSUMER_GROUPS,),
    "share.version": (CONSUMER_GROUPS, DEAD_LETTERS),
    "streams.version": (STREAMS_GROUPS,),
}
"""For each of Kafka's group features, the `quorate.version` that its levels 1, 2, ... need."""
NO_NODE = -1


def kafka_features(cluster_level: int) -> dict[str, int]:
    """Return the levels of Kafka's features that are in force at this `quorate.version`."""
    fixed = {name: last for name, _, last in FIXED_FEATURES}
    return fixed | {
        name: bisect_right(needs, cluster_level) for name, needs in GROUP_FEATURES.items()
    }


class VersionRange(NamedTuple):
    """The advertised versions of one API, both ends included."""

    key: int
    first: int
    last: int


class VersionsHandler:
    """Handles ApiVersions from a fixed list. Only our own client is shown our own requests."""

    __slots__ = ("_keys", "_with_own")

    def __init__(self, ranges: Iterable[VersionRange]) -> None:
        self._with_own = [
            schema.ApiVersion(api_key=r.key, min_version=r.first, max_version=r.last)
            for r in ranges
        ]
        self._keys = [each for each in self._with_own if each.api_key < OWN_KEYS_FROM]

    def handle(
        self,
        services: DiscoveryServices,
        context: RequestContext,
        request: schema.ApiVersionsRequest,
    ) -> schema.ApiVersionsResponse:
        """List the APIs and features, after validating the client's name and version as in
        KIP-511."""
        for value in (request.client_software_name, request.client_software_version):
            if context.api_version >= FEATURES_VERSION and not _plausible(value):
                raise KafkaError(
                    ErrorCode.INVALID_REQUEST, "client_software_name or _version is malformed"
                )
        if context.api_version >= ROUTE_VERSION:
            _check_route(services, request)
        image = services.image()
        levels = kafka_features(image.feature_level) | {LEVEL_FEATURE: image.feature_level}
        return schema.ApiVersionsResponse(
            error_code=0,
            api_keys=self._with_own if request.client_software_name == OWN_SOFTWARE else self._keys,
            supported_features=[
                each
                for each in _SUPPORTED
                if each.min_version or context.api_version >= LEVEL_ZERO_VERSION
            ],
            finalized_features=[_finalized(*each) for each in levels.items()],
            finalized_features_epoch=image.position.index,
        )

    def unsupported(self) -> schema.ApiVersionsResponse:
        """Build the response, to be sent in version 0, for a client whose ApiVersions is newer than
        ours (KIP-511)."""
        own = [key for key in self._keys if key.api_key == wire.ApiKey.API_VERSIONS]
        return schema.ApiVersionsResponse(
            error_code=ErrorCode.UNSUPPORTED_VERSION.value, api_keys=own
        )


def _finalized(name: str, level: int) -> schema.FinalizedFeatureKey:
    return schema.FinalizedFeatureKey(name=name, min_version_level=level, max_version_level=level)


_SUPPORTED = tuple(
    schema.SupportedFeatureKey(name=name, min_version=first, max_version=last)
    for name, first, last in (
        *FIXED_FEATURES,
        *[(name, 0, len(needs)) for name, needs in GROUP_FEATURES.items()],
        *FEATURES,
    )
)


def _check_route(services: DiscoveryServices, request: schema.ApiVersionsRequest) -> None:
    """Raise KafkaError if the ApiVersions request names a cluster id and node id other than this
    broker's (KIP-1242). That happens when a broker's address has been given to another broker."""
    if (request.cluster_id is None) != (request.node_id == NO_NODE):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "cluster_id and node_id: give both or neither")
    meant = (request.cluster_id, request.node_id)
    if request.cluster_id is not None and meant != (services.cluster_id, services.node_id):
        raise KafkaError(
            ErrorCode.REBOOTSTRAP_REQUIRED,
            f"this is node {services.node_id} of cluster {services.cluster_id}, not node "
            f"{request.node_id} of {request.cluster_id}",
        )


def _plausible(value: str) -> bool:
    """Return whether a software name or version fits Kafka's pattern: letters and digits, with '-'
    and '.' only inside."""
    if not 0 < len(value) <= _SOFTWARE_CHARACTERS_MAX or not value.isascii():
        return False
    inner = value.replace("-", "").replace(".", "")
    return inner.isalnum() and value[0].isalnum() and value[-1].isalnum()
