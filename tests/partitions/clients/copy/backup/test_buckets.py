"""What `quorate backup prune` reports about real buckets."""

import os

import pytest

from cli.copying import backups
from cli.copying.objects import BackupLocation
from partitions.testing.logs import quiet_logs
from tests.kits import s3_server
from tests.kits.clients.copies import Site


@pytest.fixture(scope="module")
def objects():
    with quiet_logs():
        site = Site()
        site.run(site.topic("t"))
        site.run(site.write("t", b"value"))
        for _ in range(2):
            site.run(site.backup(is_full=True))
        return site.bucket.objects


@pytest.mark.parametrize("is_versioned", [False, True])
async def test_noncurrent_versions_do_not_count_as_freed(objects, is_versioned):
    with s3_server.serving() as server:
        server.objects, server.is_versioned = dict(objects), is_versioned
        os.environ.update(  # until the server ends
            AWS_ACCESS_KEY_ID=s3_server.ACCESS_KEY, AWS_SECRET_ACCESS_KEY=s3_server.SECRET_KEY
        )
        location = BackupLocation(f"s3://{s3_server.BUCKET}", server.endpoint, "eu-west-1")
        done = await backups.prune(location, older_than_ms=None, keep=1, dry_run=False)
    assert done.objects == 1
    assert (bool(done.bytes), bool(done.noncurrent_bytes)) == (not is_versioned, is_versioned)
    assert ["noncurrent" in text for text in done.notices] == [True] * is_versioned
