"""Runs the cycles of a copy."""


def cycles_of(site, kind, is_running):
    def new():
        return getattr(site.process(), kind)()

    return new().cycle if is_running else lambda: new().cycle()
