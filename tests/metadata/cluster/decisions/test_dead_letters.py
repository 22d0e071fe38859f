"""Who becomes the owner of a share group's dead letters."""

import pytest

from metadata.cluster import records as r
from metadata.cluster.decisions import ConfigChange, ConfigOperation, alter_configs
from metadata.cluster.errors import MetadataError
from metadata.cluster.settings.consistency import DEAD_LETTERS as NAME
from metadata.cluster.settings.groups.dead_letter_owner import COPIES, OWNER, DeadLetterOwner
from tests.kits.metadata.samples import after, cluster

GROUP = r.ConfigResource(r.ConfigResourceType.GROUP, "g")
ANN, BOB, ADMINISTRATOR = "User:ann", "User:bob", ""


def changed(image, client, given, replace=False):
    changes = [
        ConfigChange(ConfigOperation.DELETE if value is None else ConfigOperation.SET, name, value)
        for name, value in given.items()
    ]
    decision = alter_configs(image, GROUP, changes, client=client, replace=replace)
    return after(image, decision.records)


def set_up_by_ann(level=12):
    return changed(after(cluster([None]), [r.FeatureLevelSet(level)]), ANN, {NAME: "dlq.a"})


@pytest.mark.parametrize("replace", [False, True])
@pytest.mark.parametrize(
    ("client", "given", "owner"),
    [
        (BOB, {NAME: "dlq.b"}, BOB),
        (BOB, {NAME: "dlq.b", OWNER: ANN}, BOB),
        (BOB, {NAME: "dlq.a", COPIES: "TRUE"}, BOB),
        (BOB, {NAME: "dlq.a", COPIES: "false", "share.delivery.count.limit": "3"}, ANN),
        (BOB, {NAME: None}, None),
        (BOB, {NAME: "", OWNER: None}, None),
        (ADMINISTRATOR, {NAME: "dlq.b"}, ANN),
        (ADMINISTRATOR, {NAME: "dlq.a", OWNER: BOB}, BOB),
        (ADMINISTRATOR, {NAME: "dlq.a", OWNER: None}, None),
    ],
)
def test_the_owner_after_a_change(client, given, owner, replace):
    assert changed(set_up_by_ann(), client, given, replace).config(GROUP).get(OWNER) == owner


@pytest.mark.parametrize("owner", [None, "", BOB])
def test_only_an_administrator_chooses_the_owner(owner):
    with pytest.raises(MetadataError, match="needs ALTER on the cluster"):
        changed(set_up_by_ann(), ANN, {OWNER: owner})


def test_no_owner_is_stored_while_earlier_releases_may_read_it():
    image = set_up_by_ann(11)
    assert image.config(GROUP) == {NAME: "dlq.a"}
    with pytest.raises(MetadataError, match="need feature level 12"):
        changed(image, ADMINISTRATOR, {OWNER: ANN})


def test_no_name_passes_for_another_one():
    owner = DeadLetterOwner("CN=a Group:admins", "fe80::1%eth0", ("x%20y", "x\N{EM SPACE}y", ""))
    assert DeadLetterOwner.parse(str(owner)) == owner


@pytest.mark.parametrize("text", ["ann", "User:a b", "Group:g", "User:a User:b", "User"])
def test_a_mistyped_owner_is_refused(text):
    with pytest.raises(MetadataError, match="is not User:NAME"):
        changed(set_up_by_ann(), ADMINISTRATOR, {OWNER: text})
