"""What the name of each anomaly means, in one line."""

from __future__ import annotations

from typing import Final

_CYCLES: Final = {
    "G0": "write cycle: transactions overwrote each other's writes",
    "G1c": "circular information flow: transactions read or overwrote each other's writes",
    "G-single": "read skew: a transaction missed a write of one that comes before it",
    "G-nonadjacent": "transactions saw the writes of others in contradicting orders",
    "G2-item": "write skew: transactions missed each other's writes",
}
_ORDERS: Final = {
    "": "",
    "-process": ", given the order within each process",
    "-realtime": ", given that what has completed comes before what begins later",
}
_STEPS: Final = {
    "nonmonotonic-poll": "a consumer went back to an earlier offset",
    "nonmonotonic-send": "a producer's later record has an earlier offset",
    "poll-skip": "a consumer skipped records",
    "send-skip": "other records are between those of a producer",
}

MEANINGS: Final = {
    **{name + end: said + how for name, said in _CYCLES.items() for end, how in _ORDERS.items()},
    **_STEPS,
    **{f"int-{name}": f"{said}, within one operation" for name, said in _STEPS.items()},
    # transactions
    "G1a": "aborted read: a write that had failed was read",
    "G1b": "intermediate read: a value was read that its transaction replaced before the commit",
    "cyclic-versions": "each of some values of a key has to be older than the others",
    "dirty-update": "a committed write builds on one that had failed",
    "duplicate-elements": "a list has a value more often than it was appended",
    "future-read": "a value was read before it was written",
    "garbage-read": "a value was read that nobody wrote",
    "incompatible-order": "two reads of a list disagree: neither is the beginning of the other",
    "internal": "a read contradicts earlier reads or writes of its own transaction",
    "long-fork": "two reads saw two writes in opposite orders",
    "lost-append": "an acknowledged append is missing in a later read",
    "lost-update": "two transactions read the same version of a key, and both changed it",
    # logs
    "duplicate": "a record that was sent once is at several offsets",
    "inconsistent-offsets": "clients disagree on the record at an offset",
    "lost-write": "an acknowledged record is missing",
    "precommitted-read": "a transaction polled its own record before the commit",
    "unexpected": "something was read that no operation accounts for",
    "unseen": "an acknowledged record or change is missing in the last reads",
    "copy-order": "a copy has records in another order than its source",
    "duplicate-copy": "a record was copied more often than it may be",
    "lost-copy": "a record is missing in the copy",
    "repeated-copy": "a member polled a record again without a rebalance",
    "lost-deletion": "the deletion of a key or a subject is missing",
    "lost-value": "the latest value of a key is missing in a compacted topic",
    "lost-change": "a broker does not know an acknowledged change of a topic",
    # delayed records
    "cancelled-delivery": "a record arrived although its cancel was acknowledged",
    "changed-record": "a record arrived with another key, value or headers",
    "delivery-order": "records that waited together did not arrive in the order of their times",
    "early-delivery": "a record arrived before its time",
    "wrong-partition": "a record arrived in another partition than the one in which it waited",
    # groups
    "generation-order": "a group went back to an earlier generation",
    "lost-commit": "an acknowledged commit of an offset was lost or undone",
    "two-owners": "two members of one generation had the same partition",
    "zombie-commit": "the commit of an expelled member was accepted",
    "forgotten-deliveries": "the count of a record's deliveries did not rise",
    "overtaken": "a later record was delivered before a released one",
    "redelivered": "a record was delivered after it had been accepted or rejected",
    "too-many-deliveries": "a record's count of deliveries is beyond the limit",
    "two-holders": "two workers had the lock of a record at once",
    # registers, sets, accounts, numbers
    "nonlinearizable": "no order of the operations fits both their results and their times",
    "duplicated": "a read of a set has an element twice, or a message was delivered twice",
    "lost": "an element or a message that was added is missing at the end",
    "misplaced": "a read of a set fits no moment between its invocation and completion",
    "stale": "an element that was added was missing for a while",
    "negative-value": "an account was overdrawn",
    "nil-balance": "an account had no balance",
    "unexpected-key": "a read has an account that was never opened",
    "wrong-total": "the balances do not add up to the total",
    "counter-out-of-bounds": "no choice of the additions so far gives the value that was read",
    "duplicate-id": "the same id was given out twice",
    # schemas
    "duplicate-version": "one version of a subject has two schemas",
    "registered-twice": "one schema got two ids, or two versions of a subject",
    "lost-schema": "a read lacks a schema that was acknowledged or read before",
    "unexpected-schema": "a read has a schema whose registration had failed, or had not begun",
    "version-gap": "the versions of a subject do not count from 1",
    # locks and watches
    "duplicate-token": "two holders of a lock got the same fencing token",
    "broken-lease": "two processes held the lock without a fault, before a lease could end",
    "overlapping-holds": "two processes held the lock at once",
    "token-order": "a later holder of a lock got a lower fencing token",
    "use-after-loss": "a former holder used the lock after its successor",
    "duplicate-event": "a watch delivered a change twice",
    "event-order": "a watch delivered changes out of order",
    "future-progress": "a watch claimed to be complete up to a revision that did not exist",
    "progress-order": "a watch went back to an earlier revision",
    "missing-event": "a watch left out a change",
    "revision-order": "a later change has a lower revision",
    "shared-revision": "two changes have the same revision",
    "torn-transaction": "only a part of a transaction was seen",
    "unexpected-event": "a watch delivered a change that nobody made",
    # all workloads
    "wrong-answer": "a result does not answer its request: it lacks a part, or names another key",
    # nodes
    "ended": "a node stopped by itself",
    "stuck": "the system did not serve again after all faults were healed",
    "AssertionError": "an invariant of Raft was violated",
    "CorruptLog": "a broker rejected its own log",
    "PeerFault": "a broker rejected the message of another one",
    "PhantomRecords": "a worker was given offsets that have no records",
    "Refused": "a batch was refused without a reason",
    "Violation": "an invariant of the simulation does not hold",
    "WatermarkWentBack": "a client received a lower high watermark than before",
    # simulations, which look inside the brokers
    "blocked-loop": "a broker's event loop waited for a read from the disk",
    "divergent-replicas": "the replicas of a partition differ",
    "failed-rejoin": "a member that joined its group again was refused, or got no partitions",
    "hidden-leader": "clients were not told of a leader that serves",
    "ignored-sync-error": "a broker continued after a failed sync",
    "leftover-object": "an object of a deleted topic stayed in the object store",
    "lost-object": "an object that is still needed was removed or replaced",
    "nonlinearizable-store": "no order of the operations explains the answers of the store",
    "offline-replica": "a replica is offline although nothing has damaged it",
    "refused-command": "an operator's valid request was refused",
    "slow-recovery": "the cluster did not serve soon after a partition had healed",
    "shrunken-log": "a log ended before an offset that a consumer had reached",
    "skipped-offsets": "a fetch left out records that were not deleted",
    "stale-leader": "a replica was elected although it lacks a committed record",
    "unfenced-producer": "a producer committed after another had taken its transactional id",
    "unreadable-partition": "no broker served a record, although intact replicas should have it",
    "unreplicated-write": "an entry was committed that no majority of the voters has",
    "stranded-store": "the store did not follow the voters of the metadata quorum",
    "unreadable-replica": "a replica returned nothing below its high watermark",
    "unsettled": "replication or a move did not finish after the last fault",
    "unsettled-tier": "the object store did not come to hold exactly what the logs name",
    "wrong-directories": "a broker holds other replicas than those assigned to it",
    "wrong-health": "health disagreed with the state of the replicas",
    "wrong-index": "an index in the object store does not describe its segment",
}


def explained(name: str) -> str:
    """The name with its meaning. Users' checkers may have names of their own."""
    return f"{name} ({MEANINGS[name]})" if name in MEANINGS else name
