"""`decide`, over sequences of troubles: all of them for three brokers, and drawn ones for five."""

from functools import lru_cache
from itertools import product
from random import Random

import pytest

from partitions.broker.replicas.draining.decision import (
    OPTIONAL,
    WAIT_MAX_US,
    DrainDecision,
    DrainReason,
    PeerState,
    decide,
)

SLOW = PeerState.DISK_SUSPECT | PeerState.DISK_SLOW
TROUBLES = {
    "none": (set(), PeerState.NONE),
    "pauses": (set(), PeerState.SUSPECT),
    "one slow sync": (set(), PeerState.DISK_SUSPECT),
    "slow disk": ({DrainReason.DISK_SLOW}, SLOW),
    "starved": ({DrainReason.STARVED}, PeerState.SUSPECT),
    "lost appends": ({DrainReason.APPENDS_LOST}, PeerState.SUSPECT),
    "drained, pauses": ({DrainReason.REQUESTED}, PeerState.SUSPECT | PeerState.MUST_DRAIN),
}


def announced(trouble, decision):
    state = PeerState.CONNECTED | TROUBLES[trouble][1]
    if decision.reasons:
        state |= PeerState.DRAINING
    if DrainReason.REQUESTED in decision.reasons:
        state |= PeerState.MUST_DRAIN
    if decision.automatic and PeerState.SUSPECT not in state:
        state |= PeerState.RECOVERING
    return state


@lru_cache(5000)
def step(decisions, troubles, now_us, *, is_late=False):
    """All decide at the same time. With `is_late`, nobody has heard of the troubles yet."""
    heard = ["none"] * len(troubles) if is_late else troubles
    table, after = dict(enumerate(map(announced, heard, decisions, strict=False))), []
    for node, before in enumerate(decisions):
        peers = {peer: state for peer, state in table.items() if peer != node}
        after.append(decide(before, TROUBLES[troubles[node]][0], peers, len(table), now_us))
    return tuple(after)


def reasons(decisions):
    return tuple(each.reasons for each in decisions)


def by_choice(decisions):
    return {node for node, each in enumerate(reasons(decisions)) if each and each <= OPTIONAL}


def settled(before, troubles, now_us, is_late):
    """Let the notices arrive, and check all rules."""
    half, history = len(troubles) // 2, [step(before, troubles, now_us, is_late=is_late)]
    for _ in range(4):
        history.append(step(history[-1], troubles, now_us))
    after, story = history[-1], (reasons(before), troubles, is_late)
    assert reasons(after) == reasons(history[-2]), ("it flaps", story)
    assert len(by_choice(after)) <= half, ("most drain", story)
    confirmed = {node for node, each in enumerate(troubles) if TROUBLES[each][0] & OPTIONAL}
    waiting = {node for node, each in enumerate(before) if each.automatic}
    for node, trouble in enumerate(troubles):
        causes = TROUBLES[trouble][0]
        assert causes - OPTIONAL <= after[node].reasons
        drains = [bool(each[node].reasons) for each in history]
        assert sum(map(bool.__ne__, drains, drains[1:], strict=False)) <= 2, ("it flaps", story)
        if causes & before[node].reasons and len(confirmed | waiting | by_choice(before)) <= half:
            assert all(drains), ("it leads because of a suspect", story)
        if causes and troubles.count("none") == len(troubles) - 1 and not waiting:
            assert after[node].reasons >= causes, ("the only broker in trouble leads", story)
    assert not any(reasons(step(after, ("none",) * len(troubles), now_us + WAIT_MAX_US)))
    return after


def test_all_sequences_for_three_brokers():
    """Time stands still, so no wait ends: that only leads to a state that is visited anyway."""
    todo, seen = [(DrainDecision(),) * 3], set()
    while todo:
        before = todo.pop()
        # The brokers are interchangeable.
        key = tuple(sorted(str(sorted(r.name for r in each)) for each in reasons(before)))
        if key not in seen:
            seen.add(key)
            for troubles, is_late in product(product(TROUBLES, repeat=3), (False, True)):
                todo.append(settled(before, troubles, 0, is_late))
    assert len(seen) > 10


@pytest.mark.parametrize("seed", range(5))
def test_drawn_sequences_for_five_brokers(seed):
    random, decisions, troubles, now_us = Random(seed), (DrainDecision(),) * 5, ["none"] * 5, 0
    for _ in range(300):
        for node in random.sample(range(5), random.choice((1, 1, 2, 5))):
            troubles[node] = random.choice([*TROUBLES, *["none"] * 6])
        now_us += random.choice((1, 10, 100, 4000)) * 1_000_000
        decisions = settled(decisions, tuple(troubles), now_us, random.random() < 0.3)
