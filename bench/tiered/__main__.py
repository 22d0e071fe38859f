"""`python -m bench.tiered --help`"""

from bench.tiered.run import main

main()
