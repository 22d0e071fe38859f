"""What a mirror and a promotion do when each step is slow."""

from cli.copying.running import USUAL_CYCLE_S, progress_of
from partitions.clients.copy.cluster.target import RECHECK_S
from partitions.clients.copy.mirror.groups import GroupFollower
from partitions.clients.copy.mirror.promotion import Promotion
from tests.kits.clients.copies import pause
from tests.partitions.clients.copy.pair import Pair, everything


def test_a_slow_check_of_all_groups_is_not_repeated_in_every_cycle(monkeypatch):
    pair, update, checked = Pair(), GroupFollower._update, []

    async def slowly(follower, group, wanted):
        checked.append(group.name)
        await pause(pair.new, 2 * RECHECK_S)
        await update(follower, group, wanted)

    monkeypatch.setattr(GroupFollower, "_update", slowly)
    for pause_s, expected in (RECHECK_S, ["g"]), (0, ["g"]), (RECHECK_S, ["g", "g"]):
        pair.run(pause(pair.new, pause_s))
        pair.run(pair.mirror.cycle())
        assert checked == expected


def test_a_promotion_names_its_step_at_each_request():
    pair, said = Pair(), []
    source, target = pair.clients()
    promotion, calling = Promotion(source, target, everything), target.network.calling

    async def noting(name):
        said.append(promotion.sentence())
        await calling(name)

    target.network.calling = noting
    assert pair.run(promotion.run(0)).is_open and all(said)
    assert "comparing the last records of partitions: 0 of 1" in said
    assert "renewing the offsets of groups: 0 of 1" in said


def test_a_running_mirror_only_shows_the_steps_of_a_long_cycle():
    mirror = Pair().mirror
    mirror.phase.begin("creating topics", 300)
    assert progress_of(mirror, 0) is None
    mirror.progress.cycle_begun_s = 0
    assert progress_of(mirror, 1) is None
    assert progress_of(mirror, USUAL_CYCLE_S + 1) == "creating topics: 0 of 300"
    mirror.progress.cycles = 0
    assert progress_of(mirror, 1) == "creating topics: 0 of 300"
