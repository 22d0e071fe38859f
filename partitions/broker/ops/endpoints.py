"""Maps each path of the broker's admin HTTP port to its response."""

from collections.abc import Iterator
from typing import NamedTuple

from partitions.broker.ops import health, http, membership, stopping
from partitions.broker.ops.names import Pseudonyms
from partitions.broker.ops.sources import Sources
from partitions.broker.replicas.redundancy import StopRisk
from raftlog.metrics import exposition

PATHS = ("/metrics", "/livez", "/readyz", "/cluster")


class AdminResponse(NamedTuple):
    """An HTTP response of the admin port. Other tasks may run between two pieces of its body."""

    status: int
    content_type: str
    body: Iterator[bytes]


def answer(
    sources: Sources, request: http.HttpRequest, pseudonyms: Pseudonyms | None = None
) -> AdminResponse:
    """Return the response to a GET on the admin port, with `pseudonyms` in place of names if they
    are given. A scrape's body is generated lazily."""
    if request.path == "/metrics":
        from partitions.broker.ops.collector import scrape  # not every broker is scraped

        wanted = "application/openmetrics-text" in request.accept
        kind = exposition.OPENMETRICS if wanted else exposition.TEXT
        return AdminResponse(200, kind, scrape(sources, openmetrics=wanted, pseudonyms=pseudonyms))
    if request.path == "/livez":
        if sources.facts().engine_stuck:
            return text_answer(503, "the engine is stuck\n")
        return text_answer(200, "alive\n")
    if request.path == "/readyz":
        facts = sources.facts()
        if pseudonyms is not None:
            facts = facts._replace(offline=tuple(map(pseudonyms.of_partition, facts.offline)))
        found = health.readiness(facts)
        status = 200 if found.ready else 503
        if http.JSON in request.accept:
            return AdminResponse(status, http.JSON, iter((health.as_json(found).encode(),)))
        return text_answer(status, health.as_text(found))
    if request.path == "/cluster" and sources.properties is not None:
        own = membership.of_broker(sources.properties, sources.facts().controller)
        return AdminResponse(200, http.JSON, iter((membership.encode(own),)))
    return text_answer(404, f"not found; the paths are {', '.join(PATHS)}, {stopping.PATH}\n")


def stop_answer(
    node: int,
    request: http.HttpRequest,
    risks: list[StopRisk],
    pseudonyms: Pseudonyms | None = None,
) -> AdminResponse:
    """Return the response to `/can-stop`: 200 if broker `node` may be stopped, otherwise 503.

    The caller must first collect the `risks` from the other brokers.
    """
    if pseudonyms is not None:
        risks = [risk._replace(topic=pseudonyms.of(risk.topic)) for risk in risks]
    verdict = stopping.can_stop(risks, request.query)
    status = 200 if verdict else 503
    if http.JSON in request.accept:
        return AdminResponse(
            status, http.JSON, iter((stopping.as_json(node, verdict, risks).encode(),))
        )
    return text_answer(status, stopping.as_text(verdict, risks))


def refusal(error: http.HttpRefused) -> AdminResponse:
    """Return the HTTP error response for an invalid request."""
    return text_answer(error.status, f"{error.text}\n")


def text_answer(status: int, text: str) -> AdminResponse:
    """Return an HTTP response with a plain text body."""
    return AdminResponse(status, http.PLAIN, iter((text.encode(),)))
