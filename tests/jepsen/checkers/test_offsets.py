import json

import pytest

from jepsen.checkers.offsets import judge
from tests.jepsen.checkers.histories import history


def join(process: int, generation: int, *keys: int, static: str = "") -> str:
    """A join. The member is named after its process, or `static`."""
    who = {"member": static or f"m{process}", "instance": "the same" if static else None}
    return f"{process} ok join {json.dumps({'generation': generation, 'keys': keys, **who})}"


ONE = join(1, 1, 0)
TWO = join(2, 2, 0)
AGAIN = f"{join(1, 1, 0, static='a')}; {join(1, 1, 0, static='b')}"
"""A static member that replaced itself."""
NEWER = f"{ONE}; 1 ok commit [0,1]; {TWO}"
"""Process 1 has committed 1, and is not a member any more."""


@pytest.mark.parametrize(
    ("name", "bad", "good"),
    [
        (
            "lost-commit",
            f'{ONE}; 1 ok commit [0,1]; 3 ok fetch {{"0":-1}}',
            f'{ONE}; 1 invoke commit [0,1]; 3 ok fetch {{"0":-1}}; 1 ok commit [0,1]',
        ),
        (
            "lost-commit",
            f'{ONE}; 1 ok commit [0,1]; 1 ok commit [0,2]; 3 ok fetch {{"0":1}}',
            f'{ONE}; 1 ok commit [0,1]; 1 info commit [0,2]; 3 ok fetch {{"0":1}}',
        ),
        (  # a fetch returned it, so it was committed
            "lost-commit",
            f'{NEWER}; 2 info commit [0,2]; 3 ok fetch {{"0":2}}; 3 ok fetch {{"0":1}}',
            f'{NEWER}; 2 info commit [0,2]; 3 ok fetch {{"0":1}}; 3 ok fetch {{"0":2}}',
        ),
        (  # a commit with an unknown outcome may be delayed, but not beyond its generation
            "lost-commit",
            f'{ONE}; 1 info commit [0,1]; {TWO}; 2 ok commit [0,2]; 3 ok fetch {{"0":1}}',
            f'{ONE}; 1 info commit [0,1]; 2 ok commit [0,2]; 3 ok fetch {{"0":1}}',
        ),
        (
            "zombie-commit",
            f"{NEWER}; 1 ok commit [0,2]; 3 ok fetch {{}}",
            f"{NEWER}; 1 fail commit [0,2]; 3 ok fetch {{}}",
        ),
        (
            "zombie-commit",
            f'{NEWER}; 1 info commit [0,2]; 3 ok fetch {{"0":2}}',
            f'{NEWER}; 1 info commit [0,2]; 3 ok fetch {{"0":1}}',
        ),
        (
            "zombie-commit",
            f"{NEWER}; 2 ok commit [0,2]; {join(2, 3, 0)}; 2 ok late [0,3]; 3 ok fetch {{}}",
            f"{NEWER}; 2 ok commit [0,2]; {join(2, 3, 0)}; 2 ok commit [0,3]; 3 ok fetch {{}}",
        ),
        (
            "zombie-commit",
            f"{AGAIN}; 1 ok late [0,1]; 3 ok fetch {{}}",
            f"{AGAIN}; 1 ok commit [0,1]; 3 ok fetch {{}}",
        ),
        (
            "unexpected",
            f'{ONE}; 1 ok commit [0,1]; 1 fail commit [0,2]; 3 ok fetch {{"0":2}}',
            f'{ONE}; 1 ok commit [0,1]; 1 info commit [0,2]; 3 ok fetch {{"0":2}}',
        ),
        (
            "two-owners",
            f"{NEWER}; {join(3, 2, 0, 1)}; 3 ok fetch {{}}",
            f"{NEWER}; {join(3, 2, 1)}; 3 ok fetch {{}}",
        ),
        (
            "generation-order",
            f"{NEWER}; {join(3, 1, 1)}; 3 ok fetch {{}}",
            f"{NEWER}; {join(3, 2, 1)}; 3 ok fetch {{}}",
        ),
    ],
)
def test_an_anomaly_is_told_from_what_looks_like_it(name: str, bad: str, good: str) -> None:
    wrong, right = judge(history(bad)), judge(history(good))
    assert (wrong.valid, set(wrong.anomalies)) == (False, {name})
    assert (right.valid, right.anomalies) == (True, {})


@pytest.mark.parametrize("text", [ONE, f"{ONE}; 1 ok commit [0,1]", '3 ok fetch {"0":-1}'])
def test_without_commits_or_fetches_nobody_knows(text: str) -> None:
    assert judge(history(text)).valid is None


def test_a_sentence_names_the_operations() -> None:
    ops = history(f'{ONE}; 1 ok commit [0,1]; 1 ok commit [0,2]; 3 ok fetch {{"0":1}}')
    timed = [op._replace(time=second * 10**9) for second, op in enumerate(ops)]
    assert judge(timed).anomalies["lost-commit"] == [
        "key 0 had 2 by process 1's commit at 4.000000 s, "
        "but 1 again in process 3's fetch at 6.000000 s"
    ]
