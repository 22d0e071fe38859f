"""The framing of what the broker compresses is one that all clients read.

`make interop ONLY=codecs` asks the clients themselves.
"""

import gzip
from random import Random

import lz4.frame
import pytest
import zstandard
from kafka.codec import snappy_decode

from partitions.protocol.records.compression import Codec, compress, has_linked_blocks

SIZES = [1, 32 * 1024, 64 * 1024, 64 * 1024 + 1, 1_200_000]


@pytest.fixture(params=SIZES)
def data(request: pytest.FixtureRequest) -> bytes:
    """Half of it cannot be compressed."""
    size = request.param
    return Random(size).randbytes(size // 2).ljust(size, b"x")


@pytest.mark.parametrize("level", [None, 1, 6])
def test_lz4_has_independent_blocks_of_64_kib(data: bytes, level: int | None) -> None:
    frame = bytes(compress(Codec.LZ4, data, level))
    assert frame[4:6] == b"\x60\x40", "FLG and BD as Java's client writes them"
    assert not has_linked_blocks(Codec.LZ4, frame)
    assert lz4.frame.decompress(frame) == data


@pytest.mark.parametrize("level", [None, -131_072, 9])
def test_zstd_has_its_size(data: bytes, level: int | None) -> None:
    """Without it kafka-python 2.0 reads no more than 1 MiB."""
    assert zstandard.decompress(bytes(compress(Codec.ZSTD, data, level))) == data


def test_snappy_has_the_framing_of_java(data: bytes) -> None:
    framed = bytes(compress(Codec.SNAPPY, data))
    assert framed[:16] == b"\x82SNAPPY\0\0\0\0\1\0\0\0\1"
    assert snappy_decode(framed) == data


@pytest.mark.parametrize("level", [None, 1, 6])
def test_gzip(data: bytes, level: int | None) -> None:
    assert gzip.decompress(compress(Codec.GZIP, data, level)) == data


def test_only_lz4_frames_have_linked_blocks() -> None:
    linked = lz4.frame.compress(bytes(70_000))
    assert has_linked_blocks(Codec.LZ4, linked)
    assert not has_linked_blocks(Codec.NONE, linked)
    assert not has_linked_blocks(Codec.LZ4, linked[:4])
    assert not has_linked_blocks(Codec.LZ4, bytes(20))
