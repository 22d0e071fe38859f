"""Quix Streams: count words exactly once. Arguments: brokers, directory for the state."""

import sys

from quixstreams import Application, State

brokers, directory = sys.argv[1:]


def count(_word: str, state: State) -> int:
    number: int = state.get("count", 0) + 1
    state.set("count", number)
    return number


app = Application(
    broker_address=brokers,
    consumer_group="quix",
    auto_offset_reset="earliest",
    processing_guarantee="exactly-once",
    commit_interval=0.5,
    state_dir=directory,
    # What a killed process leaves open blocks its successor for so long.
    consumer_extra_config={"session.timeout.ms": 20_000},
    producer_extra_config={"transaction.timeout.ms": 20_000},
)
words = app.dataframe(app.topic("quix-lines", value_deserializer="str"))
words = words.apply(str.split, expand=True)
words = words.group_by(lambda word: word, name="word", key_serializer="str", key_deserializer="str")
words.apply(count, stateful=True).to_topic(app.topic("quix-counts"))
app.run()
