"""Orders the topics of one CreateTopics request so that each delay topic is created after its
target.

A delay topic holds records until they are due, and then delivers them to its target topic, which
must exist first. The request may list the two in any order.
"""

from collections.abc import Callable, Mapping

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.decisions.topics import CreatedTopic
from metadata.cluster.image import MetadataImage, apply_records
from metadata.cluster.settings.delays import DELAY_TARGET


class TargetsFirst:
    """Postpones the creation of each delay topic in a CreateTopics request until its target topic
    (to which it delivers due records) has been created or refused."""

    def __init__(
        self,
        configs: Mapping[str, Mapping[str, str]],
        later: Callable[[Callable[[], None]], object],
    ) -> None:
        """Find the topics of a CreateTopics request that must wait for another one, their
        `delay.target.topic`. `configs` has each topic's settings by name, and `later` schedules a
        callback."""
        self._later = later
        self._targets = {name: own.get(DELAY_TARGET, "").strip() for name, own in configs.items()}
        delay_topics: dict[str, list[str]] = {}
        for name, target in self._targets.items():
            delay_topics.setdefault(target, []).append(name)
        self._waiting: dict[str, list[Callable[[], None]]] = {}
        """By target topic, the callbacks that create its delay topics. Delay topics whose targets
        form a cycle do not wait, and are refused."""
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
        """Call `create` for topic `name` now, unless it is a delay topic whose target topic is
        still to be created by the same request. In that case, call it after the target."""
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
        """Do a dry run of a topic's creation, as for `validate_only`: return the result, but no
        records to write.

        If the topic is a delay topic whose target has passed its own dry run in this request,
        validate it as if that target existed.
        """
        image = self._imagined.get(self._targets[name], image)
        decision = create(image)
        if name in self._waiting:
            self._imagined[name], _ = apply_records(image, decision.records, image.position)
        return Decision((), decision.result)
