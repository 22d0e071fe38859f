"""Sets quotas."""

from metadata.cluster.records import QuotaEntity
from partitions.broker.security.quotas import QuotaWindows
from tests.kits.broker.fakes import FakeServices

EVERYBODY = QuotaEntity(client_id="")


def limit(services: FakeServices, **limits: str) -> None:
    quotas = {(EVERYBODY, key): value for key, value in limits.items()}
    services.quotas.update(quotas, QuotaWindows())
