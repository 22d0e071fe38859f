"""Raises the cluster's feature level by request, after asking brokers whose support is unknown."""

from __future__ import annotations

from functools import partial
from typing import Any, Final

from metadata.cluster.codec import FEATURE
from metadata.cluster.decisions import raise_feature_level, unconfirmed
from metadata.cluster.decisions.features import supports
from metadata.cluster.feature_levels import FEATURES
from metadata.cluster.feature_range import FeatureRange
from metadata.quorum.proposals import Proposals
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.cbor_schema import ANYTHING, Items
from raftlog.types import ReplicaId

SUPPORTED_FEATURES: Final = "supported_features"
"""The controller's question which feature levels a broker supports. Releases of feature level 1 do
not serve it."""
TIMEOUT_US: Final = 1_000_000
_FEATURES: Final = Items(FEATURE, high=64)


def serve_features(rpc: Rpc, features: tuple[FeatureRange, ...] = FEATURES) -> None:
    """Register the handler with which this broker tells the controller which feature levels it
    supports. The controller may ask any broker before it raises the cluster's level."""

    def answer(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        on_answer(RpcAnswer(_FEATURES.pack(features)))

    rpc.serve(SUPPORTED_FEATURES, Items(ANYTHING, high=0), answer)


class FeatureUpdate:
    """Handles one request to raise the feature level: asks the brokers whose support is unknown,
    and then decides."""

    def __init__(
        self, rpc: Rpc, proposals: Proposals, level: int, validate_only: bool, on_answer: OnAnswer
    ) -> None:
        """`on_answer` is called once, with the level or an error."""
        self._proposals = proposals
        self._level = level
        self._validate_only = validate_only
        self._on_answer = on_answer
        self._confirmed: dict[int, int] = {}
        asked = unconfirmed(proposals.image, level)
        self._missing = len(asked)
        for node, epoch in asked.items():
            told = partial(self._told, node, epoch)
            rpc.call(node, SUPPORTED_FEATURES, [], told, TIMEOUT_US, _FEATURES)
        if not asked:
            self._decide()

    def _told(self, node: int, epoch: int, answer: RpcAnswer) -> None:
        if answer.error is None and supports(answer.value, self._level):
            self._confirmed[node] = epoch
        self._missing -= 1
        if not self._missing:
            self._decide()

    def _decide(self) -> None:
        self._proposals.decide(
            lambda image: raise_feature_level(
                image, self._level, self._confirmed, validate_only=self._validate_only
            ),
            lambda level: self._on_answer(RpcAnswer(level)),
            self._on_answer,
        )
