"""Models which retention and cleanup policy are in force, from the settings of a topic, of the
cluster and of the brokers' files."""

from collections.abc import Iterable, Mapping, Sequence
from math import inf
from typing import Final, NamedTuple, Self

type Settings = Mapping[str, str]

HOUR_MS: Final = 3_600_000
DAY_MS: Final = 24 * HOUR_MS


class ModelledLimits(NamedTuple):
    """What a topic keeps. The defaults are those of the manual."""

    age_ms: float = 7 * DAY_MS
    size_bytes: float = inf
    policy: frozenset[str] = frozenset({"delete"})

    def overridden(self, settings: Settings, prefix: str = "") -> Self:
        """Return these limits with what `settings` name. Those of brokers have a `prefix`."""
        limits = self
        if hours := settings.get(f"{prefix}retention.hours"):
            limits = limits._replace(age_ms=_limit(hours) * HOUR_MS)
        if age := settings.get(f"{prefix}retention.ms"):
            limits = limits._replace(age_ms=_limit(age))
        if size := settings.get(f"{prefix}retention.bytes"):
            limits = limits._replace(size_bytes=_limit(size))
        if policy := settings.get(f"{prefix}cleanup.policy"):
            limits = limits._replace(policy=frozenset(policy.split(",")))
        return limits


def _limit(text: str) -> float:
    return inf if int(text) < 0 else int(text)


def keeping_most(limits: Sequence[ModelledLimits]) -> ModelledLimits:
    """Return the limits that delete only what all of `limits` delete."""
    return ModelledLimits(
        max(each.age_ms for each in limits),
        max(each.size_bytes for each in limits),
        frozenset.intersection(*[each.policy for each in limits]),
    )


class _Agreement(NamedTuple):
    in_force: ModelledLimits
    last_policy: frozenset[str]
    """The last policy that was not empty."""

    def after(self, files: Iterable[Settings]) -> _Agreement:
        """Return what holds once the running brokers have these files."""
        # A missing line stands for the default, unless that would delete more than so far.
        unnamed = keeping_most([ModelledLimits(), self.in_force])._replace(
            policy=ModelledLimits().policy if "delete" in self.last_policy else self.last_policy
        )
        agreed = keeping_most([unnamed.overridden(file, "log.") for file in files])
        return _Agreement(agreed, agreed.policy or self.last_policy)


class BrokerDefaults:
    """The limits of topics without their own.

    There can be several candidates, because the cluster may or may not notice that a broker was
    away for a moment.
    """

    def __init__(self, first_file: Settings) -> None:
        self.of_cluster: dict[str, str] = {}
        first = ModelledLimits().overridden(first_file, "log.")
        self._candidates = {_Agreement(first, first.policy)}

    def agree(self, files: Sequence[Settings]) -> None:
        """Note that the brokers are now those with these files, and that all of them run."""
        self._candidates = {each.after(files) for each in self._candidates}

    def may_agree(self, files: Sequence[Settings]) -> None:
        """Note that only the brokers with these files run, perhaps for a moment."""
        self._candidates |= {each.after(files) for each in self._candidates}

    def for_topic(self, own: Settings) -> list[ModelledLimits]:
        """Return the limits that may be in force for a topic with these settings."""
        return [
            each.in_force.overridden(self.of_cluster, "log.").overridden(own)
            for each in self._candidates
        ]
