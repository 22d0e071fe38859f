"""Runs the steps of a request that waits more than once as a coroutine.

The coroutine awaits with `raftlog.tasks.Call`. Its callback resumes it in the same pass of the
event loop, so no other request runs between the end of a wait and the next `await`. It is not a
`Task`, which starts over after an exception and would repeat the request's writes.
"""

from collections.abc import Coroutine

from partitions.broker.api.framework.context import RequestContext, guarded
from partitions.broker.api.framework.gather import Gather
from raftlog import tasks


def run_part[R](
    context: RequestContext, gather: Gather[R], work: Coroutine[object, None, None]
) -> None:
    """Start `work`, which fills in a part of the response, and make `gather` wait for it.

    Any exception, even a KafkaError, is treated as in a `guarded` callback. `work` goes on after a
    timeout or a disconnection, unless it checks `gather.done`.
    """

    def ended(error: Exception | None) -> None:
        if error is None:
            gather.arrived()
        else:
            context.on_fault(context.api_key, error)

    gather.expect()
    tasks.run(work, guarded(context, ended), Exception)
