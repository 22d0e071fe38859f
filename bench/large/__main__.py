"""`python -m bench.large --help`"""

from bench.large.run import main

main()
