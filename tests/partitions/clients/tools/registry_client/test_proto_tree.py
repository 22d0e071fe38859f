import pytest

from metadata.input.files import InvalidFile
from partitions.clients.tools.registry_client.proto_tree import read_tree


def test_linked_folders_are_read_once(tmp_path):
    for folder in ("root/own", "common"):
        (tmp_path / folder).mkdir(parents=True)
        (tmp_path / folder / "a.proto").write_text("message A {}")
    for name, target in (("linked", "../common"), ("same", "own"), ("up", "..")):
        (tmp_path / "root" / name).symlink_to(target)
    names = [each.name for each in read_tree(tmp_path / "root", [])]
    assert names == ["linked/a.proto", "own/a.proto"]


def test_another_encoding_is_refused(tmp_path):
    (tmp_path / "a.proto").write_text('option java_package = "Größe";', "latin-1")
    with pytest.raises(InvalidFile, match="line 1: this is not UTF-8"):
        read_tree(tmp_path, [])
