"""The framing of compressed data tells its size well enough to decompress it only once."""

from random import Random

import cramjam
import lz4.frame
import pytest
import zstandard

from partitions.protocol.records.compression import Codec, compress, decompress, expected_bytes

LIMIT = 1 << 26
DATA = b"".join(b"record %d" % number + bytes(200) for number in range(15_000))


def streamed(data):
    stream = zstandard.ZstdCompressor(write_checksum=True).compressobj()
    return stream.compress(data) + stream.flush()


def with_all_options(data):
    return lz4.frame.compress(data, block_checksum=True, content_checksum=True, store_size=True)


@pytest.mark.parametrize("data", [DATA, bytes(len(DATA))], ids=["text", "zeros"])
@pytest.mark.parametrize(
    ("codec", "pack"),
    [
        (Codec.GZIP, None),
        (Codec.LZ4, None),
        (Codec.LZ4, with_all_options),
        (Codec.ZSTD, None),
        (Codec.ZSTD, streamed),
    ],
)
def test_the_estimate_is_right_within_a_block(codec, pack, data):
    packed = pack(data) if pack else compress(codec, data)
    assert abs(expected_bytes(codec, packed, LIMIT) - len(data)) <= 128 * 1024
    assert expected_bytes(codec, packed, 1000) > 1000


@pytest.mark.parametrize("codec", list(Codec))
def test_any_data_has_an_estimate(codec):
    random = Random(1)
    for _ in range(300):
        assert expected_bytes(codec, memoryview(random.randbytes(random.randrange(40))), LIMIT) >= 0


def test_zstd_is_decompressed_once(monkeypatch):
    calls, into = [], cramjam.zstd.decompress_into
    monkeypatch.setattr(cramjam.zstd, "decompress_into", lambda *a: calls.append(1) or into(*a))
    assert decompress(Codec.ZSTD, streamed(DATA)) == DATA
    assert len(calls) == 1


def test_zstd_may_have_more_than_its_first_frame():
    assert decompress(Codec.ZSTD, streamed(b"a") + streamed(DATA)) == b"a" + DATA
