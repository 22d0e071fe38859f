"""Settings and records for tiered topics on simulated brokers."""

from metadata.cluster.quorum.controller_operations import CREATE_ACLS
from partitions.protocol.records import Record, build_batch
from raftlog.testing.reactor import EPOCH_MS
from tests.kits.waiting import run_until

SETTINGS = {"remote.log.storage.url": "s3://b", "remote.log.manager.task.interval.ms": "200"}
SETTINGS["remote.log.storage.secret.key"] = "sesame"
TIERED = {"remote.storage.enable": "true", "segment.bytes": "1024", "retention.ms": "-1"}


def batch(number, **fields):
    return bytes(build_batch([Record(value=b"%600d" % number)], base_timestamp=EPOCH_MS, **fields))


def allow_only(cluster, acl):
    replies = []
    controller = cluster.brokers[1].broker.control.access
    controller.call(CREATE_ACLS, {"items": [{"acl": list(acl)}]}, replies.append)
    run_until(cluster, lambda: replies)
