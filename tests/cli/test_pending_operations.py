"""The commands request operations, and the controller completes them, whatever happens to
either."""

from unittest.mock import patch

import pytest

from metadata.cluster.decisions.topics import is_draining
from metadata.cluster.feature_levels import LEVEL_FEATURE, PENDING_OPERATIONS
from metadata.cluster.image import decode_snapshot, encode_snapshot
from metadata.cluster.quorum.pending_operations import PendingOperations
from metadata.cluster.reconciling import moves
from partitions.clients.kafka import Client, ClientError, pending_operations
from partitions.protocol.errors import ErrorCode
from tests.cli.pending_operations import level, scene
from tests.kits.broker.storage import batch
from tests.kits.sim.clusters import batch_of

__all__ = ["level", "scene"]

AUTOMATIC = {
    "auto.replica.rebalance.enable": "true",
    "auto.replica.rebalance.broker.failure.threshold.ms": "1000",
}


both_levels = pytest.mark.parametrize("level", [PENDING_OPERATIONS - 1, PENDING_OPERATIONS])


@both_levels
def test_a_re_replication_ends_without_its_command_and_its_controller(scene, level):
    former = scene.cluster.controller()
    node = former.node % 3 + 1
    scene.damage(node)
    scene.cluster.run(pending_operations.request(scene.client, "refill", node))
    scene.until(lambda: node not in scene.nodes())
    assert bool(scene.image.wishes) == (level == PENDING_OPERATIONS)
    assert "too_few_replicas" in scene.warnings()
    former.kill()
    scene.wait(2)
    former.start()
    scene.until_on(1, 2, 3)
    scene.ask(f"broker re-replicate {node}")
    assert scene.listed() == []


@both_levels
def test_the_controller_and_another_broker_leave_at_once(scene):
    first = scene.cluster.controller().node
    second = first % 3 + 1
    scene.cluster.run(pending_operations.request(scene.client, "decommission", second))
    for node in (first, second):
        scene.ask(f"broker decommission {node}")
    assert scene.nodes() == set(scene.image.voters) == scene.brokers.keys() - {first, second}
    scene.cluster.run(scene.client.update_features(LEVEL_FEATURE, PENDING_OPERATIONS))
    assert [row["state"] for row in scene.listed()] == ["done", "done"]
    assert len(decode_snapshot(encode_snapshot(scene.image)).wishes) == 2


def test_a_destination_that_dies_is_replaced(scene):
    scene.brokers[4].kill()
    scene.ask("broker drain 5")
    scene.cluster.run(pending_operations.request(scene.client, "decommission", 3))
    scene.until(lambda: 4 in scene.nodes())
    scene.ask("broker drain 5 --undo")
    scene.ask("broker decommission 3")
    assert scene.nodes() == set(scene.image.voters) == {1, 2, 5}


@pytest.mark.parametrize(
    "words",
    [
        "cluster operations cancel 3",
        "topic reassign t --cancel",
        "topic reassign t --brokers 1,2,3",
    ],
)
def test_a_pending_operation_is_cancelled_or_replaced(scene, words):
    scene.ask("broker drain 5")
    scene.brokers[4].kill()
    scene.cluster.run(pending_operations.request(scene.client, "decommission", 3))
    scene.until(lambda: 4 in scene.nodes())
    if "reassign" in words:
        assert "ends `quorate broker decommission 3`" in scene.ask(f"{words} --dry-run").err
        assert "`quorate broker decommission 3` has ended" in scene.ask(words).err
    else:
        scene.ask(words)
    scene.until(lambda: not is_draining(scene.image, 3))
    scene.ask("broker drain 5 --undo")
    scene.wait(4)
    assert (scene.nodes(), scene.listed()) == ({1, 2, 3}, [])


def test_a_lost_broker_is_replaced_and_removed_without_the_command(scene):
    scene.lose(3)
    scene.cluster.run(pending_operations.request(scene.client, "replace", 3, 5))
    scene.until(lambda: 3 not in scene.image.brokers)
    scene.ask("broker replace 3 --with 5")
    assert scene.nodes() == set(scene.image.voters) == {1, 2, 5}
    scene.brokers[3].start()
    scene.until(lambda: not scene.image.wishes)


def test_a_move_without_a_majority_is_named_and_holds_up_no_other(scene):
    scene.create("scratch", "4")
    scene.lose(4)
    for words in ("broker decommission 4", "topic reassign scratch --brokers 1"):
        last = scene.ask(f"{words} --wait 2", 4).err.splitlines()[-1]
        assert "scratch-0: it has no majority of its replicas (broker 4 is down" in last
    assert "move_stuck" in scene.warnings()
    scene.ask("config set --cluster " + " ".join(map("=".join, AUTOMATIC.items())))
    scene.lose(3)
    scene.until_on(1, 2, 5)
    scene.ask("topic delete scratch")
    scene.until(lambda: not scene.warnings())


def test_a_move_ends_although_its_new_replica_is_damaged(scene):
    scene.cluster.spawn(scene.client.reassign("t", 0, [1, 2, 4]))
    scene.until(lambda: 4 in scene.cluster.replicas("t", 0))
    scene.damage(4)
    scene.until(lambda: 4 not in scene.nodes())
    assert scene.nodes() == {1, 2, 3}
    scene.until_on(1, 2, 4)


def test_nothing_is_placed_on_a_full_disk(scene):
    scene.leave_space(4, -1000)
    scene.ask("topic create new -p 10 -r 3")
    scene.ask("topic add-partitions new --total 15")
    scene.ask("cluster balance")
    scene.ask("broker decommission 3")
    assert "has space for 0" in scene.ask("topic reassign t --brokers 4", 1).err
    with pytest.raises(ClientError, match="the disk of broker 4 is full"):
        scene.cluster.run(scene.client.reassign("t", 0, [4]))
    for node in (1, 2):
        scene.leave_space(node, -1000)
    assert "the disk of broker 4 is full" in scene.ask("topic create wide -p 1 -r 5", 1).err
    manager = scene.brokers[4].broker.manager
    assert not manager.replicas and not manager.postponed


def test_kafkas_request_moves_no_more_than_fits(scene):
    scene.create("u", "1,2,3")
    for topic in "tu":
        scene.cluster.run(scene.client.produce(topic, 0, batch_of(bytes(600_000))))
    scene.ask("config set --cluster leader.replication.throttled.rate=1000")
    scene.leave_space(1, 2**30)
    scene.leave_space(4, 1_000_000)
    scene.cluster.run(scene.client.reassign("t", 0, [1, 2, 4]))
    with pytest.raises(ClientError, match="bytes, and broker 4 has space for"):
        scene.cluster.run(scene.client.reassign("u", 0, [1, 2, 4]))
    scene.cluster.run(scene.client.reassign("t", 0, [4, 2, 1]))


def test_a_vote_that_the_majority_needs_is_not_taken_now_or_later(scene):
    scene.lose(3)
    assert "broker 3 is down" in scene.ask("cluster voters remove 2", 1).err
    assert "no majority" in scene.ask("cluster voters remove 2 --dry-run", 1).err
    assert scene.image.voters == (1, 2, 3)
    scene.ask("cluster voters remove 3")


def test_a_command_gives_up_when_no_majority_is_left_to_copy(scene, monkeypatch):
    monkeypatch.setattr(moves, "NO_MAJORITY", moves.NO_MAJORITY._replace(text="reworded"))
    scene.create("single", "4")
    scene.replace_disk(4)
    assert "nothing to copy for single-0: " in scene.ask("broker re-replicate 4", 1).err


def test_a_lost_single_replica_begins_again_only_on_request(scene):
    scene.create("single", "4")
    epoch, broker = scene.cluster.replicas("single", 0)[4].leader_epoch, scene.brokers[4]
    scene.replace_disk(4)
    assert "--recreate-lost" in scene.ask("broker re-replicate 4", 1).err
    scene.ask("broker re-replicate 4 --recreate-lost")
    assert scene.cluster.run(scene.client.produce("single", 0, batch(-1, -1))) == 0
    assert decode_snapshot(encode_snapshot(scene.image)).topics == scene.image.topics
    broker.crash()
    broker.start()
    scene.ask("topic reassign single --brokers 5")
    assert scene.cluster.run(scene.client.list_offsets("single", 0)) > 0
    assert scene.cluster.replicas("single", 0)[5].leader_epoch > epoch


def test_recreate_lost_is_not_advised_once_it_is_given(scene):
    scene.create("single", "4")
    scene.create("double", "4,5")
    scene.replace_disk(4)
    said = scene.ask("broker re-replicate 4 --recreate-lost", 1).err
    assert "single-0 has lost its only replica" in said and "nothing to copy for double-0" in said
    assert "--recreate-lost" not in said


@pytest.mark.parametrize("level", [PENDING_OPERATIONS - 1])
@pytest.mark.parametrize("is_taken_back", [False, True])
def test_a_controller_that_has_just_restarted_knows_the_pending_operations(scene, is_taken_back):
    scene.ask("broker decommission 4")
    former = scene.cluster.controller()
    restarted = scene.brokers[former.node % 3 + 1]
    restarted.kill()
    if is_taken_back:
        scene.ask("cluster operations cancel 4")
    with patch.object(PendingOperations, "share"):
        restarted.start()
        scene.wait(3)
        former.broker.metadata.group.transfer(restarted.broker.me)
        scene.until(lambda: scene.cluster.controller() is restarted)
    assert [row["broker"] for row in scene.listed()] == ([] if is_taken_back else [4])


@both_levels
def test_a_destination_of_evening_out_that_dies_is_replaced(scene):
    scene.create("u", "1,2,3")
    scene.ask("config set --cluster auto.replica.rebalance.enable=true")
    scene.until(lambda: 4 in scene.nodes("t") | scene.nodes("u"))
    scene.lose(4)
    scene.until(lambda: not any(scene.partition(topic).former for topic in "tu"))
    assert scene.nodes("t") | scene.nodes("u") == {1, 2, 3, 5}
    scene.wait(3)
    assert scene.listed() == []


def test_pending_operations_reach_the_controller_past_brokers_that_cannot_forward_them(
    scene, monkeypatch
):
    addresses = scene.cluster.run(scene.client.brokers())
    upgraded, version = addresses[scene.cluster.controller().node], Client._version

    async def version_if_upgraded(client, address, key, *more):
        if key.is_own and address != upgraded:
            raise ClientError.of(ErrorCode.UNSUPPORTED_VERSION, "it is an earlier release")
        return await version(client, address, key, *more)

    monkeypatch.setattr(Client, "_version", version_if_upgraded)
    client = Client(scene.cluster.network(), [addresses[5]])
    scene.cluster.run(pending_operations.request(client, "decommission", 4))
    assert [each.broker_id for each in scene.cluster.run(pending_operations.listed(client))] == [4]
