"""Readiness check of the cluster, as a client: a Metadata request to every broker."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from contextlib import closing, suppress

import trio

from cli.kafka import connecting
from cli.shared_options import Address, Target
from partitions.client import NO_RETRY, Client, ClientError, Network
from partitions.wire import ApiKey

ASK_TIMEOUT_S = 2.0
POLL_S = 0.05
VERSIONS = {ApiKey.METADATA: 4}


def ask(network: Network, address: Address) -> frozenset[int]:
    """The brokers that one broker lists; none when it does not answer (properly) yet."""
    client = Client(network, [address], timeout_s=ASK_TIMEOUT_S, retry=NO_RETRY, versions=VERSIONS)
    with closing(client), suppress(ClientError):
        return frozenset(connecting.complete(client.brokers()))
    return frozenset()


async def wait_until_serving(
    wanted: Callable[[], Mapping[int, Address]], client_settings: Mapping[str, str]
) -> None:
    """Return once each of the wanted brokers lists them all: the controller has registered them.

    `wanted` is called each time, so that a broker that fails to start is no longer waited for.
    There is no time-out here: the caller sets it.
    """
    network = connecting.network(Target((), ASK_TIMEOUT_S, tuple(client_settings.items())))
    # No event to wait for: only polling shows that another process is ready.
    while not await _all_serve(network, wanted()):  # noqa: ASYNC110
        await trio.sleep(POLL_S)


async def _all_serve(network: Network, brokers: Mapping[int, Address]) -> bool:
    for address in brokers.values():
        listed = await trio.to_thread.run_sync(ask, network, address, abandon_on_cancel=True)
        if not listed >= set(brokers):
            return False
    return True
