"""Keeps the retention that the brokers' files agree on in the metadata.

A partition's leader deletes for all replicas, so one file with a missing or a shorter line would
decide for the cluster. Instead, the controller asks all brokers whenever one comes or goes, and
stores the value that keeps the most. `metadata.cluster.settings.retention` has the rules, and
`LiveSettings` applies the result.

    named_retention  []  ->  [[name, value], ...]
"""

from collections.abc import Callable, Mapping, Sequence
from functools import partial
from typing import Any, Final

from metadata.cluster.decisions.decision import Decision
from metadata.cluster.image import ImageDelta, MetadataImage
from metadata.cluster.live_settings import BROKER_FILES
from metadata.cluster.quorum.proposals import Proposals
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.records import ConfigSet
from metadata.cluster.settings import retention
from metadata.cluster.settings.definition import VALUE_CHARACTERS_MAX
from metadata.rpc import OnAnswer, Rpc, RpcAnswer
from raftlog.boundary import PeriodicTask
from raftlog.cbor_schema import ANYTHING, Items, Text, tuple_of
from raftlog.seams import Reactor
from raftlog.types import ReplicaId

NAMED_RETENTION: Final = "named_retention"
TIMEOUT_US: Final = 1_000_000
_NAMED: Final = Items(tuple_of(name=Text(249), value=Text(VALUE_CHARACTERS_MAX)), high=16)


def store_agreed(image: MetadataImage, files: Sequence[Mapping[str, str]]) -> Decision[None]:
    """Store the retention that follows from the files of all running brokers."""
    present = image.config(BROKER_FILES)
    agreed = retention.agree(present, files, has_all_files=len(files) >= len(image.brokers))
    changed = [
        name for name in sorted({*present, *agreed}) if agreed.get(name) != present.get(name)
    ]
    records = [ConfigSet(*BROKER_FILES, name, agreed.get(name)) for name in changed]
    return Decision(tuple(records), None)


class RetentionAgreement:
    """Tells the controller what this broker's file names, and on the controller asks all others."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        app: MetadataReplica,
        proposals: Proposals,
        named: Mapping[str, str],
        is_active: Callable[[], bool],
    ) -> None:
        self._rpc = rpc
        self._proposals = proposals
        self._named = named
        self._is_active = is_active
        self._asking = PeriodicTask(reactor, "retention agreement", self._ask)
        self._answers: dict[int, RpcAnswer] = {}
        """The answers to the latest question. Those to earlier ones may be outdated."""
        rpc.serve(NAMED_RETENTION, Items(ANYTHING, high=0), self._tell)
        app.watch(self._image_changed)

    def start(self, is_new_cluster: bool) -> None:
        """Begin as the controller. A new cluster has no records to lose, so it starts with the
        values of this broker's file."""
        if is_new_cluster and self._named:
            self._store([self._named])
        self._asking.after(0)

    def _tell(self, sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
        on_answer(RpcAnswer([list(each) for each in self._named.items()]))

    def _image_changed(self, image: MetadataImage, delta: ImageDelta) -> None:
        if delta.brokers and self._is_active():
            self._answers = {}
            self._asking.after(0)

    def _ask(self) -> None:
        if self._is_active():
            self._answers, nodes = {}, list(self._proposals.image.brokers)
            for node in nodes:
                told = partial(self._told, self._answers, len(nodes), node)
                self._rpc.call(node, NAMED_RETENTION, [], told, TIMEOUT_US, _NAMED)

    def _told(
        self, answers: dict[int, RpcAnswer], count: int, node: int, answer: RpcAnswer
    ) -> None:
        answers[node] = answer
        if answers is self._answers and len(answers) == count and self._is_active():
            self._asking.step(self._decide)

    def _decide(self) -> None:
        """Store the result if every running broker has answered."""
        answers, brokers = self._answers, self._proposals.image.brokers
        running = [node for node, broker in brokers.items() if not broker.fenced]
        if any(node not in answers or answers[node].error for node in running):
            self._asking.after(TIMEOUT_US)
        elif files := [dict(each.value) for each in answers.values() if each.error is None]:
            self._store(files)

    def _store(self, files: Sequence[Mapping[str, str]]) -> None:
        self._proposals.decide(
            partial(store_agreed, files=files),
            lambda result: None,
            lambda refusal: self._asking.after(TIMEOUT_US),
            at_once=True,
        )
