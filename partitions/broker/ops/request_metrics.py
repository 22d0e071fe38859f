"""The metrics of requests, connections, quotas, dead letters and delay topics."""

from collections import Counter
from collections.abc import Callable, Iterator
from functools import partial
from heapq import nlargest
from typing import NamedTuple

from partitions.broker.ops.health import CertificateExpiry
from partitions.broker.ops.requests import ApiCounters
from partitions.broker.ops.section import MetricSection, by_label
from partitions.broker.ops.sources import ConnectionStatistics, Sources
from partitions.broker.security.quotas import QuotaThrottle
from partitions.protocol.errors import ErrorCode
from raftlog.metrics.exposition import MetricRows, Row, Value

KAFKA_QUOTAS = {
    "produce": "producer_byte_rate",
    "fetch": "consumer_byte_rate",
    "request": "request_percentage",
    "controllermutation": "controller_mutation_rate",
}
"""The quota that each of Kafka's throttle-time metrics reports, by the word in its name."""
THROTTLES_MAX = 100
DELAY_TOPICS_MAX = 1000
"""Only this many delay topics, the first in alphabetical order, get series of their own."""


class _Seen(NamedTuple):
    sources: Sources
    apis: dict[str, ApiCounters]
    clients: ConnectionStatistics
    throttles: list[QuotaThrottle]
    certificates: list[CertificateExpiry]
    waiting: Counter[str]
    """Like `overdue` and `kept`, the records of delay topics, by topic."""
    overdue: Counter[str]
    kept: Counter[str]


def rows(sources: Sources) -> Iterator[MetricRows | None]:
    """Yield the metrics of `REQUESTS`, and None wherever other tasks may run."""
    waiting, overdue, kept = Counter[str](), Counter[str](), Counter[str]()
    for partition in sources.delay_partitions.led():
        topic, backlog = partition.replica.topic, partition.backlog()
        waiting[topic] += backlog.waiting
        overdue[topic] += backlog.overdue
        kept[topic] += partition.kept_count()
        yield None
    apis, clients = sources.requests.statistics(), sources.clients()
    throttles = nlargest(THROTTLES_MAX, sources.throttles(), key=lambda each: each.wait_us)
    certificates = list(sources.certificates())
    yield from REQUESTS.read(
        _Seen(sources, apis, clients, throttles, certificates, waiting, overdue, kept)
    )


def _by_api(value: Callable[[ApiCounters], Value]) -> Callable[[_Seen], list[Row]]:
    return lambda seen: [((api,), value(counters)) for api, counters in seen.apis.items()]


def _errors(seen: _Seen) -> list[Row]:
    return [
        ((api, _error_name(code)), count)
        for api, counters in seen.apis.items()
        for code, count in sorted(counters.errors.items())
    ]


def _error_name(code: int) -> str:
    try:
        return ErrorCode(code).name
    except ValueError:
        return str(code)


def _requests_of(api: str, seen: _Seen) -> int:
    return seen.apis[api].requests if api in seen.apis else 0


def _errors_of(api: str, seen: _Seen) -> int:
    return sum(seen.apis[api].errors.values()) if api in seen.apis else 0


def _throttles_ms(quota: str, seen: _Seen) -> list[Row]:
    return [((t.user, t.client_id), t.wait_us // 1000) for t in seen.throttles if t.quota == quota]


def _by_delay_topic(counts: Counter[str]) -> list[Row]:
    return [((topic,), counts[topic]) for topic in sorted(counts)[:DELAY_TOPICS_MAX]]


REQUESTS = MetricSection[_Seen]("Requests and connections")
REQUESTS.counters(
    "quorate_requests_total",
    ("api",),
    "Requests received, including those without a response.",
    _by_api(lambda api: api.requests),
)
REQUESTS.counters(
    "quorate_request_errors_total",
    ("api", "error"),
    "Error codes in responses, by Kafka's name; one response may hold several.",
    _errors,
)
REQUESTS.histograms(
    "quorate_request_duration_seconds",
    ("api",),
    "Time from a request's last byte until its response is ready, including commits and long "
    "polls.",
    _by_api(lambda api: api.latency_us.statistics()),
)
REQUESTS.counters(
    "quorate_request_bytes_total",
    ("api",),
    "Bytes of requests, without size prefixes.",
    _by_api(lambda api: api.bytes_in),
)
REQUESTS.counters(
    "quorate_response_bytes_total",
    ("api",),
    "Bytes of responses, with size prefixes.",
    _by_api(lambda api: api.bytes_out),
)
REQUESTS.counters(
    "quorate_throttled_requests_total",
    ("api",),
    "Requests after which a client had to wait because it was over its quota.",
    _by_api(lambda api: api.throttled_requests),
)
REQUESTS.counters(
    "quorate_throttle_seconds_total",
    ("api",),
    "Total time for which clients had to wait because they were over their quotas.",
    _by_api(lambda api: api.throttled_ms / 1000),
)
REQUESTS.gauges(
    "quorate_client_throttle_seconds",
    ("quota", "user", "client_id"),
    "How long a client that is over its quota still has to wait. A label is missing if all users "
    f"or client ids share the quota. Only the {THROTTLES_MAX} longest waits are listed.",
    lambda seen: [((t.quota, t.user, t.client_id), t.wait_us / 1e6) for t in seen.throttles],
)
REQUESTS.gauge(
    "quorate_connections", "Open client connections.", lambda seen: seen.clients.connections
)
REQUESTS.counter(
    "quorate_connections_accepted_total",
    "Client connections accepted.",
    lambda seen: seen.clients.accepted,
)
REQUESTS.counters(
    "quorate_connections_refused_total",
    ("reason",),
    "`limit`: clients above max.connections or a similar limit. `tls`: clients whose handshake or "
    "certificate was refused. `peer`: failed handshakes on the peer port.",
    lambda seen: [
        (("limit",), seen.clients.over_limit),
        (("tls",), seen.clients.failed_handshakes),
        (("peer",), seen.clients.refused_peers),
    ],
)
REQUESTS.counters(
    "quorate_logins_failed_total",
    ("listener",),
    "SASL authentications that failed. The audit log has their users and addresses, at a limited "
    "rate.",
    lambda seen: by_label(seen.sources.failed_authentications()),
)
REQUESTS.gauges(
    "quorate_certificate_expiry_timestamp_seconds",
    ("listener",),
    "The earliest expiry in the certificate chain of a port with TLS, in seconds since 1970. It "
    "changes when renewed files are in use.",
    lambda seen: [((c.listener,), c.own) for c in seen.certificates if c.own is not None],
)
REQUESTS.gauges(
    "quorate_truststore_expiry_timestamp_seconds",
    ("listener",),
    "The earliest expiry among the certificates that the port trusts.",
    lambda seen: [((c.listener,), c.trusted) for c in seen.certificates if c.trusted is not None],
)
REQUESTS.gauge(
    "quorate_requests_in_flight", "Requests being processed.", lambda seen: seen.clients.in_flight
)
REQUESTS.gauge(
    "quorate_request_budget_used_bytes",
    "Bytes of requests that are incomplete or unanswered. queued.max.request.bytes limits them.",
    lambda seen: seen.clients.requests_bytes,
)
REQUESTS.gauge(
    "quorate_request_budget_waiting_connections",
    "Connections that are paused because their next request does not fit into "
    "queued.max.request.bytes.",
    lambda seen: seen.clients.waiting,
)
REQUESTS.gauge(
    "quorate_response_budget_used_bytes",
    "Bytes of responses not yet sent.",
    lambda seen: seen.clients.responses_bytes,
)
REQUESTS.gauge(
    "quorate_response_budget_limit_bytes",
    "Limit on the bytes of responses not yet sent.",
    lambda seen: seen.clients.responses_limit_bytes,
)
REQUESTS.gauge(
    "quorate_fetch_sessions",
    "Fetch sessions of consumers.",
    lambda seen: seen.clients.fetch_sessions,
)
REQUESTS.gauge(
    "quorate_fetch_session_partitions",
    "Partitions in fetch sessions.",
    lambda seen: seen.clients.fetch_session_partitions,
)
REQUESTS.gauge(
    "quorate_share_sessions",
    "Members of share groups that read from this broker.",
    lambda seen: seen.clients.share_sessions,
)
REQUESTS.gauge(
    "quorate_share_partitions",
    "Partitions that this broker leads and share groups read, once for each group.",
    lambda seen: len(seen.sources.share_groups),
)
REQUESTS.counter(
    "quorate_dead_letters_total",
    "Dead letters of share groups that this broker has written.",
    lambda seen: seen.sources.dead_letters.written,
)
REQUESTS.counter(
    "quorate_dead_letter_errors_total",
    "Batches of dead letters that could not be written. They are retried.",
    lambda seen: seen.sources.dead_letters.failures,
)
REQUESTS.gauge(
    "quorate_dead_letters_stuck_seconds",
    "How long this broker has been unable to write the dead letters of a share group, or 0.",
    lambda seen: seen.sources.dead_letters.stuck_s,
)
REQUESTS.gauge(
    "quorate_dead_letters_waiting",
    "Records that failed in a share group, and whose dead letters are not written yet. If it stays "
    "above 0, the broker's log says why.",
    lambda seen: seen.sources.share_groups.failed,
)
REQUESTS.gauges(
    "quorate_delay_waiting_records",
    ("topic",),
    "Records that wait in the partitions of a delay topic that this broker leads.",
    lambda seen: _by_delay_topic(seen.waiting),
)
REQUESTS.gauges(
    "quorate_delay_overdue_records",
    ("topic",),
    "Records in a delay topic that are still waiting although their delivery time has passed.",
    lambda seen: _by_delay_topic(seen.overdue),
)
REQUESTS.gauges(
    "quorate_delay_kept_records",
    ("topic",),
    "Records of a delay topic that its target topic has refused, and that are kept until they are "
    "retried or dropped.",
    lambda seen: _by_delay_topic(seen.kept),
)
REQUESTS.counter(
    "quorate_delay_delivered_records_total",
    "Records that this broker has delivered from delay topics to their targets.",
    lambda seen: seen.sources.delay_partitions.totals.delivered,
)
REQUESTS.counter(
    "quorate_delay_refused_records_total",
    "Records of delay topics that their targets have refused.",
    lambda seen: seen.sources.delay_partitions.totals.refused,
)
REQUESTS.alias(
    "kafka_network_requestmetrics_requests_total", "quorate_requests_total", ("request",)
)
REQUESTS.alias(
    "kafka_network_requestmetrics_errors_total",
    "quorate_request_errors_total",
    ("request", "error"),
)
REQUESTS.alias(
    "kafka_server_fetchsessioncache_numincrementalfetchsessions", "quorate_fetch_sessions"
)
REQUESTS.alias(
    "kafka_server_fetchsessioncache_numincrementalfetchpartitionscached",
    "quorate_fetch_session_partitions",
)
REQUESTS.alias("kafka_server_sharesessioncache_sharesessionscount", "quorate_share_sessions")
REQUESTS.alias(
    "kafka_server_sharegroupmetrics_deadletterqueuerecordcount_total", "quorate_dead_letters_total"
)
REQUESTS.alias(
    "kafka_server_sharegroupmetrics_deadletterqueuefailedproducerequests_total",
    "quorate_dead_letter_errors_total",
)
for _kind, _quota in KAFKA_QUOTAS.items():
    REQUESTS.gauges(
        f"kafka_server_{_kind}_throttle_time",
        ("user", "client_id"),
        f"`quorate_client_throttle_seconds` in milliseconds, for the quota {_quota}.",
        partial(_throttles_ms, _quota),
    )
REQUESTS.counter(
    "kafka_server_brokertopicmetrics_totalproducerequests_total",
    "Produce requests.",
    partial(_requests_of, "Produce"),
)
REQUESTS.counter(
    "kafka_server_brokertopicmetrics_totalfetchrequests_total",
    "Fetch requests.",
    partial(_requests_of, "Fetch"),
)
REQUESTS.counter(
    "kafka_server_brokertopicmetrics_failedproducerequests_total",
    "Errors in Produce responses: one per refused partition.",
    partial(_errors_of, "Produce"),
)
REQUESTS.counter(
    "kafka_server_brokertopicmetrics_failedfetchrequests_total",
    "Errors in Fetch responses: one per refused partition.",
    partial(_errors_of, "Fetch"),
)
