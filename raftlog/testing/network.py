"""A virtual datagram network, which delays, loses, duplicates and reorders packets.

This is harsher than production, where a TCP connection keeps order until it breaks.
`raftlog.testing.streams` adds connections on top.

Rules:
- Items are opaque and are delivered without a copy; senders must not change them afterwards.
- Each direction of a link has its own quality and can be cut separately. A cut also drops packets
  in flight.
- An item is delivered to the process attached at its address on arrival, so that late packets for
  an earlier incarnation reach the next one.
"""

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass, replace
from functools import partial
from random import Random
from typing import NamedTuple

from raftlog.testing.reactor import VirtualProcess, VirtualReactor

Address = int


@dataclass(frozen=True, slots=True)
class LinkQuality:
    """The quality of one direction of a link; probabilities are 0..1 per packet."""

    delay_min_us: int = 100
    delay_max_us: int = 1_000
    loss: float = 0.0
    duplicate: float = 0.0
    slow: float = 0.0
    """With this probability a packet takes `slow_factor` times as long, so that later packets
    overtake it."""
    slow_factor: int = 20
    bytes_per_s: int = 0
    """The bandwidth for connections that carry bytes; 0 is unlimited. Datagrams have no size."""
    mtu_bytes: int = 0
    """Those connections lose every item that is larger than this, unless it is 0."""


PERFECT = LinkQuality()


class NetworkStatistics(NamedTuple):
    """Counts of the packets that a virtual network has handled since its creation."""

    sent: int
    delivered: int
    lost: int
    """Packets dropped at random, by `LinkQuality.loss`."""
    cut: int
    """Packets dropped because the link was cut or no process was attached."""
    duplicated: int


@dataclass(slots=True)
class _Endpoint[Item]:
    process: VirtualProcess
    receive: Callable[[Address, Item], None]


@dataclass(slots=True)
class Link:
    """One direction of the connection between two addresses."""

    quality: LinkQuality
    cut: bool = False
    sent: int = 0
    lost: int = 0
    held: int = 0
    """Only the simulated TCP connections (`raftlog.testing.streams`) use these counters: `sent`
    counts their packets on this link, `lost` those lost at random, and `held` their attempts to
    send while the link was down."""
    sent_bytes: int = 0
    busy_until_us: int = 0


class SendQueue:
    """The bytes that one connection has yet to put on a link of limited bandwidth."""

    def __init__(self) -> None:
        self._empty_us = self._bytes_per_s = 0

    def add(self, link: Link, now_us: int, size: int) -> int:
        """Queue `size` bytes, and return when the last of them will have left.

        Connections share a link packet by packet. So these bytes do not wait for all that another
        connection has queued, but get at least half of the bandwidth.
        """
        link.sent_bytes += size
        self._empty_us = max(now_us, self._empty_us)
        if rate := link.quality.bytes_per_s:
            self._bytes_per_s, takes_us = rate, size * 1_000_000 // rate
            link.busy_until_us = max(now_us, link.busy_until_us) + takes_us
            self._empty_us = min(link.busy_until_us, self._empty_us + 2 * takes_us)
        return self._empty_us

    def unsent_bytes(self, now_us: int) -> int:
        return max(0, self._empty_us - now_us) * self._bytes_per_s // 1_000_000


class VirtualNetwork[Item]:
    """All links between all addresses. Faults are set per link, by partition or for all links."""

    def __init__(
        self, reactor: VirtualReactor, random: Random, quality: LinkQuality = PERFECT
    ) -> None:
        self.quality = quality
        """New links get this quality, and `heal` restores it."""
        self._reactor = reactor
        self._random = random
        self._endpoints: dict[Address, _Endpoint[Item]] = {}
        self._links: dict[tuple[Address, Address], Link] = {}
        self._sent = self._delivered = self._lost = self._cut = self._duplicated = 0

    # ------------------------------------------------------------------------------ endpoints

    def attach(
        self,
        address: Address,
        process: VirtualProcess,
        receive: Callable[[Address, Item], None],
    ) -> None:
        """From now on call `receive(sender, item)` for items that arrive at `address`."""
        self._endpoints[address] = _Endpoint(process, receive)

    def detach(self, address: Address) -> None:
        """From now on drop items that arrive at `address`."""
        self._endpoints.pop(address, None)

    def send(self, sender: Address, target: Address, item: Item) -> None:
        """Send one item, which may be lost without notice."""
        self._sent += 1
        link = self._links.get((sender, target))
        if link is None:
            link = self._links[sender, target] = Link(self.quality)
        if link.cut:
            self._cut += 1
            return
        quality, random = link.quality, self._random.random
        if quality.loss and random() < quality.loss:
            self._lost += 1
            return
        if quality.duplicate and random() < quality.duplicate:
            self._duplicated += 1
            self._dispatch(sender, target, item, link)
        self._dispatch(sender, target, item, link)

    def _dispatch(self, sender: Address, target: Address, item: Item, link: Link) -> None:
        reactor = self._reactor
        arrival = reactor.now_us() + self.delay_us(link.quality)
        reactor.post_at(arrival, partial(self._arrive, sender, target, item, link))

    def _arrive(self, sender: Address, target: Address, item: Item, link: Link) -> None:
        endpoint = self._endpoints.get(target)
        if endpoint is None or link.cut or not endpoint.process.alive:
            self._cut += 1
            return
        if endpoint.process.paused:
            again = partial(self._arrive, sender, target, item, link)
            endpoint.process.deliver_at(self._reactor.now_us(), again)
            return
        self._delivered += 1
        endpoint.receive(sender, item)

    # --------------------------------------------------------------------------------- faults

    def delay_us(self, quality: LinkQuality) -> int:
        """Draw the delay of one packet."""
        random = self._random.random
        spread = quality.delay_max_us - quality.delay_min_us
        delay = quality.delay_min_us + int(random() * spread)
        if quality.slow and random() < quality.slow:
            delay *= quality.slow_factor
        return delay

    def set_quality(self, quality: LinkQuality) -> None:
        """Give every link, present and future, this quality."""
        self.quality = quality
        for link in self._links.values():
            link.quality = quality

    def degrade(self, sender: Address, target: Address, **changes: float) -> None:
        """Change fields of the LinkQuality from `sender` to `target`, such as `loss=0.1`."""
        link = self.link(sender, target)
        link.quality = replace(link.quality, **changes)  # type: ignore[arg-type]

    def quality_of(self, sender: Address, target: Address) -> LinkQuality:
        """Return the current quality of the link from `sender` to `target`."""
        link = self._links.get((sender, target))
        return self.quality if link is None else link.quality

    def is_cut(self, sender: Address, target: Address) -> bool:
        """True if the direction from `sender` to `target` is cut."""
        link = self._links.get((sender, target))
        return link is not None and link.cut

    def cut(self, sender: Address, target: Address) -> None:
        """Drop all packets from `sender` to `target`. The opposite direction is not affected."""
        self.link(sender, target).cut = True

    def mend(self, sender: Address, target: Address) -> None:
        """Repair the link from `sender` to `target` after a `cut`."""
        self.link(sender, target).cut = False

    def partition(self, *sides: Sequence[Address]) -> None:
        """Cut both directions between addresses of different `sides`; repair them within one.

        An address that no side names keeps its links.
        """
        side_of = {address: n for n, side in enumerate(sides) for address in side}
        for one, side in side_of.items():
            for other, opposite in side_of.items():
                if one != other:
                    self.link(one, other).cut = side != opposite

    def isolate(self, address: Address, others: Iterable[Address]) -> None:
        """Cut both directions between `address` and each of `others`."""
        for other in others:
            if other != address:
                self.cut(address, other)
                self.cut(other, address)

    def heal(self) -> None:
        """Repair every link and give it the default quality."""
        for link in self._links.values():
            link.cut = False
            link.quality = self.quality

    def statistics(self) -> NetworkStatistics:
        """Return the packet counts since the network was created."""
        return NetworkStatistics(
            self._sent, self._delivered, self._lost, self._cut, self._duplicated
        )

    def link(self, sender: Address, target: Address) -> Link:
        """The link from `sender` to `target`, for callers that need it for every packet."""
        link = self._links.get((sender, target))
        if link is None:
            link = self._links[sender, target] = Link(self.quality)
        return link
