from metadata.blocking import *  # noqa: F403
