"""The ports at which `quorate security check` looks for certificates."""

from partitions.clients.tools.security.collector import _secure_ports
from tests.partitions.clients.tools.security.settings import settings


def test_a_port_on_all_interfaces_is_reached_at_the_host_of_its_broker() -> None:
    given = settings(
        admin__listener="0.0.0.0:9644",
        listener__security__protocol__map="SECURE:SASL_SSL,ADMIN:SSL",
    )
    assert (1, "ADMIN", "b1.example", 9644) in list(_secure_ports(1, given))
