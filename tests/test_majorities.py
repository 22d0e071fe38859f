"""Two of four are no majority, wherever that is asked. An odd count cannot tell `>` from `>=`.

Each function of `RULES` asks one rule whether the nodes `up` are a majority of `NODES`. A rule that
is a method gets a stub with only the fields that it reads.
"""

from types import SimpleNamespace as Stub
from unittest.mock import MagicMock, patch

import pytest

from cli.dev.plan import DevPlan
from cli.offline import recovery_text
from cli.servers.console.health import Health
from jepsen.histories.fault_words import GROUPS
from metadata.cluster import racks, records
from metadata.cluster.decisions import balance, topics, voters
from metadata.cluster.errors import MetadataError
from metadata.cluster.feature_levels import LEVEL_MAX
from metadata.cluster.image import EMPTY_IMAGE, apply_records
from metadata.cluster.quorum.visibility import TopicVisibility
from metadata.cluster.reconciling.moves import may_delete_copy
from metadata.cluster.reconciling.situation import LedPartition
from metadata.store import member_checks
from metadata.syncobj.syncobj import SyncObj
from partitions.broker.api.discovery.leader_guesses import LeaderGuesses
from partitions.broker.ops import clocks, outages
from partitions.broker.replicas import min_insync, redundancy
from partitions.broker.replicas.broken_links import BrokenLink
from partitions.broker.replicas.draining import decision, step_down
from partitions.broker.replicas.draining.hand_over import Draining
from partitions.broker.replicas.redundancy import Redundancy, RiskCause
from partitions.clients.tools.admin import health, store
from raftlog.core import quorum
from raftlog.engine.reachability import PeerReachability
from raftlog.engine.reconfiguration import next_step
from raftlog.testing.invariants.checker import InvariantChecker
from raftlog.testing.invariants.history import Violation
from raftlog.types import Configuration
from tests.kits.metadata.samples import registered, replica

NODES = (1, 2, 3, 4)
VOTERS = tuple(map(replica, NODES))
CONFIGURATION = Configuration(VOTERS)
GROUP = Stub(id=1, node=Stub(configuration=CONFIGURATION))
PARTITION = Stub(group=1, replicas=VOTERS, former=())
DESCRIBED = Stub(
    partition_index=0, leader_id=1, replica_nodes=NODES, isr_nodes=NODES, offline_replicas=()
)
RULES = []


def rule(function):
    RULES.append(function)
    return function


def down(up):
    return set(NODES) - up


def among(nodes):
    return lambda voter, *_: voter.node in nodes


def image_with(up, nodes=NODES):
    changes = [
        records.ClusterCreated("c", LEVEL_MAX),
        *[registered(node, node) for node in nodes],
        *[records.BrokerUnfenced(node, node) for node in up],
        records.VotersSet(nodes),
    ]
    return apply_records(EMPTY_IMAGE, changes, EMPTY_IMAGE.position)[0]


def accepts(function, *arguments):
    try:
        function(*arguments)
    except MetadataError, member_checks.Unavailable, Violation:
        return False
    return True


def leader_of(configuration, up):
    return Stub(
        me=VOTERS[0],
        configuration=configuration,
        configuration_index=1,
        commit=1,
        caught_up=among(up),
        hears=among(up),
    )


# --- Raft


@rule
def an_election_is_won(up):
    votes = {voter: voter.node in up for voter in VOTERS}
    return quorum.outcome(CONFIGURATION, votes) is quorum.ElectionOutcome.WON


@rule
def an_entry_is_committed(up):
    return quorum.agreed([7 if node in up else 0 for node in NODES]) == 7


@rule
def a_campaign_can_succeed(up):
    peers = Stub(_me=VOTERS[0], answers=among(up), is_offline=among(()))
    return PeerReachability.reaches_majority(peers, GROUP)


@rule
def a_fifth_voter_leaves_the_group(up):
    leader = leader_of(Configuration((*VOTERS, replica(5))), up | {5})
    return next_step(leader, VOTERS) == CONFIGURATION


@rule
def a_removal_does_not_wait_for_silent_newcomers(up):
    present = tuple(map(replica, up | {5}))
    newcomers = tuple(map(replica, down(up)))
    leader = leader_of(Configuration(present, (), newcomers), up | {5})
    return next_step(leader, VOTERS, is_move=False) is not None


# --- the controller and the store


@rule
def replicas_are_balanced(up):
    return balance.has_majority(NODES, up)


@rule
def a_damaged_replica_is_deleted(up):
    return may_delete_copy(LedPartition(1, 0, (*up, 4), ()), {4}, len(NODES))


@rule
def a_partition_is_placed(up):
    return accepts(topics.placed, image_with(up), 1, len(NODES))


@rule
def a_partition_is_assigned_beside_full_disks(up):
    return accepts(topics.check_disks, [VOTERS], down(up))


@rule
def a_fifth_voter_leaves_the_metadata_quorum(up):
    image = image_with(up, (*NODES, 5))
    return accepts(voters.remove_voter, image, 5, replica(5).directory, down(up))


@rule
def a_new_topic_waits_for_its_leader(up):
    return not TopicVisibility._needs_nothing(Stub(_leader={}.get, _hears=among(up)), PARTITION)


@rule
def a_fifth_member_leaves_the_store(up):
    members = [Stub(address=node, votes=True, reachable=node in up) for node in (*NODES, 5)]
    return accepts(member_checks.check_removal, members, members[-1])


@rule
def syncobj_has_a_quorum(up):
    members = [Stub(votes=True, reachable=node in up) for node in NODES]
    return SyncObj.hasQuorum.fget(Stub(_SyncObj__host=Stub(members=lambda: members)))


# --- brokers


@rule
def a_leader_is_guessed_beyond_a_cut(up):
    guesses = Stub(beyond=set(map(replica, up)), _services=Stub(partitions=Stub(leader={}.get)))
    return bool(LeaderGuesses.candidates(guesses, PARTITION))


@rule
def one_more_replica_is_above_the_majority(up):
    return min_insync.above_majority(GROUP, len(up) + 1)


@rule
def too_many_would_drain(up):
    return not decision._at_most_half(up - {1}, len(NODES))


@rule
def a_leadership_is_handed_over_beside_stalled_disks(up):
    draining = Stub(
        _conditions=Stub(has=lambda condition, node: node not in up),
        _engine=Stub(reachability=Stub(serves=among(NODES))),
    )
    return bool(Draining._electors(draining, GROUP))


@rule
def a_leader_has_enough_working_links(up):
    return step_down._is_quorum(GROUP, up)


@rule
def the_others_may_stop(up):
    broker = Stub(_engine=None, _takes_writes=lambda node, group: True)
    with patch.object(redundancy, "find_flaw", return_value=None):
        return Redundancy._missed(broker, GROUP, 1, down(up)) == []


@rule
def a_broker_may_stop_beside_broken_links(up):
    broker = Stub(
        _engine=Stub(reachability=None),
        _minimums=lambda image: {1: 1}.get,
        _memberships=lambda image: [(1, [VOTERS])],
    )
    links = [BrokenLink(one, other, "refused") for one in up for other in down(up)]
    with patch.object(redundancy, "status_flaw", return_value=None):
        return not list(Redundancy._split(broker, None, links, {4}, set(NODES)))


@rule
def a_broker_may_stop_beside_silent_ones(up):
    broker = Stub(_voters=lambda image, group: VOTERS)
    return not Redundancy._needed_among(broker, down(up), None, 1, {4})


@rule
def a_stop_of_one_machine_would_be_safe(up):
    return redundancy._why_too_few(VOTERS, 1, NODES, down(up)) is RiskCause.STOPPED_TOGETHER


# --- health and commands


@rule
def a_rack_has_too_many_replicas(up):
    return racks.has_majority_in_one_rack(NODES, {n: "a" if n in up else "b" for n in NODES})


@rule
def clocks_that_agree_are_right(up):
    warnings = clocks.of_clocks({n: 0 if n in up else 2 * clocks.SKEW_MS_MAX for n in NODES})
    return len(list(warnings)) == len(down(up))


@rule
def internal_topics_can_be_created(up):
    return not list(outages.of_coordinators(image_with(up), lambda setting: len(NODES)))


@rule
def health_believes_the_last_leader(up):
    rows = [{"id": node, "reason": "" if node in up else "down"} for node in NODES]
    view = Stub(levels=(1, LEVEL_MAX), controller=None)
    return not health._leaderless(view, rows, [("t", DESCRIBED)])


@rule
def health_finds_enough_working_disks(up):
    views = {node: Stub(stores_nothing=node not in up, outages=()) for node in NODES}
    return not health._outages(views, [], [("t", DESCRIBED)], set())


@rule
def the_console_shows_the_last_leader(up):
    known = Stub(summary={"leaderless": ["t-0"]}, _troubles=(down(up), {"t-0"}, {}))
    return Health.corrected(known, "t", [DESCRIBED])[0].leader_id == 1


@rule
def the_store_can_spare_a_broker(up):
    view = Stub(term=1, commit=1, leader=1, voters=NODES, serving=up | {4})
    return not store.obstacle(4, {1: view}, (1, 2, 3), follows=False)


@rule
def a_group_needs_no_forced_recovery(up):
    return not recovery_text._without_majority(GROUP.node, set(map(replica, down(up))))


@rule
def a_development_cluster_goes_on(up):
    return len(up) >= DevPlan.majority.fget(Stub(voters=NODES))


# --- the simulation and the suite


@rule
def the_invariants_accept_a_leader(up):
    checker = Stub(promises=Stub(has_vote=lambda me, voter, term: voter.node in up))
    directory = Stub(durable=Stub(hard_state=(1, VOTERS[0])))
    leader = Stub(id=VOTERS[0], seen=GROUP.node, directory=directory)
    return accepts(InvariantChecker._chosen, checker, leader, 1)


@rule
def the_invariants_accept_a_commit(up):
    checker = Stub(_holds=among(up), history=MagicMock())
    directory = Stub(visible=Stub(term_at=lambda index: 1, read=lambda start, end: []))
    leader = Stub(id=VOTERS[0], node=Stub(term=1), seen=GROUP.node, directory=directory)
    return accepts(lambda: InvariantChecker._commits(checker, leader, commit=1, led=True))


@rule
def a_fault_hits_a_majority(up):
    return len(up) >= GROUPS["majority"](len(NODES))


@rule
def a_fault_hits_only_a_minority(up):
    return len(down(up)) <= GROUPS["minority"](len(NODES))


@pytest.mark.parametrize("holds", RULES)
def test_it_takes_three_of_four(holds):
    assert not holds({1, 2})
    assert holds({1, 2, 3})
