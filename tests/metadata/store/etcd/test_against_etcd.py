"""The same random requests over gRPC to etcd and to a store's port get the same answers."""

from contextlib import closing
from pathlib import Path
from random import Random
from typing import Any

import pytest
from google.protobuf.json_format import ParseDict

from metadata.store.etcd import messages
from metadata.store.operations import Compact, Operation
from tests.kits.soak import SEEDS
from tests.kits.store import real_etcd as etcd
from tests.metadata.store.etcd.servers import METHODS, Server, store
from tests.metadata.store.histories import Histories, dated

pytestmark = pytest.mark.live

HISTORIES = 30
LENGTH = 50
STRANGE = (-1, 0, 1, 7, 2**62)
"""Numbers that a client should not send. An unknown enum ends etcd 3.5.1."""


def strange(request: Any, random: Random) -> None:
    """Give a number of a request a strange value."""
    fields = request.DESCRIPTOR.fields
    numbers = [field.name for field in fields if field.cpp_type == field.CPPTYPE_INT64]
    if numbers:
        setattr(request, random.choice(numbers), random.choice(STRANGE))


def request_of(operation: Operation, random: Random) -> tuple[str, Any]:
    """Path and message of a request."""
    path, body = etcd.request_of(operation)
    message = getattr(messages, f"{METHODS[path][1]}Request")()
    ParseDict(body, message)
    if random.random() < 0.05 and "lease" not in path:
        strange(message, random)
    return path, message


@pytest.mark.parametrize("first", SEEDS)
def test_any_history_is_answered_alike(tmp_path: Path, first: int) -> None:
    with (
        etcd.running(tmp_path, etcd.NEWEST) as original,
        store(tmp_path / "store") as port,
        closing(Server(original.port)) as theirs,
        closing(Server(port)) as ours,
    ):
        # Only a new etcd accepts a compaction to revision 0, which does nothing.
        theirs.ask(*request_of(Compact(0), Random(0)))
        revision = 1
        for seed in range(first, first + HISTORIES):
            random = Random(seed)
            for each in Histories(random).history(LENGTH):
                path, request = request_of(dated(each, revision), random)
                wanted, answer = theirs.ask(path, request), ours.ask(path, request)
                if path.endswith("txn") and type(answer) is type(wanted) is tuple:
                    continue  # of several errors, releases of etcd name different ones
                assert answer == wanted, f"seed {seed}: {path} {request}"
                if isinstance(answer, dict):
                    revision = int(answer["header"]["revision"])
