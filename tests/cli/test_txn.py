"""`quorate txn` on a simulated broker: transactions that its coordinator knows, and one that nobody
knows."""

import json

import pytest

from cli.exits import ExitCode
from partitions.broker.replicas.interface import AppendOutcome
from partitions.broker.replicas.replica import PartitionReplica
from partitions.protocol.internal_topics import TRANSACTION_STATE
from partitions.protocol.records import parse_header
from partitions.testing import SimCluster
from partitions.testing.tasks import Promise
from tests.kits.cli.runner import Runner, send_commands_to
from tests.kits.sim.clusters import TIME_MS, batch_of

pytestmark = pytest.mark.usefixtures("quiet")

TOPIC, LOST = "orders", 999
SETTINGS = {
    "transaction.state.log.num.partitions": "1",
    "transaction.state.log.replication.factor": "1",
}


def records(producer_id: int, epoch: int) -> bytes:
    producer = {"producer_id": producer_id, "producer_epoch": epoch, "base_sequence": 0}
    return batch_of(b"x", b"y", transactional=True, **producer)


class Cluster:
    """Brokers and their clients."""

    def __init__(self, nodes: int = 1) -> None:
        self.simulation = SimCluster(1, nodes, settings=SETTINGS)
        self.simulation.start()
        self.simulation.run(self.simulation.all_alive())
        self.simulation.run(self.simulation.client().create_topic(TOPIC, 2, nodes))

    def replica(self, partition: int) -> PartitionReplica:
        leader = self.simulation.leader(TOPIC, partition)
        return self.simulation.replicas(TOPIC, partition)[leader.node]

    def begin(self, name: str) -> int:
        """A producer writes to partition 0 in a transaction; its id."""
        producer = self.simulation.transactional_producer(name)

        async def write() -> None:
            await producer.start()
            await producer.produce(TOPIC, 0, records(*producer.identity))

        self.simulation.run(write())
        return producer.identity.producer_id

    def lose(self) -> None:
        """A transaction in partition 1 whose coordinator does not know it: a bug."""
        batch, written = bytearray(records(LOST, 4)), Promise[AppendOutcome]()
        self.replica(1).append(
            memoryview(batch), parse_header(batch), acks=-1, on_done=written.resolve
        )

        async def wait() -> None:
            await written

        self.simulation.run(wait())


@pytest.fixture(scope="module")
def shared() -> Cluster:
    return Cluster()


@pytest.fixture
def cluster(quorate: Runner, shared: Cluster, monkeypatch: pytest.MonkeyPatch) -> Cluster:
    """Tests use transactional ids and partitions of their own."""
    send_commands_to(shared.simulation, monkeypatch)
    return shared


def test_a_transaction_is_listed_described_and_aborted(quorate: Runner, cluster: Cluster) -> None:
    producer = cluster.begin("billing")
    for narrowed in ([], ["--state", "Ongoing"], ["--longer-than", "1"]):
        (row,) = json.loads(quorate("txn", "list", *narrowed, "-o", "json").out)
        assert (row["transactional_id"], row["state"]) == ("billing", "Ongoing")
        assert (row["producer_id"], row["coordinator"]) == (producer, 1)
    assert json.loads(quorate("txn", "list", "--state", "Empty", "-o", "json").out) == []
    assert json.loads(quorate("txn", "list", "--longer-than", "1e12", "-o", "json").out) == []

    result = quorate("txn", "describe", "billing", "mistyped", "-o", "json")
    assert result.code == ExitCode.FAILED
    assert "no transactional id 'mistyped'" in result.err
    (found,) = json.loads(result.out)
    assert (found["timeout_ms"], found["producer_epoch"]) == (60_000, 0)
    assert found["partitions"] == [{"topic": TOPIC, "partition": 0, "start_offset": 0}]

    refused = quorate("txn", "abort", TOPIC, "0", "--start-offset", "0", "--yes")
    assert refused.code == ExitCode.FAILED
    assert "coordinators know those of billing: see --id" in refused.err
    assert cluster.replica(0).last_stable_offset == 0
    assert quorate("txn", "abort", "--id", "billing", "--yes").code == ExitCode.OK
    assert cluster.replica(0).last_stable_offset == 3
    again = quorate("txn", "abort", "--id", "billing", "--yes")
    assert again.code == ExitCode.FAILED
    assert "its state is Empty" in again.err


def test_a_transaction_that_nobody_will_end_is_found_and_aborted(
    quorate: Runner, cluster: Cluster
) -> None:
    cluster.lose()
    result = quorate("txn", "list", "--hanging", "-o", "json")
    (row,) = json.loads(result.out)
    assert [row[key] for key in ("topic", "partition", "start_offset")] == [TOPIC, 1, 0]
    assert (row["producer_id"], row["last_ms"]) == (LOST, TIME_MS)
    assert "txn abort orders 1 --start-offset 0" in result.err
    young = quorate("txn", "list", "--hanging", "--longer-than", "1e12", "-o", "json")
    assert json.loads(young.out) == []

    command = ("txn", "abort", TOPIC, "1", "--start-offset", "0")
    assert quorate("txn", "abort", TOPIC, "7", "--start-offset", "0").code == ExitCode.USAGE
    assert quorate(*command).code == ExitCode.USAGE, "nobody is there to answer"
    assert quorate(*command, stdin=b"n\n").code == ExitCode.FAILED
    assert cluster.replica(1).last_stable_offset == 0
    assert quorate(*command, stdin=b"y\n").code == ExitCode.OK
    assert cluster.replica(1).last_stable_offset == 3
    assert "no hanging transaction begins at offset 0" in quorate(*command, "--yes").err


def test_nothing_is_said_to_hang_while_a_coordinator_is_away(
    quorate: Runner, monkeypatch: pytest.MonkeyPatch
) -> None:
    cluster = Cluster(3)
    simulation = cluster.simulation
    send_commands_to(simulation, monkeypatch)
    cluster.begin("billing")
    simulation.leader(TRANSACTION_STATE, 0).crash()  # it has the only replica
    simulation.run(simulation.network().sleep(5))
    for command in (("list", "--hanging"), ("abort", TOPIC, "0", "--start-offset", "0", "--yes")):
        result = quorate("txn", *command)
        assert (result.code, "unknown what hangs" in result.err) == (ExitCode.FAILED, True), result
    assert "coordinator of 'billing' does not respond" in quorate("txn", "describe", "billing").err
    assert cluster.replica(0).last_stable_offset == 0


@pytest.mark.parametrize(
    "arguments",
    [
        ("abort",),
        ("abort", TOPIC),
        ("abort", "--id", "x", TOPIC),
        ("list", "--hanging", "--state", "Empty"),
    ],
)
def test_arguments_that_do_not_fit(quorate: Runner, arguments: tuple[str, ...]) -> None:
    assert quorate("txn", *arguments).code == ExitCode.USAGE
