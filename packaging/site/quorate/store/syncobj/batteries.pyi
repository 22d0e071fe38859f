from metadata.syncobj.batteries import *  # noqa: F403
