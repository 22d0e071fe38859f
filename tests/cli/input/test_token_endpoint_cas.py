"""librdkafka trusts the same CAs for a token endpoint as our own client."""

import ssl
from pathlib import Path

import confluent_kafka
import pytest
import trustme

from partitions.clients.tools.librdkafka import clients, token_endpoint
from partitions.clients.tools.target import Target

URL = "sasl.oauthbearer.token.endpoint.url"
IN_FILE, IN_FOLDER = trustme.CA(), trustme.CA()


@pytest.fixture(autouse=True)
def system_cas(monkeypatch):
    Path("cas").mkdir()
    IN_FILE.cert_pem.write_to_path("bundle")
    IN_FOLDER.cert_pem.write_to_path("cas/0123abcd.0")
    trustme.CA().cert_pem.write_to_path("cas/unlisted.pem")
    monkeypatch.setattr(token_endpoint, "_RED_HAT_FILE", Path("red-hat"))
    monkeypatch.setenv("SSL_CERT_FILE", "bundle")
    monkeypatch.setenv("SSL_CERT_DIR", "missing:cas")


def https_settings(given):
    found = clients.settings(Target((), 1, tuple(({URL: "https://id.example"} | given).items())))
    return {name: value for name, value in found.items() if name.startswith("https.")}


@pytest.mark.parametrize("given", [{}, {"https.ca.location": "probe"}])
def test_the_systems_file_and_folders_are_trusted(given):
    ((name, pem),) = https_settings(given).items()
    trusted = ssl.create_default_context(cadata=pem).get_ca_certs(binary_form=True)
    expected = [ssl.PEM_cert_to_DER_cert(e.cert_pem.bytes().decode()) for e in (IN_FILE, IN_FOLDER)]
    assert (name, sorted(trusted)) == ("https.ca.pem", sorted(expected))


def test_the_file_that_libcurl_reads_by_itself_stays_trusted():
    pem = trustme.CA().cert_pem
    pem.write_to_path("red-hat")
    assert pem.bytes().decode() in https_settings({})["https.ca.pem"]


@pytest.mark.parametrize("name", ["https.ca.location", "https.ca.pem"])
def test_the_users_setting_wins(name):
    assert https_settings({name: "own"}) == {name: "own"}


def test_nothing_is_set_without_https_or_for_a_librdkafka_that_refuses_it(monkeypatch):
    def refuse(settings):
        error = confluent_kafka.KafkaError(confluent_kafka.KafkaError._INVALID_ARG)
        raise confluent_kafka.KafkaException(error)

    assert not https_settings({URL: "http://id.example"})
    monkeypatch.setattr(confluent_kafka, "Producer", refuse)
    assert not https_settings({})
