"""The handlers of the Kafka APIs that this broker serves, in one package for each family of APIs.

    registry         the list of all APIs, with their handlers and advertised versions
    request_log      a log line for each request, with what `request_summary` picks of it
    framework        what all handlers share: contexts, authorization, forwarding, timeouts
    data             Produce, Fetch, ListOffsets and the other APIs for a partition's records
    discovery        ApiVersions, Metadata, FindCoordinator and DescribeCluster
    consumer_groups  membership, committed offsets and administration of consumer groups
    share_groups     share groups (queues)
    streams_groups   the groups of Kafka Streams applications
    transactions     producer ids and transactions
    security         authentication, ACLs, credentials and quotas
    admin            topics, settings, elections, disks and the metadata quorum

A handler is a plain function `(services, context, body) -> answer` that never waits. If the
response is not ready, the handler returns a `Pending` (`partitions.broker.pending`), which a
commit, a timer or the controller resolves later. Each family's `services` module holds all that its
handlers may use of the broker, and what they keep between requests. `framework.context` describes
the request's client and the possible answers.

Every handler follows these rules:

- The response has one result for each requested item, in the order of the request (Metadata: for
  each distinct item). Requesting an item repeatedly does not make the response larger.
- A handler raises KafkaError with the code and the reason. The session turns that, or any
  unexpected exception, into the API's own error response.
- Nothing keeps a view of the request's bytes after the handler has returned.
- `framework.authorization` is consulted for each resource before the resource is touched.

Start reading at `registry`, then `data.produce`.
"""

from partitions.broker.api.framework.byte_budget import ByteBudget
from partitions.broker.api.framework.context import (
    CancellablePending,
    CloseConnection,
    EncodedBody,
    FailedResponse,
    RequestContext,
)
from partitions.broker.api.framework.services import (
    ControllerReply,
    ItemOutcome,
    ProducerIdReply,
    QuorumReply,
)
from partitions.broker.api.registry import APIS, BY_KEY, READS, VERSIONS, ServedApi, SessionServices

__all__ = [
    "APIS",
    "BY_KEY",
    "READS",
    "VERSIONS",
    "ByteBudget",
    "CancellablePending",
    "CloseConnection",
    "ControllerReply",
    "EncodedBody",
    "FailedResponse",
    "ItemOutcome",
    "ProducerIdReply",
    "QuorumReply",
    "RequestContext",
    "ServedApi",
    "SessionServices",
]
