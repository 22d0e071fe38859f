"""A small Raft with switches for bugs. Messages between nodes are calls that the links may stop."""

import itertools
from collections import Counter
from enum import Enum, auto
from typing import Any, NamedTuple

from jepsen.clients.client import Failed, Unknown
from jepsen.links.links import CLIENT, SLOW_S, Links

TICK_S = 0.1
HOP_S = 0.001
ELECTION_S = (1.0, 1.8)
FAILOVER_S = 2
STEP_DOWN_S = 5.0
"""A leader without a majority resigns after this time, long after it has been replaced."""
TIMEOUT_S = 5.0
"""As in the suite's clients for the store and for etcd."""
RETRY_S = 1.0
POLL_S = 0.05
SNAPSHOT_LAG = 50
"""A follower that lacks more entries than this catches up by a snapshot."""


class Bug(Enum):
    DEPOSED_LEADER_READS = auto()
    DEPOSED_LEADER_ACKNOWLEDGES = auto()
    FOLLOWER_READS = auto()
    ASYNCHRONOUS_REPLICATION = auto()
    ACKNOWLEDGES_BEFORE_STORING = auto()
    RETRY_APPLIES_TWICE = auto()
    FOLLOWS_TWO_LEADERS = auto()
    TAKES_PINGS_FOR_ACKNOWLEDGEMENTS = auto()
    HOLDER_IS_NOT_TOLD = auto()
    NO_FENCING = auto()
    WATCH_SKIPS_SNAPSHOT = auto()
    FORGETS_UNACKNOWLEDGED = auto()
    ELECTION_IGNORES_LOGS = auto()
    NEVER_SYNCS = auto()
    RESTART_DROPS_OLD_KEYS = auto()


class Entry(NamedTuple):
    term: int
    request: int
    command: tuple[Any, ...]


class ToyLinks(Links):
    def __init__(self):
        super().__init__()
        self._lacks = {"reorder": "the toys have no connections"}
        self._hits = Counter()
        self._apply()

    def _apply(self):
        self._cut = self._all("cut")
        self._late = {link: effect for effect in ("slow", "loss") for link in self._all(effect)}

    def hits(self, effect, links):
        return sum(self._hits[effect, link] for link in links)

    def carries(self, link):
        if link in self._cut:
            self._hits["cut", link] += 1
            return False
        return True

    def is_late(self, link):
        """Return whether the link is slow. Over TCP, a lossy link is that too."""
        if link in self._late:
            self._hits[self._late[link], link] += 1
            return True
        return False


class Node:
    def __init__(self, number, new_state):
        self.number = number
        self.process = "running"
        self.term = 0
        self.log = []
        self.stored = 0
        self.committed = 0
        self.leader = None
        self.campaign_at = 0.0
        self.matched = {}
        self.answered_at = {}
        """When a leader last had an answer of each follower."""
        self.leads_since = 0.0
        self.term_start = 0
        self.snapshots = 0
        self._new_state = new_state
        self._forget_state()

    def _forget_state(self):
        self._state = self._new_state()
        self._applied = 0
        self.results = {}

    def truncate(self, length):
        del self.log[length:]
        self.stored = min(self.stored, length)
        self.committed = min(self.committed, length)
        if self._applied > length:
            self._forget_state()

    def state(self):
        """Return the state after the committed entries, which are only applied on demand."""
        for entry in self.log[self._applied : self.committed]:
            if entry.request not in self.results:
                name, *arguments = entry.command
                self.results[entry.request] = getattr(self._state, name)(*arguments)
        self._applied = max(self._applied, self.committed)
        return self._state


class Cluster:
    def __init__(self, clock, random, bug, new_state):
        self.clock = clock
        self.random = random
        self.bug = bug
        self.links = ToyLinks()
        self.nodes = {number: Node(number, new_state) for number in (1, 2, 3)}
        self.requests = itertools.count()
        self._majority = len(self.nodes) // 2 + 1
        for node in self.nodes.values():
            self._postpone_campaign(node)
        self._campaign(random.choice(list(self.nodes.values())))
        clock.start(self._tick())

    def reaches(self, sender, receiver):
        is_running = sender.process == receiver.process == "running"
        return is_running and self.links.carries((sender.number, receiver.number))

    def talks(self, one, other):
        return self.reaches(one, other) and self.reaches(other, one)

    def delay_s(self, link):
        return self.random.uniform(*SLOW_S) if self.links.is_late(link) else HOP_S

    def leaders(self):
        return [n for n in self.nodes.values() if n.leader is n and n.process == "running"]

    def kill(self, node):
        node.process = "down"
        node.leader = None
        if self.bug is Bug.ACKNOWLEDGES_BEFORE_STORING:
            node.truncate(node.stored)

    def lose_power(self, node):
        if self.bug is Bug.NEVER_SYNCS:
            node.truncate(0)

    def start(self, node):
        if node.process == "down":
            if self.bug is Bug.RESTART_DROPS_OLD_KEYS:
                node.state().drop_old_keys()
            self._postpone_campaign(node)
        node.process = "running"

    # --- elections

    async def _tick(self):
        while True:
            await self.clock.sleep(TICK_S * self.random.uniform(0.5, 1.5))
            for node in self.nodes.values():
                if node.process != "running":
                    continue
                node.stored = len(node.log)
                if node.leader is node:
                    self.replicate(node)
                    if not self._has_majority(node, STEP_DOWN_S):
                        node.leader = None
                        self._postpone_campaign(node)
                elif self.clock.now >= node.campaign_at:
                    self._campaign(node)

    def _postpone_campaign(self, node):
        node.campaign_at = self.clock.now + self.random.uniform(*ELECTION_S)

    def _campaign(self, node):
        node.leader = None
        self._postpone_campaign(node)
        voters = [voter for voter in self.nodes.values() if self._votes(voter, node)]
        if len(voters) < self._majority:
            return
        term = max(voter.term for voter in voters) + 1
        for voter in voters:
            voter.term = term
            voter.leader = node
        node.leads_since = self.clock.now
        node.matched = dict.fromkeys(self.nodes, 0)
        node.answered_at = dict.fromkeys(self.nodes, self.clock.now)
        node.log.append(Entry(term, next(self.requests), ("elected",)))
        node.term_start = len(node.log)
        self.replicate(node)

    def _votes(self, voter, candidate):
        if not self.talks(voter, candidate):
            return False
        leader = voter.leader
        has_leader = leader is not None and leader.leader is leader and self.reaches(leader, voter)
        if self.bug is Bug.FOLLOWS_TWO_LEADERS and has_leader and leader is not voter:
            return True  # It then takes entries from both.
        is_current = _end_of(candidate.log) >= _end_of(voter.log)
        return not has_leader and (is_current or self.bug is Bug.ELECTION_IGNORES_LOGS)

    def _has_majority(self, leader, within_s):
        since = self.clock.now - within_s
        return sum(at >= since for at in leader.answered_at.values()) >= self._majority

    # --- replication

    def replicate(self, leader):
        """Send the log to all followers that it reaches, commit, and tell them of that."""
        now = self.clock.now
        leader.matched[leader.number] = len(leader.log)
        leader.answered_at[leader.number] = now
        followers = []
        for node in self.nodes.values():
            if node is leader:
                continue
            has_accepted = self.reaches(leader, node) and self._accept(node, leader)
            if has_accepted:
                followers.append(node)
            if not self.reaches(node, leader):
                continue
            if has_accepted or self._takes_ping(leader, node):
                leader.matched[node.number] = len(leader.log)
                leader.answered_at[node.number] = now
            elif node.term > leader.term and self.reaches(leader, node):
                leader.term = node.term
                leader.leader = None
                self._postpone_campaign(leader)
                return
        self._commit(leader)
        for node in followers:
            if not self.links.is_late((leader.number, node.number)):
                node.committed = max(node.committed, leader.committed)

    def _takes_ping(self, leader, node):
        return self.bug is Bug.TAKES_PINGS_FOR_ACKNOWLEDGEMENTS and not self.reaches(leader, node)

    def _accept(self, node, leader):
        is_follower = node.leader is not node
        if leader.term < node.term and not (self.bug is Bug.FOLLOWS_TWO_LEADERS and is_follower):
            return False
        if not is_follower and self._takes_ping(node, leader):
            return False  # It believes that it still has a majority.
        node.term = max(node.term, leader.term)
        node.leader = leader
        self._postpone_campaign(node)
        common = min(len(node.log), len(leader.log))
        while common and node.log[common - 1] is not leader.log[common - 1]:
            common -= 1
        if common < len(node.log):
            node.truncate(common)
        node.snapshots += len(leader.log) - common > SNAPSHOT_LAG
        node.log += leader.log[common:]
        return True

    def _commit(self, leader):
        end = sorted(leader.matched.values())[-self._majority]
        if self.bug is Bug.DEPOSED_LEADER_ACKNOWLEDGES:  # It does not wait for silent followers.
            since = self.clock.now - RETRY_S
            end = min(leader.matched[n] for n, at in leader.answered_at.items() if at >= since)
        if end >= leader.term_start:
            leader.committed = max(leader.committed, end)

    def append(self, leader, request, command):
        leader.log.append(Entry(leader.term, request, command))
        if self.bug is Bug.ASYNCHRONOUS_REPLICATION:  # The next tick replicates it.
            leader.committed = len(leader.log)
        else:
            self.replicate(leader)

    def is_confirmed(self, leader):
        """Return whether a majority confirms the leader now, so that it may serve a read."""
        if leader.committed < leader.term_start:
            return False
        if self.bug is Bug.DEPOSED_LEADER_READS:
            return True
        nodes = self.nodes.values()
        return sum(n.term == leader.term and self.talks(leader, n) for n in nodes) >= self._majority


def _end_of(log):
    return (log[-1].term if log else 0), len(log)


class Connection:
    """A client's connection to one node. That node forwards requests to the leader, unless the
    client follows the leader: then it is redirected, and stays with that node."""

    def __init__(self, cluster, node, *, follows_leader):
        self.node = cluster.nodes[node]
        self._cluster = cluster
        self._clock = cluster.clock
        self._follows_leader = follows_leader

    def _is_open(self):
        links, number = self._cluster.links, self.node.number
        is_linked = links.carries((CLIENT, number)) and links.carries((number, CLIENT))
        return is_linked and self.node.process == "running"

    async def local(self, timeout_s=TIMEOUT_S):
        """Return the node as soon as it answers."""
        deadline = self._clock.now + timeout_s
        while not self._is_open():
            if self.node.process == "down" or self._clock.now >= deadline:
                raise Failed("the node does not answer")
            await self._clock.sleep(POLL_S)
        return self.node

    def _leader(self):
        """Return the leader to which a request gets now, or None."""
        cluster, leader = self._cluster, self.node.leader
        if not self._is_open() or leader is None:
            return None
        if self._follows_leader and leader.process != "down":
            self.node = leader
            return leader if self._is_open() and leader.leader is leader else None
        return leader if leader.leader is leader and cluster.reaches(self.node, leader) else None

    def _is_answered_by(self, leader):
        return self._is_open() and self._cluster.reaches(leader, self.node)

    async def confirmed_leader(self, timeout_s=TIMEOUT_S):
        deadline = self._clock.now + timeout_s
        while self.node.process != "down" and self._clock.now < deadline:
            leader = self._leader()
            if leader and self._cluster.is_confirmed(leader) and self._is_answered_by(leader):
                return leader
            await self._clock.sleep(POLL_S)
        raise Failed("no leader")

    async def read(self):
        """Return the current state."""
        await self._clock.sleep(self._cluster.delay_s((CLIENT, self.node.number)))
        if self._cluster.bug is Bug.FOLLOWER_READS and self.node.leader is not self.node:
            return (await self.local()).state()
        return (await self.confirmed_leader()).state()

    async def write(self, *command):
        """Commit a command, and return its result. Without an answer, it is sent again."""
        cluster, clock = self._cluster, self._clock
        deadline = clock.now + TIMEOUT_S
        request, was_sent = next(cluster.requests), False
        await clock.sleep(cluster.delay_s((CLIENT, self.node.number)))
        while self.node.process != "down" and clock.now < deadline:
            leader = self._leader()
            if leader is None:
                await clock.sleep(POLL_S)
                continue
            if cluster.bug is Bug.RETRY_APPLIES_TWICE:
                request = next(cluster.requests)
            was_sent = True
            cluster.append(leader, request, command)
            retry_at = min(deadline, clock.now + RETRY_S)
            await clock.sleep(2 * HOP_S + cluster.delay_s((leader.number, self.node.number)))
            while clock.now < retry_at and self.node.process != "down":
                if self._is_answered_by(leader):
                    leader.state()
                    if request in leader.results:
                        return leader.results[request]
                await clock.sleep(POLL_S)
        raise Unknown("no answer") if was_sent else Failed("no leader")
