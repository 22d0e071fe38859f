"""Implements `quorate.read_table`, which gives programs a topic as an Arrow table."""

import os
import time
import warnings
from collections.abc import Iterable, Mapping
from dataclasses import replace
from datetime import date, timedelta
from pathlib import Path
from typing import TYPE_CHECKING, Any, Literal

from metadata.input.dates import moment_ms
from metadata.input.files import expanded
from metadata.input.units import SECONDS, duration_ms
from partitions.clients.tools import extras
from partitions.clients.tools.destination import ClusterChoice, cluster_of
from partitions.clients.tools.errors import Invalid
from partitions.clients.tools.tables.options import SAMPLE, Offsets, TableOptions
from partitions.clients.tools.target import (
    CLIENT_CONFIG_VARIABLE,
    DEFAULT_TIMEOUT_S,
    TIMEOUT_MAX_S,
    TIMEOUT_MIN_S,
)

if TYPE_CHECKING:
    from partitions.clients.tools.tables.table import TopicTable

Time = date | timedelta | str | int | None
Format = Literal["auto", "json", "text", "bytes"]


def read_table(
    topic: str,
    bootstrap: str | None = None,
    *,
    registry: str | None = None,
    since: Time = None,
    until: Time = None,
    lateness: timedelta | str | None = None,
    partitions: Iterable[int] = (),
    start_offset: Offsets = None,
    end_offset: Offsets = None,
    latest: bool = False,
    key_format: Format = "auto",
    value_format: Format = "auto",
    schema: Any = None,
    sample: int = SAMPLE,
    errors: Literal["fail", "keep"] = "fail",
    profile: str | None = None,
    client_config: str | os.PathLike[str] | None = None,
    client_settings: Mapping[str, object] | None = None,
    timeout: float | None = None,
) -> "TopicTable":  # noqa: UP037 - `inspect.signature` must work before its module is imported
    """The committed records that a topic has now, as a stream of Arrow batches.

        polars.DataFrame(quorate.read_table("orders", since="1h"))

    If an open transaction holds back other producers' records, this waits for `timeout`, or 30 s
    without one, and then raises `quorate.Differs`.

    Args:
        bootstrap, registry, profile, client_config, client_settings, timeout: These are the options
            of the commands, with the same variables of the environment and the same defaults.
        since, until: A datetime (UTC if it has no zone), a timedelta before now, milliseconds since
            1970, or text such as "1h" and "yesterday". `until` is excluded.
        lateness: Stop in each partition at the first record that is this long past `until`.
            Without it, the rest is searched for records whose timestamps are out of order.
        partitions: Only these are read; by default, all.
        start_offset, end_offset: One offset, or a dictionary by partition. The end is excluded.
        latest: Give only the latest value of each key that is not deleted.
        key_format, value_format: "auto" chooses by the sample, and uses the registry.
        schema: An Arrow schema, or Arrow's types by name, for some or all fields of the values.
        sample: How many records decide the columns; 0 is all.
        errors: A record that does not fit raises `quorate.UnreadableRecord` when it is read. With
            "keep", it is a row with `_error`, `_raw_key` and `_raw_value`.
    """
    if sentence := extras.missing("quorate.read_table", "tables", extras.TABLES):
        raise ImportError(sentence)
    from partitions.clients.tools.admin.open_transactions import held_back_failure
    from partitions.clients.tools.tables.table import TopicTable

    options = TableOptions(
        since_ms=_milliseconds("since", since),
        until_ms=_milliseconds("until", until),
        lateness_ms=_lateness_ms(lateness),
        partitions=tuple(partitions),
        start_offset=start_offset,
        end_offset=end_offset,
        latest=latest,
        key_format=key_format,
        value_format=value_format,
        schema=schema,
        sample=sample,
        errors=errors,
    )
    timeout_s = _timeout_s(timeout)
    choice = ClusterChoice(
        bootstrap=_text(bootstrap),
        registry=_text(registry),
        profile=_text(profile),
        client_config=_client_file(client_config),
        client_settings=[_setting(*each) for each in (client_settings or {}).items()],
    )
    cluster = cluster_of(choice)
    for sentence in cluster.warnings:
        warnings.warn(sentence, stacklevel=2)
    target = cluster.target(timeout_s)
    if timeout is not None:
        target = replace(target, patience_s=timeout_s)
    table = TopicTable(target, topic, options)
    if table.held_back:
        raise held_back_failure(table.held_back)
    for sentence in filter(None, (table.unreadable(), *table.cautions())):
        warnings.warn(sentence, stacklevel=2)
    return table


def _text(value: object) -> str | None:
    return None if value is None else str(value)


def _timeout_s(timeout: object) -> float:
    """Return the timeout in seconds. Like `--timeout`, it may also be a text with a unit."""
    text = str(DEFAULT_TIMEOUT_S if timeout is None else timeout)
    try:
        seconds = float(text)
    except ValueError:
        try:
            seconds = float(SECONDS.amount(text))
        except ValueError as error:
            raise Invalid(f"timeout={timeout!r}: {error}") from None
    if not TIMEOUT_MIN_S <= seconds <= TIMEOUT_MAX_S:
        raise Invalid(f"timeout={timeout!r}: give {TIMEOUT_MIN_S} to {TIMEOUT_MAX_S} seconds")
    return seconds


def _client_file(given: str | os.PathLike[str] | None) -> Path | None:
    name = (os.environ.get(CLIENT_CONFIG_VARIABLE) or None) if given is None else os.fspath(given)
    if name is None:
        return None
    path = expanded(name)
    if os.path.isdir(path):
        raise Invalid(f"the client file {name!r} is a directory")
    if os.path.exists(path) and not os.access(path, os.R_OK):
        raise Invalid(f"the client file {name!r} is not readable")
    return path


def _setting(name: str, value: object) -> tuple[str, str]:
    if not (name := str(name).strip()):
        raise Invalid("client_settings has a setting without a name")
    return name, str(value).strip()


def _lateness_ms(lateness: timedelta | str | None) -> int | None:
    if isinstance(lateness, timedelta):
        return lateness // timedelta(milliseconds=1)
    try:
        return None if lateness is None else int(duration_ms(str(lateness)))
    except ValueError as error:
        raise Invalid(f"lateness={lateness!r}: {error}") from None


def _milliseconds(name: str, moment: Time) -> int | None:
    if moment is None:
        return None
    now_ms = time.time_ns() // 1_000_000
    if isinstance(moment, timedelta):
        return max(0, now_ms - abs(moment) // timedelta(milliseconds=1))
    try:
        return moment_ms(moment.isoformat() if isinstance(moment, date) else str(moment), now_ms)
    except ValueError as error:
        raise Invalid(f"{name}={moment!r}: {error}") from None
