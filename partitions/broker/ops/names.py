"""Keeps the names that ACLs hide from the admin port's unknown clients.

Such a client gets pseudonyms. Leaving out the rows instead would falsify sums, and silence the
alerts about lag.
"""

from collections.abc import Iterable, Iterator
from functools import cache, partial
from hashlib import blake2b
from typing import Final, NamedTuple

from metadata.cluster.settings.internal_topics import INTERNAL_TOPICS
from partitions.broker.replicas.redundancy import QUORUMS
from raftlog.metrics.exposition import MetricRows, MetricTable, Row

PREFIX: Final = "hidden:"
"""Every pseudonym begins with this. No topic does, because of the colon."""
NAME_LABELS: Final = frozenset({"topic", "group", "consumergroup", "user", "client_id"})
"""Client ids are among them because Java's consumers put their group into theirs."""
_PUBLIC: Final = frozenset({"", *INTERNAL_TOPICS, *QUORUMS.values()})


class Pseudonyms(NamedTuple):
    """Replaces names by keyed digests, so that a guessed name cannot be confirmed."""

    key: bytes

    def of(self, name: str) -> str:
        """Return the pseudonym. The names that every cluster has stay as they are."""
        if name in _PUBLIC:
            return name
        text = name.encode(errors="surrogatepass")
        return PREFIX + blake2b(text, key=self.key, digest_size=8).hexdigest()

    def of_partition(self, name: str) -> str:
        """Return the pseudonym of `topic-partition`, which keeps the partition's number."""
        topic, dash, number = name.rpartition("-")
        return f"{self.of(topic)}{dash}{number}"

    def of_metrics(
        self, table: MetricTable, families: Iterable[MetricRows | None]
    ) -> Iterator[MetricRows | None]:
        """Yield the `families` of a scrape, with pseudonyms in their labels."""
        of = cache(self.of)

        def replaced(rows: MetricRows, is_name: list[bool]) -> Iterator[Row]:
            for texts, value in rows.make():
                pairs = zip(texts, is_name, strict=True)
                yield tuple([of(text) if hide else text for text, hide in pairs]), value

        for rows in families:
            labels = () if rows is None else table.names[rows.name][0].labels
            if rows is None or NAME_LABELS.isdisjoint(labels):
                yield rows
            else:
                # The reason for a partition's failure may quote the path of its files.
                is_name = [each in NAME_LABELS or each == "reason" for each in labels]
                yield MetricRows(rows.name, partial(replaced, rows, is_name))
