"""Shows and changes the levels of a broker's loggers, for DescribeConfigs and
IncrementalAlterConfigs.

The levels belong to this broker's process, and are not sent to the controller.
"""

from collections.abc import Sequence

from metadata.cluster.decisions import ConfigOperation
from metadata.cluster.settings import ConfigDef, ConfigEntry, ConfigSource
from metadata.cluster.settings.definition import OneOfWords, string
from metadata.cluster.settings.table import suggestion
from partitions.broker.api.admin.services import AdminServices
from partitions.broker.loggers import LEVELS, NAMES, REQUESTS, ROOT, Loggers
from partitions.protocol.errors import ErrorCode, KafkaError
from partitions.protocol.wire import alter_configs, incremental_alter_configs

Config = alter_configs.AlterableConfig | incremental_alter_configs.AlterableConfig


def check_this_broker(services: AdminServices, name: str) -> None:
    """Raise INVALID_REQUEST unless `name` is this broker's id. Only a broker itself knows its
    loggers and settings."""
    if name != str(services.node_id):
        raise KafkaError(
            ErrorCode.INVALID_REQUEST,
            f"resource_name {name!r}: this is broker {services.node_id}; "
            "send the request to the broker that it names",
        )


def logger_entries(loggers: Loggers) -> dict[str, ConfigEntry]:
    """Return the level of each logger in the form of a setting, for DescribeConfigs."""
    return {name: _entry(name, level) for name, level in loggers.levels().items()}


def _entry(name: str, level: str) -> ConfigEntry:
    about = "The level of the broker's log" + ("" if name == ROOT else f" from {name}") + "."
    if name == REQUESTS:
        about = "At DEBUG or TRACE, the broker logs the requests of clients."
    definition = ConfigDef(name, string(None, OneOfWords(tuple(LEVELS))), about, dynamic=True)
    source = ConfigSource.DYNAMIC_BROKER_LOGGER
    return ConfigEntry(name, definition, level, level, source, read_only=False, synonyms=())


def alter_loggers(
    loggers: Loggers, changes: Sequence[tuple[ConfigOperation, Config]], *, validate_only: bool
) -> None:
    """Change all the given log levels, or change none and raise INVALID_CONFIG or
    INVALID_REQUEST."""
    names = [config.name for _, config in changes]
    if len(set(names)) < len(names):
        raise KafkaError(ErrorCode.INVALID_REQUEST, "a logger is duplicated")
    levels = [(config.name, _level(operation, config)) for operation, config in changes]
    if not validate_only:
        for name, level in levels:
            loggers.set(name, level)


def _level(operation: ConfigOperation, config: Config) -> str | None:
    """Validate one requested change of a log level. Return the logger's new level, or None if the
    request deletes the level that was set for it."""
    if config.name not in NAMES:
        near = suggestion(config.name, NAMES) or f" There are {', '.join(NAMES)}."
        raise KafkaError(
            ErrorCode.INVALID_CONFIG, f"there is no logger {config.name[:80]!r}.{near}"
        )
    if operation is ConfigOperation.DELETE:
        return None
    if operation is not ConfigOperation.SET:
        text = f"{config.name}: a level is not a list: use set, not {operation.value}"
        raise KafkaError(ErrorCode.INVALID_REQUEST, text)
    if config.value not in LEVELS:
        text = f"{config.name} = {str(config.value)[:80]!r} is not {' or '.join(LEVELS)}"
        raise KafkaError(ErrorCode.INVALID_CONFIG, text)
    return str(config.value)
