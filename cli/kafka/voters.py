"""Gives and takes votes in the metadata quorum."""

from __future__ import annotations

import time
from collections.abc import Collection, Mapping

from cli.exits import CommandFailed, ExitCode
from cli.kafka import health
from cli.kafka.connection import first_answer, nobody_answers, refused
from cli.kafka.quorum import describe, store, voters
from cli.kafka.survey import ASK_S, View, survey
from cli.shared_options import Target
from cli.terminal.output import note
from metadata.cluster.decisions import Location, choose_voter
from partitions import wire
from partitions.client_connection import Connection

TIMEOUT_MS = 30_000
LOOK_S = 0.2
QUIET_S = 2.0
"""A wait that is shorter is not mentioned."""
_ADD, _REMOVE = wire.ApiKey.ADD_RAFT_VOTER, wire.ApiKey.REMOVE_RAFT_VOTER


def change(broker: int, target: Target, *, vote: bool) -> None:
    """Give a broker a vote, or take it. Returns when the quorum has changed."""
    members = first_answer(target, describe)["members"]
    found = next((each for each in members if each["id"] == broker), None)
    if found is None:
        raise CommandFailed(f"broker {broker} is not in the metadata quorum, and not registered")
    directory = bytes.fromhex(found["directory"])

    def ask(connection: Connection) -> None:
        key = _ADD if vote else _REMOVE
        types = wire.messages(key)
        question = (types.AddRaftVoterRequest if vote else types.RemoveRaftVoterRequest)(
            cluster_id=None, voter_id=broker, voter_directory_id=directory
        )
        if vote:
            question.timeout = TIMEOUT_MS
        answer = connection.call(key, 0, question)
        if answer.error_code:
            raise refused(answer.error_code, answer.error_message)

    first_answer(target, ask)


def hand_over(
    broker: int, live: Mapping[int, Location], candidates: Collection[int], target: Target
) -> None:
    """Take the vote of a broker, if it has one, and give it to one of the candidates. `live` has
    the other brokers that run.

    Of an even number of votes, one is only taken: the quorum tolerates as many losses without it.
    So nobody else gets a vote if this was interrupted and is repeated.
    """
    present = voters(first_answer(target, describe))
    if broker not in present:
        return
    successor = choose_voter(present, live, candidates) if len(present) % 2 else None
    if successor is not None:
        note(f"quorate: broker {successor} gets the vote of broker {broker}")
        change(successor, target, vote=True)
    change(broker, target, vote=False)


def wait_for_store(broker: int, target: Target, wait_s: float) -> None:
    """Return when the brokers' store, if there is one, can do without a broker that has lost its
    vote. Raises CommandFailed after `wait_s`."""
    began, told = time.monotonic(), ""
    while why := _store_obstacle(broker, target):
        waited_s = time.monotonic() - began
        if waited_s >= wait_s:
            raise CommandFailed(
                f"broker {broker} still votes in the store after {wait_s:g} s, so keep it running "
                f"until `quorate cluster health` shows the store without it: {why}",
                ExitCode.TIMED_OUT,
            )
        if why != told and waited_s > QUIET_S:
            told = why
            note(f"quorate: broker {broker} still votes in the store: {why}")
        time.sleep(LOOK_S)


def _store_obstacle(broker: int, target: Target) -> str:
    found = survey(target.bootstrap, target.step_s(ASK_S))
    if not any(isinstance(answer, View) for answer in found.values()):
        raise nobody_answers(found)
    present = health.summarize(found)["voters"] or ()
    views, follows = health.store_views(found), health.store_follows(found)
    return store.obstacle(broker, views, present, follows=follows)
