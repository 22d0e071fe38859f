"""The selection of transactions agrees with a model that knows which parts belong together."""

from contextlib import suppress
from dataclasses import dataclass, field
from random import Random

import pytest

from partitions.clients.copy.backup import whole_transactions
from partitions.clients.copy.backup.whole_transactions import Doubt, InDoubt, PlacedPart, select
from partitions.clients.copy.model import (
    CommitMarker,
    CopiedOffset,
    LoggedCommit,
    SourcePartition,
    TransactionPart,
)

DATA = [SourcePartition("t", number) for number in range(3)]
LOG = SourcePartition("offsets", 0)


@dataclass(eq=False)
class Transfer:
    producer: int
    number: int
    needs: list[Transfer]
    records: dict[SourcePartition, list[int]] = field(default_factory=dict)
    markers: dict[SourcePartition, int] = field(default_factory=dict)
    times: dict[tuple[SourcePartition, int], int] = field(default_factory=dict)
    read: tuple[SourcePartition, int] | None = None


class History:
    """Producers take single steps in random order. Producer 0 commits how far it has read."""

    def __init__(self, random, producers):
        self.random, self.now, self.transfers = random, 0, []
        self.ends = dict.fromkeys([*DATA, LOG], 0)
        self.snapshots = []
        workers = [self._work(number) for number in range(producers)]
        for self.now in range(240):
            next(random.choice(workers))
            self.snapshots.append(dict(self.ends))
        for worker in workers:
            while not next(worker):
                self.now += 1

    def _append(self, transfer, at):
        transfer.times[at, self.ends[at]] = self.now
        self.ends[at] += 1
        return self.ends[at] - 1

    def _work(self, producer):
        earlier = []
        for number in range(1, 1000):
            transfer = Transfer(producer, number, earlier)
            self.transfers.append(transfer)
            places = self.random.choices(DATA, k=self.random.randint(1, 3))
            if producer == 0:
                at = self.random.choice(DATA)
                others = [each for each in self.transfers if at in each.records]
                opened = [each.records[at][0] for each in others if at not in each.markers]
                transfer.read = at, min(opened, default=self.ends[at])
                seen = [each for each in others if each.records[at][0] < transfer.read[1]]
                transfer.needs = [*earlier, *seen]
                places.append(LOG)
            for at in places:
                transfer.records.setdefault(at, []).append(self._append(transfer, at))
                yield False
            for at in self.random.sample([*transfer.records], len(transfer.records)):
                transfer.markers[at] = self._append(transfer, at)
                yield len(transfer.markers) == len(transfer.records)
            earlier = [transfer]

    def one_pass(self, begin, width):
        return {at: self.snapshots[begin + self.random.randrange(width)][at] for at in self.ends}


def selected(history, due, whole, cuts, is_named, named_from):
    parts, commits = {at: [] for at in DATA}, []
    for each in history.transfers:
        bumps = each.producer % 2 and is_named
        for at, own in each.records.items():
            offset, number = each.markers[at], each.number * is_named
            if not bumps and each.times[at, offset] < named_from:
                number = 0
            rank = (number, 0) if bumps else (0, number)
            marker = CommitMarker(offset, *rank, each.times[at, offset])
            ranges = own[0], own[-1] + 1, each.times[at, own[0]]
            part = TransactionPart(each.producer, rank[0] - bumps, *ranges, marker)
            placed = PlacedPart(part, marker, offset < due[at], offset < whole[at])
            if at == LOG:
                read = CopiedOffset(*each.read[0], each.read[1])
                commits.append((LoggedCommit(0, part, "g", read, False), placed))
            else:
                parts[at].append(placed)
    return select(cuts, parts, commits)


def restored(history, selection):
    """Map each transfer to the set of answers to: is this record or commit restored?"""
    found = {}
    for each in history.transfers:
        found[each] = answers = set()
        for at, own in each.records.items():
            if at == LOG:
                last = selection.commits["g", each.read[0]]
                answers.add(last is not None and own[0] <= last.part.start)
            else:
                kept = selection.records[at]
                end = kept.ends.get(each.producer, kept.plain_end)
                answers |= {offset < end for offset in own}
    return found


def check(seed, is_named=True, named_from=0):
    random = Random(seed)
    history = History(random, random.choice((1, 2, 4, 16) if is_named else (1, 2)))
    width = random.choice((1, 10, 60))
    due, whole = history.one_pass(60, width), history.one_pass(60 + width, width)
    cuts = history.one_pass(random.choice((50, 60, 60 + 2 * width)), width)
    del cuts[LOG]
    found = restored(history, selected(history, due, whole, cuts, is_named, named_from))
    assert all(len(answers) == 1 for answers in found.values()), "half"
    chosen = {each for each, answers in found.items() if True in answers}
    wanted = [e for e in history.transfers if any(n < due[at] for at, n in e.markers.items())]
    for each in wanted:
        wanted += [needed for needed in each.needs if needed not in wanted]
    assert chosen == {*wanted} if is_named and not named_from else chosen >= {*wanted}, "others"


def test_the_transactions_that_are_due_are_selected_with_all_that_they_depend_on():
    for seed in range(200):
        check(seed)


def test_unnamed_transactions_are_whole_or_in_doubt():
    doubts = []
    for seed in range(400):
        try:
            check(seed, is_named=False)
        except InDoubt as error:
            doubts.append(error.doubt)
    assert {*doubts} == {Doubt.UNNAMED} and len(doubts) < 400


def test_transactions_are_whole_or_in_doubt_when_their_numbers_begin():
    for seed in range(400):
        with suppress(InDoubt):
            check(seed, named_from=1 + seed % 100)


@pytest.mark.parametrize(
    ("name", "mistake", "is_named"),
    [("_dependencies", lambda self: iter(()), True), ("_check_unnamed", lambda self: None, False)],
)
def test_the_model_catches_a_mutant(monkeypatch, name, mistake, is_named):
    monkeypatch.setattr(whole_transactions._Selector, name, mistake)
    with pytest.raises(AssertionError, match=r"half|others"):
        for seed in range(200):
            check(seed, is_named)
