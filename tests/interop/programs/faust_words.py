"""Faust: count words. Arguments: brokers, directory for the state."""

import sys

import faust

brokers, directory = sys.argv[1:]
app = faust.App(
    "faust",
    broker=[f"kafka://{each}" for each in brokers.split(",")],
    datadir=directory,
    topic_partitions=3,
    topic_replication_factor=3,
    broker_session_timeout=20.0,
    broker_heartbeat_interval=1.0,
    web_enabled=False,
    broker_commit_interval=0.5,
)
lines = app.topic("faust-lines", value_type=str, value_serializer="raw")
words = app.topic("faust-words", key_type=str, value_type=str, internal=True, partitions=3)
counts = app.topic("faust-counts", key_type=str, value_type=int)
table = app.Table("counts", default=int)


@table.on_recover
async def stop_reading() -> None:
    """Faust 0.15.3 loses the lines that it reads between this call and its seek to the committed
    offsets: it counts them as read, and then clears its queues. Afterwards it reads on by itself.
    """
    app.consumer.stop_flow()


@app.agent(lines)
async def split(stream: faust.Stream[str]) -> None:
    async for line in stream:
        for word in line.split():
            await words.send(key=word, value=word)


@app.agent(words)
async def count(stream: faust.Stream[str]) -> None:
    async for word in stream:
        table[word] += 1
        await counts.send(key=word, value=table[word])


app.finalize()
sys.argv = ["faust", "worker", "--loglevel=info"]
app.main()
