"""Brokers need no permissions among themselves, and ACLs made through one broker apply on all."""

from typing import Any

from metadata.cluster.quorum.controller_operations import CREATE_ACLS
from metadata.cluster.records import Acl
from partitions.broker.api import ControllerReply
from partitions.broker.security import ANONYMOUS, Operation, topic_resource
from partitions.protocol.errors import ErrorCode
from partitions.testing import SimCluster
from tests.partitions.broker.security.callers import Caller

SETTLE_US = 1_000_000
ACLS = {"authorizer.class.name": "org.apache.kafka.metadata.authorizer.StandardAuthorizer"}
WRITE_T = Acl(2, "t", 3, str(ANONYMOUS), "*", 4, 3)


def test_acls_reach_every_broker_also_one_that_restarts() -> None:
    cluster = SimCluster(1, 3, settings=ACLS)
    cluster.start()
    replies: list[ControllerReply] = []

    async def add() -> None:
        controller: Any = cluster.brokers[3].broker.control.access
        controller.call(CREATE_ACLS, {"items": [{"acl": list(WRITE_T)}]}, replies.append)
        await cluster.sleep(SETTLE_US)

    async def restart() -> None:
        cluster.brokers[2].crash()
        cluster.brokers[2].start()
        await cluster.sleep(5 * SETTLE_US)

    cluster.run(add())
    assert [item.error for item in replies[0].items] == [ErrorCode.NONE]
    cluster.run(restart())
    client = Caller(ANONYMOUS, "10.0.0.1:5000")
    for broker in cluster.running():
        authorizer = broker.broker.services.access.authorizer
        assert authorizer.authorize(client, Operation.WRITE, topic_resource("t"))
        assert not authorizer.authorize(client, Operation.READ, topic_resource("t"))
