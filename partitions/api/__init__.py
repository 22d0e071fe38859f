"""The Kafka APIs this broker serves: one package per family, one list of all of them.

A handler is a plain function `(services, context, body) -> answer` that never waits: an answer that
is not ready is a Pending (`partitions.pending`), resolved later by a commit, a timer or the
controller. `registry` lists every API with the versions it advertises. Each family's `services`
is all that its handlers may use of the broker, and what they keep between requests.
`framework.context` describes the request's client and the possible answers.

Rules: every answer has one result per requested item, in the order of the request (Metadata: per
distinct item), and requesting an item repeatedly does not make the answer larger. Handlers raise
KafkaError, with the code and the reason; the session turns it, or any unexpected exception, into
the API's own error response. Nothing keeps a view of the request's bytes beyond the call.
`framework.authorization` is asked per resource before it is touched.

Start reading at `registry`, then `produce`.
"""

from __future__ import annotations

from partitions.api.framework.byte_budget import ByteBudget
from partitions.api.framework.context import (
    CancellablePending,
    CloseConnection,
    EncodedBody,
    FailedResponse,
    RequestContext,
)
from partitions.api.framework.services import (
    ControllerReply,
    ItemOutcome,
    ProducerIdReply,
    QuorumReply,
)
from partitions.api.registry import APIS, BY_KEY, READS, VERSIONS, ServedApi, SessionServices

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
