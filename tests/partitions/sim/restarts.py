"""Restarts a broker on another disk."""

from jepsen.simulated.mistakes import until

US = 1_000_000


def wait(cluster, delay_us):
    cluster.run(until(cluster, lambda: False, delay_us))


def restart_on(cluster, broker, copy):
    broker.kill()
    broker.find_disk(copy)
    broker.start()
    wait(cluster, 3 * US)
