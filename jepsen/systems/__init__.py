"""Systems under test. Each run starts a new system on this machine.

`system` has the interface of an adapter. `processes` is the base class of most systems, whose nodes
are child processes.
"""

from __future__ import annotations

from typing import Final

from jepsen.plugins import Registry
from jepsen.systems.etcd import Etcd
from jepsen.systems.kafka import Kafka, KafkaAcksOne
from jepsen.systems.kafka_compatible import KafkaCompatible
from jepsen.systems.postgres import Postgres
from jepsen.systems.quorate import Quorate
from jepsen.systems.redis import Redis
from jepsen.systems.registry import SchemaRegistry
from jepsen.systems.store import Store, StoreAsEtcd
from jepsen.systems.store_locks import StoreLocks
from jepsen.systems.syncobj import PySyncObj, SyncObj
from jepsen.systems.system import System

SYSTEMS: Final[dict[str, type[System]]] = Registry(
    {
        "quorate": Quorate,
        "store": Store,
        "store-as-etcd": StoreAsEtcd,
        "store-locks": StoreLocks,
        "syncobj": SyncObj,
        "etcd": Etcd,
        "kafka": Kafka,
        "kafka-acks-1": KafkaAcksOne,
        "kafka-compatible": KafkaCompatible,
        "pysyncobj": PySyncObj,
        "redis": Redis,
        "postgres": Postgres,
        "registry": SchemaRegistry,
    }
)
