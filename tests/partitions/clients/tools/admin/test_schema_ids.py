"""The schema ids that a restore from the object store finds in a sample of records."""

from random import Random

from partitions.clients.tools.admin.tiering.schema_ids import ids_in


def test_random_bytes_are_not_taken_for_schema_ids():
    random = Random(1)
    noise = [random.randbytes(16) for _ in range(20_000)]
    large = b"\0" + (5_000_000).to_bytes(4)
    assert ids_in(noise) == set()
    assert ids_in([large]) == {5_000_000}
    assert ids_in([*noise, b"\0\0\0\0\7", large + b"a", large + b"b"]) == {7, 5_000_000}
