"""Drains a broker: makes it hand over its leaderships, and waits until they have moved."""

from collections.abc import Awaitable, Callable
from typing import Any, NamedTuple

from partitions.clients.kafka import Client, ClientError, Network
from partitions.clients.tools.admin import quorum
from partitions.clients.tools.admin.cluster_description import brokers, describe, metadata
from partitions.clients.tools.admin.configs import (
    BROKER,
    ConfigOwner,
    SettingChange,
    alter,
    no_broker,
)
from partitions.clients.tools.admin.connecting import ask
from partitions.clients.tools.admin.log_dirs import require_all_topics_visible
from partitions.clients.tools.errors import ClusterUnavailable, Denied
from partitions.clients.tools.notices import note
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from partitions.protocol.health_causes import HealthCause

LOOK_S = 0.2
UNDO_LOOKS = 10
"""After an undo, a broker is asked this often, because it applies the setting a moment later."""


class Leaderships(NamedTuple):
    """Lists what one broker leads: its partitions, and possibly the metadata quorum. This is the
    view of whichever broker was queried."""

    controller: bool
    """Whether the broker leads the metadata quorum."""
    partitions: tuple[str, ...]
    """The broker leads these partitions, named as `topic-number`."""
    single: tuple[str, ...] = ()
    """Of the partitions that the broker leads, these have only one replica, so no other broker can
    become their leader."""

    @property
    def nothing(self) -> bool:
        """Return whether the broker leads nothing, and so is drained."""
        return not self.partitions and not self.controller

    @property
    def stuck(self) -> bool:
        """Return whether draining can make no more progress, because the broker still leads
        partitions, but only ones that have no other replica."""
        return bool(self.partitions) and self.partitions == self.single and not self.controller

    def __str__(self) -> str:
        count = len(self.partitions)
        text = f"{count} partition{'' if count == 1 else 's'}"
        return f"{text} and the metadata quorum" if self.controller else text


async def set_draining(
    client: Client, broker: int, *, on: bool = True, dry_run: bool = False
) -> None:
    """Set `broker.drain.enable` for a broker, or unset it if `on` is False. A draining broker hands
    over its leaderships, and is given no new leaderships or replicas."""
    name = "broker.drain.enable"
    change = SettingChange("set", name, "true") if on else SettingChange("unset", name)
    await alter(client, ConfigOwner(BROKER, str(broker)), [change], validate_only=dry_run)


async def undo(client: Client, broker: int, *, dry_run: bool = False) -> list[str] | None:
    """End an operator's drain, and the wait after an automatic one. Return why the broker goes on
    draining, or None if it does not say."""
    await set_draining(client, broker, on=False, dry_run=dry_run)
    if dry_run:
        return None
    # If this fails, as with an earlier release, the broker's warnings show that it still drains.
    await _ask(client, broker, wire.end_drain_wait.EndDrainWaitRequest())
    causes = HealthCause.DRAINING, HealthCause.DISK_FULL, HealthCause.DISK
    for _ in range(UNDO_LOOKS):
        if not (reasons := await warnings_of(client, broker, *causes)):
            break
        await client.network.sleep(LOOK_S)
    return reasons


async def warnings_of(client: Client, broker: int, *causes: HealthCause) -> list[str] | None:
    """Return a broker's health warnings with these causes, or None if it does not respond."""
    if (said := await _ask(client, broker, wire.describe_health.DescribeHealthRequest())) is None:
        return None
    wanted = {cause.value for cause in causes}
    return [each.message for each in (*said.degradations, *said.warnings) if each.cause in wanted]


async def _ask(client: Client, broker: int, request: Any) -> Any:
    """Return a broker's response to a single attempt, or None if that fails."""
    if (address := (await client.brokers()).get(broker)) is None:
        return None
    said = await ask(client, address, client.timeout_s, lambda one, at: one.request(at, request))
    return None if isinstance(said, ClientError) else said


async def drain(
    client: Client, broker: int, wait_s: float, *, dry_run: bool = False
) -> Leaderships:
    """Make a running broker hand over its leaderships, and wait up to `wait_s` for that. Return
    what it still leads then. With `dry_run`, change nothing and return what it leads now."""
    # Metadata lists stopped brokers too while the others are no majority.
    up = {each.broker_id for each in (await describe(client)).brokers if not each.is_fenced}
    if broker not in up:
        there = await brokers(client)
        if broker not in there:
            raise no_broker(broker, there)
        running = ", ".join(map(str, sorted(up)))
        raise ClusterUnavailable(
            f"broker {broker} is not running, so it leads nothing; running brokers: {running}"
        )
    await set_draining(client, broker, dry_run=dry_run)
    listed = {topic.name or "" for topic in (await client.metadata()).topics}
    try:
        await require_all_topics_visible(client, listed)
    except Denied as error:
        state = "" if dry_run else " is draining, but it"
        raise Denied(
            f"broker {broker}{state} may lead more partitions than you can see: {error.reason}",
            error.advice,
        ) from None
    if dry_run:
        return await look(client, broker)
    return await wait_until_drained(client.network, broker, lambda: look(client, broker), wait_s)


async def look(client: Client, broker: int) -> Leaderships:
    """Query any broker for the leaderships of `broker`."""
    answer = await metadata(client)
    led = {
        f"{topic.name}-{part.partition_index}": part.replica_nodes
        for topic in answer.topics
        for part in topic.partitions
        if part.leader_id == broker
    }
    return Leaderships(
        await _leads_quorum(client, broker),
        tuple(sorted(led)),
        tuple(sorted(name for name, replicas in led.items() if len(replicas) == 1)),
    )


async def _leads_quorum(client: Client, broker: int) -> bool:
    """Return whether `broker` leads the metadata quorum. An unknown leader counts as True, because
    the leadership may still be moving."""
    try:
        return bool((await quorum.describe(client))["leader"] == broker)
    except ClientError as error:
        if error.code is ErrorCode.CLUSTER_AUTHORIZATION_FAILED:
            raise
        return True


async def wait_until_drained(
    network: Network, broker: int, ask: Callable[[], Awaitable[Leaderships]], wait_s: float
) -> Leaderships:
    """Poll by calling `ask` until `broker` has no leadership left that another broker could take,
    or `wait_s` have passed. The user is shown the progress."""
    due, told = network.now_s() + wait_s, ""
    while True:
        leads = await ask()
        if str(leads) != told and not leads.nothing:
            told = str(leads)
            note(f"quorate: broker {broker} leads {told}")
        if leads.nothing or leads.stuck or network.now_s() >= due:
            return leads
        await network.sleep(LOOK_S)
