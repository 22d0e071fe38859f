"""Lets one request create delay topics and their targets, in whichever order it lists them."""

from __future__ import annotations

from collections.abc import Callable, Mapping

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.topics import CreatedTopic
from metadata.cluster.image import MetadataImage, apply_records
from metadata.settings.delays import DELAY_TARGET


class TargetsFirst:
    """Holds back each delay topic of a request until its target is created or refused."""

    def __init__(
        self,
        configs: Mapping[str, Mapping[str, str]],
        later: Callable[[Callable[[], None]], object],
    ) -> None:
        """`configs` are the settings of the request's topics, by name."""
        self._later = later
        self._targets = {name: own.get(DELAY_TARGET, "").strip() for name, own in configs.items()}
        delay_topics: dict[str, list[str]] = {}
        for name, target in self._targets.items():
            delay_topics.setdefault(target, []).append(name)
        self._waiting: dict[str, list[Callable[[], None]]] = {}
        """This has the creations that wait for each target. Delay topics whose targets form a cycle
        wait for nothing, and are refused."""
        reached = [
            name for name, target in self._targets.items() if not target or target not in configs
        ]
        while reached:
            name = reached.pop()
            if name and name in delay_topics:
                self._waiting[name] = []
                reached += delay_topics[name]
        self._imagined: dict[str, MetadataImage] = {}

    def begin(self, name: str, create: Callable[[], None]) -> None:
        """Call `create` now, or after the topic's target if this request creates that too."""
        waiting = self._waiting.get(self._targets[name])
        if waiting is None:
            create()
        else:
            waiting.append(create)

    def ended(self, name: str) -> None:
        """Record that the topic was created or refused, and resume the delay topics that target
        it."""
        for create in self._waiting.pop(name, ()):
            self._later(create)

    def trial(
        self,
        name: str,
        image: MetadataImage,
        create: Callable[[MetadataImage], Decision[CreatedTopic]],
    ) -> Decision[CreatedTopic]:
        """Validate a topic's creation without records, as if its already validated target
        existed."""
        image = self._imagined.get(self._targets[name], image)
        decision = create(image)
        if name in self._waiting:
            self._imagined[name], _ = apply_records(image, decision.records, image.position)
        return Decision((), decision.result)
