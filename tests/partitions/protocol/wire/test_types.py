"""The stubs say what the classes are, and a type checker holds code to them."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

from docs.generators import wire_stubs
from partitions.protocol import wire

ROOT = Path(__file__).parents[4]

PROGRAM = """\
from typing import assert_type
from partitions.protocol import wire
from partitions.protocol.wire import fetch

def send[R: wire.Response](request: wire.Request[R], frame: bytes) -> R:
    return wire.decode_response(request.RESPONSE, 12, frame)[1]

response = send(wire.metadata.MetadataRequest(topics=None), b"")
assert_type(response, wire.metadata.MetadataResponse)
part = fetch.PartitionData(records=[b"a", memoryview(b"b")])
assert_type(part.records, memoryview | None)
response.broker  # attr-defined
response.controler_id = 1  # attr-defined
response.topics[0].name.upper()  # union-attr
wire.metadata.MetadataRequest(topic=[])  # call-arg
wire.metadata.MetadataRequest(topics=["a"])  # list-item
wire.metadata.MetadataResponse(brokers=None)  # arg-type
wire.metadata.MetadataReqest  # attr-defined
wire.metadat  # attr-defined
send(response, b"")  # arg-type
"""


def test_stubs_equal_a_fresh_generation() -> None:
    found = {path.name: path.read_text() for path in wire_stubs.STUBS.iterdir()}
    assert found == wire_stubs.generate(), "run: python -m docs.generators.wire_stubs"


def test_a_request_knows_its_key_and_its_response() -> None:
    for key in wire.ApiKey:
        classes = vars(getattr(wire, key.name.lower())).values()
        (request,) = (each for each in classes if issubclass(each, wire.Request))
        (response,) = (each for each in classes if issubclass(each, wire.Response))
        assert request.RESPONSE is response
        assert request.API_KEY is response.API_KEY is key
        assert not any(hasattr(each(), "__dict__") for each in classes)


def test_a_name_without_a_schema_is_no_attribute() -> None:
    assert not hasattr(wire, "metadat")


def test_importing_builds_no_class() -> None:
    program = (
        "from partitions.protocol import wire; print(wire.message_classes.cache_info().currsize)"
    )
    assert subprocess.check_output([sys.executable, "-c", program], text=True) == "0\n"


@pytest.mark.soak
def test_mypy_finds_misspelt_fields_and_wrong_values(tmp_path: Path) -> None:
    (tmp_path / "program.py").write_text(PROGRAM)
    command = [sys.executable, "-m", "mypy", "--cache-dir", tmp_path, tmp_path / "program.py"]
    run = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)
    found = re.findall(r"program\.py:(\d+): error: .*\[([\w-]+)\]$", run.stdout, re.MULTILINE)
    assert found == [
        (str(number), line.partition("  # ")[2])
        for number, line in enumerate(PROGRAM.splitlines(), start=1)
        if "  # " in line
    ], run.stdout + run.stderr
