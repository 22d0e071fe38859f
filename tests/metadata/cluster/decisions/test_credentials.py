"""Setting and deleting the credentials of users."""

import pytest

from metadata.cluster.codec import decode_entry, encode_entry
from metadata.cluster.decisions import Pipeline, alter_credentials, create_cluster, credentials
from metadata.cluster.errors import ErrorCode, MetadataError
from metadata.cluster.image import EMPTY_IMAGE, Cluster, MetadataImage
from metadata.cluster.records import ScramCredential, ScramCredentialSet
from metadata.cluster.scram_credentials import NOBODY

KEYS = ScramCredential(b"salt", 4096, b"s" * 32, b"k" * 32)
SECRET = b"x" * 32


@pytest.fixture
def pipeline() -> Pipeline:
    return Pipeline(MetadataImage(cluster=Cluster("c", 3)))


def test_the_first_user_comes_with_nobody(pipeline: Pipeline) -> None:
    first = alter_credentials(pipeline.image, "alice", {1: KEYS, 2: KEYS}, SECRET)
    assert decode_entry(encode_entry(first.records)) == first.records
    pipeline.proposed(first)
    assert pipeline.image.credentials == {
        ("alice", 1): KEYS,
        ("alice", 2): KEYS,
        NOBODY: KEYS._replace(stored_key=SECRET, server_key=SECRET),
    }
    second = alter_credentials(pipeline.image, "bob", {1: KEYS}, b"")
    assert second.records == (ScramCredentialSet("bob", 1, KEYS),)


def test_a_deletion(pipeline: Pipeline) -> None:
    pipeline.proposed(alter_credentials(pipeline.image, "alice", {1: KEYS}, SECRET))
    with pytest.raises(MetadataError, match="no credential for SCRAM-SHA-512"):
        alter_credentials(pipeline.image, "alice", {1: None, 2: None}, SECRET)
    pipeline.proposed(alter_credentials(pipeline.image, "alice", {1: None}, SECRET))
    assert set(pipeline.image.credentials) == {NOBODY}


@pytest.mark.parametrize(
    ("user", "mechanism", "keys", "code"),
    [
        ("", 1, KEYS, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("a\0", 1, KEYS, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("a" * 1001, 1, KEYS, ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("a", 1, KEYS._replace(iterations=4095), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("a", 1, KEYS._replace(iterations=16385), ErrorCode.UNACCEPTABLE_CREDENTIAL),
        ("*", 0, KEYS, ErrorCode.UNSUPPORTED_SASL_MECHANISM),
        ("*", 0, None, ErrorCode.UNSUPPORTED_SASL_MECHANISM),
        ("a", 3, None, ErrorCode.UNSUPPORTED_SASL_MECHANISM),
    ],
)
def test_what_is_refused(
    pipeline: Pipeline, user: str, mechanism: int, keys: ScramCredential | None, code: ErrorCode
) -> None:
    with pytest.raises(MetadataError) as refused:
        alter_credentials(pipeline.image, user, {mechanism: keys}, SECRET)
    assert refused.value.code == code


def test_in_a_full_cluster_passwords_can_still_be_changed(
    pipeline: Pipeline, monkeypatch: pytest.MonkeyPatch
) -> None:
    pipeline.proposed(alter_credentials(pipeline.image, "alice", {1: KEYS}, SECRET))
    monkeypatch.setattr(credentials, "CREDENTIALS_MAX", len(pipeline.image.credentials))
    assert alter_credentials(pipeline.image, "alice", {1: KEYS}, SECRET).records
    with pytest.raises(MetadataError, match="at most"):
        alter_credentials(pipeline.image, "bob", {1: KEYS}, SECRET)


def test_older_clusters_have_no_credentials() -> None:
    image = MetadataImage(cluster=Cluster("c", 2))
    with pytest.raises(MetadataError, match="feature level 3"):
        alter_credentials(image, "alice", {1: KEYS}, SECRET)


def test_a_new_cluster_with_its_first_users() -> None:
    users = (ScramCredentialSet("admin", 1, KEYS),)
    decision = create_cluster(EMPTY_IMAGE, "c", 3, users)
    pipeline = Pipeline(EMPTY_IMAGE)
    pipeline.proposed(decision)
    assert pipeline.image.credentials == {("admin", 1): KEYS}
    assert create_cluster(pipeline.image, "c", 3, users).records == ()
