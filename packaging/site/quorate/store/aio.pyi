from metadata.aio import *  # noqa: F403
