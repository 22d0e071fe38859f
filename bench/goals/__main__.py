"""`python -m bench.goals --help`"""

from __future__ import annotations

from bench.goals.run import main

main()
