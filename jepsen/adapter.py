"""The public, stable names for writing an adapter, which lets the suite test another system.

    from quorate.suite import Failed, Option, Processes, Register, Unknown

- A system is a subclass of `Processes`, or implements `System`. `Option` declares its options.
- A client implements `Client`. It raises `Failed` or `Unknown`. For a key-value store, it is enough
  to implement `Keys`: `KEY_VALUE_CLIENTS` maps each kind of client to a class that builds on
  `Keys`. `KafkaClients` creates the clients for a broker with Kafka's protocol.
- A workload implements `Workload`: it gets a history of `Op`, and returns a `Verdict`. `Expects`
  declares what must have happened in a valid run.
"""

from jepsen.checkers.expectations import Expects
from jepsen.checkers.verdict import Verdict
from jepsen.clients.client import Client, Failed, Unknown, Unsuitable
from jepsen.clients.key_value import CLIENTS as KEY_VALUE_CLIENTS
from jepsen.clients.key_value import Append, Bank, Counter, Keys, Register, Registers, Set
from jepsen.histories.operation import FAIL, INFO, INVOKE, NEMESIS, OK, Op, calls, named
from jepsen.hosts.host import Host
from jepsen.links.links import Links
from jepsen.plugins.options import Option
from jepsen.systems.kafka_clients import KafkaClients
from jepsen.systems.processes import Processes
from jepsen.systems.system import System
from jepsen.workloads.workload import Workload

__all__ = [
    "Processes",
    "System",
    "Option",
    "Links",
    "Host",
    "Unsuitable",
    "Client",
    "Failed",
    "Unknown",
    "Keys",
    "KEY_VALUE_CLIENTS",
    "Register",
    "Append",
    "Bank",
    "Set",
    "Registers",
    "Counter",
    "KafkaClients",
    "Workload",
    "Expects",
    "Verdict",
    "Op",
    "calls",
    "named",
    "INVOKE",
    "OK",
    "FAIL",
    "INFO",
    "NEMESIS",
]
