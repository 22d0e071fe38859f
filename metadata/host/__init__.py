"""The store's API on trio, with its two implementations.

`store` is the interface. `opening` runs a member in this process (`member`), on the first start
after `bootstrap`; `peers` has the addresses of the others. `client` connects to members in other
processes (`client_connections` is the server side). `leases`, `locks` and `views` only use the
interface. `releases` tells an early release of a lock from its loss. `blocks` explains mistakes
with `with`, and `options` has the types of what the APIs for threads and asyncio pass on.

`snapshots` saves and restores files. `calls` makes callbacks awaitable, `background` runs tasks
beside a block. `threads` runs a store for programs without trio, which `signals` lets end while it
opens.
"""

from __future__ import annotations

from metadata.host.green_threads import refuse_green_threads

refuse_green_threads()  # Importing trio would fail, without saying why.
