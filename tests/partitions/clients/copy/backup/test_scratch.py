"""The listings of a long history need little memory."""

import tempfile
import tracemalloc
from random import Random

import pytest

from cli.copying import scratch
from partitions.clients.copy.backup.repository import Repository


@pytest.mark.parametrize("is_writable", [True, False])
def test_long_listings_leave_the_memory_if_they_can(monkeypatch, tmp_path, is_writable):
    monkeypatch.setattr(scratch, "MEMORY_BYTES", 50_000)
    monkeypatch.setattr(tempfile, "tempdir", str(tmp_path if is_writable else tmp_path / "none"))
    repository, random = Repository(None, None, scratch.ScratchFile), Random(1)
    keys = [random.randbytes(100) for _ in range(1300)]
    tracemalloc.start()
    try:
        listings = [repository.packed(bytes, keys[first:]) for first in range(20)]
        held_bytes, _ = tracemalloc.get_traced_memory()
    finally:
        tracemalloc.stop()
    assert (held_bytes < 500_000) == is_writable and not [*tmp_path.iterdir()]
    for first, listing in enumerate(listings):
        listing.extend(keys)
        assert [*listing] == keys[first:] + keys and listing[700] == keys[first + 700]
