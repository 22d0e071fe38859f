from metadata import *  # noqa: F403
