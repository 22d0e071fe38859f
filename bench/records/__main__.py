"""`python -m bench.records`."""

from __future__ import annotations

from bench.records.run import main

main()
