"""Proposes the controller's decisions as entries of the metadata log, and responds once they are
final.

Decisions are based on the *pending image*: the metadata after all proposed entries. That image may
contain entries that are never committed, or belong to a controller that was deposed without knowing
it. So even a refusal, which writes nothing, has to wait:

| Decision | The response waits for | If leadership is lost |
|---|---|---|
| has records | the commit of its entry | UNREACHABLE: it may apply |
| no records, entries pending | the commit of the last entry | NOT_CONTROLLER: retry |
| no records, nothing pending | a majority to confirm the leader | NOT_CONTROLLER: retry |

For example, of two requests to create one topic, the second is refused with TOPIC_ALREADY_EXISTS
only after the first is committed.
"""

from collections.abc import Callable
from functools import partial

from metadata.cluster.decisions import Decision, Pipeline
from metadata.cluster.errors import MetadataError
from metadata.cluster.image import MetadataImage
from metadata.cluster.quorum.client import NOT_CONTROLLER
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.rpc import UNREACHABLE, OnAnswer, RpcAnswer, contain_call
from raftlog.engine import Outcome
from raftlog.errors import GroupOffline, NotLeader, Overloaded
from raftlog.seams import Reactor
from raftlog.types import EntryKind

_Told = Callable[[Outcome], None]


class Proposals:
    """Proposes the controller's decisions in order, and tracks those that are not committed yet."""

    def __init__(self, reactor: Reactor, app: MetadataReplica) -> None:
        self._reactor = reactor
        self._app = app
        self._pipeline = Pipeline(app.image)
        self._under_way: list[_Told] | None = None
        """The callbacks that wait for the last proposed entry to commit; None if none is
        pending."""

    @property
    def image(self) -> MetadataImage:
        """Return the pending image, which is the metadata after all proposed entries."""
        return self._pipeline.image

    def start(self) -> None:
        """Start from the committed image: this broker has become the controller."""
        self._pipeline.start(self._app.image)
        self._under_way = None

    def decide[T](
        self,
        decide_on: Callable[[MetadataImage], Decision[T]],
        done: Callable[[T], None],
        failed: OnAnswer,
        *,
        at_once: bool = False,
    ) -> None:
        """Call `decide_on` with the metadata as of all proposed entries, and propose the records
        that it returns as one entry of the metadata log.

        `done` gets the result once it is certain, which means that the entry is committed. `failed`
        gets a refusal, or the loss of leadership. A result or refusal without records waits for
        earlier entries to commit or for a majority to confirm this leader, unless `at_once` is
        true.
        """
        try:
            decision = decide_on(self._pipeline.image)
            if decision.records:
                self._propose(decision, done, failed)
                return
        except MetadataError as error:
            refusal = RpcAnswer(error=error.code.value, message=error.message)
            tell: Callable[[], None] = partial(failed, refusal)
        except (NotLeader, Overloaded, GroupOffline) as error:
            failed(RpcAnswer(error=NOT_CONTROLLER, message=str(error)))
            return
        except Exception as error:
            contain_call(self._reactor, "decision", error, failed)
            return
        else:
            tell = partial(done, decision.result)
        if at_once:
            tell()
        else:
            self._when_certain(tell, failed)

    def _propose[T](
        self, decision: Decision[T], done: Callable[[T], None], failed: OnAnswer
    ) -> None:
        waiting: list[_Told] = []

        def settled(outcome: Outcome) -> None:
            if self._under_way is waiting:
                self._under_way = None
            if outcome is Outcome.DONE:
                done(decision.result)
            else:
                text = "the controller changed; the operation may still be applied"
                failed(RpcAnswer(error=UNREACHABLE, message=text))
            for told in waiting:
                told(outcome)

        propose = self._app.group.propose
        self._pipeline.proposed(decision, lambda entry: propose(EntryKind.DATA, 1, entry, settled))
        self._under_way = waiting

    def _when_certain(self, tell: Callable[[], None], failed: OnAnswer) -> None:
        def told(outcome: Outcome) -> None:
            if outcome is Outcome.DONE:
                tell()
            else:
                failed(RpcAnswer(error=NOT_CONTROLLER, message="the controller changed"))

        if self._under_way is not None:
            self._under_way.append(told)
        else:
            self._app.group.read(told)
