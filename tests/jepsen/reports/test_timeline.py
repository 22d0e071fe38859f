from collections import defaultdict
from itertools import pairwise

from jepsen.histories.operation import INVOKE
from jepsen.reports.moments import HistoryLine
from jepsen.reports.timeline import AROUND, RED, draw, excerpts
from tests.jepsen.checkers.transactions.store import Store


def test_operations_of_a_column_do_not_overlap() -> None:
    history = [HistoryLine(*each) for each in enumerate(Store(1).run(300, processes=5))]
    cut = len(history) // 2
    columns = defaultdict(list)
    for box in draw(history[cut : cut + 50], ()).iter("rect"):
        columns[box.attrib["x"]].append((int(box.attrib["y"]), int(box.attrib["height"])))
    for boxes in columns.values():
        boxes.sort()
        for (y, height), (next_y, _) in pairwise(boxes):
            assert y + height < next_y


def test_an_operation_at_fault_is_seen_in_red() -> None:
    history = [HistoryLine(*each) for each in enumerate(Store(1).run(300, processes=5))]
    moment = next(place for place, op in history[200:] if op.type == INVOKE)
    start, around = excerpts(history, [moment], 10)
    assert start == history[:10]
    assert len(around) == 2 * AROUND
    assert [box.get("stroke") for box in draw(around, [moment]).iter("rect")].count(RED) == 1
