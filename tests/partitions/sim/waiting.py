"""Lets simulated time pass."""

SECOND_US = 1_000_000


def wait(cluster, seconds):
    async def sleep():
        await cluster.sleep(int(seconds * SECOND_US))

    cluster.run(sleep())
