from partitions.testbroker import *  # noqa: F403
