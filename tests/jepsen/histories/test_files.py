from pathlib import Path

import pytest

from jepsen.histories.files import Recorder, Recording
from jepsen.histories.operation import INFO, INVOKE, NEMESIS, OK, Op
from metadata.input.files import CHUNK_BYTES

HISTORY = [
    Op(INVOKE, 0, "send", [["send", 5, 1]], 12),
    Op(INFO, NEMESIS, "kill", "ü\n", 13),
    Op(OK, 0, "send", [["send", 5, [0, 1]]], 14, {"code": -1.5}),
]


@pytest.fixture
def path(tmp_path: Path) -> Path:
    path = tmp_path / "history.jsonl"
    with Recorder(path) as recorder:
        for op in HISTORY:
            recorder.append(op)
    return path


def test_a_line_has_what_is_set(path: Path) -> None:
    line = b'{"type":"invoke","process":0,"f":"send","value":[["send",5,1]],"time":12}'
    assert path.read_bytes().splitlines()[0] == line


def test_what_was_recorded_is_read(path: Path) -> None:
    recording = Recording(path)
    assert (list(recording), recording.truncated) == (HISTORY, False)


def test_it_is_there_while_the_run_goes_on(tmp_path: Path) -> None:
    with Recorder(tmp_path / "history.jsonl") as recorder:
        recorder.append(HISTORY[0])
        assert list(Recording(tmp_path / "history.jsonl")) == HISTORY[:1]


def test_a_file_has_the_history_of_one_run(path: Path) -> None:
    with pytest.raises(FileExistsError):
        Recorder(path)


def test_a_run_that_was_killed_leaves_all_but_its_last_line(path: Path) -> None:
    written = path.read_bytes()
    for cut in range(written.rindex(b"{") + 1, len(written) - 1):
        path.write_bytes(written[:cut])
        recording = Recording(path)
        assert (list(recording), recording.truncated) == (HISTORY[:-1], True)


@pytest.mark.parametrize(
    "line",
    [
        b"{",
        b"\x00\xff",
        b'{"type":"ok","process":0}',
        b'{"type":"done","process":0,"f":"read"}',
        b'{"type":"ok","process":0,"f":"read","valeu":1}',
        b'{"type":"ok","process":0,"f":"read","time":"1"}',
    ],
)
def test_a_line_that_nobody_recorded_is_named(path: Path, line: bytes) -> None:
    runs = CHUNK_BYTES // len(path.read_bytes()) + 1
    good = path.read_bytes() * runs
    path.write_bytes(good + line + b"\n" + good)
    with pytest.raises(ValueError, match=rf"history.jsonl, line {runs * len(HISTORY) + 1}: "):
        list(Recording(path))


WRITE = '{"type": "ok", "process": 0, "f": "write", "value": 3'


@pytest.mark.parametrize(
    "text",
    [
        f'{WRITE}, "index": 0}}\n\n{WRITE}, "index": 1}}\n',
        f'{WRITE}}}\n{WRITE}, "node": "n1"}}',
        f"\n[{WRITE}}},\n{WRITE}}}]",
    ],
)
def test_histories_of_other_programs_are_read_whole(tmp_path: Path, text: str) -> None:
    (tmp_path / "h").write_text(text)
    recording = Recording(tmp_path / "h")
    assert (list(recording), recording.truncated) == ([Op("ok", 0, "write", 3)] * 2, False)


@pytest.mark.parametrize("last", ['{"type": "ok"}', WRITE + "]", "the end"])
def test_a_wrong_last_line_is_not_taken_for_an_incomplete_one(tmp_path: Path, last: str) -> None:
    (tmp_path / "h").write_text(f"{WRITE}}}\n{last}")
    with pytest.raises(ValueError, match="line 2: "):
        list(Recording(tmp_path / "h"))


@pytest.mark.parametrize(("opens", "closes"), [("[", "]"), ('{"]":', "}")])
def test_a_line_nests_up_to_the_limit(opens: str, closes: str, tmp_path: Path) -> None:
    def line(levels: int) -> str:
        value = f"[[],{opens * (levels - 2)}1{closes * (levels - 2)}]"
        return f'{{"type":"ok","process":0,"f":"read","value":{value}}}\n'

    path = tmp_path / "history.jsonl"
    path.write_text(line(100))
    assert len(list(Recording(path))) == 1
    path.write_text(line(100) + line(101))
    with pytest.raises(ValueError, match="line 2: nested too deep"):
        list(Recording(path))


@pytest.mark.parametrize("start", ["", "; a comment\n", "[", "[\n ", "(", "[#jepsen.history.Op"])
def test_edn_under_another_name_is_refused_with_the_name_that_it_needs(tmp_path, start):
    path = tmp_path / "history.txt"
    path.write_text(start + "{:type :ok, :f :read}\n")
    with pytest.raises(ValueError, match=r"line \d: .* ends with \.edn"):
        list(Recording(path))
