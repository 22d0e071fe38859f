"""What the chart's files must say, as far as that needs no Helm."""

import re

import raftlog
from tests.containers.release import CHART


def test_the_chart_has_the_version_of_the_release():
    """Helm's repositories and Flux take a chart with a known version for the same chart."""
    version = re.search(r"^version: (\S+)$", (CHART / "Chart.yaml").read_text(), re.MULTILINE)
    assert version[1] == raftlog.__version__


def test_every_service_of_the_brokers_has_the_pods_that_are_not_ready():
    """When all disks are full, no pod is ready, and clients must still read and delete."""
    services = (CHART / "templates/services.yaml").read_text().split("\n---\n")
    assert ["publishNotReadyAddresses: true" in each for each in services] == [True] * 3
