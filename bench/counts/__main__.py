"""`python -m bench.counts`."""

from __future__ import annotations

from bench.counts.run import main

main()
