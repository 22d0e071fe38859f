"""Records drawn at random."""

from random import Random

from partitions.protocol.records import Record


def some_records(random: Random) -> list[Record]:
    sizes = [0, 1, 30, 63, 64, 200, 9_000]
    found = []
    for _ in range(random.randint(1, 200)):
        key = random.choice([None, b"", b"a", b"b" * random.choice(sizes)])
        value = random.choice([None, random.randbytes(random.choice(sizes))])
        headers = (("name", None), ("x", b"y" * 100)) if random.random() < 0.1 else ()
        found.append(Record(-1, random.randrange(1 << 40), key, value, headers))
    return found
