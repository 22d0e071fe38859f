"""Defines what the handlers of streams groups may use of the broker."""

from dataclasses import dataclass

from partitions.broker.api.consumer_groups.services import GroupServices
from partitions.broker.api.streams_groups.internal_topics import StreamsTopics


@dataclass(frozen=True, slots=True, kw_only=True)
class StreamsServices(GroupServices):
    """Adds the creation of streams applications' internal topics."""

    streams_topics: StreamsTopics
