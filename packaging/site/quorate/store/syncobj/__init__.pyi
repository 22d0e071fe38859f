from metadata.syncobj import *  # noqa: F403
