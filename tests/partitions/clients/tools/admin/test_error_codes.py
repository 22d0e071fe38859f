"""Error codes of a release that is newer than this command."""

import pytest
from confluent_kafka import KafkaError

from partitions.clients.kafka import ANY, Address, ClientError
from partitions.clients.kafka.sockets import run
from partitions.clients.tools.admin import cluster_description, configs, log_dirs, quorum
from partitions.clients.tools.admin.error_codes import code_name
from partitions.clients.tools.errors import Failed
from partitions.clients.tools.librdkafka import clients
from partitions.protocol import wire
from partitions.protocol.errors import ErrorCode
from tests.kits.cli.runner import answering

LATER = 9_999
REFUSING = answering(
    wire.describe_cluster.DescribeClusterResponse(error_code=LATER),
    wire.describe_quorum.DescribeQuorumResponse(error_code=LATER),
    wire.describe_configs.DescribeConfigsResponse(
        results=[wire.describe_configs.DescribeConfigsResult(error_code=LATER)]
    ),
    wire.incremental_alter_configs.IncrementalAlterConfigsResponse(
        responses=[wire.incremental_alter_configs.AlterConfigsResourceResponse(error_code=LATER)]
    ),
)


def test_codes_have_kafkas_names_or_their_numbers() -> None:
    assert code_name(ErrorCode.NOT_CONTROLLER) == "NOT_CONTROLLER"
    assert code_name(LATER) == "error 9999"


@pytest.mark.parametrize(
    "ask",
    [
        lambda client: configs.given(client, configs.BROKER, ["1"], ANY),
        cluster_description.brokers,
        quorum.describe,
    ],
    ids=["settings", "brokers", "quorum"],
)
def test_what_is_refused_is_refused_by_number(ask) -> None:
    with pytest.raises(ClientError, match="error 9999"):
        run(ask(REFUSING))


def test_a_change_that_is_refused() -> None:
    with pytest.raises(Failed, match="changing broker 1: error 9999"):
        run(configs.alter(REFUSING, configs.ConfigOwner(configs.BROKER, "1"), []))


def test_a_directory_that_has_failed() -> None:
    response = wire.describe_log_dirs.DescribeLogDirsResponse(error_code=LATER)
    assert log_dirs.row(1, Address("host", 9092), response, set())["reason"] == "error 9999"


def test_what_the_library_does_not_know_either() -> None:
    assert clients.told(KafkaError(LATER)).endswith("[error 9999]")
    assert clients.told(KafkaError(KafkaError._TRANSPORT)).endswith("[_TRANSPORT]")
