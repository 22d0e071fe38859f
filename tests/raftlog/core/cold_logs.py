"""A log whose reads would block."""

from raftlog.errors import WouldBlock

from .harness import World


class Cold:
    """Lets these methods of a host's log raise WouldBlock in the core, and notes who is paused."""

    def __init__(self, world: World, name: str, *methods: str) -> None:
        self.paused = []
        self._host = world.hosts[name]
        self._view = self._host.node._replica.log
        self._methods = methods
        self._view._reader = self
        world.trace = lambda _, ready: self.paused.extend(each.follower for each in ready.paused)

    def __getattr__(self, method: str):
        return self._refuse if method in self._methods else getattr(self._host.log, method)

    def _refuse(self, *_: int) -> None:
        raise WouldBlock(lambda callback, urgent: None)

    def resume(self, *, has_read: bool = True) -> None:
        if has_read:
            self._methods = ()
        paused, self.paused[:] = self.paused[:], []
        for each in paused:
            self._host.node.resume(each)
        self._host.pump()
