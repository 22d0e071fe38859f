"""The adapters of the systems under test. `SYSTEMS` has them by name.

`system` has the interface of an adapter. `processes` is the base class of most systems, whose nodes
are child processes. `brokers` extends it for Kafka's protocol, with `kafka_clients`, and
`quorate_nodes` for nodes that run quorate. `clocks` gives single nodes a wrong time.

- Brokers: `quorate`, `kafka` (with `kafka_jars`), and `kafka_compatible` for any other. `registry`
  adds schema registries to quorate.
- Key-value stores: `store`, `store_locks` and `etcd`. `syncobj` is a program for PySyncObj. The
  nodes of `store_locks` and `syncobj` can run `store_locks_node` and `syncobj_node`.
- Others: `postgres` and `redis`.
"""

from typing import Final

from jepsen.plugins.table import PluginTable
from jepsen.systems.etcd import Etcd
from jepsen.systems.kafka import KafkaAcksOne, KafkaSystem
from jepsen.systems.kafka_compatible import KafkaCompatible
from jepsen.systems.postgres import Postgres
from jepsen.systems.quorate import Quorate
from jepsen.systems.redis import Redis
from jepsen.systems.registry import SchemaRegistry
from jepsen.systems.store import StoreAsEtcd, StoreSystem
from jepsen.systems.store_locks import StoreLocks
from jepsen.systems.syncobj import PySyncObj, SyncObjSystem
from jepsen.systems.system import System

SYSTEMS: Final[dict[str, type[System]]] = PluginTable(
    {
        "quorate": Quorate,
        "store": StoreSystem,
        "store-as-etcd": StoreAsEtcd,
        "store-locks": StoreLocks,
        "syncobj": SyncObjSystem,
        "etcd": Etcd,
        "kafka": KafkaSystem,
        "kafka-acks-1": KafkaAcksOne,
        "kafka-compatible": KafkaCompatible,
        "pysyncobj": PySyncObj,
        "redis": Redis,
        "postgres": Postgres,
        "registry": SchemaRegistry,
    }
)
