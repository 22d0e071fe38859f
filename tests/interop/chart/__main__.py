"""The child of `run`, inside the node's namespaces."""

import sys
from pathlib import Path

from tests.interop.chart.steps import main

main(Path(sys.argv[1]))
