"""`python -m bench.goals --help`"""

from bench.goals.run import main

main()
