from jepsen.adapter import *  # noqa: F403
