"""The sans-I/O Kafka client of the commands, the test suite, the simulation and the benchmarks.

Its logic is coroutines over a `Network`, which is blocking sockets, trio's or a simulation's:

    client = Client(network, [Address("localhost", 9092)])
    await topics.create(client, "words", 6, 3)
    request = wire.describe_groups.DescribeGroupsRequest(groups=["readers"])
    response = await client.request(CoordinatorDestination("readers"), request)

Rules:

- Every failure is a `ClientError`, which says whether the request may have taken effect.
- There is one retry loop, `Client.retrying`. It repeats a write of unknown outcome only if the
  caller says that this is harmless. With `NO_RETRY`, nothing is repeated.
- Nothing runs in the background. Leaders and coordinators are looked up when they are needed, and
  forgotten when a request to them fails.
- Operations are functions that take a client, and return data.

Modules:

- The core is `client`, `routing`, `retry` and `errors`. Start reading there.
- Connections are in `network`, `pipeline`, `dialing`, `socket_base`, `sockets`, `trio_sockets` and
  `security`.
- `batches` sends many entries in few requests.
- Operations are in `acls`, `cluster`, `compaction`, `configs`, `delays`, `groups`, `imports`,
  `offsets`, `pending_operations`, `queues`, `records`, `tiering`, `topics`, `transactions` and
  `users`.
- `reader` reads ranges of offsets, without a group, with `fetch_sessions` and `quota_pauses`.
  `ranges` defines ranges of times.
- `read_ends` decides how long a read of committed records waits for open transactions.
- `coordinators` tells whether a list of groups or transactional ids can be complete,
  `visibility` whether ACLs hide something from a list, and `authorized` what they allow.
"""

from partitions.clients.kafka.client import ALL_ERRORS, Client
from partitions.clients.kafka.errors import ClientError, FailureStage, results
from partitions.clients.kafka.network import ClientConnection, Network
from partitions.clients.kafka.retry import NO_RETRY, TRANSIENT, RetryPolicy
from partitions.clients.kafka.routing import (
    ANY,
    CONTROLLER,
    CoordinatorDestination,
    Destination,
    KeyType,
    LeaderDestination,
    NodeDestination,
    TopicPartition,
    by_topic,
)
from raftlog.addresses import Address

__all__ = [
    "ALL_ERRORS",
    "ANY",
    "CONTROLLER",
    "NO_RETRY",
    "TRANSIENT",
    "Address",
    "Client",
    "ClientConnection",
    "ClientError",
    "CoordinatorDestination",
    "Destination",
    "FailureStage",
    "KeyType",
    "LeaderDestination",
    "Network",
    "NodeDestination",
    "RetryPolicy",
    "TopicPartition",
    "by_topic",
    "results",
]
