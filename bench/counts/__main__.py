"""`python -m bench.counts`."""

from bench.counts.run import main

main()
