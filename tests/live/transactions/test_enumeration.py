"""Whichever request of a program is lost or delayed, exactly its committed transactions exist.

The program runs four transactions, each with a record in two partitions and a group's offsets. The
second meets the fault, and the application then commits it, aborts it, or starts a new producer.
Scenarios run side by side. Each has a lane with partitions of its own, also of the coordinators, so
that it can move their leaders during its fault, and back before a held request arrives.
"""

from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from contextlib import closing
from functools import partial
from itertools import count, product
from queue import SimpleQueue
from time import monotonic
from typing import NamedTuple

import confluent_kafka as confluent
import pytest
from confluent_kafka.admin import AdminClient

from jepsen.clients.blocking import ask
from jepsen.links.proxies import Proxies
from jepsen.links.proxy import ProxyThread
from jepsen.live.fixture_cluster import Brokers
from partitions.broker.coordinators.runtime.coordinators import partition_for
from partitions.clients.kafka import TopicPartition, topics
from partitions.protocol.internal_topics import CONSUMER_OFFSETS, TRANSACTION_STATE
from partitions.testing.reading import visible
from tests.kits.live.raw import leaders
from tests.kits.live.waiting import wait_for
from tests.live.transactions.faults import FAULTY, Fault, FaultRelay, FaultState
from tests.live.transactions.producers import CALL_S, ERRORS, PRODUCERS

pytestmark = pytest.mark.live

LANES = 12
NODES = (1, 2, 3)
INPUT = "input"
TRANSACTIONS = 4
REQUESTS = ("add0", "produce0", "add1", "produce1", "group0", "offsets0", "end0")
EFFECTS = ("lost", "unanswered", "before", "produce0", "produce1", "offsets0", "end0", "after")
PLANS = [(False, "commit"), (False, "abort"), (True, "commit"), (True, "abort"), (True, "restart")]
"""Whether retries are lost too, and what the application does."""


class Scenario(NamedTuple):
    fault: Fault
    action: str


ALL = [
    *[
        Scenario(Fault(request, effect, has_outage), action)
        for request, effect, (has_outage, action) in product(REQUESTS, EFFECTS, PLANS)
        if (request, action) != ("end0", "restart")  # It sends no EndTxn.
    ],
    *[Scenario(Fault("init0", effect, False), "commit") for effect in EFFECTS],
]
WRONG_IN_0_13 = [
    Scenario(Fault("produce0", "unanswered", True), "abort"),
    Scenario(Fault("produce1", "unanswered", True), "abort"),
    Scenario(Fault("produce0", "produce0", True), "abort"),
    Scenario(Fault("produce1", "produce1", True), "abort"),
    *[
        Scenario(Fault("offsets0", effect, has_outage), action)
        for effect in ("offsets0", "end0")
        for has_outage, action in PLANS
        if action != "restart" and (effect, action) != ("offsets0", "commit")
    ],
]


class Cluster:
    """Three brokers, whose clients connect through a `FaultRelay`."""

    def __init__(self, directory, proxies):
        self.proxies, self.states, self.numbers = proxies, {}, count()
        settings = {
            "offsets.topic.num.partitions": str(LANES),
            "transaction.state.log.num.partitions": str(LANES),
        }
        relay = partial(FaultRelay, self.states)
        self.brokers = Brokers(directory, Proxies(3, proxies), NODES, settings, relay=relay)
        self.bootstrap = self.brokers.document()["bootstrap"]

    def prepare(self):
        self.admin = AdminClient({"bootstrap.servers": self.brokers.bootstrap(), "log_level": 0})
        self.ask(partial(topics.create, name=INPUT, partitions=TRANSACTIONS + 2, exist_ok=True))
        for lane in range(LANES):
            self.ask(partial(topics.create, name=f"lane-{lane}", partitions=2, exist_ok=True))
        with closing(PRODUCERS["confluent"](self.bootstrap, "first")) as producer:
            producer.start(INPUT)  # The internal topics are created on their first use.
            producer.begin()
            producer.send_offsets(INPUT, {0: 0})
            producer.commit()

    def ask(self, work):
        """Repeat `work` with quorate's own client until it succeeds, and return its result."""

        async def result(client):
            return [await work(client)]

        return wait_for(partial(ask, self.brokers.address(1), result), CALL_S, "a response")[0]

    def move(self, lane, node):
        """Make a broker the leader of all partitions of a lane."""
        names = [(f"lane-{lane}", 0), (f"lane-{lane}", 1)]
        names += [(CONSUMER_OFFSETS, lane), (TRANSACTION_STATE, lane)]
        order = sorted(NODES, key=lambda each: each != node)
        self.ask(partial(topics.reassign, plan={TopicPartition(*each): order for each in names}))
        places = [confluent.TopicPartition(*each) for each in names]

        def has_moved():
            self.admin.elect_leaders(confluent.ElectionType.PREFERRED, places).exception()
            address = self.brokers.address(node)
            return all(leaders(address, topic)[number] == node for topic, number in names)

        wait_for(has_moved, CALL_S, f"the leaders of lane {lane}")


class Run:
    """One scenario's program, and what has become of its transactions."""

    def __init__(self, cluster, library, scenario, lane, fails_over):
        self._cluster, self._scenario, self._topic = cluster, scenario, f"lane-{lane}"
        names = (f"program-{number}" for number in cluster.numbers)
        self._name = next(name for name in names if partition_for(name, LANES) == lane)
        home, other = NODES[lane % 3], NODES[lane % 3 - 1]
        moves = [partial(cluster.move, lane, node) for node in (other, home)]
        if fails_over:
            cluster.move(lane, home)
        self._state = FaultState(scenario.fault, *(moves if fails_over else [lambda: None] * 2))
        cluster.states[self._name] = self._state
        self._producer = PRODUCERS[library](cluster.bootstrap, self._name)
        self._is_usable = False
        self.outcomes, self.errors = [], []

    def run(self):
        with closing(self._producer):
            self._is_usable = self._succeeds(self._producer.start, self._topic)
            for number in range(TRANSACTIONS):
                if (number - FAULTY, self._scenario.fault.effect) in ((1, "before"), (2, "after")):
                    self._cluster.proxies.wait(self._state.release)
                self._transact(number, self._scenario.action if number == FAULTY else "commit")
            if self.outcomes[-1] != "committed":
                self._transact(TRANSACTIONS, "commit")
        self._cluster.proxies.wait(self._state.release)

    def _succeeds(self, call, *arguments):
        try:
            call(*arguments)
        except ERRORS as error:
            self.errors.append(f"{len(self.outcomes)} {call.__name__}: {error!r}")
            return False
        return True

    def _transact(self, number, action):
        self._state.begin(number)
        producer, outcome = self._producer, "aborted"
        self._is_usable = self._is_usable or self._succeeds(producer.start, self._topic)
        if self._is_usable:
            if self._succeeds(self._write, number, action) and action == "commit":
                outcome = "committed" if self._succeeds(producer.commit) else "unknown"
            if outcome != "committed":
                self._is_usable = action != "restart" and self._succeeds(producer.abort)
                outcome = "aborted" if self._is_usable else outcome
        self.outcomes.append(outcome)

    def _write(self, number, action):
        """In an outage, an application that will not commit stops while its client retries."""
        gives_up = action != "commit" and self._scenario.fault.has_outage
        self._producer.begin()
        for partition in (0, 1):
            is_done = self._producer.send(self._topic, partition, self._value(number))
            deadline = monotonic() + CALL_S
            while not is_done():
                if gives_up and self._state.struck.is_set():
                    return
                if monotonic() > deadline:
                    raise TimeoutError
        # Each transaction has a partition of its own. Those that a delayed offset can reach also
        # share partition 0, where the last must win.
        shared = {0: 10 + number} if number <= FAULTY + 1 else {}
        self._producer.send_offsets(INPUT, shared | {1 + number: 1})

    def _value(self, number):
        return f"{self._name}/{number}".encode()

    def mistakes(self):
        """Compare what consumers see with what the application was told."""
        read = [partial(visible, name=self._topic, partition=number) for number in (0, 1)]
        counts = [Counter(record.value for record in self._cluster.ask(each)) for each in read]
        offsets, found, last = self._offsets(), [], None
        for number, outcome in enumerate(self.outcomes):
            parts = [each[self._value(number)] for each in counts] + [int(1 + number in offsets)]
            allowed = {"committed": [1], "aborted": [0], "unknown": [0, 1]}[outcome]
            if parts not in [[each] * 3 for each in allowed]:
                found.append(f"{outcome} transaction {number} has these records, offsets: {parts}")
            last = number if parts[0] and number <= FAULTY + 1 else last
        if last is not None and offsets.get(0) != 10 + last:
            found.append(f"the offset is {offsets.get(0)} after transaction {last}")
        if self.outcomes[-1] != "committed":
            found.append("no later transaction commits")
        if self._is_ordinary_retry() and set(self.outcomes) != {"committed"}:
            found.append("an ordinary retry does not commit")
        return found

    def _is_ordinary_retry(self):
        fault, action = self._scenario
        # A delayed InitProducerId fences its own producer.
        return action == "commit" and not fault.has_outage and fault.request != "init0"

    def _offsets(self):
        asked = [confluent.ConsumerGroupTopicPartitions(self._name)]
        futures = self._cluster.admin.list_consumer_group_offsets(asked, request_timeout=CALL_S)
        return {
            each.partition: each.offset for each in futures[self._name].result().topic_partitions
        }

    @property
    def has_met_fault(self):
        return self._state.struck.is_set()


@pytest.fixture(scope="module")
def brokers(tmp_path_factory):
    with ProxyThread() as proxies:
        cluster = Cluster(tmp_path_factory.mktemp("transactions"), proxies)
        try:
            cluster.brokers.start()
            cluster.prepare()
            yield cluster
        finally:
            cluster.admin = None
            cluster.brokers.stop()


def check(cluster, library, scenarios, fails_over):
    lanes = SimpleQueue()
    for lane in range(LANES):
        lanes.put(lane)

    def report(scenario):
        lane = lanes.get()
        try:
            run = Run(cluster, library, scenario, lane, fails_over)
            run.run()
            assert run.has_met_fault, (scenario, run.errors)
            return [f"{scenario}: {each}, after {run.errors}" for each in run.mistakes()]
        finally:
            lanes.put(lane)

    with ThreadPoolExecutor(LANES) as pool:
        wrong = [line for lines in pool.map(report, scenarios) for line in lines]
    assert not wrong, "\n".join(wrong)


with_failover = pytest.mark.parametrize("fails_over", [False, True], ids=["steady", "failover"])


@with_failover
@pytest.mark.parametrize("library", PRODUCERS)
def test_scenarios_that_once_failed(brokers, library, fails_over):
    check(brokers, library, WRONG_IN_0_13, fails_over)


@pytest.mark.soak
@with_failover
@pytest.mark.parametrize("library", PRODUCERS)
@pytest.mark.parametrize("faulty_request", ["init0", *REQUESTS])
def test_all_scenarios(brokers, faulty_request, library, fails_over):
    scenarios = [each for each in ALL if each.fault.request == faulty_request]
    check(brokers, library, scenarios, fails_over)
