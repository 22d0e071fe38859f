"""No step of a coordinator grows with the groups, transactional ids or states that it has."""

from partitions.broker.coordinators.groups import records
from partitions.broker.coordinators.groups.coordinator import SLICE_GROUPS
from partitions.broker.coordinators.groups.offsets import OffsetCommitter
from partitions.broker.coordinators.groups.share import state_records
from partitions.broker.coordinators.groups.share.share_partition import DurableState
from partitions.broker.coordinators.groups.share.state_records import ShareKey, ShareSnapshot
from partitions.broker.coordinators.runtime.open_changes import NO_PRODUCER
from partitions.broker.coordinators.transactions import coordinator as transactions
from partitions.broker.coordinators.transactions.transaction import Transaction
from partitions.protocol.errors import ErrorCode
from partitions.protocol.records import Record
from tests.kits.broker.fakes import FakeServices
from tests.kits.broker.groups import coordinating, go_on, offset_record
from tests.kits.broker.transactions import coordinate, transaction_record
from tests.kits.growth import assert_flat, lines_run
from tests.partitions.broker.coordinators.groups.share.state_coordinator import KEY, Broker

GONE = b"g" * 16


def longest_slice_of_expiry(coordinator):
    waiting, most = [coordinator.expire], 0
    coordinator._later = waiting.append
    while waiting:
        most = max(most, lines_run(waiting.pop()))
    return most


def with_groups(count):
    services, _ = coordinating(*[offset_record(f"g{each}", 0, 5) for each in range(count)])
    return services, services.groups.at(0)


def with_transactional_ids(count):
    services = FakeServices()
    idle = Transaction(1, 0, 60_000, updated_ms=services.reactor.wall_ms())
    coordinate(services, *[transaction_record(idle, f"x{each}") for each in range(count)])
    return services, services.transactions.at(0)


def with_share_states(count):
    broker, value = Broker(), state_records.encode_value(ShareSnapshot(DurableState(5)))
    keys = [KEY, *[ShareKey(f"g{each}", KEY.topic_id, 0) for each in range(count)]]
    broker.replica.keep([Record(key=state_records.encode_key(key), value=value) for key in keys])
    broker.load()
    return broker


def test_the_expiry_of_offsets_goes_in_slices():
    assert_flat(lambda size: longest_slice_of_expiry(with_groups(size)[1]), 100)


def test_the_coordinators_of_a_broker_do_not_all_begin_their_expiry_in_one_step():
    def count(partitions):
        services, _ = coordinating(partitions=partitions)
        waiting, begun, most = [services.groups._expire], [], 0
        services.reactor.call_soon = waiting.append
        for coordinator in services.groups.all():
            coordinator.expire = lambda: begun.append(None)
        while waiting:
            before = len(begun)
            waiting.pop()()
            most = max(most, len(begun) - before)
        assert len(begun) == partitions
        return most

    assert_flat(count, 5)


def test_offsets_expire_in_all_slices():
    services, coordinator = with_groups(120)
    services.reactor.wall_ms = lambda: 10**15
    coordinator.expire()
    go_on(services)
    assert not coordinator.ids()


def test_the_deletion_of_a_topic_reads_only_the_groups_that_have_its_offsets():
    def count(size):
        services, coordinator = with_groups(size)
        coordinator.know_topics()
        stored = offset_record("g0", 0, 5, "gone", GONE)
        coordinator._committed.apply(records.decode(stored.key, stored.value))
        lines = lines_run(coordinator.forget_deleted_topics)
        go_on(services)
        assert list(coordinator.offsets("g0")) == [("t", 0)]
        return lines

    assert_flat(count, 100)


def test_the_offsets_of_a_deleted_topic_go_in_slices():
    def count(size):
        services, replica = coordinating(
            *[offset_record(f"g{each}", 0, 5, "gone", GONE) for each in range(size)]
        )
        coordinator = services.groups.at(0)
        most = lines_run(coordinator.know_topics)
        for _ in range(size // SLICE_GROUPS):
            most = max(most, lines_run(services.reactor.settle), lines_run(replica.commit))
        assert not any(coordinator.offsets(f"g{each}") for each in range(size))
        assert len(coordinator.ids()) == size
        return most

    assert_flat(count, 100)


def test_a_commit_of_offsets_reads_no_other_group():
    def count(size):
        services, coordinator = with_groups(size)
        offsets, answers = dict(coordinator.offsets("g0")), []
        go_on(services)
        lines = lines_run(
            lambda: (
                coordinator.commit("new", OffsetCommitter(), offsets, answers.append),
                go_on(services),
            )
        )
        assert answers == [ErrorCode.NONE]
        return lines

    assert_flat(count, 100)


def test_the_expiry_of_transactional_ids_goes_in_slices(monkeypatch):
    monkeypatch.setattr(transactions, "SLICE_IDS", 50)
    assert_flat(lambda size: longest_slice_of_expiry(with_transactional_ids(size)[1]), 100)


def test_a_new_epoch_reads_no_other_transactional_id():
    def count(size):
        (services, coordinator), answers = with_transactional_ids(size), []

        def init():
            coordinator.init_producer(
                "x0", 1000, NO_PRODUCER, lambda error, _: answers.append(error)
            )
            go_on(services)

        lines = lines_run(init)
        assert answers == [ErrorCode.NONE]
        return lines

    assert_flat(count, 100)


def test_the_expiry_of_share_states_copies_no_table_of_topics():
    services, told = FakeServices(), []
    services.share_states._when_topics_are_known(told.append)
    services.catching_up.pop()(True)
    assert told[0] is services.image().topics


def test_a_share_group_reads_and_lists_only_its_own_states():
    def count(size):
        broker = with_share_states(size)
        assert len(broker.coordinator.committed) == size + 1
        assert list(broker.coordinator.of_group(KEY.group_id)) == [KEY]
        return lines_run(lambda: (broker.read(4), broker.coordinator.of_group(KEY.group_id)))

    assert_flat(count, 100)
