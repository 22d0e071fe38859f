"""Defines what the handlers of Produce, Fetch and the other APIs for records may use of the
broker."""

from dataclasses import dataclass, field

from partitions.broker.api.data.deferred_batches import DeferredBatches
from partitions.broker.api.data.fetch_ends import SentEnds
from partitions.broker.api.data.fetch_sessions import FetchSessions
from partitions.broker.api.data.idle_delays import IdleDelays
from partitions.broker.api.data.refused_batches import RefusedBatches
from partitions.broker.api.data.schema_checks import SchemaChecks
from partitions.broker.api.data.transactional_batches import WaitingBatches
from partitions.broker.api.data.unknown_producers import UnknownProducers
from partitions.broker.api.framework.byte_budget import ByteBudget
from partitions.broker.api.framework.leadership import PartitionLeadership
from partitions.broker.api.framework.services import BaseServices, Partitions
from partitions.broker.coordinators.transactions.admission import TransactionAdmission
from partitions.broker.security.quotas import ClientQuotas
from partitions.broker.storage.readers.pool import ReadPool


@dataclass(frozen=True, slots=True, kw_only=True)
class DataServices(BaseServices):
    """What Produce and Fetch may use: replicas, memory limits, and state that outlives requests."""

    node_id: int
    partitions: Partitions
    leadership: PartitionLeadership
    readers: ReadPool
    response_budget: ByteBudget
    """The limit for unsent responses, over all connections."""
    poll_budget: ByteBudget
    """The limit for the memory of long polls."""
    quotas: ClientQuotas
    admission: TransactionAdmission
    fetch_sessions: FetchSessions
    schemas: SchemaChecks
    sent_ends: SentEnds = field(default_factory=SentEnds)
    refused_batches: RefusedBatches = field(default_factory=RefusedBatches)
    unknown_producers: UnknownProducers = field(default_factory=UnknownProducers)
    idle_delays: IdleDelays = field(default_factory=IdleDelays)
    waiting_batches: WaitingBatches = field(default_factory=WaitingBatches)
    deferred_batches: DeferredBatches = field(default_factory=DeferredBatches)
