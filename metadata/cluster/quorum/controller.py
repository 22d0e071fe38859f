"""The controller: the leader of the metadata group, which serves the brokers' operations.

Decisions come from `metadata.cluster.decisions`; `proposals` proposes each as one entry, in order,
and determines when to answer. A broker that does not lead (or whose no-op is not committed yet)
answers NOT_CONTROLLER and does nothing.
"""

from collections import deque
from collections.abc import Callable, Coroutine, Mapping, Sequence
from functools import partial
from typing import Any, NamedTuple

from metadata.cluster import decisions as decide
from metadata.cluster.acls import Acl
from metadata.cluster.decisions import BrokerSessions, Capacity, TopicDefaults, queues
from metadata.cluster.decisions.default_replication import register_absent
from metadata.cluster.decisions.listed_users import follow_list
from metadata.cluster.decisions.lost_partitions import recreate_lost
from metadata.cluster.decisions.minimum_replication import minimum_of
from metadata.cluster.decisions.object_store_owner import set_owner_token
from metadata.cluster.decisions.space import Sizes
from metadata.cluster.decisions.tiering import is_tiered, store_url
from metadata.cluster.decisions.topics import CreatedTopic
from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import GROUP_STARTS, LEVEL_MAX, PENDING_OPERATIONS
from metadata.cluster.image import MetadataImage, apply_records
from metadata.cluster.quorum.client import NOT_CONTROLLER
from metadata.cluster.quorum.controller_operations import (
    ADD_VOTER,
    ALLOT_PRODUCER_IDS,
    ALTER_CONFIGS,
    ALTER_CREDENTIALS,
    ALTER_QUEUE,
    ALTER_QUOTAS,
    ARGUMENTS,
    BOOTSTRAP_STORE,
    CREATE_ACLS,
    CREATE_PARTITIONS,
    CREATE_TOPICS,
    DELETE_ACLS,
    DELETE_TOPICS,
    END_QUEUE_TOPICS,
    FOLLOW_USER_LIST,
    FORGET_REMOTE_TOPIC,
    HEARTBEAT,
    REASSIGN,
    RECREATE_LOST,
    REGISTER_FEATURES,
    REMOVE_BROKER,
    REMOVE_VOTER,
    REPORT_QUEUE_TOPICS,
    RESERVE_STOP,
    SET_OWNER_TOKEN,
    SETTLE,
    UPDATE_FEATURES,
)
from metadata.cluster.quorum.disk_reports import KnownDisks
from metadata.cluster.quorum.members import QuorumMembers
from metadata.cluster.quorum.object_store_proofs import ObjectStoreProofs
from metadata.cluster.quorum.pending_operations import PendingOperations
from metadata.cluster.quorum.proposals import Proposals
from metadata.cluster.quorum.replica import MetadataReplica
from metadata.cluster.quorum.retention_agreement import RetentionAgreement
from metadata.cluster.quorum.stop_reservations import StopReservations
from metadata.cluster.quorum.targets_first import TargetsFirst
from metadata.cluster.records import BrokerRegistered, ConfigResource, FirstUser, TopicDated
from metadata.cluster.settings import BrokerLayers
from metadata.cluster.settings.tiering import URL
from metadata.cluster.settings.tiering.url import plain_url
from metadata.rpc import UNREACHABLE, OnAnswer, Rpc, RpcAnswer, contain_call
from raftlog import tasks
from raftlog.boundary import PeriodicTask
from raftlog.logs import get_logger
from raftlog.ready import SoftState
from raftlog.seams import Reactor
from raftlog.tasks import Call
from raftlog.thresholds import threshold
from raftlog.time_slices import call_after_sockets
from raftlog.types import TERM_JUMP, ReplicaId, Role

log = get_logger()
_ItemResult = Mapping[str, Any] | RpcAnswer
"""An item's values for the response, or its error."""

STARTING_US = 2_000_000
"""A topic's creation waits at most this long for brokers that are connected but still fenced."""
_NOT_ACTIVE = RpcAnswer(error=NOT_CONTROLLER, message="this broker is not the controller")
_DEPOSED = RpcAnswer(error=NOT_CONTROLLER, message="the controller has changed")
MOVES_PER_ENTRY = threshold(1_000, tiny=(1, 3))
"""At most this many reassignments go into one entry, whose size is limited."""
ITEMS_AT_ONCE = threshold(20, tiny=(1,))
"""An admin request has many items, such as the topics of CreateTopics. The controller processes at
most this many in one iteration of the event loop, since each takes up to half a millisecond."""


class ControllerSettings(NamedTuple):
    """The broker's settings that the controller uses."""

    cluster_id: str
    defaults: Callable[[MetadataImage], TopicDefaults]
    """Returns the current defaults of new topics."""
    session_timeout_us: int
    lost: tuple[ReplicaId, ...] = ()
    """The brokers that an operator gave up in a forced recovery. The controller fences them as soon
    as it becomes active."""
    first_users: tuple[FirstUser, ...] = ()
    """If the controller creates the cluster, it also creates these users."""
    layers: Callable[[], BrokerLayers] = BrokerLayers
    """Returns the broker's current settings, which limit those of topics and groups."""
    capacity: Capacity | None = None
    """How many replicas this broker has memory for. All brokers are assumed to be alike."""
    named_retention: Mapping[str, str] = {}
    """The settings of this broker's file on which all brokers must agree."""
    peer_addresses: Callable[[], Mapping[int, str]] = dict
    """Returns the brokers' addresses by node id, also of voters that have not registered."""


class Controller:
    """Serves the controller's operations. Every broker has one; only the quorum's leader acts."""

    def __init__(
        self,
        reactor: Reactor,
        rpc: Rpc,
        app: MetadataReplica,
        settings: ControllerSettings,
        hears: Callable[[ReplicaId], bool] = lambda replica: True,
    ) -> None:
        self._reactor = reactor
        self._rpc = rpc
        self._app = app
        self._settings = settings
        self._hears = hears
        self.has_stopped: Callable[[int], bool] = lambda node: False
        """Tells whether a broker has shut down in order. Operators see it as down before its
        session expires, so they may remove or replace it."""
        self._deciding = Proposals(reactor, app)
        self.members = QuorumMembers(reactor, app, self._deciding, hears)
        self.pending_operations = PendingOperations(reactor, rpc, app, self._deciding)
        self.disks = KnownDisks(rpc)
        """The last reported state of each broker's disk, which the `Reconciler` updates."""
        self._proofs = ObjectStoreProofs(reactor, rpc, lambda: app.image, hears)
        self._sessions = BrokerSessions(settings.session_timeout_us)
        self._active = False
        self._items: deque[Callable[[], None]] = deque()
        """The items of requests wait here to be decided, in order."""
        self._expiry = PeriodicTask(reactor, "fencing", self._expire)
        reservations = StopReservations(reactor, app, self._deciding, lambda: self._active)
        self._retention = RetentionAgreement(
            reactor, rpc, app, self._deciding, settings.named_retention, lambda: self._active
        )
        app.watch_leadership(self._leadership)
        for operation, handler in (
            (REGISTER_FEATURES, self._register),
            (HEARTBEAT, self._heartbeat),
            (CREATE_TOPICS, self._create_topics),
            (DELETE_TOPICS, self._delete_topics),
            (FORGET_REMOTE_TOPIC, self._forget_remote_topic),
            (SET_OWNER_TOKEN, self._set_owner_token),
            (CREATE_PARTITIONS, self._create_partitions),
            (REASSIGN, self._reassign),
            (REMOVE_BROKER, self._remove_broker),
            (ADD_VOTER, partial(self._change_voters, self.members.add, "directory")),
            (REMOVE_VOTER, partial(self._change_voters, self.members.remove, "directory")),
            (BOOTSTRAP_STORE, lambda arguments, done: self.members.bootstrap_store(done)),
            (RESERVE_STOP, reservations.reserve),
            (UPDATE_FEATURES, self._update_features),
            (SETTLE, self._settle),
            (ALTER_CONFIGS, self._alter_configs),
            (ALTER_CREDENTIALS, self._alter_credentials),
            (FOLLOW_USER_LIST, self._follow_user_list),
            (ALTER_QUOTAS, self._alter_quotas),
            (CREATE_ACLS, self._create_acls),
            (DELETE_ACLS, self._delete_acls),
            (ALLOT_PRODUCER_IDS, self._allot_producer_ids),
        ):
            rpc.serve(operation, ARGUMENTS[operation], self._when_active(handler))
        self.serve_decisions(RECREATE_LOST, _recreate_lost)
        self.serve_decisions(ALTER_QUEUE, partial(_without_values, queues.alter_queue))
        self.serve_decisions(REPORT_QUEUE_TOPICS, partial(_without_values, queues.report_topics))
        self.serve_decisions(END_QUEUE_TOPICS, partial(_without_values, queues.end_topics))

    @property
    def active(self) -> bool:
        """Return whether this broker is the controller."""
        return self._active

    def serve_decisions(
        self,
        operation: str,
        decision: Callable[[Mapping[str, Any], MetadataImage], decide.Decision[dict[str, Any]]],
    ) -> None:
        """Serve `operation` by calling `decision` for each item of a request. The decision's result
        becomes the item's outcome."""

        def work(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            self.pending_operations.decide(partial(decision, item), gather.done, gather.failed)

        def handle(arguments: Any, on_answer: OnAnswer) -> None:
            self._each(arguments["items"], on_answer, work)

        self._rpc.serve(operation, ARGUMENTS[operation], self._when_active(handle))

    # --- leadership

    def _leadership(self, state: SoftState) -> None:
        leads = state.role is Role.LEADER and state.confirmed
        if leads and not self._active:
            self._activate()
        elif not leads and self._active:
            log.info("controller resigned")
            self._active = False
            self._expiry.cancel()

    def _activate(self) -> None:
        log.info("controller active", term=self._app.group.node.term)
        self._active = True
        self._deciding.start()
        self._sessions.start(self._app.image, self._reactor.now_us())
        if self._app.image.cluster is None:
            self._deciding.decide(
                lambda image: decide.create_cluster(
                    image, self._settings.cluster_id, LEVEL_MAX, self._settings.first_users
                ),
                lambda result: None,
                _log_failure,
            )
        if (term := self._app.group.node.term) >= TERM_JUMP:
            self._deciding.decide(
                lambda image: decide.begin_history(image, term),
                lambda result: None,
                _log_failure,
            )
        if self._settings.lost:
            self._deciding.decide(
                lambda image: decide.fence_lost(image, self._settings.lost),
                lambda nodes: log.warning("lost brokers fenced", nodes=list(nodes)),
                _log_failure,
            )
        self._retention.start(is_new_cluster=self._app.image.cluster is None)
        self.members.start()
        self._expiry.run()

    def _expire(self) -> None:
        """Fence brokers whose sessions have expired, now and when the next one may expire."""
        if not self._active:
            return
        now = self._reactor.now_us()
        if self._sessions.expired(now):
            self._deciding.decide(
                lambda image: decide.fence_expired(image, self._sessions, now),
                lambda nodes: log.warning("brokers fenced", nodes=list(nodes)) if nodes else None,
                _log_failure,
                at_once=True,
            )
        due = self._sessions.deadline or now + self._settings.session_timeout_us
        self._expiry.after(max(due - now, 1))

    def _when_active(
        self, handler: Callable[[Any, OnAnswer], None]
    ) -> Callable[[ReplicaId, Any, OnAnswer], None]:
        def serve(sender: ReplicaId, arguments: Any, on_answer: OnAnswer) -> None:
            if not self._active:
                on_answer(_NOT_ACTIVE)
                return
            handler(arguments, on_answer)

        return serve

    # --- operations

    def _register(self, arguments: Any, on_answer: OnAnswer) -> None:
        request = decide.BrokerRegistration(self._settings.cluster_id, *arguments)
        now = self._reactor.now_us()
        self._deciding.decide(
            lambda image: decide.register_broker(image, request, self._sessions, now),
            lambda registered: on_answer(RpcAnswer(registered.epoch)),
            on_answer,
        )

    def _heartbeat(self, arguments: Any, on_answer: OnAnswer) -> None:
        node, epoch, caught_up = arguments
        request = decide.BrokerHeartbeat(node, epoch, caught_up)
        now = self._reactor.now_us()
        self._deciding.decide(
            lambda image: decide.heartbeat(image, request, self._sessions, now),
            lambda reply: on_answer(RpcAnswer(not reply.fenced)),
            on_answer,
            at_once=True,
        )

    def _create_topics(self, arguments: Any, on_answer: OnAnswer) -> None:
        items = arguments["items"]
        configs = {item["name"]: item["configs"] for item in items}
        order = TargetsFirst(configs, self._reactor.call_soon)
        create = partial(self._create_topic, order, arguments["validate_only"])
        defaults = self._settings.defaults(self._app.image)
        usual = max(defaults.replication_factor, self._minimum_factor())
        factors = [item["replication_factor"] for item in items]
        factor = max([usual if each == -1 else each for each in factors], default=0)
        begin = partial(self._each, items, on_answer, partial(self._run_item, create))
        self._when_started(factor, self._reactor.now_us() + STARTING_US, begin)

    def _minimum_factor(self) -> int:
        return minimum_of(self._settings.layers())

    async def _create_topic(
        self, order: TargetsFirst, validate_only: bool, item: Mapping[str, Any]
    ) -> _ItemResult:
        name = item["name"]
        await Call[None](lambda done: order.begin(name, partial(done, None)))
        if not self._active:
            order.ended(name)
            return _DEPOSED
        assignments = dict(enumerate(item["assignments"]))
        request = decide.NewTopic(
            name, item["partitions"], item["replication_factor"], assignments, item["configs"]
        )
        topic_id = self._reactor.random.randbytes(16)

        def creation(image: MetadataImage) -> decide.Decision[CreatedTopic]:
            defaults = self._settings.defaults(image)
            absent = self._absent_voters(image, request, defaults)
            created = decide.create_topic(
                apply_records(image, absent, image.position)[0] if absent else image,
                request,
                topic_id,
                defaults,
                capacity=self._settings.capacity,
                full=self.disks.full,
                broker=self._settings.layers(),
            )
            records = (*absent, *created.records, *queues.follow_creation(image, name, topic_id))
            if image.feature_level >= GROUP_STARTS:
                records += (TopicDated(topic_id, max(0, self._reactor.wall_ms())),)
            return decide.Decision(records, created.result)

        def decision(image: MetadataImage, is_trial: bool) -> decide.Decision[CreatedTopic]:
            return order.trial(name, image, creation) if is_trial else creation(image)

        made = await self._decide_settings(request.configs, validate_only, decision)
        order.ended(name)
        if isinstance(made, RpcAnswer):
            return made
        return {
            "topic_id": made.topic_id,
            "partitions": made.partitions,
            "replication_factor": made.replication_factor,
        }

    def _absent_voters(
        self, image: MetadataImage, request: decide.NewTopic, defaults: TopicDefaults
    ) -> tuple[BrokerRegistered, ...]:
        """Return registrations for the voters that have not started yet, if a topic with the
        default replication factor needs them."""
        is_default = request.replication_factor == -1 and not request.assignments
        if not is_default or defaults.replication_factor <= len(image.brokers):
            return ()
        voters = self._app.group.node.configuration.voters
        return register_absent(image, voters, self._settings.peer_addresses())

    def _when_started(self, wanted: int, until_us: int, go_on: Callable[[], None]) -> None:
        """Call `go_on` once `wanted` brokers are live, no broker is starting, or `until_us` has
        passed.

        A starting broker is connected, but still fenced or not yet registered. It would count as
        down, and be the preferred leader of none of the new partitions.
        """
        image, now_us = self._app.image, self._reactor.now_us()
        voters = self._app.group.node.configuration.voters
        missing = [each.replica for each in image.brokers.values() if each.fenced]
        missing += [each for each in voters if each.node not in image.brokers]
        starts = any(map(self._hears, missing))
        if starts and len(image.unfenced()) < wanted and now_us < until_us:
            again = partial(self._when_started, wanted, until_us, go_on)
            self._reactor.call_at(now_us + STARTING_US // 100, again)
        else:
            go_on()

    def _delete_topics(self, arguments: Any, on_answer: OnAnswer) -> None:
        def delete(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            self._deciding.decide(
                lambda image: decide.delete_topic(image, item["topic_id"]),
                lambda topic: gather.done({}),
                gather.failed,
            )

        self._each(arguments["items"], on_answer, delete)

    def _forget_remote_topic(self, arguments: Any, on_answer: OnAnswer) -> None:
        self._deciding.decide(
            lambda image: decide.forget_remote_topic(image, *arguments),
            lambda result: on_answer(RpcAnswer(None)),
            on_answer,
        )

    def _set_owner_token(self, arguments: Any, on_answer: OnAnswer) -> None:
        self._deciding.decide(
            lambda image: set_owner_token(image, *arguments),
            lambda is_set: on_answer(RpcAnswer(is_set)),
            on_answer,
        )

    def _create_partitions(self, arguments: Any, on_answer: OnAnswer) -> None:
        validate_only = arguments["validate_only"]

        def create(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            topic = self._deciding.image.topic(item["name"])
            first = 0 if topic is None else len(topic.partitions)
            given = enumerate(item["assignments"] or (), start=first)
            request = decide.NewPartitions(item["name"], item["count"], dict(given))
            self.pending_operations.decide(
                lambda image: decide.create_partitions(
                    image,
                    request,
                    validate_only=validate_only,
                    capacity=self._settings.capacity,
                    full=self.disks.full,
                ),
                lambda total: gather.done({} if topic is None else {"topic_id": topic.topic_id}),
                gather.failed,
            )

        self._each(arguments["items"], on_answer, create)

    def _reassign(self, arguments: Any, on_answer: OnAnswer) -> None:
        """Serve a request to reassign partitions, after checking that the new replicas fit on the
        disks.

        Many reassignments share one entry of the metadata log, because applying an entry copies the
        partition lists of all topics that it changes.
        """
        items = [
            (each["name"], each["partition"], each["nodes"] and tuple(each["nodes"]))
            for each in arguments["items"]
        ]
        outcomes = _Outcomes(len(items), self._app, on_answer)

        def measured(sizes: Sizes | None) -> None:
            if not self._active:
                on_answer(_NOT_ACTIVE)
                return
            propose(sizes, 0)

        def propose(sizes: Sizes | None, start: int) -> None:
            """Propose one entry, and the next when it is settled, so that brokers do not apply all
            of them in one step."""
            some = items[start : start + MOVES_PER_ENTRY]
            if not some:
                return

            def settled(tell: Callable[[Any], None], result: Any) -> None:
                tell(result)
                self._reactor.call_soon(partial(propose, sizes, start + len(some)))

            failed = partial(settled, partial(_fail_all, outcomes, start, len(some)))
            if not self._active:
                failed(_DEPOSED)
                return
            self.pending_operations.decide(
                partial(
                    decide.reassign_all,
                    moves=some,
                    full=self.disks.full,
                    sizes=sizes,
                    minimum=self._minimum_factor(),
                ),
                partial(settled, partial(_tell_errors, outcomes, start)),
                failed,
            )

        if self._app.image.feature_level < PENDING_OPERATIONS:
            # A command that re-replicates by itself must get its replica back during the deletion.
            measured(None)
        else:
            destinations = {node for _, _, nodes in items for node in nodes or ()}
            self.disks.measure(destinations, self._app.applied, measured)

    def _remove_broker(self, arguments: Any, on_answer: OnAnswer) -> None:
        def remove(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            self._deciding.decide(
                lambda image: decide.remove_broker(
                    image, item["node"], self.members.voters, self.has_stopped(item["node"])
                ),
                lambda node: gather.done({}),
                gather.failed,
            )

        self._each(arguments["items"], on_answer, remove)

    def _change_voters(
        self, change: Callable[..., None], field: str, arguments: Any, on_answer: OnAnswer
    ) -> None:
        """Serve a request to add, remove or replace voters of the metadata quorum.

        `change` is the matching method of `QuorumMembers`. For each item of the request, it gets
        the node id and the value of `field`, which is "directory" or "successor".
        """

        def begin(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            change(item["node"], item[field], partial(gather.done, {}), gather.failed)

        self._each(arguments["items"], on_answer, begin)

    def _update_features(self, arguments: Any, on_answer: OnAnswer) -> None:
        validate_only = arguments["validate_only"]

        def update(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            def told(answer: RpcAnswer) -> None:
                if answer.error is not None:
                    gather.failed(answer)
                    return
                if not validate_only:
                    self.members.record_voters()
                gather.done({})

            self._deciding.decide(
                lambda image: decide.raise_feature_level(
                    image, item["level"], validate_only=validate_only
                ),
                lambda level: told(RpcAnswer(level)),
                told,
            )

        self._each(arguments["items"], on_answer, update)

    def _settle(self, arguments: Any, on_answer: OnAnswer) -> None:
        self._deciding.decide(
            lambda image: decide.settle(image, *arguments),
            lambda result: on_answer(RpcAnswer(None)),
            on_answer,
        )

    def _alter_configs(self, arguments: Any, on_answer: OnAnswer) -> None:
        validate_only = arguments["validate_only"]

        async def alter(item: Mapping[str, Any]) -> _ItemResult:
            resource = ConfigResource(item["type"], item["name"])
            changes = [decide.ConfigChange(*change) for change in item["changes"]]
            changed = await self._decide_settings(
                _to_prove(self._deciding.image.config(resource), changes),
                validate_only,
                lambda image, is_trial: decide.alter_configs(
                    image,
                    resource,
                    changes,
                    replace=item["replace"],
                    client=item["client"],
                    validate_only=is_trial,
                    broker=self._settings.layers(),
                ),
            )
            return changed if isinstance(changed, RpcAnswer) else {}

        self._each(arguments["items"], on_answer, partial(self._run_item, alter))

    async def _decide_settings[Result](
        self,
        given: Mapping[str, str | None],
        validate_only: bool,
        decision: Callable[[MetadataImage, bool], decide.Decision[Result]],
    ) -> Result | RpcAnswer:
        """Validate and commit a change of settings, or a new topic with its settings.

        A change that sets the object store's URL or enables tiered storage takes three steps: it is
        validated, the live brokers test that they all reach the same object store, and it is
        validated again and committed, since the metadata may have changed meanwhile.
        """
        if is_tiered(given) or given.get(URL):
            tried = await self._decide(lambda image: decision(image, True))
            if isinstance(tried, RpcAnswer):
                return tried
            present = store_url(self._deciding.image, self._settings.layers())
            url = plain_url((given.get(URL) or "").strip()) or present
            if url is not None:
                prove = partial(self._proofs.prove, url, marks=not validate_only)
                proof = await Call[RpcAnswer](prove)
                if proof.error is not None:
                    return proof
                if not self._active:
                    return _DEPOSED
        return await self._decide(lambda image: decision(image, validate_only))

    def _decide[Result](
        self, decision: Callable[[MetadataImage], decide.Decision[Result]]
    ) -> Call[Result | RpcAnswer]:
        return Call(lambda done: self._deciding.decide(decision, done, done))

    def _alter_quotas(self, arguments: Any, on_answer: OnAnswer) -> None:
        validate_only = arguments["validate_only"]

        def alter(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            self._deciding.decide(
                lambda image: decide.alter_quotas(
                    image, item["entity"], item["changes"], validate_only=validate_only
                ),
                lambda entity: gather.done({}),
                gather.failed,
            )

        self._each(arguments["items"], on_answer, alter)

    def _alter_credentials(self, arguments: Any, on_answer: OnAnswer) -> None:
        def alter(item: Mapping[str, Any], gather: _ItemOutcome) -> None:
            secret = self._reactor.random.randbytes(32)
            self._deciding.decide(
                lambda image: decide.alter_credentials(
                    image, item["user"], dict(item["changes"]), secret
                ),
                lambda user: gather.done({}),
                gather.failed,
            )

        self._each(arguments["items"], on_answer, alter)

    def _follow_user_list(self, arguments: Any, on_answer: OnAnswer) -> None:
        node, users = arguments
        secret = self._reactor.random.randbytes(32)
        self._deciding.decide(
            lambda image: follow_list(image, node, users, secret),
            lambda warnings: on_answer(RpcAnswer([self._app.applied, warnings])),
            on_answer,
        )

    def _create_acls(self, arguments: Any, on_answer: OnAnswer) -> None:
        acls = [item["acl"] for item in arguments["items"]]
        outcomes = _Outcomes(len(acls), self._app, on_answer)
        self._deciding.decide(
            partial(decide.create_acls, acls=acls),
            partial(_tell_errors, outcomes, 0),
            partial(_fail_all, outcomes, 0, len(acls)),
        )

    def _delete_acls(self, arguments: Any, on_answer: OnAnswer) -> None:
        filters = [item["filter"] for item in arguments["items"]]
        outcomes = _Outcomes(len(filters), self._app, on_answer)

        def tell(found: Sequence[Sequence[Acl]]) -> None:
            for at, acls in enumerate(found):
                outcomes.put(at, [None, None, {"removed": [list(acl) for acl in acls]}])

        self._deciding.decide(
            partial(decide.delete_acls, filters=filters),
            tell,
            partial(_fail_all, outcomes, 0, len(filters)),
        )

    def _each(
        self,
        items: Sequence[Any],
        on_answer: OnAnswer,
        work: Callable[[Mapping[str, Any], _ItemOutcome], None],
    ) -> None:
        """Call `work` for every item, and answer when all outcomes are known."""
        outcomes, goes_on = _Outcomes(len(items), self._app, on_answer), bool(self._items)
        for at, item in enumerate(items):
            self._items.append(partial(self._work_on, work, item, _ItemOutcome(outcomes, at)))
        if not goes_on:
            self._next_items()

    def _work_on(
        self, work: Callable[[Any, _ItemOutcome], None], item: Any, outcome: _ItemOutcome
    ) -> None:
        try:
            work(item, outcome)
        except Exception as error:
            contain_call(self._reactor, "decision", error, outcome.failed)

    def _run_item(
        self,
        work: Callable[[Any], Coroutine[Any, Any, _ItemResult]],
        item: Any,
        outcome: _ItemOutcome,
    ) -> None:
        """Start the coroutine `work(item)`. The next item does not wait for it."""

        def ended(result: _ItemResult | Exception) -> None:
            if isinstance(result, Exception):
                contain_call(self._reactor, "decision", result, outcome.failed)
            elif isinstance(result, RpcAnswer):
                outcome.failed(result)
            else:
                outcome.done(result)

        tasks.run(work(item), ended, Exception)

    def _next_items(self) -> None:
        """Process up to ITEMS_AT_ONCE queued items of admin requests, such as topics to create, and
        schedule the rest. Processing thousands at once would delay the brokers' heartbeats."""
        for _ in range(min(ITEMS_AT_ONCE, len(self._items))):
            self._items.popleft()()
        if self._items:
            call_after_sockets(self._reactor, self._next_items)

    def _allot_producer_ids(self, arguments: Any, on_answer: OnAnswer) -> None:
        node, epoch = arguments
        self._deciding.decide(
            lambda image: decide.allot_producer_ids(image, node, epoch, self._reactor.wall_ms()),
            lambda block: on_answer(RpcAnswer([block.first, block.count])),
            on_answer,
        )


class _Outcomes:
    """Collects the outcome of each item of a request, and responds when all are known."""

    def __init__(self, count: int, app: MetadataReplica, on_answer: OnAnswer) -> None:
        self._app = app
        self._outcomes: list[Any] = [None] * count
        self._missing = count
        self._on_answer = on_answer
        if not count:
            self.answer()

    def put(self, at: int, outcome: list[Any]) -> None:
        """Store `[error or None, message, values]` as the outcome of the request's item at
        position `at`, and respond if it was the last one missing. A second outcome for an item
        is ignored."""
        if self._outcomes[at] is not None:
            return
        self._outcomes[at] = outcome
        self._missing -= 1
        if not self._missing:
            self.answer()

    def answer(self) -> None:
        """Send the response to the whole request: `[index, outcomes]`, with one outcome for each
        item. A broker that has applied the metadata log up to `index` sees all of the request's
        changes.

        If some items failed with NOT_CONTROLLER and none can have been applied, the whole request
        fails with that error. The requesting broker then retries it, so users do not notice a
        change of controller.
        """
        errors = {error: message for error, message, _ in self._outcomes}
        if NOT_CONTROLLER in errors and not {None, UNREACHABLE} & errors.keys():
            self._on_answer(RpcAnswer(error=NOT_CONTROLLER, message=errors[NOT_CONTROLLER]))
        else:
            self._on_answer(RpcAnswer([self._app.applied, self._outcomes]))


class _ItemOutcome:
    """Reports the success or failure of one item of an admin request, such as one topic of
    CreateTopics, to the `_Outcomes` that builds the response."""

    def __init__(self, outcomes: _Outcomes, at: int) -> None:
        self._outcomes = outcomes
        self._at = at

    def done(self, values: Mapping[str, Any]) -> None:
        """Report that this item of the admin request succeeded. `values` go into the response."""
        self._outcomes.put(self._at, [None, None, values])

    def failed(self, answer: RpcAnswer) -> None:
        """Report that this item of the admin request failed, with the error in `answer`."""
        self._outcomes.put(self._at, [answer.error, answer.message, {}])


def _to_prove(
    present: Mapping[str, str], changes: Sequence[decide.ConfigChange]
) -> dict[str, str | None]:
    """Return the settings that a request sets, so that the caller can see whether it enables tiered
    storage or sets the object store's URL. Those changes first need a test that all brokers reach
    the object store.

    Return nothing for a topic that is already tiered: its settings must be changeable while the
    object store is down.
    """
    if is_tiered(present):
        return {}
    return {c.name: c.value for c in changes if c.operation is decide.ConfigOperation.SET}


def _recreate_lost(
    item: Mapping[str, Any], image: MetadataImage
) -> decide.Decision[dict[str, Any]]:
    return decide.Decision(recreate_lost(image, item["node"]).records, {})


def _without_values(
    decision: Callable[..., decide.Decision[None]], item: Mapping[str, Any], image: MetadataImage
) -> decide.Decision[dict[str, Any]]:
    return decide.Decision(decision(image, **item).records, {})


def _tell_errors(outcomes: _Outcomes, start: int, errors: Sequence[MetadataError | None]) -> None:
    for at, error in enumerate(errors, start):
        outcomes.put(at, [error and error.code.value, error and error.message, {}])


def _fail_all(outcomes: _Outcomes, start: int, count: int, answer: RpcAnswer) -> None:
    for at in range(start, start + count):
        outcomes.put(at, [answer.error, answer.message, {}])


def _log_failure(answer: RpcAnswer) -> None:
    log.warning("controller decision failed", error=answer.error, reason=answer.message)
