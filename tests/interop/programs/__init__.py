"""Programs that keep their state in the cluster, while all that they stand on is killed in turn.

Each program turns input into numbers: the counts of a word, or the numbers that it copies. For
every key the output must be 1, 2, 3 and so on: a lost record, a lost state, a repetition and a
wrong order all show. `survival` kills the brokers and the program.
"""

from tests.interop.programs.connect import Connect
from tests.interop.programs.debezium import Debezium
from tests.interop.programs.go_programs import KafkaGo
from tests.interop.programs.iceberg import Iceberg
from tests.interop.programs.mirror import Mirror
from tests.interop.programs.python_programs import Faust, Quix
from tests.interop.programs.streams import Streams, StreamsOfTheBroker

PROGRAMS = (Streams, StreamsOfTheBroker, Connect, Mirror, Quix, Faust, KafkaGo, Debezium, Iceberg)
