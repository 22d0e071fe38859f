from tests.kits.clients.registry_server import registry

__all__ = ["registry"]
