"""Faults that kill or pause the clients that run in processes of their own."""

from typing import Any, Final

from jepsen.clients.subprocess_client import SubprocessClient
from jepsen.faults.evidence import Evidence
from jepsen.faults.schedule import Fault
from jepsen.hosts.process_tree import is_stopped
from jepsen.systems.system import System

CLIENT_FAULTS: Final = frozenset(["kill-clients", "pause-clients"])
NOT_SEPARATE: Final = "only clients with transactions run in processes of their own"


class ClientKill(Fault):
    """Kills some of the clients' processes with SIGKILL."""

    @classmethod
    def prepare(cls, system: System) -> str:
        return "" if system.separate_clients else NOT_SEPARATE

    def begin(self, system: System) -> list[int]:
        """Kill or pause a random subset of the running client processes, and return their process
        ids."""
        clients = [client for client in system.client_processes if client.is_running]
        system.client_processes[:] = clients
        chosen = self.random.sample(
            clients, self.random.randint(min(1, len(clients)), len(clients))
        )
        self._chosen = chosen
        for client in chosen:
            self.hit(client)
        return sorted(client.pid for client in chosen)

    def hit(self, client: SubprocessClient) -> None:
        """Inject the fault into one client's process."""
        client.kill()

    def observe(self, system: System) -> None:
        count = sum(not client.is_running for client in self._chosen)
        self._evidence = Evidence(count > 0, f"clients that ended: {count}")


class ClientPause(ClientKill):
    """Pauses some clients with SIGSTOP. Other clients may take over their work before they
    resume."""

    def __init__(self, *how: Any) -> None:
        super().__init__(*how)
        self._paused: list[SubprocessClient] = []

    def hit(self, client: SubprocessClient) -> None:
        client.pause()
        self._paused.append(client)

    def observe(self, system: System) -> None:
        count = sum(is_stopped(client.pid) for client in self._chosen)
        self._evidence = Evidence(count > 0, f"clients that were stopped: {count}")

    def end(self, system: System) -> None:
        paused, self._paused = self._paused, []
        for client in paused:
            client.resume()
