"""The embedded store of a broker: a Raft group of the metadata quorum's voters."""

from __future__ import annotations

from typing import TYPE_CHECKING, Final

import structlog

from metadata.cluster.feature_levels import STORE_LEVEL_2
from metadata.quorum.groups import STORE_GROUP
from metadata.quorum.replica import MetadataReplica
from metadata.rpc import Rpc
from metadata.settings import BrokerSettings
from raftlog.disk.properties import Properties
from raftlog.engine import Engine, MachineReplica
from raftlog.wal.wal import Recovered

if TYPE_CHECKING:
    from metadata.store.member import Member

log = structlog.get_logger()

FIXED: Final = (
    "the members of a broker's store are the voters of the metadata quorum, which cannot be changed"
)


def make_store(
    settings: BrokerSettings,
    properties: Properties,
    recovered: Recovered,
    engine: Engine,
    rpc: Rpc,
    metadata: MetadataReplica,
) -> Member | None:
    """This broker's member, if it serves clients or the other members need it.

    The caller opens its `replica` as STORE_GROUP.
    """
    votes = properties.replica in properties.founders
    listeners = settings.store_listener, settings.store_etcd_listener
    wanted = any(listener is not None for listener in listeners)
    if wanted and not votes:
        log.warning("no store on this broker: it is not a voter of the metadata quorum")
    if not votes or not (wanted or STORE_GROUP in recovered.groups):
        return None
    from metadata.store.member import StoreLimits, member_of
    from metadata.store.state.machine import ENTRY_BYTES_MAX, StoreMachine  # most brokers need none
    from metadata.store.upgrades import OnSupport, Support

    def survey(on_support: OnSupport) -> None:
        level = 2 if metadata.image.feature_level >= STORE_LEVEL_2 else 1
        on_support(Support(level, "the cluster's level is too low: run `quorate cluster upgrade`"))

    replica = MachineReplica(StoreMachine(), command_bytes_max=ENTRY_BYTES_MAX)
    return member_of(engine, rpc, replica, properties, StoreLimits(), fixed=FIXED, survey=survey)
