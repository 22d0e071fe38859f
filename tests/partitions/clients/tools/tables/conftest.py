from tests.kits.clients.registry_server import registry
from tests.kits.clients.table_topics import topics

__all__ = ["registry", "topics"]
