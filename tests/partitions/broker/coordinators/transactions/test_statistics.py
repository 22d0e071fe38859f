"""What the metrics say of a transaction that times out while a partition has no leader."""

from partitions.broker.coordinators.transactions.transaction import TransactionStatus
from partitions.broker.replicas.interface import AppendOutcome
from partitions.protocol.errors import ErrorCode
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.transactions import OPEN, coordinate, transaction_record


def test_a_transaction_is_counted_until_its_last_marker_is_written() -> None:
    services = FakeServices()
    (replica,) = services.add_topic("t")
    state = OPEN._replace(partitions=frozenset([("t", 0)]), started_ms=services.reactor.wall_ms())
    log = coordinate(services, transaction_record(state))

    def seen() -> tuple[dict[str, int], int, int]:
        by_status, timed_out, missing = services.transactions.statistics()
        return {s.label: count for s, count in by_status.items() if count}, timed_out, missing

    assert seen() == ({"Ongoing": 1}, 0, 0)
    services.reactor.advance(OPEN.timeout_ms * 1000)
    log.commit()
    services.reactor.settle()
    assert seen() == ({"PrepareAbort": 1}, 1, 1)
    ((_, written),) = replica.ends
    written(AppendOutcome(ErrorCode.NONE, 0, -1, 0))
    services.reactor.settle()
    log.commit()
    assert seen() == ({"CompleteAbort": 1}, 1, 0)
    assert services.transactions.statistics().by_status.keys() == set(TransactionStatus)
