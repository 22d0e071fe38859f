"""Only one of the clusters with one id changes its objects, and a cluster stays that one."""

from contextlib import nullcontext, suppress
from copy import copy
from random import Random
from unittest.mock import patch

import pytest

from jepsen.mutants import MUTANTS
from metadata.cluster.feature_levels import LEVEL_FEATURE, LEVEL_MAX, OBJECT_STORE_OWNER
from metadata.cluster.quorum import controller
from metadata.cluster.records import OwnerTokenSet
from partitions.broker.tiering.owner_tokens import OwnerToken, is_known
from partitions.clients.kafka import ClientError, configs, tiering
from partitions.clients.kafka.configs import ConfigOwnerType
from partitions.clients.tools.admin.tiering import stops
from partitions.clients.tools.errors import Failed
from partitions.object_stores.seam import ObjectStoreDenied
from partitions.testing.clones import ClonedCluster
from partitions.testing.copies import Violation
from partitions.testing.network import US
from partitions.testing.object_store import Fate, MemoryObjectStore
from partitions.testing.tiering import check_deleted
from tests.kits.broker.recovery import force, plan_of
from tests.kits.broker.tiering import GONE, OFF, TOPIC, Rig
from tests.partitions.broker.tiering.uploads import require, restart, uploaded
from tests.partitions.sim.disk_snapshots import prepare, put_back, snapshots_of

INTERVAL = "remote.log.manager.task.interval.ms"
NOT_OWNER = "does not own its objects"


class Staging:
    """A clone, with the methods of a rig."""

    def __init__(self, original: Rig) -> None:
        self.clone, self.rig, self._original = (
            ClonedCluster(original.cluster, Random(1)),
            copy(original),
            original,
        )
        self.rig.cluster, self.rig.client = self.clone.cluster, self.clone.cluster.client()

    def do(self, work):
        """Run this in the clone, while the original runs too."""
        result = self.clone.cluster.spawn(work)
        self._original.run(self._original.until(lambda: result.done))
        return result.value


def wait(rig: Rig, seconds: float) -> None:
    async def pause() -> None:
        await rig.cluster.sleep(int(seconds * US))

    rig.run(pause())


def filled(nodes: int = 1, **settings: str) -> Rig:
    rig = Rig(nodes, log_retention_check_interval_ms="200", **settings)
    rig.run(rig.create())
    rig.run(uploaded(rig, 4))
    return rig


def without_tokens() -> Rig:
    with patch.object(controller, "LEVEL_MAX", OBJECT_STORE_OWNER - 1):
        return filled()


def tokens(rig: Rig) -> list[str]:
    return sorted(key for key in rig.bucket.objects if "/owner/" in key)


def refuses(rig: Rig) -> bool:
    return any(NOT_OWNER in b.broker.upkeep.tiering.problem() for b in rig.cluster.running())


async def discard(rig: Rig) -> None:
    await rig.until(lambda: rig.cluster.leader(TOPIC, 0))
    await rig.cluster.sleep(US // 2)
    found, _ = await stops.stopped(rig.client, TOPIC, ())
    with suppress(Failed):
        await stops.end(rig.client, TOPIC, found, 1)


MISUSES = {
    "write": lambda rig: rig.write(3),
    "retention": lambda rig: rig.alter({"retention.bytes": "1"}),
    "trim": lambda rig: rig.client.delete_records(TOPIC, 0, 4),
    "turn off": lambda rig: rig.alter(OFF),
    "delete": lambda rig: rig.client.delete_topic(TOPIC),
    "discard": discard,
}


@pytest.mark.parametrize("later_records", [0, 2])
@pytest.mark.parametrize("misuse", MISUSES)
def test_a_clone_changes_no_object_and_says_so(misuse, later_records) -> None:
    rig = filled()
    staging = Staging(rig)
    if later_records:
        rig.run(uploaded(rig, later_records))
    staging.clone.start()
    staging.do(MISUSES[misuse](staging.rig))
    wait(rig, 2)
    assert not staging.clone.changes
    (reason,) = staging.do(staging.rig.reasons())
    assert (
        NOT_OWNER in reason and "cluster take-over --dry-run" in reason and "resume" not in reason
    )
    rig.run(uploaded(rig, 1))
    assert rig.cluster.run(rig.offsets()) == [*range(5 + later_records)]
    assert not rig.cluster.run(rig.reasons()) and len(tokens(rig)) <= 3
    staging.clone.end()
    rig.run(rig.client.delete_topic(TOPIC))
    rig.run(check_deleted(rig.cluster))
    assert not rig.keys()


def trims_in_vain(rig: Rig, staging: Staging, seconds: float = 2) -> None:
    staging.do(MISUSES["trim"](staging.rig))
    wait(rig, seconds)
    require(not staging.clone.removed, "the original's objects are removed")


def a_clone_starts_later() -> None:
    rig = filled()
    staging = Staging(rig)
    wait(rig, 0.5)
    rig.cluster.brokers[1].kill()
    staging.clone.start()
    trims_in_vain(rig, staging)


def a_clone_with_a_shorter_interval_starts_at_once() -> None:
    rig = filled(remote_log_manager_task_interval_ms="2000")
    before = tokens(rig)
    rig.run(rig.until(lambda: tokens(rig)[-1] != before[-1]))
    staging = Staging(rig)
    staging.rig.cluster.brokers[1].settings[INTERVAL] = "100"
    staging.clone.start()
    wait(rig, 3)
    require(not staging.clone.changes, "the clone has written")
    assert refuses(staging.rig) and not refuses(rig)


def a_clone_starts_while_the_original_is_down() -> None:
    """Nobody can tell that from a restart, so the operator has a while to notice."""
    rig = filled(remote_log_storage_request_timeout_ms="500")
    staging = Staging(rig)
    rig.cluster.brokers[1].kill()
    staging.clone.start()
    trims_in_vain(rig, staging, 1)
    staging.do(staging.rig.client.delete_topic(TOPIC))
    wait(rig, 1)
    require(not staging.clone.removed, "the original's objects are removed")
    rig.cluster.start()
    rig.run(rig.until(lambda: refuses(rig)))
    assert not rig.cluster.run(tiering.take_over(rig.client)).taken_over
    assert rig.cluster.run(tiering.take_over(rig.client, force=True)).taken_over
    wait(rig, 6)
    assert refuses(staging.rig) and rig.cluster.run(rig.offsets()) == [*range(4)]


def a_clone_starts_while_the_original_cannot_reach_the_object_store() -> None:
    rig = filled(remote_log_storage_request_timeout_ms="300")
    rig.bucket.fail(GONE)
    staging = Staging(rig)
    staging.clone.start()
    rig.run(rig.until(lambda: staging.clone.changes))
    rig.bucket.fail(None)
    trims_in_vain(rig, staging, 4)
    assert refuses(staging.rig) and not refuses(rig)


def an_operator_takes_over_from_a_cluster_that_runs() -> None:
    rig = filled()
    staging = Staging(rig)
    staging.clone.start()
    rig.run(rig.until(lambda: refuses(staging.rig)))
    assert staging.do(tiering.take_over(staging.rig.client, force=True)).taken_over
    wait(rig, 1)
    require(refuses(rig) and not refuses(staging.rig), "the take-over is undone")


def a_broker_has_not_looked_since_a_take_over() -> None:
    """Only the controller compares the tokens regularly."""
    rig = filled(3)
    while rig.cluster.leader(TOPIC, 0) is rig.cluster.controller():
        rig.cluster.controller().broker.draining.want(True)
        wait(rig, 0.5)
        for each in rig.cluster.running():
            each.broker.draining.want(False)
    rig.run(uploaded(rig, 1))
    rig.bucket.objects[f"simulated/owner/{2:010d}-{0:018d}-{'0' * 32}"] = b""
    wait(rig, 0.3)
    before = rig.keys()
    rig.run(rig.client.delete_records(TOPIC, 0, 4))
    wait(rig, 1)
    require(rig.keys() == before, "the new owner's objects are changed")


def the_metadata_is_recovered_by_force() -> None:
    rig = filled(3)
    for broker in rig.cluster.running():
        broker.crash()
    survivor = rig.cluster.brokers[1]
    force(survivor.disk, plan_of(survivor.disk))
    survivor.start()
    before = rig.keys(".log")
    rig.run(rig.client.delete_records(TOPIC, 0, 2))
    wait(rig, 2)
    require(rig.keys(".log") == before, "objects are removed")
    assert "recovered by force" in str(rig.cluster.run(rig.reasons()))
    assert rig.cluster.run(tiering.take_over(rig.client, force=True)).taken_over
    rig.run(uploaded(rig, 1))


def an_upgrade_is_rehearsed_on_a_clone() -> None:
    rig = without_tokens()
    staging = Staging(rig)
    prepare(staging.clone.cluster, nodes=[1])
    staging.clone.start()
    staging.do(staging.rig.client.update_features(LEVEL_FEATURE, LEVEL_MAX))
    wait(rig, 2)
    require(not tokens(rig), "the clone has made itself the owner")
    assert "cluster take-over" in str(staging.do(staging.rig.reasons()))


def a_clone_runs_below_the_level_of_tokens() -> None:
    rig = without_tokens()
    wait(rig, 6.5)  # the original's listings of the whole folder have become rare
    staging = Staging(rig)
    staging.clone.start()
    trims_in_vain(rig, staging)
    assert not tokens(rig)


def a_clone_discards_below_the_level_of_tokens() -> None:
    rig = without_tokens()
    staging = Staging(rig)
    rig.run(uploaded(rig, 2))
    staging.clone.start()
    wait(rig, 2)
    staging.do(discard(staging.rig))
    wait(rig, 2)
    require(not staging.clone.removed, "the original's objects are removed")
    rig.run(uploaded(rig, 1))


@pytest.mark.parametrize("is_broken", [False, True])
@pytest.mark.parametrize(
    ("story", "mutant"),
    [
        (a_clone_starts_later, "know-every-owners-token"),
        (a_clone_starts_later, "never-renew-the-owners-token"),
        (a_clone_with_a_shorter_interval_starts_at_once, "write-at-once-after-a-start"),
        (a_clone_with_a_shorter_interval_starts_at_once, "wait-by-the-clones-interval"),
        (a_clone_starts_while_the_original_is_down, "remove-at-once-after-a-start"),
        (a_clone_starts_while_the_original_cannot_reach_the_object_store, "yield-to-a-clone"),
        (an_operator_takes_over_from_a_cluster_that_runs, "undo-a-take-over"),
        (a_broker_has_not_looked_since_a_take_over, "trust-an-old-look-at-the-owner"),
        (the_metadata_is_recovered_by_force, "own-the-objects-after-a-recovery"),
        (an_upgrade_is_rehearsed_on_a_clone, "adopt-the-objects-after-a-restore"),
        (a_clone_runs_below_the_level_of_tokens, "look-for-clones-only-in-sweeps"),
        (a_clone_discards_below_the_level_of_tokens, "discard-at-once-without-tokens"),
    ],
)
def test_a_clone_does_harm_only_without_its_rule(story, mutant, is_broken, monkeypatch) -> None:
    if is_broken:
        MUTANTS[mutant].patch(monkeypatch)
    with pytest.raises(Violation) if is_broken else nullcontext():
        story()


def test_restarts_failovers_and_late_tokens_need_no_operator() -> None:
    rig = filled(3)
    late = Fate(1000, US, GONE)
    rig.bucket.fate = lambda what, key, random: (
        late if what == "put" and "/owner/" in key and random.random() < 0.5 else Fate()
    )

    async def story() -> None:
        for offset, is_whole in enumerate((False, True, False, True), 1):
            await rig.until(rig.cluster.controller)
            for broker in rig.cluster.running() if is_whole else [rig.cluster.controller()]:
                broker.crash()
            rig.cluster.start()
            await rig.client.delete_records(TOPIC, 0, offset)
            await uploaded(rig, 1)
            assert not refuses(rig)

    rig.run(story())


def test_a_broker_that_restarts_in_a_running_cluster_does_not_wait_to_remove() -> None:
    rig = filled(3, remote_log_storage_request_timeout_ms="30000")

    async def story() -> None:
        for broker in rig.cluster.brokers.values():
            await broker.stop()
            broker.start()
            await rig.until(lambda b=broker: b.broker.upkeep.tiering.ownership.may_remove)

    rig.run(story(), 20 * US)


def test_objects_are_adopted_when_the_level_rises_and_a_copy_from_before_is_refused() -> None:
    rig = without_tokens()
    staging = Staging(rig)
    rig.run(rig.client.update_features(LEVEL_FEATURE, LEVEL_MAX))
    rig.run(uploaded(rig, 2))
    rig.run(rig.until(lambda: tokens(rig)))
    staging.clone.start()
    trims_in_vain(rig, staging)
    assert refuses(staging.rig) and not staging.clone.changes and not refuses(rig)

    async def refusal() -> None:
        with pytest.raises(ClientError, match="quorate cluster upgrade"):
            await tiering.take_over(staging.rig.client, force=True)

    staging.do(refusal())


def restore(rig: Rig, snapshots) -> None:
    put_back(rig.cluster, snapshots)
    prepare(rig.cluster, nodes=[1])
    rig.cluster.start()


def test_a_restored_cluster_uploads_below_the_level_of_tokens_and_then_needs_a_take_over() -> None:
    rig = without_tokens()
    restore(rig, snapshots_of(rig.cluster, 1))
    rig.run(uploaded(rig, 1))
    rig.run(rig.client.update_features(LEVEL_FEATURE, LEVEL_MAX))
    rig.run(rig.until(lambda: refuses(rig)))
    assert rig.cluster.run(tiering.take_over(rig.client)).taken_over
    rig.run(uploaded(rig, 1))
    assert not rig.cluster.run(rig.reasons())


def test_after_a_restore_health_names_removed_objects_at_once_and_one_trim_cures_it() -> None:
    rig = filled()
    snapshots = snapshots_of(rig.cluster, 1)
    rig.run(rig.client.delete_records(TOPIC, 0, 3))
    rig.run(rig.until(lambda: len(rig.keys(".log")) <= 1))
    restore(rig, snapshots)
    rig.run(rig.until(lambda: rig.cluster.leader(TOPIC, 0) and refuses(rig)))
    wait(rig, 0.5)  # the first regular audit is after 2 s
    (reason,) = rig.cluster.run(rig.reasons())
    assert NOT_OWNER in reason and "offsets 0 to 2 cannot be read" in reason
    assert reason.endswith("`quorate topic trim t --partition 0 --before 3`")
    rig.run(rig.client.delete_records(TOPIC, 0, 3))
    assert "bad object" not in str(rig.cluster.run(rig.reasons()))


def test_a_deleted_topic_is_whole_after_a_restore_once_its_segments_are_put_back() -> None:
    rig = filled()
    snapshots = snapshots_of(rig.cluster, 1)
    versions = {key: rig.bucket.objects[key] for key in rig.keys(".log") + rig.keys(".index")}
    rig.run(rig.client.delete_topic(TOPIC))
    rig.run(check_deleted(rig.cluster))
    restore(rig, snapshots)
    rig.run(rig.until(lambda: refuses(rig)))
    rig.bucket.objects.update(versions)
    assert rig.cluster.run(tiering.take_over(rig.client, force=True)).taken_over
    rig.run(uploaded(rig, 1))
    assert rig.cluster.run(rig.offsets()) == [*range(5)]


def test_an_idle_cluster_makes_few_requests_for_tokens_however_many_are_retained(monkeypatch):
    rig, listed, deleted = filled(), [], []
    page, delete = MemoryObjectStore._page, MemoryObjectStore.delete

    def paged(self, folder, after):
        found = page(self, folder, after)
        listed.extend([(after, len(found.objects))] * folder.endswith("/owner"))
        return found

    def deleting(self, keys, done):
        deleted.extend(key for key in keys if "/owner/" in key)
        delete(self, keys, done)

    def ten_intervals():
        del listed[:], deleted[:]
        wait(rig, 1)
        assert 0 < len(listed) <= 10 and 0 < len(deleted) <= 10
        assert all(after and count <= 2 for after, count in listed)

    monkeypatch.setattr(MemoryObjectStore, "_page", paged)
    monkeypatch.setattr(MemoryObjectStore, "delete", deleting)
    wait(rig, 1)
    ten_intervals()
    retained = Fate(effect_us=None, error=ObjectStoreDenied("retention policy"))
    rig.bucket.fate = lambda what, key, random: retained if what == "delete" else Fate()
    wait(rig, 3)
    ten_intervals()
    assert len(tokens(rig)) > 30
    rig.bucket.fail(None)
    rig.run(rig.until(lambda: len(tokens(rig)) <= 2))


@pytest.mark.parametrize("misuse", ["trim", "delete"])
def test_retained_segments_are_not_all_deleted_again_at_each_retry(misuse, monkeypatch) -> None:
    rig, sizes, delete = filled(), [], MemoryObjectStore.delete
    retained = Fate(effect_us=None, error=ObjectStoreDenied("retention policy"))
    rig.bucket.fate = lambda what, key, random: retained if what == "delete" else Fate()

    def deleting(self, keys, done):
        sizes.extend([len(keys)] * keys[0].startswith(rig.folder))
        delete(self, keys, done)

    rig.run(MISUSES[misuse](rig))
    wait(rig, 2)
    monkeypatch.setattr(MemoryObjectStore, "delete", deleting)
    wait(rig, 2)
    assert {*sizes} == {1} and len(rig.keys(".log")) > 1
    rig.bucket.fail(None)
    rig.run(rig.until(lambda: not rig.keys(".log")))


def test_a_clone_does_not_list_again_the_tokens_that_it_has_seen() -> None:
    rig = filled()
    staging = Staging(rig)
    retained = Fate(effect_us=None, error=ObjectStoreDenied("retention policy"))
    rig.bucket.fate = lambda what, key, random: retained if what == "delete" else Fate()
    bucket = staging.clone.cluster.world.bucket
    bucket.page_objects = 5
    staging.clone.start()
    wait(rig, 3)
    before = bucket.requests["list"]
    wait(rig, 1)
    assert refuses(staging.rig) and bucket.requests["list"] - before <= 11


def test_a_move_of_the_object_store_keeps_the_owner() -> None:
    rig = filled()
    moved = copy(rig.bucket)
    moved.objects = dict(rig.bucket.objects)
    wait(rig, 1)
    rig.cluster.brokers[1].bucket = moved
    change = {"remote.log.storage.url": "s3://new", "remote.log.storage.moved.from": "s3://bucket"}
    rig.run(configs.alter(rig.client, ConfigOwnerType.BROKER, {"": change}))
    rig.cluster.world.bucket = rig.bucket = moved
    rig.run(uploaded(rig, 2))
    assert not refuses(rig)


def test_a_stale_copy_goes_on_after_a_take_over_though_the_objects_are_ahead() -> None:
    rig = filled()

    async def story() -> None:
        old = await restart(rig)
        await uploaded(rig, 3)
        await restart(rig, old, takes_over=False)
        await rig.until(lambda: refuses(rig))
        assert (await tiering.take_over(rig.client, force=True)).taken_over
        await rig.until(lambda: rig.keys("keep-0"))
        await discard(rig)
        await uploaded(rig, 2)
        assert await rig.offsets() == [*range(6)] and not await rig.reasons()

    rig.run(story())


@pytest.mark.parametrize(
    ("token", "url", "expected"),
    [
        (OwnerToken(2, 9, b"now"), "s3://a", True),
        (OwnerToken(2, 8, b"before"), "s3://a", True),
        (OwnerToken(2, 9, b"other"), "s3://a", False),
        (OwnerToken(2, 3, b"other"), "s3://a", False),
        (OwnerToken(2, 3, b"other"), "s3://moved", True),
        (OwnerToken(2, 9, b"other"), "s3://moved", False),
        (OwnerToken(0, 3, b"other"), "s3://moved", False),
    ],
)
def test_which_tokens_a_cluster_takes_for_its_own(token, url, expected) -> None:
    own = OwnerTokenSet(2, 9, b"now", b"before", "s3://a", "", 100, False)
    assert is_known(token, own, url) is expected
    assert not is_known(token, None, url)
