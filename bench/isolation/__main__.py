"""`python -m bench.isolation --help`"""

from bench.isolation.run import main

main()
