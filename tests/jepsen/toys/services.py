"""What the toys offer on their replicated log: keys, a watch, a lock and a queue, with clients."""

from collections import deque
from contextlib import suppress
from math import inf

from jepsen.clients.client import Failed, Unknown
from jepsen.clients.watches import WAIT_S
from tests.jepsen.toys.cluster import TICK_S, Bug

LEASE_S = 3.0
"""As in the suite's client for the store's lock."""
RENEW_S = 0.5
VISIBILITY_S = 10.0
KEPT_KEYS = 9
"""More than the workload `register` uses at a time."""


class State:
    """The replicated state. Each method is a command of the log."""

    def __init__(self, bug):
        self._bug = bug
        self.registers = {}
        self.elements = []
        self.changes = []
        self.tokens = 0
        self.holder = None
        self.messages = deque()
        self.delivered = {}
        """When each unacknowledged message was delivered."""

    def elected(self):
        if self._bug is Bug.FORGETS_UNACKNOWLEDGED:  # Only the former leader had them.
            self.delivered.clear()

    def drop_old_keys(self):
        self.registers = dict(sorted(self.registers.items())[-KEPT_KEYS:])

    def write(self, key, value):
        self.registers[key] = value

    def cas(self, key, old, new):
        if self.registers.get(key) != old:
            return False
        self.registers[key] = new
        return True

    def add(self, element):
        self.elements.append(element)

    def change(self, values):
        self.changes.append(values)
        return len(self.changes)

    def acquire(self):
        if self.holder is not None:
            return None
        self.tokens += 1
        self.holder = self.tokens
        return self.holder

    def release(self, token):
        if self.holder == token:
            self.holder = None

    def enqueue(self, message):
        self.messages.append(message)

    def deliver(self, now):
        overdue = (message for message, at in self.delivered.items() if at + VISIBILITY_S < now)
        message = next(overdue, None)
        if message is None and self.messages:
            message = self.messages.popleft()
        if message is not None:
            self.delivered[message] = now
        return message

    def acknowledge(self, message):
        self.delivered.pop(message, None)


class ToyClient:
    """Executes each operation with the method of its name."""

    def __init__(self, system, connection):
        self._system = system
        self._cluster = system.cluster
        self._clock = system.cluster.clock
        self._connection = connection

    async def invoke(self, f, value):
        return await getattr(self, f)(value)

    async def close(self):
        """Nothing to close."""


class Register(ToyClient):
    async def read(self, value):
        state = await self._connection.read()
        return [value[0], state.registers.get(value[0])]

    async def write(self, value):
        await self._connection.write("write", *value)
        return value

    async def cas(self, value):
        key, (old, new) = value
        if not await self._connection.write("cas", key, old, new):
            raise Failed("another value")
        return value


class Set(ToyClient):
    async def read(self, _):
        return list((await self._connection.read()).elements)

    async def add(self, element):
        await self._connection.write("add", element)
        return element


class Watch(ToyClient):
    _snapshots = None
    """How many snapshots the node had installed at the last answer of the open watch."""

    async def change(self, values):
        return {"revision": await self._connection.write("change", values)}

    async def watch(self, after):
        node = await self._connection.local()
        if len(node.state().changes) <= after:
            await self._clock.sleep(WAIT_S)
            node = await self._connection.local()
        changes = node.state().changes
        has_snapshot = self._snapshots not in (None, node.snapshots)
        self._snapshots = node.snapshots
        skips = has_snapshot and self._cluster.bug is Bug.WATCH_SKIPS_SNAPSHOT
        events = [
            [revision, key, value]
            for revision, values in enumerate([] if skips else changes[after:], after + 1)
            for key, value in values.items()
        ]
        return {"revision": max(after, len(changes)), "events": events}


class Leases:
    """Ends the lease of a lock. As in etcd, a new leader gives the holder its full time again."""

    def __init__(self, cluster):
        self._cluster = cluster
        self._ends = {}
        cluster.clock.start(self._expire())

    def renew(self, leader, token):
        """Extend the lease, and return whether it was still running."""
        key, now = (leader.term, token), self._cluster.clock.now
        if leader.state().holder != token or self._ends.get(key, inf) < now:
            return False
        self._ends[key] = now + LEASE_S
        return True

    async def _expire(self):
        cluster, clock = self._cluster, self._cluster.clock
        while True:
            await clock.sleep(TICK_S)
            for leader in cluster.leaders():
                token = leader.state().holder
                end = self._ends.setdefault((leader.term, token), clock.now + LEASE_S)
                if token is not None and end < clock.now and leader.leader is leader:
                    cluster.append(leader, next(cluster.requests), ("release", token))


class Lock(ToyClient):
    """A holder that renews its lease in the background, and stops when its own clock says that the
    lease may have ended. The protected resource checks nothing."""

    _token = None
    _safe_until = 0.0

    async def acquire(self, _):
        self._token = None
        asked_at = self._clock.now
        token = await self._connection.write("acquire")
        if token is None:
            raise Failed("somebody else holds the lock")
        self._token = token
        self._safe_until = asked_at + LEASE_S
        self._clock.start(self._renew(token))
        return token

    async def _renew(self, token):
        await self._clock.sleep(RENEW_S)
        while self._token == token:
            with suppress(Failed):
                leader = await self._connection.confirmed_leader(RENEW_S)
                if self._system.leases.renew(leader, token) and self._token == token:
                    self._safe_until = self._clock.now + LEASE_S
            await self._clock.sleep(RENEW_S)

    async def use(self, _):
        token = self._token
        if not await self._may_use(token):
            self._token = None
            raise Failed("the lock was lost")
        return token

    async def _may_use(self, token):
        return self._clock.now < self._safe_until or self._cluster.bug is Bug.HOLDER_IS_NOT_TOLD

    async def release(self, _):
        token = self._token
        self._token = None
        await self._connection.write("release", token)
        return token

    async def close(self):
        if self._token is not None:
            with suppress(Failed, Unknown):
                await self.release(None)


class FencedLock(Lock):
    """A holder that asks its node whether it has the lock. Only the resource's check of the token
    makes that safe."""

    async def _may_use(self, token):
        try:
            node = await self._connection.local()
        except Failed:
            return False
        if node.state().holder != token and node.state().tokens >= token:
            return False
        if token < self._system.highest_token and self._cluster.bug is not Bug.NO_FENCING:
            return False
        self._system.highest_token = max(token, self._system.highest_token)
        return True


class Queue(ToyClient):
    async def enqueue(self, message):
        await self._connection.write("enqueue", message)
        return message

    async def abandon(self, _):
        try:
            return await self._connection.write("deliver", self._clock.now)
        except Unknown as error:  # Without an acknowledgement, the message comes again.
            raise Failed(str(error)) from error

    async def dequeue(self, _):
        message = await self.abandon(None)
        if message is None:
            await self._clock.sleep(WAIT_S)
            return None
        try:
            await self._connection.write("acknowledge", message)
        except Unknown as error:
            raise Unknown(str(error), message) from error
        return message
