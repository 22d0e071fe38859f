import pytest

from jepsen.faults import FAULTS
from jepsen.faults.network import SHAPES
from jepsen.histories import fault_words as words
from jepsen.histories.fault_words import described, of_row


@pytest.mark.parametrize(
    ("fault", "whom", "said"),
    [
        ("partition", ["one", 1, 3, 2], "node 1 cut off from 2 and 3"),
        ("partition", ["minority", 5, 1, 2, 3, 4], "nodes 1 and 5 cut off from 2, 3 and 4"),
        ("partition", ["ring", 2, 3, 1], "node 2 cut off from 3"),
        ("loss", ["bridge", 1, 2, 3], "node 2 on lossy links to 3, with node 1 as a bridge"),
        ("slow", ["unplugged", 2, 1, 3], "node 2 on slow links to 1, 3 and the clients"),
        ("kill", [1, 2], "nodes 1 and 2 killed"),
        ("restart", 3, "node 3 shut down"),
        ("replace", [3, "no quorum"], "node 3 replaced (no quorum)"),
        ("clock", ["jump", {"2": -41.5}], "clock of node 2 jumps by -41.5 s"),
        ("kill-clients", [4711], "1 client killed"),
        ("kill", "primaries", "kill primaries"),
        ("start-partition", {"n1": ["n2"]}, "start-partition {'n1': ['n2']}"),
        ("partition", [], "partition []"),
    ],
)
def test_a_fault_in_words(fault, whom, said):
    assert described(fault, whom) == said


def test_every_fault_and_shape_has_words():
    known = {*words.OF_NODES, *words.OF_LINKS, *words.OF_CLIENTS, "clock", "reassign"}
    assert FAULTS.keys() <= known
    assert all("cut off" in described("partition", [shape, 1, 2, 3, 4, 5]) for shape in SHAPES)


def test_a_row_of_simultaneous_faults():
    said = of_row("kill, partition", "[2], ['link', 1, 3, 2]")
    assert said == "node 2 killed; node 1 cut off from 3"
    assert of_row("start", "fully connected") == "fully connected"
