"""An old partition costs about as many listings as a young one, and still finds what is wrong."""

import pytest

from partitions.broker.tiering.scrub import AUDIT_INTERVALS, RemoteScrub
from partitions.testing.network import US
from tests.kits.broker.tiering import ON, Rig

SEGMENTS, PAGES = 120, 6
ROUND_US = (AUDIT_INTERVALS + 2) * US // 50
ALL_LOCAL = {**ON, "local.retention.bytes": "-2"}


def aged(own=ON):
    """A partition whose folder has PAGES pages, and whose sweeps have their longest pause."""
    rig = Rig(
        remote_log_manager_task_interval_ms="20", remote_log_storage_scrub_bytes_per_second="0"
    )
    rig.bucket.page_objects = 2 * SEGMENTS // PAGES + 2
    rig.run(rig.create(own))
    rig.run(rig.write(SEGMENTS + 1))
    rig.run(rig.until(lambda: len(rig.leader.log.tier.segments) == SEGMENTS))
    listings(rig, 3)
    return rig


def listings(rig, rounds):
    """Let time pass, and return how often the partition's folder was listed in a round."""
    listed, fate = [], rig.bucket.fate

    def counted(operation, key, random):
        listed.append(operation == "list" and key == f"{rig.folder}/0")
        return fate(operation, key, random)

    async def wait():
        await rig.cluster.sleep(int(rounds * ROUND_US))

    rig.bucket.fate = counted
    rig.run(wait())
    rig.bucket.fate = fate
    return sum(listed) / rounds


def bad(rig):
    (leader,) = rig.cluster.brokers[1].broker.upkeep.tiering.leaders.values()
    return sorted(segment.base for segment in leader.bad)


def orphan(rig, offset):
    key = f"{rig.folder}/0/{offset:020d}-{offset + 1:020d}-0-0.log"
    rig.bucket.objects[key] = b"a late upload of an earlier term"
    return key


@pytest.mark.parametrize("own", [ON, ALL_LOCAL])
def test_few_listings_find_recent_faults_at_once_and_all_others_in_turn(own):
    rig = aged(own)
    old, recent = {orphan(rig, n) for n in (0, 33, 66, 99)}, orphan(rig, SEGMENTS - 1)
    head = rig.keys()[-1]
    del rig.bucket.objects[head]
    listings(rig, 1)
    assert recent not in rig.bucket.objects and "manifest" in head and rig.keys()[-1] > head
    assert old & {*rig.keys()}
    listings(rig, PAGES - 1)
    assert not old & {*rig.keys()}
    assert listings(rig, PAGES) <= 6 < 2 * PAGES


def test_once_an_old_object_is_missing_all_are_checked():
    rig = aged()
    lost = list(range(1, 100, 7))  # Every turn meets one.
    for key in rig.keys(".log")[1:100:7]:
        del rig.bucket.objects[key]
    listings(rig, 1)
    assert bad(rig) == lost


def test_one_missing_object_is_found_in_its_turn():
    rig = aged()
    del rig.bucket.objects[rig.keys(".index")[0]]
    listings(rig, PAGES)
    assert bad(rig) == [0]


def test_segments_that_wait_for_local_retention_are_repaired_within_a_round():
    rig = aged({**ON, "local.retention.bytes": "1000000"})
    for key in rig.keys(".log")[:100:33]:
        del rig.bucket.objects[key]
        listings(rig, 1.1)
        assert key in rig.bucket.objects


def test_a_restored_log_is_listed_completely(monkeypatch):
    rig = aged()
    monkeypatch.setattr(RemoteScrub, "_is_restored", lambda self: True)
    assert listings(rig, 2) >= PAGES + 3


def test_a_new_leader_does_not_list_everything():
    rig = aged()
    rig.cluster.brokers[1].kill()
    rig.cluster.brokers[1].start()
    assert 10 < listings(rig, 2) * 2 < 8 * PAGES
