"""`python -m bench.large --help`"""

from __future__ import annotations

from bench.large.run import main

main()
