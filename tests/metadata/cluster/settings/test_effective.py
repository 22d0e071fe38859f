from dataclasses import fields, replace

from hypothesis import given
from hypothesis import strategies as st

from metadata.cluster.settings import (
    BROKER_CONFIGS,
    TOPIC_CONFIGS,
    BrokerLayers,
    ConfigSource,
    ConfigType,
    Synonym,
    TopicConfig,
    TopicEntries,
    broker_entries,
    every_broker_config,
    every_topic_config,
    topic_config,
    topic_entries,
)
from metadata.cluster.settings.effective import _broker_synonyms, _in_force

FULL = BrokerLayers(
    dynamic={"log.retention.ms": "2"},
    dynamic_default={"log.retention.ms": "3"},
    static={"log.retention.ms": "4"},
)


def test_the_strongest_layer_is_in_force_and_all_are_told() -> None:
    entry = topic_entries({"retention.ms": "1"}, FULL)["retention.ms"]
    assert (entry.text, entry.value, entry.source) == ("1", 1, ConfigSource.DYNAMIC_TOPIC)
    assert not entry.read_only
    assert entry.synonyms == (
        Synonym("retention.ms", "1", ConfigSource.DYNAMIC_TOPIC),
        Synonym("log.retention.ms", "2", ConfigSource.DYNAMIC_BROKER),
        Synonym("log.retention.ms", "3", ConfigSource.DYNAMIC_DEFAULT_BROKER),
        Synonym("log.retention.ms", "4", ConfigSource.STATIC_BROKER),
        Synonym("log.retention.ms", "604800000", ConfigSource.DEFAULT),
    )


def test_unsafe_kafka_defaults_changes_only_the_default() -> None:
    setting = replace(TOPIC_CONFIGS["retention.ms"], kafka_default="5")
    unsafe = BrokerLayers(static={"unsafe.kafka.defaults": "True"})
    assert _in_force(setting, {}, BrokerLayers()) == 604_800_000
    assert _in_force(setting, {}, unsafe) == 5
    assert _broker_synonyms(setting, unsafe) == [("log.retention.ms", "5", ConfigSource.DEFAULT)]
    assert _in_force(setting, {"retention.ms": "1"}, unsafe) == 1
    assert _in_force(setting, {}, unsafe._replace(dynamic={"log.retention.ms": "2"})) == 2


def test_brokers_have_their_own_names_and_fixed_settings() -> None:
    entries = broker_entries(FULL._replace(dynamic={}))
    assert set(entries) == set(every_broker_config()) > set(BROKER_CONFIGS)
    assert entries["log.retention.ms"].value == 3
    assert not entries["log.retention.ms"].read_only
    assert entries["wal.part.bytes"].read_only
    assert entries["wal.part.bytes"].source is ConfigSource.DEFAULT
    assert entries["broker.rack"].value is None


def test_settings_of_single_listeners_are_among_a_brokers() -> None:
    password = "listener.name.secure.ssl.key.password"
    given = {"listener.name.secure.ssl.client.auth": "required", password: "x"}
    entries = broker_entries(BrokerLayers(static=given))
    assert set(entries) == set(every_broker_config()) | set(given)
    assert entries["listener.name.secure.ssl.client.auth"].value == "required"
    assert entries[password].definition.type is ConfigType.PASSWORD  # DescribeConfigs hides it


layer = st.dictionaries(st.just("retention.bytes"), st.integers(-1, 9).map(str))


@given(layer, layer, layer, layer)
def test_layers_agree_with_merged_dictionaries(
    topic: dict[str, str], dynamic: dict[str, str], default: dict[str, str], static: dict[str, str]
) -> None:
    as_broker = [{f"log.{k}": v for k, v in one.items()} for one in (dynamic, default, static)]
    layers = BrokerLayers(*as_broker)
    expected = int(
        {"retention.bytes": "-1", **static, **default, **dynamic, **topic}["retention.bytes"]
    )
    assert topic_config(topic, layers).retention_bytes == expected
    assert topic_entries(topic, layers)["retention.bytes"].value == expected


def test_the_typed_form_has_every_topic_setting() -> None:
    names = {field.name.replace("_", ".") for field in fields(TopicConfig)}
    names -= {"kind", "state"}
    assert names == set(TOPIC_CONFIGS)
    typed = topic_config({}, BrokerLayers())
    entries = topic_entries({}, BrokerLayers())
    assert set(entries) == set(every_topic_config()) > names
    for name in names:
        entry = entries[name]
        value = getattr(typed, name.replace(".", "_"))
        assert value == entry.value
        assert type(value) is type(entry.value)


def test_what_a_topic_has_by_default_is_made_once_for_all_topics() -> None:
    entries = TopicEntries(FULL)
    first, second = entries.of({"flush.ms": "5"}), entries.of({"retention.ms": "7"})
    assert first["segment.bytes"] is second["segment.bytes"]
    assert (first["flush.ms"].text, second["flush.ms"].text) == ("5", str(2**63 - 1))
    assert (first["retention.ms"].text, second["retention.ms"].text) == ("2", "7")
    assert entries.made_of(BrokerLayers(*FULL))
    assert not entries.made_of(FULL._replace(static=dict(FULL.static)))
    assert "gone.in.this.release" not in entries.of({"gone.in.this.release": "1"})
