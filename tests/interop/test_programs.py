"""What counts as wrong output of a program that was killed."""

from pathlib import Path

import pytest

from tests.interop.programs.outputs import File, Output

FED = {"fig": 3}


def exact(*numbers: int) -> Output:
    output = Output("counts")
    output.seen["fig"] = list(numbers)
    return output


def test_every_number_once_and_in_order() -> None:
    for seen in ((), (1,), (1, 2, 3)):
        exact(*seen).check(FED)
    assert exact(1, 2, 3).has(FED) and not exact(1, 2).has(FED)


@pytest.mark.parametrize(
    "seen, told",
    [
        ((2,), r"after 0 x fig come \[2\]"),
        ((1, 3), r"after 1 x fig come \[3\]"),
        ((1, 2, 2), r"after 2 x fig come \[2\]"),
        ((2, 1), r"after 0 x fig come \[2, 1\]"),
        ((1, 2, 3, 4), "4 x fig, not 3"),
    ],
    ids=["lost state", "lost record", "repeated", "wrong order", "too many"],
)
def test_anything_else_is_wrong(seen: tuple[int, ...], told: str) -> None:
    with pytest.raises(AssertionError, match=told):
        exact(*seen).check(FED)


def test_a_file_may_repeat_lines_and_break_off_within_one(tmp_path: Path) -> None:
    path = tmp_path / "sink.txt"
    path.write_text("fig 1\nfig 2\nfigfig 2\nfig 3\n")
    sink = File(path)
    assert sink.read() and not sink.read()
    sink.check(FED)
    assert sink.has(FED)


def test_a_file_may_not_lack_a_line(tmp_path: Path) -> None:
    path = tmp_path / "sink.txt"
    path.write_text("fig 1\nfig 3\n")
    sink = File(path)
    sink.read()
    with pytest.raises(AssertionError, match="after 1 x fig come"):
        sink.check(FED)
