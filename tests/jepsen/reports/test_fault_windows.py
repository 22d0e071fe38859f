import pytest

from jepsen.histories.operation import INFO, INVOKE, NEMESIS, Op
from jepsen.reports.fault_windows import windows


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("kill kill=3 heal heal=done", [("kill", "3", 0, 3)]),
        ("kill kill=3 pause pause=1 heal heal=done", [("kill", "3", 0, 5), ("pause", "1", 2, 5)]),
        ("kill kill=3 heal heal=done kill kill=2 -", [("kill", "3", 0, 3), ("kill", "2", 4, 6)]),
        ("- kill kill=3 heal", [("kill", "3", 1, 3)]),
        ("- kill -", [("kill", None, 1, 2)]),
        ("heal heal=done -", []),
        ("heal kill kill=3 heal heal=done", [("kill", "3", 1, 4)]),
    ],
)
def test_a_fault_is_in_force_until_it_is_healed(
    text: str, found: list[tuple[str, str | None, int, int]]
) -> None:
    """A history from text, where `-` is an operation of a client. The position is the time."""
    history = []
    for time, word in enumerate(text.split()):
        f, _, value = word.partition("=")
        client = Op(INVOKE, 1, "read", time=time)
        history.append(client if f == "-" else Op(INFO, NEMESIS, f, value or None, time))
    assert windows(history) == found
